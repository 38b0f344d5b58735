# Fraud scores for payment decisions: three replicas tolerate the loss of two
# servers. Scores are in memory, and their history is on flash.
version: 1
name: fraud scores

namespaces:
  - name: scores
    storage: dram
    records: 200M
    value-size: 200B
    bins: 3
    reads: [100k/s, 120k/s, 200k/s]
    updates: 40k/s
    peak-factor: 1.8
  - name: history
    storage: flash
    insert-rate: 15k/s
    ttl: 1d
    value-size: 500B
    reads: 20k/s
    zipf: 0.7

redundancy:
  replication-factor: 3
  fail-servers: 2
  zones: [1, 3]
  server-mttf: [2y, 4y, 8y]

targets:
  read-p99: 1ms
  degraded-read-p99: 3ms
  rebuild: 6h
  durability-nines: 6
  unavailable-per-year: 5m

horizon-months: 18
