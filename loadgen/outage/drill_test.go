package outage

import (
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// comparison is a good failover from "a" to "b", with an outage from 5 s to 7 s. Each server has 10,000 keys in 10 MB.
type comparison struct {
	*result.Drill
	summary *result.Summary
	nodes   map[string][]result.NodeSample
}

func wantComparison(t *testing.T, name string, want result.Decision, changes ...func(*comparison)) {
	t.Helper()
	server := func(addr string, isPrimary bool) result.ServerState {
		return result.ServerState{Addr: addr, ProcessID: addr, UptimeSec: 100, IsPrimary: isPrimary, Keys: 10_000, UsedBytes: 10e6}
	}
	all := result.ReadCount{Read: 5000, Found: 5000}
	c := &comparison{summary: drillWith(result.Outage{StartSec: 5, DurationSec: 2, Failed: 9}), Drill: &result.Drill{
		Before: result.TargetState{Servers: []result.ServerState{server("a", true), server("b", false)}},
		After:  result.TargetState{Servers: []result.ServerState{server("b", true)}},
		EndSec: 30,
		Sample: result.RecordSample{Records: 10_000, Before: all, Again: all, Fresh: all},
	}}
	c.summary.Audit.Witnesses.Drill = c.Drill
	c.summary.Audit.Witnesses.Replacements = []result.Replacement{{AtSec: 7, Primary: "a"}}
	c.nodes = map[string][]result.NodeSample{"a": {{TSec: -1, Up: true}, {TSec: 0, Up: true}, {TSec: 4, Up: true}, {TSec: 6}}}

	for _, change := range changes {
		change(c)
	}
	expect.Equal(t, name, decide(c.summary, c.nodes, 3*time.Second), want)
}

func TestOnlyAReplacedPrimaryIsAFailover(t *testing.T) {
	sameAddress := func(processID string, uptimeSec int64) func(*comparison) {
		return func(c *comparison) {
			c.summary.Audit.Witnesses.Replacements = nil
			c.After.Servers[0].Addr, c.After.Servers[0].ProcessID, c.After.Servers[0].UptimeSec = "a", processID, uptimeSec
		}
	}
	wantComparison(t, "a promotion", result.GatePass)
	wantComparison(t, "a promotion behind one address", result.GatePass, sameAddress("b", 27))
	wantComparison(t, "a restart, whose uptime is rounded up", result.GateUndecided, sameAddress("new", 26))
	wantComparison(t, "a pause", result.GateUndecided, sameAddress("a", 100))
	wantComparison(t, "a restart at another address", result.GateUndecided, func(c *comparison) { c.After.SilentPrimaries = []string{"a"} })
	wantComparison(t, "one promotion for two faults", result.GateUndecided, sameAddress("b", 100), func(c *comparison) {
		c.summary.Faults = append(c.summary.Faults, result.Fault{Action: "stop", AtSec: 15})
		c.summary.Outages.List = append(c.summary.Outages.List, result.Outage{StartSec: 15, DurationSec: 1, Failed: 9})
	})
}

func TestOnlyTheUsualEvictionsExplainMissingRecords(t *testing.T) {
	again := func(found int64) func(*comparison) { return func(c *comparison) { c.Sample.Again.Found = found } }
	fresh := func(found int64) func(*comparison) { return func(c *comparison) { c.Sample.Fresh.Found = found } }
	holds := func(bytes int64) func(*comparison) {
		return func(c *comparison) { c.After.Servers[0].UsedBytes = bytes }
	}
	cache := func(evicted, grownBytes int64) func(*comparison) { // in the 4 s before the fault
		return func(c *comparison) {
			c.nodes["a"][1].Evicted, c.nodes["a"][2].Evicted, c.nodes["a"][2].UsedBytes = 900, 900+evicted, grownBytes
		}
	}
	wantComparison(t, "one record is gone", result.GateFail, again(4999))
	wantComparison(t, "the fresh sample differs by chance", result.GatePass, fresh(4996))
	wantComparison(t, "only the refreshed records remain", result.GateFail, fresh(4990))
	wantComparison(t, "a record was missed and written again", result.GateFail, func(c *comparison) { c.Sample.Missed = 1 })
	wantComparison(t, "records outside the sample were evicted", result.GateFail, func(c *comparison) { c.After.Servers[0].Evicted = 1 })
	wantComparison(t, "only the audit missed a record", result.GateUndecided, func(c *comparison) { c.nodes, c.summary.Audit.EvictedWhy = nil, "a proxy" })
	wantComparison(t, "evictions before the drill", result.GatePass, func(c *comparison) { c.Before.Servers[1].Evicted, c.After.Servers[0].Evicted = 7, 7 })

	// Twice 25 evictions/s for 30 s are 15 % of the keys. With the tolerance, 20 % may be gone.
	wantComparison(t, "as usual", result.GatePass, cache(100, 0), again(4001))
	wantComparison(t, "more than usual", result.GateFail, cache(100, 0), again(3999))
	wantComparison(t, "the cache was still filling", result.GatePass, cache(0, 100_000), again(4001))
	wantComparison(t, "more than its growth explains", result.GateFail, cache(0, 100_000), again(3999))
	wantComparison(t, "a busy cache", result.GatePass, cache(1e6, 0), again(0), holds(9.6e6))
	wantComparison(t, "a busy cache with a smaller replica", result.GateFail, cache(1e6, 0), again(4000), holds(9.4e6))
}

func TestACacheThatTheWorkloadEmptiesIsComparedByItsLimit(t *testing.T) {
	cache := func(replicaMaxBytes int64) func(*comparison) {
		return func(c *comparison) {
			c.nodes["a"][2].Evicted, c.Sample.Shrinks, c.Sample.Again.Found = 100, true, 4900
			c.Before.Servers[0].MaxBytes, c.After.Servers[0].MaxBytes, c.After.Servers[0].UsedBytes = 10e6, replicaMaxBytes, 3e6
		}
	}
	wantComparison(t, "the same limit", result.GatePass, cache(10e6))
	wantComparison(t, "a smaller replica", result.GateFail, cache(9e6))
}

func TestWithoutASampleTheKeyCountsDecide(t *testing.T) {
	keys := func(n int64) func(*comparison) { // the 3,000 witnesses are among them
		return func(c *comparison) { c.Sample, c.After.Servers[0].Keys = result.RecordSample{}, n }
	}
	expired := func(c *comparison) { c.Sample.HasExpired, c.After.Servers[0].Keys = true, 0 }
	wantComparison(t, "the keys remain", result.GatePass, keys(12_600))
	wantComparison(t, "witnesses make up for the loss", result.GateUndecided, keys(12_400))
	wantComparison(t, "no counts", result.GateUndecided, keys(0), func(c *comparison) { c.Before.Servers[0].Keys = 0 })
	wantComparison(t, "the records have expired", result.GatePass, expired)
	wantComparison(t, "they have expired on an incomplete replica", result.GateUndecided, expired, func(c *comparison) {
		c.Before.Servers[1].Problem = "has 3 of its primary's 9 keys"
	})
}

func TestARepairMustRestoreTheRedundancy(t *testing.T) {
	command := func(c *comparison) {
		c.summary.Faults = append(c.summary.Faults, result.Fault{Action: "exec", AtSec: float64(6 + 6*len(c.summary.Faults)), MaxResponseMS: new(1.0)})
	}
	returns := func(problem string) func(*comparison) {
		return func(c *comparison) {
			c.After.Servers = append(c.After.Servers, result.ServerState{Addr: "a", Problem: problem})
		}
	}
	wantComparison(t, "in sync", result.GatePass, command, returns(""))
	wantComparison(t, "still down", result.GateFail, command)
	wantComparison(t, "empty", result.GateFail, command, returns("has no keys"))
	wantComparison(t, "empty after its own restart", result.GateFail, returns("has no keys"))
	wantComparison(t, "empty, while another has caught up", result.GateFail, command, returns("has no keys"), func(c *comparison) {
		c.Before.Servers = append(c.Before.Servers, result.ServerState{Addr: "c", Problem: "has not synchronized"})
		c.After.Servers = append(c.After.Servers, result.ServerState{Addr: "c"})
	})
	wantComparison(t, "a second repair", result.GateUndecided, command, command, returns(""))
	wantComparison(t, "nothing to repair", result.GateUndecided, command, returns(""), func(c *comparison) { c.nodes["a"][3].Up = true })

	// Headroom and Aerospike show their state in the samples.
	members := func(last result.NodeSample) func(*comparison) {
		return func(c *comparison) {
			c.Before, c.After, last.TSec, last.Up = result.TargetState{}, result.TargetState{}, 29, true
			c.nodes = map[string][]result.NodeSample{"a": {{Up: true, Members: 2}, {TSec: 6}, last}, "b": {{Up: true, Members: 2}}}
		}
	}
	wantComparison(t, "a member again", result.GatePass, command, members(result.NodeSample{Members: 2}))
	wantComparison(t, "a cluster of its own", result.GateFail, command, members(result.NodeSample{Members: 1}))
	wantComparison(t, "still migrating", result.GateFail, command, members(result.NodeSample{Members: 2, PartitionsLeft: 9}))
}
