package program

import (
	"fmt"
	"strings"
	"testing"

	"headroom/workloads/command"
)

const localhost = "127.0.0.1"

func TestEachClusterNodeMayHaveItsOwnCertificate(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		ca := newAuthority(t)
		nodes := []*server{ca.node(product, localhost, localhost), ca.node(product, "127.0.0.2", "127.0.0.2"),
			ca.node(product, "127.0.0.3", "node3.example", "cluster-announce-hostname node3.example"),
			ca.node(product, "127.0.0.4", localhost)} // the seed's certificate
		joinCluster(t, nodes...)
		await(t, "the host name", func() bool { return strings.Contains(nodes[0].cli("cluster", "slots"), "node3.example") })
		to := product + "s://" + nodes[0].addr()
		cleanRun(t, to, append(everyOperation, "--target-ca", ca.file)...)
		holdAll(t, nodes...)

		rejectedRun(t, []string{"unknown authority"}, to, "--target-ca", newAuthority(t).file)
		for want, cert := range map[string]func() (string, string){"not 127.0.0.2": func() (string, string) { return ca.issue("127.0.0.9") },
			"unknown authority": func() (string, string) { return newAuthority(t).issue("127.0.0.2") }} {
			certFile, keyFile := cert()
			nodes[1].cliFlags = []string{"--tls", "--insecure"}
			nodes[1].cli("config", "set", "tls-cert-file", certFile, "tls-key-file", keyFile)
			rejectedRun(t, []string{nodes[1].addr(), want}, to, "--target-ca", ca.file)
		}
	})
}

func TestRedirectsAreFollowedOnIPv6(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		from, to := clusterNode(t, product, "::1"), clusterNode(t, product, "::1")
		joinCluster(t, from, to)
		moving := 0
		for key := 0; moving < 3; key++ {
			slot := from.cli("cluster", "keyslot", fmt.Sprint("headroom:", key))
			if to.cli("cluster", "setslot", slot, "importing", from.cli("cluster", "myid")) == "OK" {
				from.cli("cluster", "setslot", slot, "migrating", to.cli("cluster", "myid"))
				moving++
			}
		}
		cleanRun(t, "redis://"+from.addr(), everyOperation...)
		if stats := from.cli("info", "errorstats"); !strings.Contains(stats, "errorstat_ASK") {
			t.Errorf("no request was redirected: %s", stats)
		}
	})
}

func TestAClusterMayHaveDatabases(t *testing.T) {
	t.Parallel()
	if version := startRedis(t, "valkey", localhost).cli("config", "get", "cluster-databases"); version == "" {
		t.Skip("this Valkey is older than version 9")
	}
	a, b := clusterNode(t, "valkey", localhost, "cluster-databases 4"), clusterNode(t, "valkey", localhost, "cluster-databases 4")
	joinCluster(t, a, b)
	cleanRun(t, "valkey://"+a.addr()+"/2", everyOperation...)
	if n := a.keys() + b.keys(); n != 0 {
		t.Errorf("database 0 holds %d keys", n)
	}
	a.cliFlags, b.cliFlags = []string{"-n", "2"}, []string{"-n", "2"}
	holdAll(t, a, b)
	rejectedRun(t, []string{"DB index is out of range"}, "valkey://"+a.addr()+"/7")
}

func TestARestrictedUserNeedsOnlyTheDataCommands(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		users := []string{"user app on >plum ~headroom:* +get +set", "user reader on >plum ~* +get", "user other on >plum ~other:* +get +set",
			"user open on nopass ~* +get +set", "user finder on >plum ~headroom:* +get +set +cluster|slots"}
		s := startRedis(t, product, localhost, append(users, "requirepass pear")...)
		s.cliFlags = []string{"-a", "pear"}
		cleanRun(t, "redis://app:plum@"+s.addr())
		holdAll(t, s)
		cleanRun(t, "redis://open@"+s.addr())
		_, _, stderr := runUntil(t, "operations fail", runArgs(t.TempDir(), "redis://app:plum@"+s.addr(), append(everyOperation, "--duration", "1m")...)...)
		if !strings.Contains(stderr, "operations fail: redis: NOPERM") {
			t.Errorf("a denied command is not reported during the run:\n%s", stderr)
		}
		rejectedRun(t, []string{"NOPERM", "'set' command"}, "redis://reader:plum@"+s.addr(), "--key-space", "new")
		rejectedRun(t, []string{"NOPERM", "permissions to access"}, "redis://other:plum@"+s.addr())
		rejectedRun(t, []string{"WRONGPASS invalid username-password pair"}, "redis://app:apple@"+s.addr())
		rejectedRun(t, []string{"NOAUTH Authentication required", "--target-password-file"}, "redis://"+s.addr())

		a, b := clusterNode(t, product, localhost, users...), clusterNode(t, product, localhost, users...)
		joinCluster(t, a, b)
		rejectedRun(t, []string{"NOPERM", "+cluster|slots"}, "redis://app:plum@"+a.addr())
		cleanRun(t, "redis://finder:plum@"+a.addr())
		holdAll(t, a, b)
		b.cli("acl", "deluser", "finder")
		rejectedRun(t, []string{b.addr(), "WRONGPASS"}, "redis://finder:plum@"+a.addr())
	})
}

