package program

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/planfile"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

func TestCommandsAgreeWithThePlanOnCompression(t *testing.T) {
	testmark.Slow(t)
	for _, mode := range []string{"auto", "none"} {
		input := " local --set records=200M --set value-size=840B --set targets.rebuild=1h --set dictionary-ratio=2.3" +
			" --set compression=" + mode
		best := runJSON[planfile.Plan](t, "plan"+input).Options[0]
		want := planfile.RecordStorage{Storage: planfile.InMemory, Compressed: mode == "auto"}
		expect.Equal(t, mode+": the plan is compressed", best.Compressed, want.Compressed)

		line := fmt.Sprintf("fleet%s --type %s --servers %d,%d", input, best.Type, best.Nodes-1, best.Nodes)
		list := runJSON[struct{ Capacities []planfile.Capacity }](t, line).Capacities
		if fewer, planned := *list[0].MaxCombinedFactor, *list[1].MaxCombinedFactor; fewer >= 1 || planned < 1 {
			t.Errorf("%s: the planned %d nodes carry %g times the workload, and one fewer %g", mode, best.Nodes, planned, fewer)
		}
		expect.Equal(t, mode+": storage of fleet", list[1].RecordStorage, want)

		replacement := runJSON[planfile.Replacement](t, "replace"+input+" --from 12xi4i.2xlarge")
		expect.Equal(t, mode+": new machines", replacement.To, planfile.Machines{Nodes: best.Nodes, Type: best.Type})
		expect.Equal(t, mode+": storage of replace", replacement.RecordStorage, want)
	}
}

func TestSitesChoosesStorageAndCompressionAsPlanDoes(t *testing.T) {
	testmark.Slow(t)
	path := filepath.Join(t.TempDir(), "open.yaml")
	const text = "version: 1\nnamespaces: [{name: a, records: 1G, value-size: 840B, reads: 6k/s, dictionary-ratio: 2.3}]\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	decode := func(result any, args ...string) {
		code, out, errOut := run(t, append(args, path, "--json", "--provider", "azure", "--set", "draws=100")...)
		if err := json.Unmarshal([]byte(out), result); err != nil || code != command.ExitOK {
			t.Fatalf("%q: exit code %d, %v: %s", args, code, err, errOut)
		}
	}
	var sites struct{ Spanning []planfile.MultiSiteDesign }
	decode(&sites, "sites", "--rtt", "a-b=10ms")
	var p planfile.Plan
	decode(&p, "plan", "--set", "redundancy.sites=2", "--set", "xdr.targets=1")
	linked, best := sites.Spanning[1], p.Options[0]
	if best.Storage == planfile.InMemory || !best.Compressed {
		t.Fatalf("the plan must choose devices and compression: %+v", best)
	}
	expect.Equal(t, "storage", linked.RecordStorage, planfile.RecordStorage{Storage: best.Storage, Compressed: true})
	expect.Equal(t, "machines at each site", planfile.Machines{Nodes: linked.Nodes / 2, Type: linked.Type},
		planfile.Machines{Nodes: best.Nodes, Type: best.Type})
}
