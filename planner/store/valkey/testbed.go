package valkey

import (
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/loadgen/serverinfo"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology/sharded"
)

func (*server) Testbed() (store.Testbed, bool) { return testServer{}, true }

func (*server) ProvidesMeasurement(m store.Measurement) bool { return m == store.KeyBytes }

// Servers derives the replication factor from the number of sampled servers per primary. It leaves Machine empty,
// because a server reports only the cores of its own process.
func (*server) Servers(r *result.Run) store.RunServers {
	primaries := 0
	for _, s := range r.Summary.Servers {
		if s.Settings["role"] == "master" {
			primaries++
		}
	}
	return store.RunServers{Copies: int(math.Round(float64(len(r.Summary.Servers)) / float64(max(primaries, 1))))}
}

func (s *server) KeyMemory(r *result.Run, key model.RecordShape) (measured, predicted float64) {
	return keyMemory(r, s, key)
}

// keyMemory implements KeyMemory with the formulas of s.
func keyMemory(r *result.Run, s store.Sharder, key model.RecordShape) (measured, predicted float64) {
	var allKeys float64
	shards, _ := strconv.Atoi(r.NodeSetting("shards")) // zero for a single primary
	for name := range r.Nodes {
		var node result.RedisNode
		text, err := os.ReadFile(filepath.Join(r.Dir, "nodes", name+".json"))
		if err != nil || json.Unmarshal(text, &node) != nil {
			return math.NaN(), math.NaN()
		}
		for _, fields := range node.Servers {
			info := serverinfo.Table(fields)
			db := info.Subtable("db0") // an empty server has no such line
			keys, expiring := float64(db.IntOrZero("keys")), float64(db.IntOrZero("expires"))
			allKeys += keys
			predicted += store.ProcessMemory(s, key, expiring/max(keys, 1), keys, shards)

			// The keys take the memory that remains without the empty server and its buffers.
			measured += info.Sum("used_memory") -
				info.Sum("used_memory_startup", "mem_clients_normal", "mem_cluster_links", "mem_total_replication_buffers")
		}
	}
	return measured / allKeys, predicted / allKeys
}

// testServer implements store.Testbed.
type testServer struct{}

func (testServer) Traits() store.TestbedTraits {
	return store.TestbedTraits{
		InstalledByUser:      true,
		UncountedHeaderBytes: 66, // Ethernet, IPv4 and TCP
		MemoryCaveat:         "the fork reserve, replication buffers and fragmentation are calculated, not measured",
		FailoverSource:       "the failover time follows store.node-timeout, and verify measures it",
	}
}

// CostSettings turns snapshots off, so that no fork disturbs a measurement.
func (testServer) CostSettings(*requirements.Requirements, bool) map[string]string {
	return map[string]string{"save": ""}
}

// testedSettings are the planned settings that test servers get. The remaining settings are omitted, because they
// depend on the size of the machine.
var testedSettings = []string{
	"save", "maxmemory-policy", "cluster-require-full-coverage", "cluster-allow-replica-migration", "repl-diskless-sync",
	"cluster-migration-barrier", "hash-max-listpack-entries", "hash-max-listpack-value", "hash-max-ziplist-entries", "hash-max-ziplist-value",
}

func (testServer) PlannedSettings(p *planfile.Plan, planned *planfile.Candidate, _ bool) map[string]string {
	timeout := strconv.FormatFloat(math.Ceil(1000*p.Requirements.Store.NodeTimeout), 'f', 0, 64)
	settings := map[string]string{"cluster-node-timeout": timeout, "down-after-milliseconds": timeout}
	lines := planned.Sharding.Settings
	if planned.Sharding.Managed { // a parameter group lacks the directives that the service sets itself
		lines = processSettings(planned.Sharding, p.Requirements)
	}
	for _, s := range lines {
		if slices.Contains(testedSettings, s.Name) {
			settings[s.Name] = strings.TrimSpace(settings[s.Name] + " " + s.Value) // save may have several lines
		}
	}
	return settings
}

func (testServer) FailoverWait(r *requirements.Requirements) float64 {
	return sharded.FailoverTime(r.Store.NodeTimeout).P90
}

// FailoverMS takes the failover time from the run's detected outages. Response times cannot show it, because operations
// time out before a failover ends.
func (testServer) FailoverMS(s *result.Summary, f *result.Fault) *float64 { return s.FailoverMS(f) }
