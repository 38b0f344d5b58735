package requirements

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/planner/examples"
	"headroom/workloads/strict"
)

const smallRequirements = `version: 1
namespaces:
  - name: a
    records: 1M
    reads: 10k/s
    writes: 1k/s
`

func parse(t testing.TB, text string) *Requirements {
	t.Helper()
	r, err := Parse("r.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestExamplesParseAndSurviveJSON(t *testing.T) {
	for _, name := range examples.Names() {
		r, err := Load(name)
		if err != nil {
			t.Fatal(err)
		}
		b, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		var back Requirements
		if err := json.Unmarshal(b, &back); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, b)
		}
		back.Sources = r.Sources // a plan file holds them beside the requirements
		if d := cmp.Diff(*r, back); d != "" {
			t.Errorf("%s changes in JSON:\n%s", name, d)
		}
	}
}

// TestTheExampleOfEveryKeyHasTheDefaults checks the example, and the file of the keys that observe writes, against the fields.
func TestTheExampleOfEveryKeyHasTheDefaults(t *testing.T) {
	written := string(examples.Text("every-key"))
	observed, err := os.ReadFile("testdata/observed-keys.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var sources []map[string]Source
	for _, text := range []string{written, string(observed)} {
		got, want := parse(t, text), parse(t, "version: 1\nname: every key\nnamespaces: [{name: store, storage: flash, records: 100M}]\n")
		sources, got.Sources = append(sources, got.Sources), want.Sources
		if d := cmp.Diff(want, got, cmp.AllowUnexported()); d != "" {
			t.Errorf("the example does not say the defaults:\n%s", d)
		}
	}
	for _, k := range Keys() {
		has := func(i int) bool { return sources[i][k] != "" || sources[i]["store."+k] != "" }
		switch {
		case !has(0) && !has(1) && !strings.Contains(written, "# "+k+": "):
			t.Errorf("the example lacks %q", k)
		case has(0) && (strings.HasPrefix(k, "observed-") || findField(new(CurrentCluster).fields(), k) != nil):
			t.Errorf("the example has %q, which observe records", k)
		case k != DisplayedKey(k) && strings.Contains(written, lastKeySegment(k)+": "):
			t.Errorf("the example has %q, want %q", k, DisplayedKey(k))
		}
	}
}

func TestNumbersTakeUnitsAndPercentiles(t *testing.T) {
	r := parse(t, `{version: 1, namespaces: [{name: a, records: [1M, 2M, 4M], reads: {p10: 1k/s, p50: 2k/s, p90: 3k/s},
  value-sizes: {100B: 1, 1KiB: 3}, growth-per-month: 5%, ttl: 2d}],
		redundancy: {node-mttf: 4y, racks: [1, 3]}, xdr: {link: 10Gbps}}`)
	n := r.Namespaces[0]
	if n.Records.P90 != 4e6 || n.Reads.P10 != 1000 || n.Growth.P50 != 0.05 || n.TTL.P50 != 172800 {
		t.Errorf("%+v", n)
	}
	if len(n.ValueSizes) != 2 || n.ValueSizes[1] != (SizeShare{1024, .75}) {
		t.Errorf("sizes %v", n.ValueSizes)
	}
	if r.Redundancy.NodeMTTF.P50 != 4*secondsPerYear || r.XDR.LinkBandwidth.P50 != 1.25e9 || len(r.Redundancy.Racks) != 2 {
		t.Errorf("%+v %+v", r.Redundancy, r.XDR)
	}
}

func TestFaultsNamePlaceAndRemedy(t *testing.T) {
	f := func(text string, want ...string) {
		t.Helper()
		_, err := Parse("r.yaml", []byte(text))
		if err == nil {
			t.Errorf("no error for:\n%s", text)
			return
		}
		for _, w := range want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("error %q does not say %q", err, w)
			}
		}
	}
	f("", "r.yaml:1:1", "empty")
	f("namespaces: []\n", "version")
	f("version: 2\n", "version 1")
	f("version: 1\n", "namespaces: missing")
	f("version: 1\n---\nversion: 1\n", "second document")
	f(strings.Replace(smallRequirements, "reads", "raeds", 1), "r.yaml:5:5", `did you mean "reads"`)
	f(smallRequirements+"redundancy:\n  fail-server: 1\n", "r.yaml:8:3", `did you mean "fail-servers"`)
	f(smallRequirements+"fail-nodes: 1\n", `belongs below "redundancy:"`)
	f(smallRequirements+"writes: 1/s\n", "belongs to a namespace")
	f(strings.Replace(smallRequirements, "10k/s", "ten", 1), "r.yaml:5:12", "reads", "rate")
	f(strings.Replace(smallRequirements, "1M", "1MiX", 1), "records", "count")
	f(strings.Replace(smallRequirements, "1M", "[3M, 2M, 1M]", 1), "p10 <= p50 <= p90")
	f(strings.Replace(smallRequirements, "1M", "[1M, 2M]", 1), "three")
	f(strings.Replace(smallRequirements, "1M", "{p10: 1, p50: 2}", 1), "p10, p50 and p90")
	f(strings.Replace(smallRequirements, "1M", "{p10: 1, p50: 2, p99: 3}", 1), "p10, p50 and p90")
	f(smallRequirements+"    value-size: 0B\n", "value-size")
	f(smallRequirements+"    reads: 5/s\n", "reads", "already defined")
	f(smallRequirements+"    insert-rate: 1k/s\n", "records and insert-rate")
	f(strings.Replace(smallRequirements, "records: 1M", "insert-rate: 1k/s", 1), "ttl")
	f(strings.Replace(smallRequirements, "    records: 1M\n", "", 1), "records: missing")
	f(smallRequirements+"    peak-factor: 0.5\n", "peak-factor")
	f(smallRequirements+"    commit-to-device: true\n    memory-only: true\n", "storage: flash")
	f(smallRequirements+"    index: flash\n", "storage: flash")
	f(smallRequirements+"    compression: lz4\n", "compression-ratio")
	f(smallRequirements+"    compression: dictionary\n    compression-ratio: 0.5\n", "dictionary-ratio")
	f(smallRequirements+"    dictionary-ratio: 0.5\n", "at least 1")
	f(smallRequirements+"    compression: gzip\n", "snappy")
	f(smallRequirements+"    compression-ratio: 4\n", "0 to 1")
	f(smallRequirements+"redundancy: {replication-factor: 17}\n", "replication-factor", "1 to 16")
	f(smallRequirements+"redundancy: {replication-factor: 4}\nmax-nodes: 3\n", "4 replicas")
	f(smallRequirements+"redundancy: {fail-nodes: 3}\nmax-nodes: 3\n", "fail-servers")
	f(smallRequirements+"redundancy: {fail-racks: 1}\n", "fail-zones", "redundancy.zones")
	f(smallRequirements+"probability: 120%\n", "probability")
	f(smallRequirements+"targets: {read-p99: 2}\n", "read-p99", "duration")
	f(smallRequirements+"limits: {cpu: 600}\n", "limits.cpu")
	f(strings.Replace(smallRequirements, "1M", "\"1,200,300\"", 1), "is ambiguous")
	f(strings.Replace(smallRequirements, "1M", "\"1,5\"", 1), `"1,5" may be 1.5 or 15`)
	f("version: 1\nnamespaces: 3\n", "want a list")
	f("version: 1\nnamespaces:\n  - name: ''\n    records: 1\n", "name")
	f("a: [", "r.yaml")
}

