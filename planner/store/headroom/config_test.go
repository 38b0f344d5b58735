package headroom

import (
	"regexp"
	"strings"
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// twoNamespaces returns a cluster with one namespace in memory and one on flash. The second needs
// an eighth of the memory.
func twoNamespaces() *store.Cluster {
	r := requirements.Defaults()
	r.Redundancy.StrongConsistency = false
	r.Namespaces = []requirements.Namespace{{Name: "hot", CommitAll: true, MemoryOnly: true}, {Name: "cold", CommitAll: true, Flash: true}}
	return &store.Cluster{Requirements: &r, Type: &catalog.MachineType{Devices: 1}, Nodes: 6, Copies: 2,
		Racks: 1, UsableMemory: 16<<30 + 1000,
		Namespaces: []store.Usage{{Index: 2e9, Memory: 5e9}, {Index: 1e9, Flash: 90e9}},
		Total:      store.Usage{Index: 3e9, Memory: 5e9, Flash: 90e9},
		DeviceFill: 0.59}
}

var comment = regexp.MustCompile(`(?m)^#.*\n| +#.*`)

func TestConfigHasOnlyTheKeysThatThePlanNeeds(t *testing.T) {
	c := twoNamespaces()
	check := func(want string) {
		t.Helper()
		if got := comment.ReplaceAllString(New("").Deploy(c).Config, ""); got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
	}
	check(`namespaces:
  - name: hot
    replication-factor: 2
    consistency: available
    memory-only: true
    memory-limit: 14GiB
  - name: cold
    replication-factor: 2
    consistency: available
    device: DEVICE
    commit-to-device: false
    memory-limit: 2GiB
`)
	r := c.Requirements
	c.Racks, c.Copies, c.MigrateRate, c.DeviceFill = 2, 3, 1001*1024, 0.64
	r.Redundancy.FillDelay, r.XDR.Targets, r.Store.EvictionPolicy = 90, 1, "volatile-ttl"
	r.Namespaces[0] = requirements.Namespace{Name: "null", MemoryOnly: true, TTL: model.Exact(45), TombstoneRetention: model.Exact(3 * 86400)}
	r.Namespaces[1].SyncWrite, r.Namespaces[1].ValueBytes = true, model.Exact(1<<20-100)
	// The migration rate has a margin of 10%. The fill of 64% is 85% of 75.3%, and eviction starts 3 points earlier.
	check(`rack: 1
migrate-fill-delay: 1m30s
migrate-rate: 1102KiB
cluster-number: 1
namespaces:
  - name: "null"
    replication-factor: 3
    commit: master
    consistency: available
    keep-deletes: 72h
    default-ttl: 45s
    memory-only: true
    evict-used: 85
    memory-limit: 14GiB
  - name: cold
    replication-factor: 3
    consistency: available
    keep-deletes: 168h
    device: DEVICE
    stop-writes-used: 76
    commit-to-device: true
    evict-used: 73
    memory-limit: 2GiB
`)
}

func TestConfigAtItsLimits(t *testing.T) {
	f := func(change func(*store.Cluster), want string) {
		t.Helper()
		c := twoNamespaces()
		c.MigrateRate = 1001 * 1024
		change(c)
		if got := New("").Deploy(c).Config; !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q", got, want)
		}
	}
	evicting := func(fill float64) func(*store.Cluster) {
		return func(c *store.Cluster) { c.DeviceFill, c.Requirements.Store.EvictionPolicy = fill, "volatile-ttl" }
	}
	f(evicting(0.3), "commit-to-device: false\n    evict-used: 67\n")
	f(evicting(0.6), "stop-writes-used: 71\n    commit-to-device: false\n    evict-used: 68\n")
	f(evicting(0.9), "stop-writes-used: 95\n    commit-to-device: false\n    evict-used: 85\n")
	f(func(c *store.Cluster) { c.Racks = 3 }, "1 to 3, 2 servers each")
	f(func(c *store.Cluster) { c.UsableMemory = 4 << 20 }, "commit-to-device: false\n    memory-limit: 1MiB\n")
	f(func(c *store.Cluster) { c.Type.Devices = 2 }, "the server's 2 devices")
	f(func(c *store.Cluster) {}, "the server's device,")
	f(func(c *store.Cluster) { c.Volume = "gp3" }, "a volume: gp3")
	f(func(c *store.Cluster) { c.Requirements.Redundancy.StrongConsistency = true }, "    consistency: strong\n")
	f(func(c *store.Cluster) { c.Requirements.Namespaces[0].TombstoneRetention = model.Exact(3 * 86400) }, "keep-deletes: 72h\n")
	f(func(c *store.Cluster) { c.Requirements.Namespaces[0].Name = "a: b" }, `name: "a: b"`)
	f(func(c *store.Cluster) { c.Requirements.Namespaces[0].TTL = model.Exact(50 * 8766 * 3600) }, "default-ttl: 438300h")
	f(func(c *store.Cluster) { c.Requirements.Namespaces[0].TTL = model.Exact(50*8766*3600 + 1) }, "available\n    memory-only: true\n    memory-limit: 14GiB")

	// The fixed rate is a comment if only latency has a target.
	for _, targets := range []requirements.Targets{{ReadP99: 1}, {ReadP99: 1, Rebuild: 9}, {ReadP99: 1, Durability: 9},
		{ReadP99: 1, DowntimePerYear: 9}} {
		c := twoNamespaces()
		c.MigrateRate, c.Requirements.Targets = 1001*1024, targets
		if got := New("").Deploy(c).Config; !strings.HasPrefix(got, "migrate-rate: 1102KiB") {
			t.Errorf("%+v: got\n%s\nwant a fixed migration rate", targets, got)
		}
	}
}

func TestDevicesAreSharedInProportionToTheData(t *testing.T) {
	c := twoNamespaces()
	c.Type.Devices = 2
	if d := c.Devices(400); d.Count != 2 || len(d.BytesByNamespace) != 1 || d.BytesByNamespace["cold"] != 400 {
		t.Errorf("with one namespace on flash, got %+v", d)
	}

	c.Requirements.Namespaces[0].Flash = true
	c.Namespaces[0].Flash, c.Total.Flash = 30e9, 120e9
	c.Volume = "gp3"
	if d := c.Devices(400); d.Count != 1 || d.BytesByNamespace["hot"] != 100 || d.BytesByNamespace["cold"] != 300 {
		t.Errorf("with two namespaces on a volume, got %+v", d)
	}

	c.Total.Flash = 0
	if d := c.Devices(400); d != nil {
		t.Errorf("in memory, got %+v", d)
	}
}
