package redis

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

// randomMember returns a member with a positive number for each rule, and the lines of its ACL LIST.
func randomMember(rng *rand.Rand, rules []rule) (m *member, acl []string) {
	m = &member{settings: serverinfo.Table{}, commands: map[string]bool{"get": true, "set": true, "keys": false}}
	for _, r := range rules {
		m.settings[strings.ReplaceAll(r.pattern, "*", "x")] = fmt.Sprint(2 + rng.IntN(1e6))
	}
	if m.settings["paused-actions"] != "" {
		m.settings["paused-actions"] = "none"
	}
	for i := range 1 + rng.IntN(4) {
		acl = append(acl, fmt.Sprintf("user u%d on #%d #x ~a ~b -@all +get +set", i, rng.Int()))
	}
	m.users = probe.ParseUsers(acl)
	return m, acl
}

func TestAnyOneDifferenceIsFoundAndEqualServersHaveNone(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 150))
		rules := [][]rule{replicaRules, sentinelRules}[rng.IntN(2)]
		reference, acl := randomMember(rng, rules)

		// The substitute differs only in ways that have no effect.
		other := &member{settings: maps.Clone(reference.settings), commands: maps.Clone(reference.commands)}
		other.settings["dir"] = "/elsewhere"
		other.commands["keys"] = true
		for i := range acl {
			acl[i] = strings.NewReplacer("+get +set", "+set +get", "~a ~b", "#new ~b ~a alldbs").Replace(acl[i])
		}
		other.users = probe.ParseUsers(append(acl, "user extra on nopass"))
		if c := compare(rules, reference, other); c.differences != nil || c.unread != nil {
			t.Fatalf("seed %d: equal servers give %+v", seed, c)
		}

		user := rng.IntN(len(acl))
		changeUser := func(from, to string) string {
			acl[user] = strings.Replace(acl[user], from, to, 1)
			other.users = probe.ParseUsers(acl)
			return fmt.Sprint("user u", user)
		}
		changeSetting := func() string {
			names := slices.Sorted(maps.Keys(reference.settings))
			name := names[rng.IntN(len(names))]
			other.settings[name] = "1"
			if strings.HasSuffix(name, "port") {
				other.settings[name] = "0"
			}
			return name + " ("
		}
		changes := []func() string{
			changeSetting, changeSetting, changeSetting, changeSetting, changeSetting,
			func() string { return changeUser(" on ", " off ") },
			func() string { return changeUser("user u", "user v") },
			func() string { return changeUser("#x", "#y") },
			func() string { return changeUser("~a", "~c") },
			func() string { return changeUser("-@all +set +get", "+set +get -@all") },
			func() string { other.commands["set"] = false; return "command SET" },
		}
		want := changes[rng.IntN(len(changes))]()
		if c := compare(rules, reference, other); len(c.differences) != 1 || !strings.Contains(c.differences[0], want) {
			t.Fatalf("seed %d: got %+v, want only %q", seed, c, want)
		}
	}
}

func TestWhatAServerHidesIsNotChecked(t *testing.T) {
	f := func(want string, hide func(*member)) {
		t.Helper()
		for side := range 2 {
			var pair [2]*member
			for i := range pair {
				pair[i], _ = randomMember(rand.New(rand.NewPCG(1, 1)), replicaRules)
			}
			hide(pair[side])
			c := compare(replicaRules, pair[0], pair[1])
			expect.Equal(t, "differences and unread parts", fmt.Sprint(c.differences, c.unread), "[] ["+want+"]")
		}
	}
	f(unreadSettings, func(m *member) { m.settings = nil })
	f(unreadSettings, func(m *member) { delete(m.settings, "timeout") })
	f("users (ACL rule +acl|list)", func(m *member) { m.users = nil })
	f("commands (ACL rules +command|count +command|info)", func(m *member) { m.commands = nil })
	f("", func(m *member) { delete(m.settings, "maxmemory-clients") }) // Redis 6 lacks it
}

func TestALoginThatAServerHidesIsNotChecked(t *testing.T) {
	var c comparison
	c.checkLogin(nil, &member{users: probe.ParseUsers([]string{"user default on #1 +@all"})}, "peer:1", probe.Login{}, nil)
	expect.Equal(t, "unread parts", strings.Join(c.unread, ""), unreadSettings)
}