func TestOneNumberMayHaveCommasToo(t *testing.T) {
	for _, text := range []string{"20,000,000", "20 000 000", "2e7", "20 million", "20M", "[20M, 20M, 20M]", "20000000,20000000,20000000"} {
		if text[0] != '[' {
			text = strconv.Quote(text)
		}
		r := parse(t, strings.Replace(smallRequirements, "1M", text, 1)+"limits: {cpu: 60}\n")
		if n := r.Namespaces[0]; n.Records.P10 != 2e7 || n.Records.P90 != 2e7 || r.Limits.CPU.P50 != 0.6 {
			t.Errorf("%s: %+v, %+v", text, n.Records, r.Limits.CPU)
		}
	}
	r := parse(t, strings.Replace(smallRequirements, "1M", "[\"1,000\", \"2,000\", \"3,000\"]", 1))
	if n := r.Namespaces[0]; n.Records.P10 != 1000 || n.Records.P90 != 3000 {
		t.Errorf("%+v", n.Records)
	}
}

func TestZeroWritesAndOneByteAreAllowed(t *testing.T) {
	r := parse(t, strings.Replace(smallRequirements, "1k/s", "0/s", 1)+"    value-size: 1B\n")
	if n := r.Namespaces[0]; n.Writes.P90 != 0 || n.ValueBytes.P50 != 1 {
		t.Errorf("%+v", n)
	}
}

