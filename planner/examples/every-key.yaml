# Every key that you may write, with its default. A number marked with *
# may be a range: [p10, p50, p90].
version: 1                     # of the file format; required
name: every key                # the name in plans and reports

namespaces:
  - name: store                # as in the node's configuration; up to 32 namespaces
    storage: flash             # or dram: records in memory; without this key, plan may choose the cheaper
    commit: all                # or master: a write does not wait for the replicas; not with mode sc
    commit-to-device: true     # a write waits for its device or log; the default is false with eviction, and for other stores
    memory-only: false         # dram: true omits the log, so a restart of all servers loses the records; eviction implies true
    index: dram                # Aerospike: or flash, for the primary index on local devices
    compression: auto          # dictionary if that costs less; or none, dictionary (Headroom), or lz4, snappy or zstd (Aerospike)
    dictionary-ratio: 0        # * Headroom: original size divided by stored size, such as 2; 0: not known
    compression-ratio: 0       # * Aerospike, required with compression: the stored share of a record's size, such as 0.25
    records: 100M              # * required, unless insert-rate and ttl are set
    # insert-rate: 20k/s       # * new records
    # ttl: 30m                 # * lifetime of a record
    value-size: 100B           # * bytes of a record's values
    # value-sizes: {300B: 50, 1KiB: 40, 4KiB: 10}  # replaces value-size: sizes and their shares
    bins: 1                    # * bins, or hash fields, of a record
    bin-name-bytes: 2          # * length of each bin name
    set-bytes: 0               # * length of the set name; 0: no set
    key-bytes: 0               # * length of a stored key; 0: not stored (24 for Valkey and Redis)
    reads: 0/s                 # * all rates are averages
    writes: 0/s                # * writes of whole records
    updates: 0/s               # * updates of one bin, each a read and a write
    deletes: 0/s               # * each leaves a tombstone
    keep-deletes: 0s           # tombstone lifetime; 0: the default, 24h, or 7d with XDR
    peak-factor: 1             # * peak rate divided by the average
    growth-per-month: 0%       # * of records and rates
    zipf: 0                    # * Zipf exponent of key popularity; 0: uniform
    hot-key-share: 0%          # of the operations that go to one key; the higher of this and zipf counts
    expiring-share: 0%         # of the records that have a TTL; 0: all if ttl is set, otherwise none
    default-ttl: 0s            # to configure; 0: ttl, unless that was observed or only some records expire
    collection-share: 0%       # of the keys that are not strings
    hash-share: 0%             # of the keys that are hashes; verify tests them if they are the only collections
    data-peak-factor: 0        # the data at its peak, as a multiple of records; 0: no peak

connections: 500               # * client connections that send requests to each server process
pipeline: 1                    # * requests that a client sends together on one connection
multiplexing: false            # true: a client sends on a connection while earlier requests are in flight

redundancy:
  replication-factor: 2        # or [2, 3], or choose: 1 to 4
  mode: sc                     # strong consistency; or ap, the default with eviction, XDR or commit: master, and for other stores
  witness: auto                # with sc, a node that only votes, if the quorum needs it; never; or always, also in today's cluster
  fail-servers: 1              # simultaneous failures to tolerate, with all targets met
  fail-zones: 0                # the same for whole zones
  zones: 1                     # availability zones, or racks in your own data center; also [1, 3]
  zone-round-trip: 0s          # * between zones, for latency; 0: not known, and 1ms is assumed
  sites: 1                     # clusters linked by XDR, each with all data; the budget covers all
  server-mttf: 4y              # * mean time to failure
  zone-mttf: 0s                # * of a whole zone, with its data; 0: zones do not fail
  server-downtime: 1h          # * until a failed server is back or replaced
  migrate-fill-delay: 0s       # wait before re-replication: costs durability, saves space if it covers server-downtime

targets:                       # 0: none
  read-p99: 0s                 # the p99 targets are evaluated only with a measured model
  write-p99: 0s                # the 99th percentile of write latency
  degraded-read-p99: 0s        # after a failure; 0: the same as when healthy
  degraded-write-p99: 0s       # the same for writes
  rebuild: 0s                  # time to restore all replicas after a failure
  durability-nines: 0          # probability of a year without data loss, in nines
  unavailable-per-year: 0s     # expected downtime of a partition
  hit-ratio: 0                 # of a cache, such as 95%; needs cache.trace, and replaces records

limits:                        # shares of a server that the plan may use
  memory: 70%                  # * of the memory beyond memory-reserve
  memory-reserve: 4GiB         # * for the operating system
  device: 0                    # * of the capacity; 0: as full as defragmentation allows
  device-iops: 60%             # * of the devices' requests per second
  device-bandwidth: 60%        # * of the devices' bytes per second
  cpu: 60%                     # * of the CPU time
  network: 60%                 # * of the network bandwidth
  drive-writes-per-day: 0      # * endurance of devices without a rating; 0: unlimited
                               #   for rented servers, and 1 for your own

