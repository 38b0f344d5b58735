# The wrong results of releases, under the last release that has each. See hack/e2e/doc.go.
# Only `values` allow a difference. An entry with a `command` records a result that no script reaches.

"0.9":
- command: planner plan
  reason: An unknown load counted as zero, so a busy cluster could be replaced by a smaller one, with a confidence of over 99%.
- command: planner plan
  reason: It added servers or moved to a cloud although another setting, a faster part or the relief of a hot key would do.
- command: planner plan, fit
  reason: A fio result that had not saturated the drive counted as the drive's limit.
- command: planner plan
  reason: It read 1.200 €/month as one dollar, and a U.2 drive as SATA.
- command: loadgen run
  reason: A failover passed without evidence of its effect, or although overwritten writes were lost. Late operations counted in a later second.
- command: loadgen compare
  reason: It passed a candidate with a far worse p99.9.
- command: loadgen copy
  reason: It exited with 0 after the target had lost keys, and deleted keys that never moved or that the source had lost.
- command: planner observe
  reason: It found no risk although Sentinel could not promote a replica.
- command: node remove
  reason: A minority could remove the majority, and a node that was never a member counted as removed.
- reason: These results were not wrong. The release plans for its own node, which defragments earlier and has no read cache.
  values:
    - planner:default-flags.json/candidates/0/states/0/resources/device_bandwidth ±5%
    - planner:default-flags.json/candidates/0/states/0/resources/device_iops ±2%
    - planner:default-flags.json/candidates/0/states/0/resources/index_memory ±1%

"0.8":
- command: loadgen knee
  reason: One stall could cap the search, or fail it although the probe was repeated.
- command: loadgen compare, reports compare --gate
  reason: One more error, one stall or a starved generator blocked an unchanged server, and a live comparison ignored the p90 and p99.9.
- command: loadgen run
  reason: One error of a rare operation exceeded the default limit on errors.
- command: planner plan
  reason: Drives without IOPS were left out, --store did not apply to today.servers, and the G of Redis was read as decimal.
- command: planner size
  reason: Device types were measured with different pipeline depths, and a quotient of two bounds had an interval.
- command: planner verify, size
  reason: A plan passed although an inconclusive test missed a limit, and a utilization came from a discarded rate.
- command: planner plan
  reason: Today's cluster was kept without a margin that a cheaper one had, and Aerospike got fewer than four cores.

"0.7":
- command: planner observe, drift
  reason: A short rise far below a limit was a risk, and growth within the noise, stalls and missing counters were ok.
- reason: The release planned to write to the whole of an AWS server's local flash, against the provider's advice.
  values:
    - planner:default-flags.json/candidates/0/binding/utilisation ±12%
    - planner:default-flags.json/candidates/0/states/0/resources/device_* ±12%
- reason: The release gave a pod the memory of the whole server, whatever the data.
  values:
    - planner:plan.json/kubernetes/memory_bytes
- reason: The default CPU costs of writes were higher, relative to Valkey's, than measured.
  values:
    - planner:default-*.json/candidates/0/states/0/p99_ms ±1%
    - planner:default-*.json/candidates/0/states/0/resources/cpu ±7%
    - planner:default-*.json/candidates/0/states/0/resources/serial_section ±10%
    - planner:model.json/replica_cpu_us ±45%
    - planner:model.json/write_cpu_us ±50%
- command: planner plan
  reason: It bought servers for a rise of the p99 that was within the error of the measurement.
- command: planner plan
  reason: It said that Redis clients do not work with Headroom, and left out the costs of its gateway.
- command: planner observe, plan
  reason: Headroom was said to serve an application despite its rare commands, KEYS on a million keys, or a hash beyond a record.
- command: planner observe
  reason: A cache did not depend on eviction until it had evicted keys.
- command: loadgen knee, overload, compare
  reason: It exited with 0 despite a failed or missing confirmation, a relapse, wrong values, a slower operation or a quota.
- command: loadgen run
  reason: The read-back overloaded a slow or throttled target, and counted its records as unreadable.
- command: loadgen run, knee
  reason: A second --slo on errors or throughput replaced a stricter one.
- command: loadgen matrix
  reason: It ranked offered rates, and multiplied them by the time dilation.
- command: reports compare --gate
  reason: A significant rise of a high percentile passed if its interval was wide, and --gate-on could hide misses or a missing operation.

"0.6":
- reason: A correction below and that of 0.7 for local flash change the same values, and multiply.
  values:
    - planner:default-flags.json/candidates/0/states/0/resources/device_b* ±37%
