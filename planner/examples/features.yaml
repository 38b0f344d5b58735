# A feature store with 2 TB of data and a moderate load, so the device type
# decides the bill. make demo sizes this example.
version: 1
name: feature store

namespaces:
  - name: features
    records: 2G
    value-size: 1KiB
    reads: 160k/s
    writes: 20k/s
    peak-factor: 1 # these are the peak rates

redundancy:
  replication-factor: 2
  fail-servers: 1

targets:
  read-p99: 20ms
  write-p99: 20ms
