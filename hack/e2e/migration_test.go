package e2e

import "testing"

// shopApplication defines a web shop for the test of the migration page. `shop CLIENT FIRST LAST` serves those users
// through a function that calls valkey-cli. It keeps cached pages in database 0, and sessions in database 1.
const shopApplication = `
release='if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0'
shop() {
	for i in $(seq $2 $3); do
		set +x
		echo "SELECT 0"
		echo "GET \"page:$i \\xff\""
		echo "SET \"page:$i \\xff\" \"<p>\\r\\n$i\\x00\" EX 86400"
		echo "INCR visits"
		echo "SET lock:$i me NX PX 3600000"
		echo "EVAL '$release' 1 lock:$i me"
		echo "SELECT 1"
		echo "MULTI"
		echo "HSET session:$i user $i cart $2"
		echo "EXPIRE session:$i 7200"
		echo "DEL session:$((i - 100))"
		echo "EXEC"
	done | $1 --no-raw >replies
	if grep -F '(error)' replies; then return 1; fi
}
today() { valkey-cli -h 10.0.0.9 "$@"; }
`

// startDeployedNodes starts the nodes from the directories that init wrote, in place of their packages and units, which
// hack/netns/deploy.sh tests.
const startDeployedNodes = `
for h in 10.0.0.{1,2,3}; do
	sed "s,/etc/headroom,$PWD/shop/$h,; s,/var/lib/headroom,$PWD/data-$h," shop/$h/node.yaml >$h.yaml
	serve headroom-node run --config $h.yaml --heartbeat-interval ` + slowHeartbeats + `
done
settled() {
	headroom-node status --addr $1:4300 --credentials shop/clients/admin >status &&
		grep 'full redundancy' status && [ $(grep -c 'master of' status) = 3 ]
}
for h in 10.0.0.{1,2,3}; do await settled $h; done
`

// TestTheMigrationPageMovesACache follows the page while a shop uses a real Valkey, and then lets the shop use the nodes.
func TestTheMigrationPageMovesACache(t *testing.T) {
	needsLong(t)
	check := pageCommands(t, "node/docs/migration.md", "for db in")

	runExample(t, "valkey-server valkey-cli", shopApplication,
		"start_valkey 10.0.0.9 6379", "today config set maxmemory 1gb maxmemory-policy allkeys-lru", "shop today 1 200",

		pageCommands(t, "node/docs/migration.md", "headroom-planner observe")+" --watch 1s",
		pageCommands(t, "node/docs/migration.md", "headroom-planner plan")+" --set draws=100 --set catalog.types=r6g.large"+
			" --set storage=dram >plan.txt 2>&1",
		"cat plan.txt", "grep 'a script may access only one key' plan.txt",
		"grep 'redis-multi: per-key' plan-headroom.json",

		"echo 'nodes: [{address: 10.0.0.1}, {address: 10.0.0.2}, {address: 10.0.0.3}]' >hosts.yaml",
		pageCommands(t, "node/docs/migration.md", "hosts.yaml"),
		"grep 'evict-policy: lru' shop/10.0.0.1/node.yaml", "grep 'evict-policy: lru' shop/values.yaml",
		startDeployedNodes,

		pageCommands(t, "node/docs/migration.md", "() {"),
		pageCommands(t, "node/docs/migration.md", "old config set"),
		pageCommands(t, "node/docs/migration.md", "bgrewriteaof"),
		pageCommands(t, "node/docs/migration.md", "info persistence"),
		pageCommands(t, "node/docs/migration.md", "appendonlydir"),
		pageCommands(t, "node/docs/migration.md", "base.aof"),

		// The shop goes on, and a job holds its lock throughout the switch. The check must notice that the copy is behind.
		"shop today 151 250", "today set lock:job owner nx px 3600000",
		"{ "+check+"; } >behind.txt || true", "[ -s behind.txt ]", "if grep -a matches behind.txt; then exit 1; fi",

		pageCommands(t, "node/docs/migration.md", "incr.aof"),
		check+" >check.txt", "cat check.txt", `[ "$(cat check.txt)" = $'database 0 matches\ndatabase 1 matches' ]`,

		// The check ties each value to its key, and ignores the order of a hash's fields.
		"old mset a 1 b 2", "new mset a 2 b 1", "old -n 1 hset h x 1 y 2", "new -n 1 hset h y 2 x 1",
		"{ "+check+"; } >swapped.txt", `grep '^> GET a 2' swapped.txt`, "grep 'database 1 matches' swapped.txt", "new -n 1 del h",

		"today shutdown nosave", "shop new 251 300",
		`[ "$(new get visits)" = 350 ]`, `[ "$(new -n 1 hget session:250 cart)" = 151 ]`, `[ "$(new -n 1 dbsize)" = 100 ]`,
		`[ "$(new exists lock:300)" = 0 ]`, `[ "$(new set lock:job other nx)" = "" ]`,
		`[ "$(new eval "$release" 1 lock:job other)" = 0 ]`, `[ "$(new eval "$release" 1 lock:job owner)" = 1 ]`)
}
