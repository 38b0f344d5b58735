package e2e

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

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
new() { REDISCLI_AUTH=$(cat password) valkey-cli -h 10.0.0.1 --tls --cacert shop/ca/ca.crt --user app "$@"; }

# enqueue is an application that stays on the old server, in database 3.
enqueue() { printf '%s\n' "HSET job:$1 state waiting" "RPUSH waiting job:$1" | today -n 3; }

# browse writes until the file stop exists. Its carts expire all the time, and many are extended just before that.
browse() {
	set +x
	until [ -e stop ]; do
		for _ in {1..20}; do
			cart=cart:$((RANDOM % 500))
			printf '%s\n' "HINCRBY $cart item$((RANDOM % 5)) 1" "PEXPIRE $cart $((RANDOM % 2000 + 1))" "INCR clicks"
		done
		sleep 0.02
	done | today -n 2 >browsed
}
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

// TestTheMigrationPageMovesACache follows the page while a shop uses a real Valkey, lets the shop use the nodes, and
// moves it back. The old server is 20 ms away, and keeps a queue.
func TestTheMigrationPageMovesACache(t *testing.T) {
	pauseFile := filepath.Join(t.TempDir(), "pause")

	// These commands of the page are limited to the database $db, and pass the proxy.
	follow := pageCommands(t, "node/docs/migration.md", "--follow", "10.0.0.9:6379", "10.0.0.9:6380/$db")
	check := pageCommands(t, "node/docs/migration.md", "--check", "10.0.0.9:6379", "10.0.0.9:6380/$db")
	goBack := pageCommands(t, "node/docs/migration.md", "--overwrite", "10.0.0.9:6379", "10.0.0.9:6380/$db")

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

		"serve env "+delayProxy+"=10.0.0.9:6380,10.0.0.9:6379 "+quote(os.Args[0]), "await today -p 6380 ping",
		"serve browse", "browser=$!", "enqueue 1",
		pageCommands(t, "node/docs/migration.md", "shop/users"),
		"for db in 0 1 2; do "+follow+" >copy$db.log 2>&1 & copies+=($!); servers+=($!); done",
		"for db in 0 1 2; do await grep 'Caught up' copy$db.log; done",

		// The shop goes on, and a job holds its lock throughout the switch.
		"shop today 151 250", "today set lock:job owner nx px 3600000",
		`hasExpired() { today info stats | grep -E 'expired_keys:[0-9]{3}'; }`, "await hasExpired",

		"touch stop", "wait $browser", "stopped=$(date +%s%N)", "kill -INT ${copies[@]}",
		"for copy in ${copies[@]}; do wait $copy || { tail copy?.log; exit 1; }; done",
		`[ "$(new -n 2 get clicks)" = "$(today -n 2 get clicks)" ]`, "echo $(($(date +%s%N) - stopped))ns >"+quote(pauseFile),
		"for db in 0 1 2; do "+check+" | grep ' 0 left behind, 0 differing'; done", `[ "$(new -n 3 dbsize)" = 0 ]`,

		// Two nodes of one cluster are not two sides.
		"headroom-loadgen copy rediss://app@10.0.0.{1,2} --{source,target}-ca=shop/ca/ca.crt --{source,target}-password-file=password"+
			" 2>same.txt || true", "grep 'same server or cluster' same.txt",

		"shop new 251 300",
		`[ "$(new get visits)" = 350 ]`, `[ "$(new -n 1 hget session:250 cart)" = 151 ]`, `[ "$(new -n 1 dbsize)" = 100 ]`,
		`[ "$(new exists lock:300)" = 0 ]`, `[ "$(new set lock:job other nx)" = "" ]`,
		`[ "$(new eval "$release" 1 lock:job other)" = 0 ]`, `[ "$(new eval "$release" 1 lock:job owner)" = 1 ]`,

		"enqueue 2", "today -n 3 hset job:1 state done",
		"for db in 0 1; do "+goBack+" & back+=($!); done", "for copy in ${back[@]}; do wait $copy; done",
		`[ "$(today -n 3 hget job:1 state) $(today -n 3 exists job:2) $(today -n 3 llen waiting)" = "done 1 2" ]`,
		`[ "$(today get visits)" = 350 ]`, `[ "$(today exists lock:job)" = 0 ]`, `[ "$(today -n 1 dbsize)" = 100 ]`,
		`[ "$(today -n 1 pexpiretime session:300)" = "$(new -n 1 pexpiretime session:300)" ]`)

	pause, err := time.ParseDuration(strings.TrimSpace(string(readFile(t, pauseFile))))
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the shop paused for %v", pause)
	if pause >= 5*time.Second {
		missedTarget(t, "the pause is %v, want less than 5 s", pause)
	}
}

// delayProxy names the environment variable that makes this test binary a TCP proxy with a round trip of 20 ms. Its value
// is LISTEN,SERVER. Not every kernel has netem.
const delayProxy = "HEADROOM_DELAY_PROXY"

func serveDelayProxy(addrs string) error {
	listen, to, _ := strings.Cut(addrs, ",")
	l, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	for {
		client, err := l.Accept()
		if err != nil {
			return err
		}
		server, err := net.Dial("tcp", to)
		if err != nil {
			return err
		}
		go copyDelayed(server, client)
		go copyDelayed(client, server)
	}
}

// copyDelayed passes on all data 10 ms after its arrival, and then closes to.
func copyDelayed(to io.WriteCloser, from io.Reader) {
	type packet struct {
		due  time.Time
		data []byte
	}
	packets := make(chan packet, 1024)
	go func() {
		defer to.Close()
		for p := range packets {
			time.Sleep(time.Until(p.due))
			_, _ = to.Write(p.data) // the opposite direction notices a closed connection
		}
	}()

	defer close(packets)
	buf := make([]byte, 64<<10)
	for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
		packets <- packet{time.Now().Add(10 * time.Millisecond), append([]byte(nil), buf[:n]...)}
	}
}
