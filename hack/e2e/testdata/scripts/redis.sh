# Jobs that load, observe and monitor a Redis server.
needs redis-server redis-cli
serve redis-server --save '' --maxmemory 100mb
await redis-cli set other data
export target=redis://127.0.0.1:6379
keys() { echo "{\"keys\":$(redis-cli dbsize),\"other\":\"$(redis-cli get other)\"}" >"$1"; }
check 0 load 'headroom-loadgen load ycsb-b --target $target --set records=500 --deadline 1m'
keys loaded.json
check 0 observe 'headroom-planner observe $target --watch 1s >needs.yaml'
only needs.yaml version namespaces/0/records namespaces/0/value-sizes namespaces/0/key-bytes today/servers today/store today/data-limit
check 0 observe-to-file 'echo "# edited" >kept.yaml; headroom-planner observe $target --watch 1s -o kept.yaml'
only kept.yaml version
check 1 observe-no-server 'headroom-planner observe redis://127.0.0.1:6380 >nothing.yaml'
check 0 clean 'headroom-loadgen clean --target $target'
keys cleaned.json

cat >.planned.yaml <<'Y'
version: 1
namespaces:
  - {name: s, records: 20k, value-size: 1kB, key-bytes: 20, reads: 1k/s, writes: 1k/s}
redundancy: {replication-factor: 1, fail-nodes: 0}
draws: 100
Y
headroom-planner plan .planned.yaml --store redis --set catalog.types=r7g.large --json >.plan.json
# --within is short, because the first commands grow the server's memory.
export drift='headroom-planner drift .plan.json redis://127.0.0.1:6379 --interval 2s --within 1s --json'
check 0 drift '$drift >drift.json'
only 'drift*.json' format 'lines/*/what' 'lines/*/over' 'lines/[0-2]/planned' 'lines/[0-2]/found'
redis-cli config set maxmemory 1
redis-cli set rejected write
check 3 drift-while-full '$drift'
redis-cli config set maxmemory 100mb
check 0 drift-after-rejected-write '$drift'
