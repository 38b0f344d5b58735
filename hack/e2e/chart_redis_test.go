package e2e

import (
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"headroom/loadgen/target"
)

func TestTheChartChecksItsRedisValues(t *testing.T) {
	needsHelm(t)
	for values, want := range map[string]string{
		"redis: {enabled: true}":                                        "redis.usersSecret: name a Secret",
		"redis: {enabled: true, usersSecret: u, port: 9300}":            "port",
		"config: {redis-protocol: '127.0.0.1:6379'}":                    "set redis.enabled", // as in a plan
		"{redis: {enabled: true}, config: {client-protocol-tls: true}}": "set redis.tls",
	} {
		if out, code := renderChart(t, values); code == 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit %d, want a failure with %q:\n%.300s", values, code, want, out)
		}
	}

	// The values of an earlier release have no key redis.
	if out, code := renderChart(t, "redis: null"); code != 0 || strings.Contains(out, "-redis") {
		t.Errorf("exit %d, want a cluster without Redis clients:\n%s", code, out)
	}
	out, _ := renderChart(t, "redis: {enabled: true, usersSecret: app-users, port: 7000, tls: false}")
	wantTexts(t, out, "name: db-headroom-redis\n", "port: 7000,", "containerPort: 7000,", "redis-protocol: 0.0.0.0:7000\n",
		"client-protocol-tls: false\n", `secretName: "app-users"`, "client-protocol-users: /users/users\n")
}

func TestTheChartServesRedisClientsWithTLSAndLogins(t *testing.T) {
	needsHelm(t)
	dir := scratchDir(t)
	addr := startRedisPod(t, dir, `
redis: {enabled: true, usersSecret: app-users}
config: {redis-cluster: true}
namespaces: {default: {device-size: null}}
`)

	logging.Disable()
	ping := func(host, password string) error {
		config, err := target.TLSFiles{CA: filepath.Join(dir, "ca/ca.crt")}.Load()
		if err != nil {
			t.Fatal(err)
		}
		config.ServerName = host

		c := goredis.NewClient(&goredis.Options{Addr: addr, Password: password, TLSConfig: config, ReadTimeout: generousDeadline})
		defer c.Close()
		return c.Ping(t.Context()).Err()
	}

	// Cluster clients go to the pod's own name.
	for _, host := range []string{"db-headroom-redis", "db-headroom-redis.default.svc", "db-headroom-0.db-headroom.default.svc"} {
		if err := ping(host, "secret"); err != nil {
			t.Errorf("PING to %s: %v", host, err)
		}
	}
	if err := ping("db-headroom-redis", ""); !goredis.HasErrorPrefix(err, "NOAUTH") {
		t.Errorf("PING without a password: %v, want NOAUTH", err)
	}
}

// startRedisPod runs the chart's init container with its volumes under dir, and then a node on loopback with the
// resulting files. It returns the address for Redis clients.
func startRedisPod(t *testing.T, dir, values string) string {
	t.Setenv("HELM_NAMESPACE", "default")
	manifest, code := renderChart(t, values)
	if code != 0 {
		t.Fatal(manifest)
	}
	addr := freeAddr(t)
	manifest = strings.NewReplacer("$(POD)", "db-headroom-0", "0.0.0.0:6379", addr, "/pod/", "", " /users/", " users/", "=/", "=").Replace(manifest)
	config := regexp.MustCompile(`node.yaml: \|\n((    .*\n)+)`).FindStringSubmatch(manifest)[1]
	initArgs := regexp.MustCompile(`init-pod\n( *- --.*\n)+`).FindString(manifest)

	// With an fsGroup, the group can read every mounted Secret.
	wantSuccessWith(t, "", "sh", "-ec", `cd "$1"; mkdir config users; echo "$2" >config/node.yaml
		echo default:secret >users/users; chmod 440 users/users
		"$0" certs init --ca ca; "$0" $3`, program("node"), dir, config, strings.ReplaceAll(initArgs, " - ", " "))

	node := exec.CommandContext(t.Context(), program("node"), "run", "--config=headroom-data/node.yaml",
		"--credentials=headroom-data/certs", "--data-dir=data", "--listen", freeAddr(t))
	node.Dir = dir
	node.Stderr = t.Output()
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Wait() })

	for end := time.Now().Add(settleLimit); time.Now().Before(end); wait(t, 20*time.Millisecond) {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			break
		}
	}
	return addr
}