- reason: The release plans for its own index, which takes 46 bytes for each record instead of 32.
  values:
    - planner:default-flags.json/candidates/0/nodes = 5
    - planner:default-flags.json/candidates/0/binding/resource = device_bytes
    - planner:default-flags.json/candidates/0/* ±30%
    - planner:*/candidates/0/states/*/resources/index_memory ±35%
    - planner:*/candidates/0/states/*/resources/memory ±1%
    - planner:*/*/binding/utilisation ±1%
    - planner:*/*/0/binding/utilisation ±1%
    - planner:reverse.json/capacities/0 ±1%
    - planner:whatif.json/differences/7/after = 24.2 GiB
    - planner:whatif.json/differences/7/before = 4.84 GiB
    - planner:*/candidates/0/bytes_per_node ±1%
    - planner:replace.json/steps/*/times ±1%
- reason: The release counts the chance of a lower p99 as a risk.
  values:
    - planner:*/candidates/0/states/*/p99_ms_range ±1%
- reason: The stored run measured the memory of the release's index, which the formula does not describe.
  values:
    - planner:model.json/errors/bytes
- reason: The release requested the CPU of the whole server for its pods, whatever the load.
  values:
    - planner:plan.json/kubernetes/cpu_request
- reason: The release rejected both spellings of a key together, which scripts for 0.5 produce.
  values:
    - planner:exit/plan-edited-example = 0
    - planner:exit/plan-both-spellings = 0
- command: node diagnose
  reason: It exited with 3 for a healthy cluster after set, unlike 0.5.

"0.5":
- reason: Corrections below and those of 0.7 for local flash and for the cost of writes change the same values, and multiply.
  values:
    - planner:default-flags.json/candidates/0/states/0/resources/device_b* ±61%
    - planner:default-headroom.json/candidates/0/states/0/resources/cpu ±62%
    - planner:default-headroom.json/candidates/0/states/0/resources/serial_section ±56%
- reason: An import gave the default TTL to records that never expired, unlike 0.4.
  values:
    - node:imported.jsonl/0/expires = null
- reason: With several systems, observe wrote a table in place of requirements and reported success, unlike 0.4.
  values:
    - prometheus:exit/observe-several = 1
    - prometheus:several.yaml = empty
- reason: One rejected write, disconnect or full sync made drift fail until the server restarted.
  values:
    - redis:exit/drift-after-rejected-write = 0
- reason: The release gave null for a latency that it had not measured, although it estimated every other cost.
  values:
    - planner:*.json/candidates/*/states/*/*p[59][09]_ms
    - planner:plan.json/candidates/*/states/*/unsupported
    - planner:plan.json/origins
- reason: A fitted device treated the times of a write and its sync as independent, which understated the tail.
  values:
    - planner:model.json/devices/*/commit_us