func TestASentinelMayHaveAnyPassword(t *testing.T) {
	eachProduct(t, func(t *testing.T, product string) {
		primary := startRedis(t, product, localhost, "requirepass plum")
		primary.cliFlags = []string{"-a", "plum"}
		sentinel := func(config string) string {
			s := startRedis(t, product, localhost, "sentinel monitor main 127.0.0.1 "+primary.port+" 1", "sentinel auth-pass main plum", config)
			return "redis://:plum@" + s.addr() + "?sentinel=main"
		}
		open, own := sentinel(""), sentinel("requirepass pear\nuser watcher on >fig +sentinel|get-master-addr-by-name")
		cleanRun(t, open)
		holdAll(t, primary)
		cleanRun(t, sentinel("requirepass plum"))
		cleanRun(t, own, "--target-sentinel-password-file", tempFile(t, "pear\n"))
		cleanRun(t, own, "--target-sentinel-user", "watcher", "--target-sentinel-password-file", tempFile(t, "fig\n"))
		rejectedRun(t, []string{"the Sentinel", "WRONGPASS", "--target-sentinel-password-file"}, own)
		rejectedRun(t, []string{"the primary " + primary.addr(), "WRONGPASS"}, strings.Replace(open, "plum", "apple", 1))
		rejectedRun(t, []string{`no primary named "main2"`}, open+"2")
		rejectedRun(t, []string{"?sentinel=NAME"}, strings.NewReplacer(":plum@", "", "?sentinel=main", "").Replace(open))
	})
}

func TestRedisWorksBehindTwemproxy(t *testing.T) {
	t.Parallel()
	a, b := startRedis(t, "redis", localhost, "requirepass plum"), startRedis(t, "redis", localhost, "requirepass plum")
	a.cliFlags, b.cliFlags = []string{"-a", "plum"}, []string{"-a", "plum"}
	addr := startTwemproxy(t, "  redis_auth: plum\n", a, b).addr()
	s := cleanRun(t, "redis://:plum@"+addr, everyOperation...)
	holdAll(t, a, b)
	if got := fmt.Sprint(s.Servers); !strings.Contains(got, "proxy") {
		t.Errorf("the missing statistics are not explained: %s", got)
	}
	rejectedRun(t, []string{"invalid password"}, "redis://:apple@"+addr)
	rejectedRun(t, []string{"SELECT"}, "redis://:plum@"+addr+"/1")
	if code, _, stderr := runProgram(t.Context(), "capture", "redis://:plum@"+addr, "-o", "-"); code != command.ExitFailed || !strings.Contains(stderr, "proxy") {
		t.Errorf("capture: exit %d\n%s", code, stderr)
	}
}

func TestMemcachedWorksBehindTwemproxy(t *testing.T) {
	t.Parallel()
	a, b := startMemcached(t), startMemcached(t)
	cleanRun(t, "memcached://"+startTwemproxy(t, "", a, b).addr(), everyOperation...)
	holdAll(t, a, b)
}

func TestKeysAreShardedOverIndependentServers(t *testing.T) {
	t.Parallel()
	for scheme, start := range map[string]func(*testing.T) *server{"memcached": startMemcached,
		"redis": func(t *testing.T) *server { return startRedis(t, "redis", localhost) }} {
		t.Run(scheme, func(t *testing.T) {
			a, b := start(t), start(t)
			if s := cleanRun(t, fmt.Sprintf("%s://%s,%s", scheme, a.addr(), b.addr()), everyOperation...); len(s.Servers) != 2 {
				t.Errorf("the run describes %d servers, want 2", len(s.Servers))
			}
			holdAll(t, a, b)
			if code, _, stderr := runProgram(t.Context(), "clean", "--target",
				fmt.Sprintf("%s://%s,%s", scheme, b.addr(), a.addr())); code != command.ExitOK || a.keys()+b.keys() != 0 {
				t.Errorf("clean with the servers in reverse order: exit %d, %d keys remain\n%s", code, a.keys()+b.keys(), stderr)
			}
			dead := localhost + ":" + freePort(t)
			rejectedRun(t, []string{dead + ": "}, fmt.Sprintf("%s://%s,%s", scheme, a.addr(), dead))
		})
	}
}

func TestAllSeedsMustBelongToOneCluster(t *testing.T) {
	t.Parallel()
	a, b := clusterNode(t, "redis", localhost), clusterNode(t, "redis", localhost)
	joinCluster(t, a)
	joinCluster(t, b)
	rejectedRun(t, []string{b.addr() + " does not belong"}, "redis://"+a.addr()+","+b.addr())
	rejectedRun(t, []string{"does not belong"}, "redis://"+startRedis(t, "redis", localhost).addr()+","+a.addr())
	rejectedRun(t, []string{"SELECT is not allowed in cluster mode"}, "redis://"+a.addr()+"/1")
	cleanRun(t, "redis://"+localhost+":"+freePort(t)+","+a.addr()) // a seed may be down
}
