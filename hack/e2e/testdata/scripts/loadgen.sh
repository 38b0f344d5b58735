# A benchmark job prepares workloads, and loads a local node.
cat >.old.properties <<'Y'
recordcount=1000
readproportion=0.95
updateproportion=0.05
requestdistribution=zipfian
Y
check 0 workloads 'headroom-loadgen workloads sessions >sessions.yaml'
check 0 convert-ycsb 'headroom-loadgen convert .old.properties -o ycsb.yaml'
check 0 convert-memtier "headroom-loadgen convert -o scores.yaml \"memtier_benchmark --command 'ZINCRBY scores 1 __key__' --key-maximum 1000 -c 10\""
check 0 convert-valkey 'headroom-loadgen convert -o basic.yaml "valkey-benchmark -t set,get -r 100000 -P 16"'
check 2 run-without-target 'headroom-loadgen run ycsb-b'
check 2 run-unknown-workload 'headroom-loadgen run nothing --local-nodes 1'

export load='--rate 200/s --arrivals constant --warmup 0s --duration 1s --deadline 1m --set records=200'
check 0 run 'headroom-loadgen run ycsb-a --local-nodes 1 --set replication-factor=1 $load --out .run --json >run.json'
(cd .run && find . -type f | sort) | sed 's/.*/"&":true/' | paste -sd, | sed 's/.*/{&}/' >run-folder.json
cp .run/workload.yaml .
only run.json format target workload/name loop duration_s offered_ops_per_s 'operations/*/count' 'operations/*/ok' 'operations/*/failed' \
	'operations/*/not_found' 'operations/*/response_us/max' 'operations/*/response_us/samples' audit/enabled audit/lost audit/acknowledged_writes
varies 'run.json/operations/*/response_us/max'
check 0 run-is-recomputable 'headroom-reports verify .run'
check 3 run-misses-slo 'headroom-loadgen run ycsb-c --local-nodes 1 --set replication-factor=1 $load --slo p50=1us --out .slo'
