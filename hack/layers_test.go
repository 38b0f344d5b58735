// Package hack enforces the project's conventions with tests: which package may import which, and
// how code is laid out. It is not part of any program. Start reading at layers.
package hack

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers is the dependency table: a package of this module may import the listed packages and no others. A
// "..." suffix allows a whole tree. Test files are exempt. A package that is not listed fails the test: add
// it to its layer.
var layers = map[string][]string{
	// value types
	"node/cluster":             {},
	"node/internal/planted":    {}, // injected bugs, active only with the build tag "planted"
	"node/internal/invariants": {}, // the switch for the assertions of test builds
	"node/retention":           {},
	"node/sizing":              {},
	"node/hlc":                 {},
	"node/compression":         {},
	"node/record":              {"node/cluster", "node/hlc"},
	"node/wire":                {"node/cluster", "node/hlc", "node/record"},
	"node/redis/resp":          {},
	"node/redis":               {"node/record", "node/redis/resp", "node/redis/script"},
	"node/redis/script":        {"node/redis/resp"},
	// deterministic protocol cores
	"node/internal/protocol/watchdog":  {},
	"node/internal/protocol/wallclock": {"node/cluster", "node/internal/planted", "node/wire"},
	"node/internal/protocol/heartbeat": {
		"node/cluster", "node/internal/planted", "node/internal/protocol/wallclock", "node/wire",
	},
	"node/internal/protocol/membership": {"node/cluster", "node/internal/planted", "node/wire"},
	"node/lineage":                      {"node/cluster", "node/hlc", "node/internal/planted", "node/record", "node/wire"},
	"node/internal/protocol/origin":     {"node/internal/planted", "node/wire"},
	"node/internal/protocol/roster":     {"node/cluster", "node/internal/planted", "node/wire"},
	"node/partition": {
		"node/hlc", "node/cluster", "node/internal/planted", "node/internal/protocol/roster", "node/lineage", "node/record",
		"node/retention", "node/wire",
	},
	"node/internal/protocol/migrate": {
		"node/cluster", "node/hlc", "node/internal/planted", "node/lineage", "node/partition", "node/record",
		"node/storage", "node/wire",
	},
	"node/internal/protocol/txn": {
		"node/cluster", "node/hlc", "node/internal/planted", "node/lineage", "node/record", "node/redis", "node/wire",
	},
	"node/internal/protocol/xdr": {
		"node/client/route", "node/cluster", "node/internal/planted", "node/record", "node/storage", "node/wire",
	},
	"node/internal/protocol/evict": {
		"node/cluster", "node/hlc", "node/internal/planted", "node/internal/protocol/migrate", "node/partition",
		"node/record", "node/storage", "node/wire",
	},
	"node/internal/protocol/truncate": {
		"node/cluster", "node/hlc", "node/internal/planted", "node/partition", "node/record", "node/wire",
	},
	"node/internal/protocol/absence": {
		"node/cluster", "node/internal/planted", "node/lineage", "node/partition", "node/wire",
	},
	"node/internal/protocol/barrier": {"node/cluster", "node/internal/planted", "node/internal/protocol/roster"},
	"node/internal/protocol/seal":    {"node/cluster", "node/internal/planted", "node/wire"},
	"node/internal/protocol/viewplan": {
		"node/cluster", "node/internal/planted", "node/internal/protocol/evict", "node/internal/protocol/origin",
		"node/internal/protocol/roster", "node/internal/protocol/truncate", "node/lineage", "node/partition", "node/storage", "node/wire",
	},
	// I/O
	"node/linux":              {}, // any package may import it, like golang.org/x/sys/unix
	"node/internal/fdlimit":   {},
	"node/internal/inflight":  {},
	"node/internal/tlsrecord": {},
	"node/contention":         {},
	"node/cgroup":             {},
	"node/timer":              {}, // any package may import it, like time
	"node/disk":               {"node/disk/ring"},
	"node/disk/ring":          {},
	"node/disk/profile":       {"workloads/strict", "workloads/text", "workloads/units"},
	"node/disk/class":         {"node/disk"},
	"node/disk/emulate":       {"node/disk", "node/disk/profile", "node/timer", "workloads/units"},
	"node/disk/faulty":        {"node/disk"}, // for tests
	"node/storage": {
		"node/cluster", "node/compression", "node/contention", "node/disk", "node/hlc", "node/internal/planted",
		"node/internal/invariants", "node/internal/slab", "node/record", "node/sizing",
	},
	"node/internal/slab": {"node/contention", "node/disk/ring", "node/internal/invariants", "node/linux", "node/sizing"},
	"node/transport": {
		"node/cluster", "node/contention", "node/internal/fdlimit", "node/internal/inflight",
		"node/internal/protocol/watchdog", "node/internal/tlsrecord", "node/sizing", "node/transport/certs", "node/wire",
	},
	"node/adminconn":       {"node/timer", "node/transport", "node/wire"},
	"node/transport/certs": {"node/cluster"},
	// routing, without I/O
	"node/client/route": {
		"node/cluster", "node/internal/planted", "node/record", "node/wire",
	},
	"node/client": {
		"node/client/route", "node/cluster", "node/hlc", "node/record", "node/transport", "node/transport/certs",
		"node/wire",
	},
	// the gateways for Redis and Aerospike clients
	"node/gateway/logins":   {},
	"node/gateway/listener": {"node/gateway/logins", "node/internal/fdlimit", "node/internal/inflight", "node/internal/tlsrecord", "node/wire"},
	"node/gateway/redisgw": {
		"node/cluster", "node/gateway", "node/gateway/listener", "node/gateway/logins", "node/internal/inflight", "node/record",
		"node/internal/member/stats", "node/redis...", "node/wire",
	},
	"node/gateway/message": {},
	"node/gateway": {
		"node/cluster", "node/gateway/message", "node/internal/fdlimit", "node/internal/inflight",
		"node/gateway/listener", "node/gateway/logins", "node/internal/member/stats", "node/record", "node/wire",
	},
	// the whole node, without I/O
	"node/internal/xdrlink": {
		"node/cluster", "node/internal/planted", "node/internal/protocol/txn", "node/internal/protocol/xdr", "node/record",
		"node/storage", "node/wire",
	},
	"node/internal/member": {
		"node/client/route", "node/cluster", "node/contention", "node/disk", "node/hlc", "node/internal/inflight",
		"node/internal/member/...", "node/internal/planted", "node/internal/protocol/...", "node/internal/xdrlink",
		"node/lineage", "node/partition", "node/record", "node/retention", "node/storage", "node/wire",
	},
	// parts of node/internal/member
	"node/internal/member/copies": {
		"node/cluster", "node/internal/member/progress", "node/internal/planted", "node/internal/protocol/viewplan", "node/partition",
	},
	"node/internal/member/durable": {"node/contention"},
	"node/internal/member/framing": {"node/cluster", "node/wire"},
	"node/internal/member/identity": {
		"node/cluster", "node/disk", "node/internal/member/statefile", "node/internal/protocol/heartbeat",
		"node/internal/protocol/origin", "node/internal/protocol/txn", "node/internal/protocol/viewplan",
		"node/partition", "node/record", "node/storage", "node/wire",
	},
	"node/internal/member/nodetime": {
		"node/cluster", "node/disk", "node/internal/member/statefile", "node/internal/protocol/absence",
		"node/internal/protocol/heartbeat", "node/internal/protocol/membership", "node/internal/protocol/viewplan",
		"node/internal/protocol/wallclock", "node/partition", "node/wire",
	},
	"node/internal/member/peers": {
		"node/cluster", "node/internal/planted", "node/internal/protocol/heartbeat",
	},
	"node/internal/member/progress": {"node/cluster", "node/internal/member/framing", "node/wire"},
	"node/internal/member/quorum": {
		"node/cluster", "node/disk", "node/internal/member/durable", "node/internal/member/framing",
		"node/internal/protocol/barrier", "node/internal/protocol/roster", "node/internal/protocol/seal",
		"node/internal/protocol/viewplan", "node/partition", "node/wire",
	},
	"node/internal/member/reclaim": {
		"node/cluster", "node/hlc", "node/internal/member/framing", "node/internal/member/nodetime",
		"node/internal/member/routing", "node/internal/member/statefile", "node/internal/planted",
		"node/internal/protocol/evict", "node/internal/protocol/txn", "node/internal/protocol/viewplan",
		"node/internal/protocol/xdr", "node/lineage", "node/partition", "node/record", "node/retention",
		"node/storage", "node/wire",
	},
	"node/internal/member/repair": {
		"node/cluster", "node/internal/protocol/txn", "node/lineage", "node/partition",
	},
	"node/internal/member/routing":   {"node/cluster", "node/record", "node/storage", "node/wire"},
	"node/internal/member/statefile": {"node/disk", "node/internal/protocol/viewplan", "node/partition"},
	"node/internal/member/stats":     {"node/cluster", "node/contention", "node/record"},
	"node/internal/member/truncation": {
		"node/cluster", "node/disk", "node/internal/protocol/truncate", "node/record",
	},
	// these run member on a real and on a simulated machine: see rules_test.go
	"node/server":       {"node/adminconn", "node/...", "workloads/cpuinfo", "workloads/loopback", "workloads/units"},
	"node/internal/sim": {"node/..."},
	// the commands that talk to a running node
	"node/internal/admin/adminclient": {
		"node/adminconn", "node/client", "node/health...", "node/record", "node/server", "node/transport",
		"node/transport/certs", "node/wire", "workloads/command", "workloads/units",
	},
	"node/internal/admin/pod": {"node/cluster", "node/transport/certs"}, // the init container of the Helm chart
	"node/health":             {"node/cluster", "node/internal/member/copies", "node/partition", "node/server"},
	"node/health/poll":        {"node/adminconn", "node/health", "node/server", "node/transport"},
	"node/internal/admin/deployment": {
		"hack/deploy", "node/cluster", "node/gateway/logins", "node/internal/member/stats", "node/server", "node/transport/certs",
		"workloads/display", "workloads/exit", "workloads/strict", "workloads/text", "workloads/units",
	},
	"node/internal/admin/console": {
		"node/health...", "node/internal/admin/adminclient", "node/server", "workloads/command",
		"workloads/display", "workloads/units",
	},
	"node/internal/admin/backup": {
		"node/cgroup", "node/client", "node/cluster", "node/hlc", "node/internal/admin/adminclient", "node/record", "node/wire",
		"workloads/command", "workloads/units",
	},
	"node/internal/admin/recordcmd": {
		"node/client", "node/cluster", "node/internal/admin/adminclient", "node/record", "node/server", "workloads/command",
		"workloads/text", "workloads/units",
	},
	"node/internal/program": {"node/...", "workloads/..."},

	"workloads":        {"workloads/..."},
	"workloads/text":   {}, // decodes user input
	"workloads/expect": {}, // for tests
	"workloads/units":  {"workloads/text"},
	"workloads/strict": {"workloads/text"}, // YAML errors with line and column
	"workloads/keys":   {},
	"workloads/exit":   {},
	// human-readable numbers and durations
	"workloads/display": {"workloads/units"},
	// the release number and the commit; any package may import it
	"workloads/version": {},
	// means, medians and quantiles; any package may import it
	"workloads/numeric": {},
	// the Host check of HTTP servers on loopback
	"workloads/cpuinfo":  {},
	"workloads/loopback": {},
	// command-line code shared by the four programs
	"workloads/command": {
		"workloads/display", "workloads/exit", "workloads/strict", "workloads/text", "workloads/units",
	},
	// the formats of other tools
	"workloads/template": {},
	"workloads/convert":  {"workloads", "workloads/..."},

	"loadgen/address": {}, // hides passwords

	// the driver interface, the drivers and their registry
	"loadgen/target":              {"loadgen/address"},
	"loadgen/internal/stream":     {"loadgen/target"},
	"loadgen/internal/targettest": {"loadgen/target"},
	"loadgen/target/redis":        {"loadgen/address", "loadgen/internal/stream", "loadgen/target"},
	"loadgen/target/memcached":    {"loadgen/internal/stream", "loadgen/target"},
	"loadgen/target/aerospike":    {"loadgen/internal/stream", "loadgen/target"},
	"loadgen/target/rawdevice":    {"loadgen/target", "node/disk", "node/disk/emulate", "workloads/units"},
	"loadgen/target/headroom": {
		"node/adminconn", "loadgen/target", "node/client", "node/cluster", "node/record", "node/transport", "node/transport/certs",
		"node/wire",
	},
	"loadgen/target/drivers": {"loadgen/address", "loadgen/target..."},

	"loadgen/internal/linearizability": {},
	"loadgen/internal/live":            {"workloads/units"},
	"loadgen/pace":                     {"workloads/text", "workloads/units"},
	"loadgen/result":                   {"loadgen/address", "workloads/display", "workloads/text"},
	"loadgen/login":                    {"loadgen/address", "loadgen/target", "workloads/text"},
	"loadgen/health":                   {"loadgen/result", "node/cgroup"},
	"loadgen/outage":                   {"loadgen/result"},
	"loadgen/internal/metrics":         {"loadgen/result"},
	"loadgen/serverstats":              {"loadgen/internal/stream", "loadgen/result", "loadgen/target..."},
	"loadgen/runstats":                 {"loadgen/result"},
	"loadgen/rounds":                   {"loadgen/result", "workloads/units"},
	"loadgen/internal/ratesearch":      {"loadgen/result"},
	"loadgen/trace":                    {"loadgen/result", "workloads", "workloads/..."},
	"loadgen/drive": {
		"loadgen/internal/linearizability", "loadgen/pace", "loadgen/result", "loadgen/runstats", "loadgen/target",
		"loadgen/health", "loadgen/internal/render", "loadgen/trace", "node/compression", "node/timer", "workloads", "workloads/...",
	},
	"loadgen/internal/dataset": {
		"loadgen/drive", "loadgen/internal/render", "loadgen/result", "loadgen/target", "loadgen/target/redis",
		"loadgen/target/memcached", "workloads", "workloads/...",
	},
	"loadgen/internal/render":   {"loadgen/internal/stream", "loadgen/target", "workloads", "workloads/..."},
	"loadgen/internal/xdraudit": {"loadgen/result", "loadgen/target...", "node/client", "node/record"},
	"loadgen/relay":             {"loadgen/result", "node/timer"},
	"loadgen/host": {
		"loadgen/result", "node/disk/class", "workloads/strict", "workloads/text", "workloads/units",
	},
	"loadgen/testbed": {
		"loadgen/host", "loadgen/relay", "loadgen/result", "loadgen/serverstats", "loadgen/target...", "node/cgroup",
		"node/cluster", "node/transport/certs", "workloads", "workloads/...",
	},
	"loadgen/devicefile":          {"loadgen/address", "loadgen/result", "node/disk/class", "node/disk/emulate"},
	"loadgen/internal/device/fio": {"workloads/units"}, // fio's output
	"loadgen/internal/device": {
		"loadgen/devicefile", "loadgen/internal/device/fio", "loadgen/pace", "loadgen/result", "node/disk",
		"node/disk/profile", "node/linux", "node/timer", "workloads/units",
	},
	"loadgen/experiment": {
		"loadgen/address", "loadgen/drive", "loadgen/host", "loadgen/internal/dataset", "loadgen/internal/device",
		"loadgen/internal/merge", "loadgen/internal/metrics", "loadgen/internal/xdraudit", "loadgen/outage", "loadgen/pace",
		"loadgen/result", "loadgen/runstats", "loadgen/serverstats", "loadgen/target...", "loadgen/testbed", "node/disk",
		"node/disk/...", "workloads", "workloads/display", "workloads/exit", "workloads/keys", "workloads/strict",
		"workloads/units",
	},
	"loadgen/internal/qualify": {
		"loadgen/address", "loadgen/devicefile", "loadgen/health", "loadgen/internal/device", "loadgen/pace",
		"loadgen/result", "loadgen/testbed", "node/disk", "node/disk/...", "workloads/exit", "workloads/units",
	},
	"loadgen/study": {
		"loadgen/address", "loadgen/drive", "loadgen/experiment", "loadgen/health", "loadgen/internal/ratesearch",
		"loadgen/outage", "loadgen/pace", "loadgen/result", "loadgen/rounds", "loadgen/runstats", "loadgen/target...",
		"loadgen/testbed", "workloads", "workloads/display", "workloads/exit", "workloads/text", "workloads/units",
	},
	"loadgen/internal/merge": {
		"loadgen/drive", "loadgen/outage", "loadgen/result", "loadgen/runstats", "workloads/exit",
	},
	"loadgen/internal/program": {
		"loadgen/...", "node/cgroup", "node/disk", "node/disk/...", "node/transport/certs", "planner/requirements",
		"reports/loadtest", "workloads", "workloads/...",
	},

	"planner/catalog":            {"workloads/strict", "workloads/text", "workloads/units"},
	"planner/internal/pricelist": {"planner/catalog", "workloads/text"},
	"planner/examples":           {"workloads/text"},
	"planner/model":              {"node/record", "workloads/text"},
	"planner/store": {
		"loadgen/result", "node/record", "node/redis", "planner/catalog", "planner/model", "planner/planfile", "planner/requirements",
		"planner/topology", "planner/topology/sharded", "workloads/display",
	},
	"planner/fit": {
		"loadgen/result", "node/disk/profile", "planner/internal/rig", "planner/model", "planner/store",
		"planner/requirements", "planner/store/registry", "planner/topology", "workloads", "workloads/units",
	},
	"planner/internal/verify": {
		"loadgen/drive", "loadgen/experiment", "loadgen/pace", "loadgen/result", "loadgen/target...", "loadgen/testbed",
		"node/disk/emulate", "node/disk/profile", "node/record", "planner/catalog", "planner/explain", "planner/fit",
		"planner/internal/rig", "planner/model", "planner/plan", "planner/planfile", "planner/requirements",
		"planner/store", "planner/topology", "workloads", "workloads/display", "workloads/units",
	},
	"planner/plan": {
		"node/cluster", "node/disk/profile", "planner/catalog", "planner/model", "planner/planfile", "planner/requirements", "planner/store",
		"planner/store/registry", "planner/topology", "workloads/strict",
	},
	"planner/internal/timeseries":    {"planner/model"},
	"planner/internal/promql":        {"loadgen/address", "planner/internal/timeseries", "workloads/display"},
	"planner/internal/observe/check": {"planner/plan", "planner/planfile", "planner/requirements", "workloads/display"},
	"planner/internal/observe": {
		"loadgen/serverstats", "loadgen/target...", "node/cluster", "node/compression", "node/record", "planner/internal/promql",
		"planner/internal/timeseries", "planner/model", "planner/planfile", "planner/requirements", "planner/store/headroom",
		"workloads/display",
	},
	"planner/internal/observe/redis": {
		"loadgen/serverstats", "loadgen/target", "loadgen/target/redis", "node/record", "node/redis", "planner/internal/observe", "planner/model",
		"planner/requirements", "planner/store", "planner/store/valkey", "workloads/display",
	},
	"planner/internal/observe/aerospike": {
		"loadgen/serverstats", "loadgen/target...", "planner/internal/observe", "planner/model", "planner/requirements", "planner/store/...",
		"workloads/display",
	},
	"planner/internal/observe/memcached": {"loadgen/serverstats", "loadgen/target/memcached", "planner/internal/observe", "planner/requirements"},
	"planner/internal/observe/headroom": {
		"loadgen/target/headroom", "node/client", "node/cluster", "node/health...", "node/record", "node/server", "planner/internal/observe",
		"planner/model", "planner/requirements", "workloads/display",
	},
	"planner/internal/observe/prometheus": {
		"loadgen/serverstats", "planner/internal/observe", "planner/internal/observe/memcached", "planner/internal/observe/redis",
		"planner/internal/promql", "planner/internal/timeseries", "planner/model", "planner/requirements", "workloads/display",
	},
	"planner/internal/observe/source": {"planner/internal/observe..."},
	"planner/internal/observe/observetest": {
		"loadgen/serverstats", "loadgen/target...", "loadgen/testbed", "node/compression", "node/record", "planner/requirements", "workloads/expect",
	},
	"planner/requirements": {
		"node/cluster", "node/retention", "planner/catalog", "planner/examples", "planner/model", "workloads",
		"workloads/display", "workloads/strict", "workloads/text", "workloads/units",
	},
	// the stores: see stores_test.go
	"planner/topology":        {"planner/model", "planner/planfile", "planner/requirements"},
	"planner/topology/hashed": {"planner/model", "planner/planfile", "planner/requirements", "planner/topology"},
	"planner/topology/sharded": {
		"planner/model", "planner/planfile", "planner/requirements", "planner/topology", "workloads/display",
	},
	"planner/topology/partitioned": {
		"node/cluster", "node/partition", "planner/model", "planner/planfile", "planner/requirements", "planner/topology",
		"workloads/display",
	},

	"planner/store/headroom": {
		"loadgen/result", "node/cluster", "node/compression", "node/record", "node/retention", "node/sizing", "node/storage",
		"planner/model", "planner/planfile", "planner/requirements", "planner/store", "planner/topology",
		"planner/topology/partitioned", "workloads/display", "workloads/units",
	},
	"planner/store/valkey": {
		"loadgen/result", "planner/model", "planner/planfile", "planner/requirements", "planner/store", "planner/topology",
		"planner/topology/sharded", "workloads/display",
	},
	"planner/store/aerospike": {
		"loadgen/result", "planner/model", "planner/planfile", "planner/requirements", "planner/store", "planner/topology",
		"planner/topology/partitioned", "workloads/display",
	},
	"planner/store/memcached": {
		"planner/model", "planner/planfile", "planner/requirements", "planner/store", "planner/topology",
		"planner/topology/hashed",
	},
	"planner/store/registry": {"planner/model", "planner/requirements", "planner/store", "planner/store/..."},

	"planner/internal/rig": {
		"loadgen/experiment", "loadgen/result", "loadgen/testbed", "planner/model", "planner/store",
		"planner/store/registry", "planner/topology", "workloads", "workloads/display", "workloads/units",
	},

	"planner/size": {
		"loadgen/...", "node/disk", "node/disk/...", "planner/...", "workloads", "workloads/display", "workloads/exit",
		"workloads/units",
	},
	"planner/internal/program": {
		"loadgen/address", "loadgen/experiment", "loadgen/host", "loadgen/login", "loadgen/target...", "loadgen/testbed",
		"node/disk/profile", "planner/...", "reports/capacity", "reports/page", "workloads/...",
	},
	"planner/planfile": {
		"loadgen/result", "planner/catalog", "planner/model", "planner/requirements", "workloads/text", "workloads/units",
	},
	"planner/explain": {
		"planner/catalog", "planner/model", "planner/plan", "planner/planfile", "planner/requirements", "planner/store",
		"planner/store/registry", "planner/topology...", "workloads/display", "workloads/units",
	},
	"planner/internal/hitratio": {
		"loadgen/trace", "planner/model", "planner/plan", "planner/requirements", "planner/store", "workloads",
	},
	"planner/internal/drift": {
		"node/health...", "node/server", "planner/analysis", "planner/internal/observe", "planner/internal/observe/headroom",
		"planner/internal/observe/source", "planner/planfile", "planner/requirements", "planner/store", "planner/store/registry", "workloads/exit",
	},
	"planner/analysis": {
		"loadgen/result", "node/cluster", "planner/catalog", "planner/explain", "planner/internal/observe/check", "planner/model", "planner/plan",
		"planner/planfile", "planner/requirements", "planner/store", "planner/store/registry", "workloads/display",
		"workloads/units",
	},

	"reports/internal/hlog":  {"loadgen/result"},
	"reports/internal/stats": {"loadgen/result", "reports/internal/hlog", "workloads/display"},
	"reports/internal/chart": {},
	"reports/tabular":        {"workloads/display", "workloads/text"},
	"reports/page":           {"reports/internal/chart", "reports/tabular", "workloads/display", "workloads/text"},
	"reports/internal/runs": {
		"loadgen/outage", "loadgen/result", "reports/internal/chart", "reports/internal/stats", "reports/page",
		"reports/tabular", "workloads/display",
	},
	"reports/internal/studies": {
		"loadgen/address", "loadgen/devicefile", "loadgen/result", "planner/catalog", "reports/internal/chart",
		"reports/internal/curves", "reports/internal/runs", "reports/internal/stats", "reports/page", "reports/tabular",
		"workloads", "workloads/display",
	},
	"reports/loadtest": {
		"loadgen/result", "reports/internal/runs", "reports/internal/stats", "reports/internal/studies", "reports/page", "workloads/display",
	},
	"reports/internal/curves": {"loadgen/result", "reports/internal/chart", "reports/page"},
	"reports/internal/diff": {
		"loadgen/result", "reports/internal/chart", "reports/internal/hlog", "reports/internal/stats", "reports/page",
		"workloads/display",
	},
	// must use the same statistics as the run
	"reports/recompute": {
		"loadgen/outage", "loadgen/result", "loadgen/runstats", "reports/internal/hlog", "reports/internal/stats",
		"workloads/display",
	},
	"reports/internal/serve": {
		"loadgen/address", "loadgen/result", "planner/planfile", "reports/internal/stats", "reports/page",
		"workloads/display", "workloads/loopback", "workloads/text",
	},
	// the plan file's types
	"reports/capacity": {
		"loadgen/result", "planner/catalog", "planner/explain", "planner/model", "planner/planfile", "planner/requirements", "planner/store",
		"planner/store/registry", "reports/internal/chart", "reports/internal/curves", "reports/page", "workloads/display",
		"workloads/text", "workloads/units",
	},
	"reports/internal/reporttest": {"reports/internal/chart", "reports/page"},
	"reports/sample":              {"loadgen/outage", "loadgen/result", "loadgen/runstats"},
	"reports/internal/program":    {"loadgen/result", "planner/planfile", "reports/...", "workloads/..."},

	"hack":        {},
	"hack/pages":  {},
	"hack/compat": {"node/gateway", "node/record", "node/wire"}, // a module of its own

	"hack/deploy":    {}, // the monitoring files that init writes
	"hack/rig":       {"loadgen/...", "node/client", "workloads", "workloads/..."},
	"hack/browser":   {},
	"hack/image":     {}, // a module of its own
	"hack/lint":      {},
	"hack/mutate":    {}, // a module of its own
	"hack/manifests": {}, // a module of its own: tests only
	"hack/isolate":   {},
	"hack/testmark":  {}, // for tests
	"hack/testlog":   {},
	"hack/programs":  {},
	"hack/release":   {}, // source and programs of released commits
	"hack/apicheck":  {"hack/release"},
	"hack/stored":    {}, // data of earlier versions
	"hack/e2e":       {"hack/pages", "hack/rig", "loadgen/...", "node/client", "node/record", "workloads"},

	"hack/bench/sdkbench": {"node/client", "node/record", "node/wire"},
	"hack/bench": {
		"hack/release", "hack/rig", "loadgen/...", "node/cgroup", "node/client", "node/contention", "node/gateway/message",
		"node/record", "node/timer", "node/transport", "planner/...", "workloads", "workloads/...",
	},

	// Each program has two main packages: `go build ./node` produces a binary named node, while `go install`
	// needs a directory with the full name.
	"node":                     {"node/internal/program"},
	"node/headroom-node":       {"node/internal/program"},
	"loadgen":                  {"loadgen/internal/program"},
	"loadgen/headroom-loadgen": {"loadgen/internal/program"},
	"planner":                  {"planner/internal/program"},
	"planner/headroom-planner": {"planner/internal/program"},
	"reports":                  {"reports/internal/program"},
	"reports/headroom-reports": {"reports/internal/program"},
}

