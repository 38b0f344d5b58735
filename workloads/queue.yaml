# Job queues in lists, for Redis and Valkey: 16 queues with a backlog of about
# 2,000 jobs each. A worker takes a job and logs it in a capped stream, in one
# script. The hash tag {{key}} keeps a queue and its log on one cluster node.
version: 1
name: queue
records: 16
value-size: uniform(200B..1KiB)
load:
  - {command: "LPUSH jobs:{{key}} {value}", times: 32k}
commands:
  enqueue: LPUSH jobs:{{key}} {value}
  dequeue: |
    EVAL '
      local job = redis.call("RPOP", KEYS[1])
      if job then redis.call("XADD", KEYS[2], "MAXLEN", "~", 1000, "*", "bytes", #job) end
      return job
    ' 2 jobs:{{key}} log:{{key}}
  backlog: LLEN jobs:{{key}}
mix:
  enqueue: 45
  dequeue: 45
  backlog: 10