- reason: The default CPU costs of the stores contradicted their measured ratios to Valkey's.
  values:
    - planner:default-flags.json/candidates/0/bytes_per_node ±40%
    - planner:default-flags.json/candidates/0/states/0/resources ±55%
    - planner:default-*.json/candidates/0/states/0/resources/cpu ±60%
    - planner:default-*.json/candidates/0/states/0/resources/serial_section ±55%
    - planner:model.json/*_cpu_us ±150%
- reason: >-
    These results were not wrong. Release 0.6 respelled these keys, and removed the observed ones from every-key. All of them
    still load, and the older spelling wins. A file with the older spelling would override the edits of scripts for 0.6.
  values:
    - planner:sessions.yaml/redundancy/fail-nodes = absent
    - planner:every-key.yaml/redundancy/*node* = absent
    - planner:every-key.yaml/redundancy/*rack* = absent
    - planner:every-key.yaml/max-nodes = absent
    - planner:every-key.yaml/namespaces/0/observed-* = absent
    - planner:every-key.yaml/today/* = absent
- command: node run
  reason: Replace, touch, scans and the generation of a deleted record differed from Aerospike 8.1.
- command: node run
  reason: The Aerospike protocol reported no sets and no expired objects, whatever the node held.
- command: node run
  reason: One node with a mistyped limit evicted most records from all nodes.
- command: node run
  reason: Uncompacted memory, and the space of deleted and truncated records, stopped writes too early.
- command: node run
  reason: An empty replacement device was not refilled after a clean shutdown.
- command: node run
  reason: The loss of one namespace's devices took the node out of its healthy namespaces too.
- command: node status
  reason: The usage omitted the empty ends of blocks, so a device without free blocks did not appear full.
- command: any with -o
  reason: It could overwrite its own input, or take a flag or a dash for the name of a file.
- command: any with -o
  reason: A name such as plan.pdf got a directory, or content in another format.
- command: loadgen run
  reason: Clusters with the same --device file:DIR collided on their file names.
- command: loadgen run
  reason: The generator's lag invalidated a run whose load was offered, or counted as a limit that the target missed.
- command: loadgen run, matrix
  reason: A run without faults exited with 0 although over 1% of its operations failed.
- command: loadgen run
  reason: A closed loop did not give each Redis or memcached server the stated connections.
- command: loadgen run
  reason: Templates that only read used prefixed keys that nothing had written.
- command: loadgen run
  reason: Blocking commands counted as outages, and CONFIG RESETSTAT made evictions look like lost writes.
- command: loadgen run
  reason: It could exhaust the machine's memory, or evict other data.
- command: loadgen run
  reason: Aerospike's cpu_pct included time outside the measured phase.
- command: loadgen convert
  reason: It omitted parts of the test, and treated hash tags and ZADD unlike the original tool.
- command: loadgen overload
  reason: The median of an even number of seconds was not the mean of the middle two.
- command: reports compare --gate
  reason: A percentile that changed within its noise did not pass.
- command: planner size
  reason: One stall could move its mean of a few runs, and it capped measured results at those in memory.
- command: planner observe, drift
  reason: Checks were ok despite a replica that was down, slow commands or a failed Prometheus query.
- command: planner observe, drift
  reason: Growth was extrapolated for a day however short the watch, and a sample could override the server's total.
- command: planner observe --save-patterns
  reason: The file could disclose whole keys.
- command: planner plan
  reason: Some commands and flags ignored flash, so the same requirements had different answers.
- command: planner plan
  reason: Scenarios could move to another cloud than the plan's.
- command: planner plan
  reason: One assumed value size made the result depend on the rounding of a single allocation.
- command: planner plan
  reason: A statistic of the observed TTLs became the configured default-ttl.
- command: planner plan
  reason: Aerospike's reported index and integer sizes were ignored, and its thresholds did not follow the planned data.
- command: planner plan
  reason: A working cluster was insufficient because of a default margin, a full cache, a guessed layout or a gap in the catalog.
- command: planner plan
  reason: The lifetime of a cluster was a median, so half of such clusters would be full earlier.
- command: planner plan
  reason: A p99 target without measurements ruled out devices whose profile meets it.
- command: planner plan
  reason: A managed option could have a version that the service does not offer.
- command: planner plan
  reason: A pattern for plain servers could match the nodes of a managed service.
- command: planner plan
  reason: It found no plan for memcached with the default replication factor.
- command: planner plan
  reason: Latency did not follow the measured curve, nor the serial section of flash the measured read cost.
- command: planner plan
  reason: The measurements of a network disk were applied to servers with local flash.
- command: planner replace, sites, size
  reason: They could plan Headroom although the requirements named another store.
- command: planner fit
  reason: The undetermined costs of other stores were not those of the virtual machines that plans recommend.

"0.4":
- command: node run
  reason: A crash exited with 2, which means wrong usage.
- command: loadgen matrix
  reason: It exited with 0 although a cell could not run or failed a check.
- command: loadgen device, planner verify, size
  reason: A failure that a busy test machine may have caused counted against the target.
- command: reports compare --gate
  reason: It missed regressions of single operations, of the mean throughput, and in failures and outages.
- command: planner drift
  reason: It exited with 0 for a Valkey or Redis server that was at risk.
- command: planner reverse
  reason: The bottleneck was not always the resource that ends the capacity.
- command: planner catalog import
  reason: It accepted a price list with missing pages.
- command: planner plan
  reason: Utilization omitted the load of a rebuild, and write latency the sync of commit-to-device.
- command: planner plan
  reason: It recommended today's cluster without a check of its capacity, and one overloaded resource hid a saturated one.
- command: planner plan
  reason: Savings omitted the other sites and the licenses.
- command: planner plan
  reason: It ignored today's store, service, cloud and price, and flash unless that was stated.
- command: planner plan
  reason: A missing reserved or spot price in the catalog decided the server type or the cloud.
- command: planner plan
  reason: Processor speeds ignored kernel time, and a processor with a masked name was not identified.
- command: planner plan
  reason: Headroom was compared with Aerospike at a higher fill level of its devices.
- command: planner plan
  reason: Availability and durability ignored the loss of a machine or a rack, and the wait for a replacement.
- command: planner plan
  reason: Flash reads, collections, scripts, persistence and connections lacked default costs.
- command: planner plan
  reason: Throughput was overestimated for few connections, the I/O threads of Valkey 8 and Redis, and memcached's writes.
- command: planner plan
  reason: Zone reads did not relieve the primaries of Valkey and Redis.
- command: planner plan
  reason: ElastiCache was planned without its thread counts, its limits and the price of extended support.
- command: planner plan
  reason: Strong consistency was planned to survive the loss of half of its zones, which leaves no quorum.
- command: planner plan
  reason: A pattern in catalog.types mixed regions, and missed some machine families.