xdr:                           # cross-datacenter replication
  targets: 0                   # clusters; 0: all other redundancy.sites
  link: 0Gbps                  # * bandwidth to all targets together
  outage: 0s                   # * link outage for which the catch-up time is reported

traffic:                       # US dollars per GiB; provider: the cloud's price, or free without one
  cross-zone-usd-per-gb: provider   # both directions together
  xdr-usd-per-gb: provider     # to other clusters
  read-from: master            # zone: a replica in the client's zone; any: all replicas in turn, not with mode sc; zone is the default for Headroom with mode sc in several zones

store:                         # for --store valkey and --store redis
  shards: 0                    # 1, or at least 3; 0: the planner chooses
  max-shard-size: 25GB         # 0: no limit
  io-threads: 0                # of each process, with its main thread; 0: one
  tls: false                   # true: clients and replicas use TLS
  node-timeout: 15s            # cluster-node-timeout
  snapshots: false             # true: every process writes RDB snapshots
  save: ""                     # their schedule, such as "900 1 300 10"; "": the server's default
  aof: "off"                   # or the appendfsync of an append-only file: "no", everysec, always
  fsync-time: 0s               # with aof: always; 0: 1.4ms on a network disk, and 35us on a local one
  notify-keyspace-events: ""   # the event classes to publish, such as Ex
  databases: 0                 # 0: the default of 16
  min-replicas-to-write: 0     # a primary with fewer replicas rejects writes
  config: []                   # further directives to keep, such as [hash-max-listpack-entries 1024]
  maxmemory-policy: noeviction # or an eviction policy, such as allkeys-lru

application:                   # a store or layout that cannot serve this is not recommended
  features: []                 # of hashes, field-ttls, lists, sets, sorted-sets, streams, bitmaps, scripts, transactions,
                               #   pub-sub, keyspace-events, modules, queries, udfs, expressions,
                               #   large-values, eviction, other-commands
  protocol: native             # or redis-standalone or redis-cluster: the clients that Headroom must serve
  commands: []                 # Redis commands in use, such as GET
  rare-commands: []            # commands that an operator may have sent; they rule out no store
  modules: []                  # such as json
  cross-slot: []               # commands on keys of several hash slots, or databases; any entry: one shard
  largest-key: 0B              # or group of keys with one hash tag; it cannot be divided among shards

today:                         # the cluster that runs now; observe adds its measurements; 0 or "": unknown
  servers: 0                   # the number of servers
  type: ""                     # of the catalog, or a description such as "32 cores, 256GB, 2x3.84TB nvme"
  usd-per-hour: 0              # of all servers; 0: the catalog's price
  store: ""                    # such as redis@7.0.15; dragonfly, garnet, keydb and kvrocks are not checked
  replication-factor: 0        # replicas of each record, including the master
  shards: 0                    # of Valkey or Redis
  cpu: ""                      # of the busiest shard's main thread, or else server: 40%, "15% host", "90%, 30%, 30%"
  network: ""                  # of the busiest server, in the busier direction: 300Mb/s, 40MB/s, 2.4GB/min, 25%
  independent-shards: false    # true: no Redis Cluster; clients or a proxy choose the shard
  single-point-of-failure: false   # true: the loss of one server can cause an outage
  vcpus: 0                     # of one server, if type is not set
  memory: 0B                   # of one server, if type is not set

cache:
  trace: ""                    # a capture or cache trace; the plan then shows the hit ratio against memory
  full: false                  # true: the servers fill their memory and evict, so limits.memory does not apply

catalog:
  files: []                    # CSV files, shipped names; none: those of AWS, Azure and Google Cloud
                               # also hetzner, ovh: dedicated servers by the month
  servers: []                  # descriptions that types and today.type can name, such as "rack: 32 cores, 256GB"
  types: []                    # patterns such as i4i.*, or descriptions; none: all
  price: on-demand             # or reserved-1y, reserved-3y, spot
  provider: ""                 # aws, azure, gcp or all; "": that of today.type, or else all
  region: ""                   # such as eu-central-1; implies its provider; "": that of the catalogs

license:                       # added to the bill
  usd-per-node-month: 0        # for each server
  usd-per-tb-month: 0          # of records, without their replicas
  store: ""                    # the store that needs it; "": every store that is planned

overhead-usd-per-server-month: 30   # added to the bill only to rank the options; 0: the lowest bill wins
budget-usd-per-hour: 0         # * for the whole bill; 0: none
horizon-months: 0              # months of growth to plan for
probability: 90%               # of meeting the requirements; the median case must always pass
draws: 2000                    # Monte Carlo samples
max-servers: 256               # largest cluster to consider, up to 1000
