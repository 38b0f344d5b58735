package analysis

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store/headroom"
)

func TestAPlanNamesTheNeedsOfRedisClientsThatTheNodeLacks(t *testing.T) {
	for set, want := range map[string]string{
		"application.commands=GET,WATCH,CLIENT-SETNAME,CLIENT-TRACKING": "depends on WATCH, CLIENT-TRACKING (",

		"application.features=hashes,lists,large-values,eviction": "depends on lists, large-values (",
		"application.cross-slot=MULTI,RENAME":                     "multi-key-commands",
		"application.commands=EVAL,FCALL":                         "depends on FCALL (",
		"store.databases=17":                                      "store.databases",
	} {
		if p := observedPlan(t, "headroom", "application.protocol=redis-standalone", set); p.Best() != nil || !strings.Contains(explain.WhyNoPlan(p), want) {
			t.Errorf("%s: %s, want %q", set, explain.WhyNoPlan(p), want)
		}
	}
}

func TestOversizedKeysCanBeLeftBehind(t *testing.T) {
	const features = "application.features="
	for _, others := range []string{"", "hashes,scripts"} {
		p := observedPlan(t, "headroom", strings.TrimSuffix(features+"large-values,"+others, ","))
		for _, text := range []string{explain.WhyNoPlan(p), explain.MissingFeaturesText(p)} {
			if !strings.Contains(text, "behind (--set "+features+others+")") {
				t.Errorf("%s: want the setting that leaves the keys behind", text)
			}
		}

		p = observedPlan(t, "headroom", features+others, "application.largest-key=9MB")
		if p.Best() == nil || !strings.Contains(fmt.Sprint(p.Warnings), "leaves larger ones behind") {
			t.Errorf("want a plan with a warning: %s %s", explain.WhyNoPlan(p), p.Warnings)
		}
	}

	for _, obstacle := range []string{features + "large-values,lists", "application.commands=WATCH"} {
		if p := observedPlan(t, "headroom", features+"large-values", obstacle); strings.Contains(explain.WhyNoPlan(p), "behind") {
			t.Errorf("%s: leaving keys behind would not help: %s", obstacle, explain.WhyNoPlan(p))
		}
	}
}

func TestKEYSRulesOutTheNodeIfADatabaseMustExceedItsLimit(t *testing.T) {
	f := func(wantPlan bool, sets ...string) {
		t.Helper()
		p := observedPlan(t, "headroom", append(sets, "application.commands=GET,KEYS")...)
		if (p.Best() != nil) != wantPlan || !strings.Contains(fmt.Sprint(explain.WhyNoPlan(p), p.Warnings), "KEYS on more than 1 million keys") {
			t.Errorf("%s: %s %s", sets, explain.WhyNoPlan(p), p.Warnings)
		}
	}
	f(true, "records=1M")
	f(false, "records=1000001")
	f(true, "records=16M", "application.cross-slot=databases")
	f(false, "records=17M", "application.cross-slot=databases")
}

func TestAPlanNamesWhatWasNotChecked(t *testing.T) {
	f := func(set string, isChecked bool, want ...string) {
		t.Helper()
		p := observedPlan(t, "headroom", "application.commands=GET,SET", "records=2M", set)
		got := fmt.Sprint(explain.NewAnswer(p, explain.Terminal), p.Warnings, p.NodeConfig)
		if p.Best() == nil || hasWarningCode(p, fact.Application) == isChecked {
			t.Errorf("%s: %s", set, got)
		}
		for _, text := range want {
			if !strings.Contains(got, text) {
				t.Errorf("%s: want %q in %s", set, text, got)
			}
		}
	}
	f("application.rare-commands=DEL,HSET", true)
	f("application.rare-commands=EXEC", true, "redis-multi: per-key", "atomic only for each key")
	f("today.history=3h", false, "counted for at most 3 h")
	f("application.rare-commands=DEL,RENAME,CLIENT-TRACKING", false, "lacks RENAME, CLIENT-TRACKING (")
	f("application.rare-commands=KEYS", false, "lacks KEYS on more than 1 million keys")
	f("application.rare-commands=EVALSHA", false, "only one key")
	f("application.features=scripts", false, "only one key")
	f("application.cross-slot=EVAL,MSETNX", false, "MSETNX may name only one key")
	f("today.unknown=largest-key", false, "at most 8 MiB")
}