func TestSetChangesOneKey(t *testing.T) {
	r := parse(t, smallRequirements)
	for key, value := range map[string]string{"reads": "20k/s", "a.writes": "1/s,2/s,3/s", "redundancy.fail-nodes": "0", "limits.cpu": "50%"} {
		if err := r.Set(key + "=" + value); err != nil {
			t.Errorf("Set(%s, %s): %v", key, value, err)
		}
	}
	if n := r.Namespaces[0]; n.Reads.P50 != 20e3 || n.Writes.P90 != 3 || r.Redundancy.FailNodes != 0 || r.Limits.CPU.P50 != 0.5 {
		t.Errorf("%+v", r)
	}
	if err := r.Set("raeds=1/s"); err == nil || !strings.Contains(err.Error(), `did you mean "reads"`) {
		t.Errorf("error %v names no near key", err)
	}
	for key, want := range map[string]string{"fail-nodes": "redundancy.fail-servers", "fail-zones": "redundancy.fail-zones", "limits.price": "catalog.price"} {
		if err := r.Set(key + "=2"); err == nil || !strings.Contains(err.Error(), "did you mean "+strconv.Quote(want)) {
			t.Errorf("%s: error %v does not suggest %s", key, err, want)
		}
	}
	if err := r.Set("reads=quick"); err == nil {
		t.Error("no error for a rate that is none")
	}
	var at *strict.Error
	if _, err := Parse("x", []byte("version: one")); !errors.As(err, &at) || at.Line != 1 {
		t.Errorf("error %v has no place", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(smallRequirements))
	f.Add([]byte("version: 1\nnamespaces: [{name: a, records: [1, 2, 3]}]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := Parse("r.yaml", text)
		if err != nil {
			return
		}
		b, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Parse("again", b); err != nil {
			t.Errorf("what was accepted is refused when written: %v\n%s", err, b)
		}
	})
}

func TestSpellingDoesNotChangeRequirements(t *testing.T) {
	r := rand.New(rand.NewPCG(11, 12))
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	for range 200 {
		text := "version: 1\nnamespaces:\n- name: a\n  records: " + pick("20M", "2e7", "20 million", "\"20,000,000\"", "20_000_000") +
			"\n  reads: " + pick("10k/s", "10000", "\"10,000/s\"", "10 kops/s", "600k per min") + "\n  ttl: " + pick("36h", "1.5 days", "1 d 12 h", "2160 min") +
			"\n  value-size: " + pick("1KiB", "1 Ki", "1024") + "\n  growth-per-month: " + pick("5%", "0.05", "5", "5 %") + "\n"
		q := parse(t, text)
		if n := q.Namespaces[0]; n.Records.P50 != 2e7 || n.Reads.P50 != 1e4 || n.TTL.P50 != 129600 ||
			n.ValueBytes.P50 != 1024 || n.Growth.P50 != 0.05 {
			t.Fatalf("%s%+v", text, n)
		}
	}
}

func TestDollarsMayHaveTheirSign(t *testing.T) {
	r := parse(t, smallRequirements+"budget-usd-per-hour: $5\ntoday: {servers: 2, usd-per-hour: $1.50}\n")
	if r.Budget.P50 != 5 || r.CurrentCluster.USDPerHour != 1.5 {
		t.Errorf("budget %v and today %g, want 5 and 1.5", r.Budget, r.CurrentCluster.USDPerHour)
	}
}

func TestBothSpellingsOfAKeyAreOneSetting(t *testing.T) {
	file := func(settings ...string) (*Requirements, error) {
		text, section := smallRequirements, "redundancy:\n  sites: 1\n"
		for _, s := range settings {
			if line, ok := strings.CutPrefix(strings.Replace(s, "=", ": ", 1)+"\n", "redundancy."); ok {
				section += "  " + line
			} else {
				text += line
			}
		}
		return Parse("r.yaml", []byte(text+section))
	}
	flags := func(settings ...string) (*Requirements, error) {
		r, _ := file()
		return r, new(WorkloadFlags).Apply(r, settings...)
	}
	f := func(stored, taught, value, other string, needs ...string) {
		t.Helper()
		if DisplayedKey(stored) != taught || !slices.Contains(Keys(), stored) {
			t.Errorf("%s is spelled %s, want %s", stored, DisplayedKey(stored), taught)
		}
		stored, taught = stored+"=", taught+"="
		want, err := file(append(needs, stored+value)...)
		if err != nil {
			t.Fatal(err)
		}
		for _, load := range []func(...string) (*Requirements, error){file, flags} {
			for _, settings := range [][]string{{stored + value}, {taught + value}} {
				if got, err := load(append(settings, needs...)...); err != nil || !cmp.Equal(want, got) {
					t.Errorf("%s: %v\n%s", settings, err, cmp.Diff(want, got))
				}
			}
		}

		// A file cannot have both spellings.
		for _, settings := range [][]string{{stored + value, taught + other}, {taught + other, stored + value}} {
			if _, err := file(append(settings, needs...)...); err == nil || !strings.Contains(err.Error(), "same setting") {
				t.Errorf("%s: error %v, want one about the spellings", settings, err)
			}
		}

		// The last --set wins, as for any repeated key.
		for _, settings := range [][]string{{stored + other, taught + value}, {taught + other, stored + value}} {
			if got, err := flags(append(settings, needs...)...); err != nil || !cmp.Equal(want, got) {
				t.Errorf("--set %s: %v\n%s", settings, err, cmp.Diff(want, got))
			}
		}
	}
	f("redundancy.racks", "redundancy.zones", "3", "2")
	f("redundancy.fail-racks", "redundancy.fail-zones", "1", "2", "redundancy.zones=3")
	f("redundancy.fail-nodes", "redundancy.fail-servers", "2", "0")
	f("redundancy.node-mttf", "redundancy.server-mttf", "2y", "3y")
	f("redundancy.rack-mttf", "redundancy.zone-mttf", "20y", "30y")
	f("redundancy.node-downtime", "redundancy.server-downtime", "2h", "3h")
	f("max-nodes", "max-servers", "20", "30")
}

func TestMessagesNameTheFlagThatWasTyped(t *testing.T) {
	f := func(o WorkloadFlags, want string, overrides ...string) {
		t.Helper()
		r := Minimal()
		text := fmt.Sprint(o.Apply(r, overrides...), r.Warnings)
		if !strings.Contains(text, want) || len(overrides) == 0 && strings.Contains(text, "--set") {
			t.Errorf("%+v: %s, want %q", o, text, want)
		}
	}
	f(WorkloadFlags{Peak: "0.5"}, "--peak: ")
	f(WorkloadFlags{Growth: "much"}, "--growth: ")
	f(WorkloadFlags{Growth: "0.5"}, "--growth: 0.5 is read as 50%")
	f(WorkloadFlags{Keys: 1e15}, "--keys: ")
	f(WorkloadFlags{Zones: 300}, "--zones: redundancy.zones: 300")
	f(WorkloadFlags{Peak: "2"}, "--set peak-factor=0: ", "peak-factor=0")
}

func TestAnchorsShareSettings(t *testing.T) {
	got := parse(t, `version: 1
defaults: &flash
  storage: flash
  records: &many [1M, 2M, 3M]
namespaces:
  - <<: *flash
    name: a
  - {<<: *flash, name: b, storage: dram, bins: 2}
  - {name: c, records: *many}
`)
	want := parse(t, `{version: 1, namespaces: [{name: a, storage: flash, records: [1M, 2M, 3M]},
		{name: b, storage: dram, records: [1M, 2M, 3M], bins: 2}, {name: c, records: [1M, 2M, 3M]}]}`)
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if _, err := Parse("r.yaml", []byte(smallRequirements+"limit: &unused {cpu: 50%}\n")); err == nil || !strings.Contains(err.Error(), `did you mean "limits"`) {
		t.Errorf("a misspelled key with an unused anchor: error %v", err)
	}
}

func TestAShareWithTwoReadingsWarns(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		if got := strings.Join(parse(t, smallRequirements+line+"\n").Warnings, "|"); got != want {
			t.Errorf("%q warns %q, want %q", line, got, want)
		}
	}
	f("    growth-per-month: 1", "r.yaml:7:23: growth-per-month: 1 is read as 100%, not as 1%; write 100% or 1%")
	f("    growth-per-month: 2", "r.yaml:7:23: growth-per-month: 2 is read as 2%, not as 200%; write 2% or 200%")
	f("    growth-per-month: [0, 0.01, 0.5]", "r.yaml:7:23: growth-per-month: 0.5 is read as 50%, not as 0.5%; write 50% or 0.5%")
	f("limits: {cpu: 1}", "r.yaml:7:15: limits.cpu: 1 is read as 100%, not as 1%; write 100% or 1%")
	for _, clear := range []string{"    growth-per-month: 1%", "    growth-per-month: 0.03", "    growth-per-month: 0", "limits: {cpu: 60, memory: 0.7}"} {
		f(clear, "")
	}
	r := parse(t, smallRequirements)
	if err := r.Set("growth-per-month=1"); err != nil || len(r.Warnings) != 1 {
		t.Errorf("--set: error %v, warnings %q", err, r.Warnings)
	}
}

