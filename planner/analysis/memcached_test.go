package analysis_test

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/memcached"
	"headroom/reports/capacity"
	"headroom/reports/page"
)

func memcachedInput(t *testing.T, sets ...string) plan.Input {
	t.Helper()
	r, err := requirements.Parse("needs.yaml", []byte(`version: 1
namespaces: [{name: a, records: 90M, key-bytes: 16, value-size: 1024B, reads: 10k/s, writes: 1k/s}]
redundancy: {replication-factor: 1, fail-nodes: 1}
limits: {memory: 0.7, memory-reserve: 4GiB}
catalog: {types: [r7g.2xlarge]}
draws: 100
`))
	if err == nil {
		err = r.Set(sets...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return plan.Input{Requirements: r, Store: model.StoreID{Name: memcached.Name}}
}

func planMemcached(t *testing.T, sets ...string) *planfile.Plan {
	t.Helper()
	p, err := analysis.MakePlan(t.Context(), memcachedInput(t, sets...))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestTheRemainingMemcachedNodesHoldTheWholeCache(t *testing.T) {
	// The items take 90M x (1,185 + 11) bytes = 100.2 GiB, and a node may hold 42 GiB. In an uneven
	// ring, the fullest of three nodes has 39% to 41% of them.
	for failures, want := range map[string]int{"0": 3, "1": 4, "2": 5} {
		p := planMemcached(t, "redundancy.fail-nodes="+failures)
		if best := p.Best(); best == nil || best.Nodes != want || best.Copies != 1 {
			t.Errorf("%s failures: want %d nodes with one replica: %s", failures, want, p.Summary())
		}
	}
}

func TestMemcachedsConfigurationIsACommandLine(t *testing.T) {
	// The slabs get 90% of 60 GiB less 25.2 MB for connections, times 1,184.8 / 1,195.5 to leave room for the hash table.
	const want = "\nmemcached --listen=ADDRESS --memory-limit=54778 --threads=8 --conn-limit=6000\n"
	if got := planMemcached(t, "connections=3000").NodeConfig; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end in %q", got, want)
	}
	if got := planMemcached(t, "records=1000", "value-size=3MB", "reads=10/s", "writes=1/s").NodeConfig; !strings.Contains(got, "-size=3m\n") {
		t.Errorf("got %q, want a limit of 3 MiB for an item", got)
	}
}

func TestRequirementsThatMemcachedCannotMeetAreNamed(t *testing.T) {
	testmark.Slow(t)
	for set, want := range map[string]string{
		"redundancy.replication-factor=2": "set redundancy.replication-factor=1",
		"storage=flash":                   "cannot use devices",
		"store.snapshots=true":            "cannot write its data to a disk",
		"store.aof=everysec":              "cannot write its data to a disk",
		"redundancy.mode=sc":              "has no replicas and cannot provide redundancy.mode=sc",
		"xdr.targets=1":                   "cannot replicate to other clusters",
		"targets.durability-nines=3":      "loses data with every failed server",
		"catalog.types=[cache.r8g.large]": "the catalog has no price of ElastiCache",
		"key-bytes=251":                   "at most 250 bytes",
		"application.features=[hashes]":   "depends on hashes",
	} {
		if p := planMemcached(t, set); p.Best() != nil || !strings.Contains(p.Summary(), want) {
			t.Errorf("%s: want no plan because of %q, got %s", set, want, p.Summary())
		}
	}
}

func TestAListOfReplicationFactorsNeedsNoRemedyForMemcached(t *testing.T) {
	if p := planMemcached(t, "redundancy.replication-factor=[1,2]"); p.Best() == nil || p.Best().Copies != 1 {
		t.Errorf("want a plan with one replica: %s", p.Summary())
	}
}

func TestTheRemedyForMemcachedReplicasIsToDropThem(t *testing.T) {
	p := planMemcached(t, "redundancy.replication-factor=2")
	if len(p.Remedies) != 1 || p.Remedies[0].Override != "redundancy.replication-factor=1" || p.Remedies[0].Nodes != 4 {
		t.Errorf("remedies: %+v, want 4 nodes with one replica", p.Remedies)
	}
}

func TestMemcachedsRedundancyOptionsHaveSpareNodesInsteadOfReplicas(t *testing.T) {
	p := planMemcached(t)
	if err := analysis.AddDeviceRows(t.Context(), p, analysis.CatalogDevices(memcachedInput(t), p)); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range p.TradeOffs {
		got = append(got, fmt.Sprintf("%s: %d nodes, %d replica", explain.FormatTolerance(o.FailureTolerance), o.Nodes, o.Copies))
	}
	// Three nodes must remain. Three zones have equally many nodes, so that two zones need two each.
	want := []string{"1 server: 4 nodes, 1 replica", "2 servers: 5 nodes, 1 replica", "1 zone: 6 nodes, 1 replica"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if s := p.Best().RebuildSec; s != nil {
		t.Errorf("a rebuild takes %g s, want none", *s)
	}
}

func TestMemcachedScenariosTolerateMoreFailuresWithoutReplicas(t *testing.T) {
	p := planMemcached(t)
	if err := analysis.AddScenarios(t.Context(), p, memcachedInput(t)); err != nil || len(p.Scenarios) == 0 {
		t.Fatalf("%d scenarios, %v", len(p.Scenarios), err)
	}
	// Memory is the bottleneck at every load.
	want := map[planfile.FailureTolerance]int{{FailNodes: 1}: 4, {FailNodes: 2}: 5, {FailNodes: 1, FailRacks: 1}: 6}
	for _, s := range p.Scenarios {
		if s.DataFactor == 0 && s.Price == p.Requirements.Price && s.Nodes != want[s.FailureTolerance] {
			t.Errorf("%+v at %g times the load: %d nodes, want %d; %s", s.FailureTolerance, s.LoadFactor, s.Nodes, want[s.FailureTolerance], s.Reason)
		}
	}
}

func TestAMemcachedReportPromisesNoReplicas(t *testing.T) {
	path := filepath.Join(t.TempDir(), "plan.json")
	if err := planMemcached(t, "today.store=memcached", "today.servers=6", "today.type=r7g.2xlarge").Write(path); err != nil {
		t.Fatal(err)
	}
	doc, err := capacity.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var report bytes.Buffer
	if err := page.WriteHTML(&report, doc); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{"from 6 to 4 x r7g.2xlarge": true, "its share of the cache is lost": true, "were not measured": true,
		"keeps a replica": false, "over the partitions": false, "does not tolerate": false, "a rebuild sends": false,
		"replica write": false, "three replicas": false, "factor must be 1": false, "rebuild rate": false} {
		if got := strings.Contains(report.String(), text); got != want {
			t.Errorf("the report contains %q: %v, want %v", text, got, want)
		}
	}
}

func TestMemcachedsItemLimitAcceptsExistingItems(t *testing.T) {
	const large = "application.features=[large-values]"
	f := func(wantFlag string, wantWarning bool, sets ...string) {
		t.Helper()
		p := planMemcached(t, append([]string{"records=200", "value-size=500kB", "reads=10/s", "writes=1/s"}, sets...)...)
		_, flag, _ := strings.Cut(strings.TrimSpace(p.NodeConfig), "--max-item-size=")
		warned := strings.Contains(strings.Join(fact.Texts(p.Warnings), " "), "--max-item-size")
		if flag != wantFlag || warned != wantWarning {
			t.Errorf("%q: limit %q and warning %v, want %q and %v", sets, flag, warned, wantFlag, wantWarning)
		}
	}
	f("", true, large)
	f("3m", false, large, "application.largest-key=2MiB")
	f("3m", false, "application.largest-key=2MiB") // large-values begins only at 8 MiB
	f("4m", false, large, "today.max-item-size=4MiB")
	f("", false, large, "today.max-item-size=1MiB")
	f("1024m", true, large, "application.largest-key=2GiB")
	// Half of the memory limit, which is 90% of 1 GiB.
	f("460m", true, "today.max-item-size=1GiB", "limits.memory-reserve=63GiB", "connections=1")
}

func TestMemcachedConnectionsTakeMemory(t *testing.T) {
	// A million connections take 8.4 GB of each node's 42 GiB, so three nodes cannot hold the items.
	few, many := planMemcached(t, "connections=10").Best(), planMemcached(t, "connections=1M").Best()
	if few.Nodes != 4 || many.Nodes != 5 {
		t.Errorf("%d nodes for 10 connections and %d for a million, want 4 and 5", few.Nodes, many.Nodes)
	}
	p := planMemcached(t, "connections=1M", "records=1000", "redundancy.fail-nodes=0")
	got := *p.Best().States[0].Resources[planfile.Memory.Key()]
	if want := 8.4e9 / (42 << 30); got < want || got > 1.01*want {
		t.Errorf("a nearly empty node uses %.4f of its memory, want %.4f", got, want)
	}
}

// allForms returns a plan as the terminal and the report show it, with single spaces between words.
func allForms(t *testing.T, p *planfile.Plan) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plan.json")
	if err := p.Write(path); err != nil {
		t.Fatal(err)
	}
	report, err := capacity.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	terminal := capacity.PlanOutput(p, capacity.OptionalSections{Verbose: true, Calculation: true})
	if err := errors.Join(page.WritePlainText(&b, terminal), page.WriteMarkdown(&b, terminal), page.WriteMarkdown(&b, report)); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

// wantPhrases checks which of the phrases a text contains.
func wantPhrases(t *testing.T, text string, phrases map[string]bool) {
	t.Helper()
	for phrase, want := range phrases {
		if got := strings.Contains(text, phrase); got != want {
			t.Errorf("the output contains %q: %v, want %v", phrase, got, want)
		}
	}
}

func TestTheAdviceForMemcachedCanBeFollowed(t *testing.T) {
	for _, today := range []string{"today.system=memcached 1.6.18", "today.store=memcached"} {
		p := planMemcached(t, today, "today.servers=1", "today.evicting=true", "today.watched=5s", "today.data-used=60MB",
			"today.data-limit=60MB", "today.hits=60/s", "today.misses=40/s", "today.evictions=20/s")
		wantPhrases(t, allForms(t, p), map[string]bool{
			"a log of the requests": true, "cache.trace=FILE": true,
			"`size`": false, "\\`size\\`": false,
			"verify measures": false, "verify does not start Memcached": true,
		})
	}
}

func TestAMemcachedPlanDoesNotSpeakOfReplicasThatDoNotExist(t *testing.T) {
	absent := map[string]bool{"Rebuild time": false, "restore redundancy": false, "live replicas": false, "of a replica": false,
		"one replica of": false, "to replicas": false, "replica writes": false, "replica batch": false, "the rebuild": false,
		"rebalancing": false, "of 1 servers": false, "e+04": false, "1 connections": false}
	f := func(want string, sets ...string) {
		t.Helper()
		text := allForms(t, planMemcached(t, sets...))
		wantPhrases(t, text, absent)
		wantPhrases(t, text, map[string]bool{want: true})
	}
	f("Calculation of memory", "connections=80k")
	f("Calculation of memory", "records=1M", "reads=10/s", "writes=1/s", "connections=1")
	f("Calculation of CPU", "records=1000", "value-size=10B", "reads=100k/s", "connections=1", "pipeline=50",
		"limits.cpu=0.05")
	f("responses sent", "records=1000", "value-size=100kB", "reads=1k/s", "writes=1/s")
	f("one in each direction for each batch", "records=1000", "value-size=10B", "reads=300k/s", "limits.cpu=1", "limits.network=0.1")
}