func TestAPlanAcceptsMSETInAStrongNamespace(t *testing.T) {
	for mode, want := range map[string]bool{"sc": true, "ap": false} {
		p := observedPlan(t, "headroom", "application.commands=GET,MSET", "records=2M", "redundancy.mode="+mode)
		if got := strings.Contains(p.NodeConfig, "redis-multi: per-key"); p.Best() == nil || got != want {
			t.Errorf("mode %s: redis-multi is set: %v, want %v\n%s", mode, got, want, p.NodeConfig)
		}
	}
}

func TestACacheGetsTheEvictionPolicyThatKeepsItsGuarantees(t *testing.T) {
	f := func(wantLRU bool, wantWarning string, sets ...string) {
		t.Helper()
		p := observedPlan(t, "headroom", sets...)
		_, warning, _ := strings.Cut(fmt.Sprint(p.Warnings), "the planned cluster evicts ")
		if !strings.Contains(p.NodeConfig, "evict-used") || strings.Contains(p.NodeConfig, "evict-policy: lru") != wantLRU ||
			!strings.HasPrefix(warning, wantWarning) || (warning == "") != (wantWarning == "") {
			t.Errorf("%s: %s\n%s%s", sets, explain.WhyNoPlan(p), p.NodeConfig, p.Warnings)
		}
	}
	const policy, byUse, byTTL = "store.maxmemory-policy=", "the least recently used", "only records with a TTL"
	f(true, "", policy+"allkeys-lru")
	f(true, "", "application.features=eviction")
	f(true, byUse, policy+"allkeys-lfu")
	f(true, byUse, policy+"volatile-lru", "ttl=1h")
	f(false, byTTL, policy+"volatile-lru", "expiring-share=90%")
	f(false, byTTL, policy+"volatile-lru", "ttl=1h", "today.persistent-keys=1kB")
	f(false, "", policy+"volatile-ttl", "ttl=1h")
	f(false, byTTL, policy+"allkeys-lru", "redundancy.mode=sc")
	f(false, byTTL, policy+"allkeys-lru", "xdr.targets=1")

	if p := observedPlan(t, "headroom", "application.features=eviction", "redundancy.mode=sc"); p.Best() != nil {
		t.Errorf("a strong-consistency namespace cannot evict keys without a TTL: %s", explain.WhyNoPlan(p))
	}
}

func TestRedisClientsAreKeptAndTheirCostsCounted(t *testing.T) {
	p := observedPlan(t, "headroom", "application.protocol=redis-standalone", "application.commands=GET,HSET,EXEC", "store.databases=16",
		"application.features=hashes,transactions", "application.cross-slot=MULTI,databases")
	if p.Best() == nil || slices.Contains(p.Options[0].Changes, planfile.OtherClients) {
		t.Fatalf("want a plan for today's clients: %s", explain.WhyNoPlan(p))
	}
	for _, want := range []string{"redis-multi: per-key", "MSET are atomic only for each key", "forwarding is estimated"} {
		if got := fmt.Sprint(p.NodeConfig, p.Warnings); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}

	demand := func(protocol string) *plan.Demand {
		p.Requirements.Application.Protocol = protocol
		return new(plan.ResolveDemand(p.Requirements, headroom.New(""), plan.P50, 0))
	}
	if native, redis := demand("").BodyBytes, demand("redis-standalone").BodyBytes; redis <= native {
		t.Errorf("%v bytes for Redis clients, want more than %v", redis, native)
	}

	f := func(protocol string, nodes int, want float64) {
		t.Helper()
		d := demand(protocol)
		d.Reads, d.Writes = 1000, 0
		k := plan.Machine{VCPU: 4}
		k.ReadCPU = 1
		c := d.NodeCPU(plan.Layout{Nodes: nodes, Copies: 1}, 1, 1, &k)
		if math.Abs(c.Forwarding-want) > 1e-6 {
			t.Errorf("%s on %d nodes: forwarding takes %v cores, want %v", protocol, nodes, c.Forwarding, want)
		}
	}
	f("redis-standalone", 1, 0)
	f("redis-standalone", 4, 750*plan.ForwardCPU.P50)
	f("redis-cluster", 4, 0)
}
