# A nightly job renews its requirements from a Prometheus server that knows two systems.
needs prometheus promtool
series() { # series NAME LABELS GROWTH: one sample a minute, from an hour ago until the script has ended
	for job in sessions queue; do
		for ((i = 0; i < 80; i++)); do
			echo "$1{job=\"$job\",instance=\"$job:9121\"$2} $((1000000 + $3 * i)) $((start + 60 * i))"
		done
	done
}
start=$(($(date +%s) / 60 * 60 - 3600))
{
	series redis_commands_total ',cmd="set"' 60000
	series redis_db_keys ',db="db0"' 0
	series redis_keyspace_hits_total '' 60000
	series redis_keyspace_misses_total '' 0
	series redis_memory_used_bytes '' 0
	echo '# EOF'
} >.history
promtool tsdb create-blocks-from openmetrics -q .history .data
echo 'global: {}' >.prometheus.yml
serve prometheus --config.file=.prometheus.yml --storage.tsdb.path=.data --web.listen-address=127.0.0.1:9090
export url=http://127.0.0.1:9090
await promtool query instant $url redis_db_keys

check 0 observe-one 'headroom-planner observe $url --selector job=sessions >one.yaml'
only one.yaml version namespaces/0/name namespaces/0/records namespaces/0/reads today/servers today/data-used
check 1 observe-several 'headroom-planner observe $url >several.yaml'
check 1 observe-several-to-file 'headroom-planner observe $url -o file.yaml'
check 1 observe-none 'headroom-planner observe $url --selector job=none >none.yaml'
check 1 plan-several 'headroom-planner plan $url -o plan.json'