const module = "headroom/"

// imports returns the module's packages, each with the imports of its non-test files.
func imports(t *testing.T) map[string]map[string]bool {
	t.Helper()
	all := map[string]map[string]bool{}
	eachFile(t, func(path string) {
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		rel, _ := filepath.Rel("..", filepath.Dir(path))
		rel = filepath.ToSlash(rel)
		if all[rel] == nil {
			all[rel] = map[string]bool{}
		}
		for _, i := range f.Imports {
			all[rel][strings.Trim(i.Path.Value, `"`)] = true
		}
	})
	return all
}

// eachFile calls f with the path of every Go file of the module.
func eachFile(t *testing.T, f func(path string)) {
	t.Helper()
	err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != ".." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin" || d.Name() == "out" || d.Name() == "testdata"):
			return filepath.SkipDir
		case strings.HasSuffix(path, ".go"):
			f(path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestPackagesImportOnlyDownwards(t *testing.T) {
	for pkg, list := range imports(t) {
		allowed, known := layers[pkg]
		if !known {
			t.Errorf("package %s is not in the dependency table: add it to layers, at its place", pkg)
			continue
		}
		for path := range list {
			if !strings.HasPrefix(path, module) {
				continue
			}
			dep := strings.TrimPrefix(path, module)
			ok := slices.ContainsFunc(allowed, func(a string) bool {
				tree, whole := strings.CutSuffix(a, "...")
				return a == dep || whole && strings.HasPrefix(dep, tree)
			})
			if !ok && !slices.Contains([]string{"node/linux", "node/timer", "workloads/numeric", "workloads/version"}, dep) {
				t.Errorf("%s imports %s, which its layer may not", pkg, dep)
			}
		}
	}
}