func TestOnlyAnOlderMajorVersionIsADifference(t *testing.T) {
	server := func(version string) serverinfo.Table {
		return serverSettings(probe.ParseRedisServer("", "redis_version:"+version))
	}
	for pair, want := range map[string]int{"8.0.1 8.1.0": 0, "8.1.0 8.0.1": 0, "7.0.15 10.0.0": 0, "8.0.1 7.2.4": 1} {
		primary, replica, _ := strings.Cut(pair, " ")
		var c comparison
		c.compareSettings(replicaRules, server(primary), server(replica))
		expect.Equal(t, pair, len(c.differences), want)
	}
}

func TestAHigherLimitIsNoDifference(t *testing.T) {
	for pair, want := range map[string]bool{"5 5": true, "5 6": true, "5 0": true, "0 0": true, "5% 9%": true, "5% 0": true,
		"5 4": false, "0 9": false, "5% 4%": false, "5% 1000": false} {
		reference, substitute, _ := strings.Cut(pair, " ")
		expect.Equal(t, pair, notLower(reference, substitute), want)
	}
}

// startReplica starts a replica of r, and waits for its link.
func (r *realRedis) startReplica(args ...string) *realRedis {
	host, port, _ := net.SplitHostPort(r.addr)
	r.do("CONFIG", "SET", "repl-diskless-sync-delay", "0")
	replica := startRedis(r.T, r.program, append([]string{"--replicaof", host, port, "--repl-diskless-sync-delay", "0"}, args...)...)
	replica.awaitReply("master_link_status:up", "INFO")
	r.awaitReply(replica.addr[len(host)+1:]+",state=online", "INFO")
	return replica
}

// wantDifference observes a deployment, and checks its faults, a part of a warning, and that no secret is written.
func (r *realRedis) wantDifference(url, faults, warning string) *requirements.Requirements {
	r.Helper()
	got, text := r.observe(url)
	if requirements.JoinList(got.CurrentCluster.Faults) != faults || !strings.Contains(strings.ReplaceAll(text, "\n#  ", ""), warning) {
		r.Errorf("want the faults [%s] and %q:\n%s", faults, warning, text)
	}
	if hash := fmt.Sprintf("%x", sha256.Sum256([]byte("hunter2"))); strings.Contains(text, "hunter") || strings.Contains(text, hash[:8]) {
		r.Errorf("a secret is written:\n%s", text)
	}
	return got
}

func TestARealReplicaIsComparedWithItsPrimary(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("SET", "a", "1")
		replica := r.startReplica()
		url := "redis://" + r.addr
		on := func(s *realRedis, command string) { s.do(strings.Fields(command)...) }
		isUnchecked := func(got *requirements.Requirements) bool {
			return got.CurrentCluster.IsUnknown(requirements.UnknownFailover)
		}

		// f runs a command on one server, and then on the other.
		f := func(first, second *realRedis, command, warning string) {
			r.Helper()
			on(first, command)
			r.wantDifference(url, "replica-differs", warning)
			on(second, command)
		}
		f(r, replica, "ACL SETUSER app on >hunter2 ~* +@all", "the user app (missing or disabled)")
		f(r, replica, "ACL SETUSER app >hunter3", "the password of the user app")
		f(replica, r, "ACL SETUSER app -@write", "the rights of the user app")
		f(replica, r, "CONFIG SET timeout 900", "timeout (900 instead of 0)")
		f(replica, r, "CONFIG SET maxmemory-policy volatile-lru", "maxmemory-policy (volatile-lru instead of noeviction)")

		// The check of the replica limits reports a lower maxmemory.
		on(replica, "CONFIG SET maxmemory 50mb")
		expect.Equal(r.T, "the lower limit", r.wantDifference(url, "", "").CurrentCluster.Saturation.ReplicaDataLimit.Value, 50<<20)
		expect.Equal(r.T, "equal servers are not checked", isUnchecked(r.wantDifference(url, "", "")), false)

		// The link outlives its password, but the primary could not follow the replica.
		for _, s := range []*realRedis{r, replica} {
			on(s, "CONFIG SET requirepass hunter2")
		}
		url = "redis://app:hunter2@" + r.addr
		r.wantDifference(url, "replica-differs", "the login of "+r.addr)
		on(r, "CONFIG SET masterauth hunter2")
		r.wantDifference(url, "", "")

		for _, denied := range []string{"acl", "config", "command"} {
			replica.urlWithout(denied)
			expect.Equal(r.T, "not checked without "+denied, isUnchecked(r.wantDifference(r.urlWithout(denied), "", "+"+denied+"|")), true)
		}
	})
}

