version: 1
name: "ycsb-a"
records: 10000
value-size: 4KiB
mix:
  update: 100
keys:
  distribution: uniform
  exponent: 0.99
  hot-fraction: 0.2
  hot-share: 0.8
scan-length: 100
ttl: 0s