func TestSetAcceptsTheListsAndMappingsOfTheFile(t *testing.T) {
	for flow, plain := range map[string]string{
		"reads=[80k/s, 100k/s, 150k/s]":            "reads=80k/s,100k/s,150k/s",
		"a.records=[100,200,300]":                  "records=100, 200, 300",
		"records={p90: 3M, p10: 1M, p50: 2M}":      "records=1M,2M,3M",
		"value-sizes={300B: 50, 1KiB: 50}":         "value-sizes=300B:50,1KiB:50",
		"redundancy.replication-factor=[2, 3]":     "redundancy.replication-factor=2,3",
		"catalog.types=[i4i.*, \"[rc]7g.xlarge\"]": "catalog.types=i4i.*,[rc]7g.xlarge",
		"catalog.types=[]":                         "catalog.types=",
		"catalog.types=[rc]7[gi]":                  "catalog.types=[rc]7[gi],",
	} {
		got, want := parse(t, smallRequirements), parse(t, smallRequirements)
		if err := errors.Join(got.Set(flow), want.Set(plain)); err != nil {
			t.Error(err)
		} else if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%s:\n%s", flow, d)
		}
	}
	for _, bad := range []string{"reads=[1/s, 2/s]", "reads=[1/s, 2/s, 3/s", "reads=[[1/s]]", "reads=[]", "reads={}"} {
		if parse(t, smallRequirements).Set(bad) == nil {
			t.Errorf("%s was accepted", bad)
		}
	}
}

func TestStrongConsistencyRejectsCommitMasterExceptInAStoredPlan(t *testing.T) {
	r := parse(t, smallRequirements)
	_, inFile := Parse("r.yaml", []byte(smallRequirements+"    commit: master\nredundancy: {mode: sc}\n"))
	for _, err := range []error{inFile, r.Set("redundancy.mode=sc", "commit=master")} {
		if err == nil || !strings.Contains(err.Error(), "set commit: all") {
			t.Errorf("error %v", err)
		}
	}
	stored, err := json.Marshal(r)
	if err := errors.Join(err, json.Unmarshal(stored, r)); err != nil || !r.Redundancy.StrongConsistency || !r.Namespaces[0].CommitAll {
		t.Errorf("%v: %s", err, stored)
	}
}
