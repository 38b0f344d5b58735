# Every key that only observe writes, with its default. The example every-key has the others.
version: 1
name: every key

namespaces:
  - name: store
    storage: flash
    records: 100M
    observed-size-factor: 0    # stored bytes divided by the formula of today's store, on Aerospike or Headroom
    observed-index-size: 0B    # of secondary indexes and set indexes, per record
    observed-memory-per-key: 0B   # replaces the memory formula; remove it if you change the sizes
    observed-read-cpu: 0s      # execution time of the commands, per operation
    observed-write-cpu: 0s
    observed-read-size: 0B     # of a response
    observed-write-size: 0B    # of a request
    observed-hot-share: 0      # of the operations; it stays on one shard

today:
  data-limit: 0B               # of the fullest process, such as maxmemory
  data-used: 0B                # of that limit
  cores-used: 0                # by the busiest process, at the average rates
  measured-data: 0B            # keys and values when data-used was measured; 0: as in the namespaces
  measured-rate: 0/s           # operations when cores-used was measured; applies with measured-data
  evicting: false              # true: the cache is full and evicts keys
  system: ""                   # instead of store, for a system that is evaluated only by its observed use
  processes: 0                 # on one server
  data-peak: 0B                # the highest data-used
  max-item-size: 0B            # the largest item that memcached accepts
  data-growth-per-hour: 0B     # of data-used, or a range: [low, likely, high]
  data-ceiling: 0B             # where that growth ends, because the new keys expire
  expiring-keys: 0B            # the part of data-used in keys with a TTL
  persistent-keys: 0B          # in keys without a TTL
  counted-buffers: 0B          # in buffers
  overhead: 0B                 # the rest of data-used
  divided-by-key-count: false  # keys with and without a TTL are assumed to have the same size
  persistent-growth-per-hour: 0B  # of persistent-keys, or a range
  buffer-growth-per-hour: 0B   # of the clients' buffers, or a range
  queue: false                 # clients take jobs with commands such as BRPOP
  patterns: []                 # the keys by pattern, as observe --save-patterns writes them
  resident: 0B                 # of the largest process
  fragmentation: 0B            # resident memory that is not allocated
  script-memory: 0B            # the part of it that cached scripts hold
  buffers: 0B                  # for clients, replication and the AOF
  fork-copied: 0B              # by the last fork
  fork-time: 0s
  network-bytes-per-second: 0B # of the busiest process, at the average rates
  watched: 0s                  # the duration of the observation
  hits: 0/s
  misses: 0/s
  evictions: 0/s
  rejected-writes: 0/s
  connections: unknown         # of the process that is closest to its limit
  connections-limit: unknown   # such as maxclients; a limit of 0 means none
  connections-growth-per-hour: 0
  client-buffer: unknown       # the largest output or query buffer of a client
  client-buffer-limit: unknown
  client-buffer-growth-per-hour: 0B
  client-memory: 0B            # the buffers of all clients of a process
  replica-lag: unknown         # the bytes that the slowest replica has not acknowledged
  replica-lag-limit: unknown   # of the replica's output buffer
  replica-lag-growth-per-hour: 0B
  connections-unsteady-growth-per-hour: 0
  client-buffer-unsteady-growth-per-hour: 0B
  replica-lag-unsteady-growth-per-hour: 0B
  past-delayed-fsyncs: unknown
  past-delayed-fsyncs-ago: 0s
  long-waits: 0
  longest-wait: 0s
  replica-delay: 0s            # the age of those bytes
  lower-replica-data-limit: unknown          # of a replica that has less than its primary; 0B: none has
  lower-replica-connections-limit: unknown   # the same for connections
  history: 0s                  # the time that the past events cover
  past-rejected-writes: unknown
  past-rejected-writes-ago: 0s # the time since the last one
  past-rejected-connections: unknown
  past-rejected-connections-ago: 0s
  past-disconnects: unknown    # of clients whose buffers were too large
  past-disconnects-ago: 0s
  past-full-syncs: unknown     # without the first of each replica
  past-full-syncs-ago: 0s
  peak-cores: 0                # by the busiest process
  top-command: ""              # the command that takes most time
  top-command-time: 0%         # its share of the time of its process
  cached-scripts: 0B           # the part of overhead in cached scripts
  script-growth-per-hour: 0B
  stalls: unknown              # commands of the last day that took 100 ms or more
  longest-stall: 0s
  stall-command: ""            # the command that took that long
  stall-share: 0%              # of the watch, on one server
  others-used: 0%              # of their limits, by the primaries other than the fullest
  evicted-after: 0s            # the time for which a key stays in a full cache
  evicted-ttl: 0s              # the typical TTL of those keys
  findings: []                 # the problems that the nodes of a Headroom cluster report, such as "now failed-device"
  affected: []                 # the server of each fault and check, such as "cpu 10.0.0.3:6379"
  faults: []                   # such as replica-down
  unknown: []                  # what could not be observed, such as persistence