func TestARenamedCommandOfAReplicaIsFound(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		r.do("INCR", "a")
		r.startReplica("--rename-command", "INCR", "hunter2")
		r.wantDifference("redis://"+r.addr, "replica-differs", "the command INCR")
	})
}

// startSentinels starts three Sentinels, and waits until they know each other and the replicas.
func (r *realRedis) startSentinels(replicas int) (sentinels []*realRedis) {
	host, port, _ := net.SplitHostPort(r.addr)
	for range 3 {
		config := filepath.Join(r.TempDir(), "sentinel.conf")
		if err := os.WriteFile(config, fmt.Appendln(nil, "sentinel monitor main", host, port, 2), 0o600); err != nil {
			r.Fatal(err)
		}
		sentinels = append(sentinels, connectTo(r.T, observetest.StartServer(r.T, r.program, config, "--sentinel", "--bind", "127.0.0.1", "--port", "PORT")))
	}
	for _, s := range sentinels {
		observetest.Await(r.T, "the Sentinel knows all others", func() bool {
			replies, err := s.admin.Do([]string{"SENTINEL", "REPLICAS", "main"}, []string{"SENTINEL", "SENTINELS", "main"})
			if err != nil {
				return false
			}
			known := fmt.Sprint(replies[0].Words(), replies[1].Words())
			return strings.Count(known, "master-link-status ok") == replicas && strings.Count(known, "flags sentinel ") == 2
		})
	}
	return sentinels
}

func TestRealSentinelsAndTheirReplicasAreCompared(t *testing.T) {
	t.Parallel()
	r := startRedis(t, "valkey-server")
	r.do("SET", "a", "1")
	first, second := r.startReplica(), r.startReplica("--replica-priority", "200")
	sentinels := r.startSentinels(2)
	url := "redis://" + sentinels[0].addr + "?sentinel=main"
	on := func(command string, servers ...*realRedis) {
		for _, s := range servers {
			s.do(strings.Fields(command)...)
		}
	}
	healthy := r.wantDifference(url, "", "")
	expect.Equal(t, "the failover is unchecked", healthy.CurrentCluster.IsUnknown(requirements.UnknownFailover), false)

	// Two Sentinels would wait for 50 minutes, so there is no quorum until then.
	on("SENTINEL SET main down-after-milliseconds 3000000", sentinels[1:]...)
	r.wantDifference(url, "no-quorum, sentinels-differ", "down-after-milliseconds (3000000 instead of 30000)")
	on("SENTINEL SET main down-after-milliseconds 30000", sentinels...)

	on("ACL SETUSER default -sentinel|is-master-down-by-addr", sentinels...)
	r.wantDifference(url, "sentinels-differ", "would deny SENTINEL")
	on("ACL SETUSER default +@all -sentinel|config", sentinels...) // hides the logins of the Sentinels at each other
	r.wantDifference(url, "", "+sentinel|config")
	on("ACL SETUSER default +@all", sentinels...)

	// The replication user exists only on the primary, so the promoted replica would never get a replica.
	on("ACL SETUSER copier on >hunter2 +psync +replconf +ping", r)
	on("CONFIG SET masteruser copier masterauth hunter2 min-replicas-to-write 1", r, first, second)
	r.wantDifference(url, "replica-differs", "the user copier (missing or disabled)")
	on("ACL SETUSER copier on >hunter2 +psync +replconf +ping", first, second)
	r.wantDifference(url, "", "")
	on("ACL SETUSER copier -psync", r, first, second)
	r.wantDifference(url, "replica-differs", "would deny PSYNC")
}
