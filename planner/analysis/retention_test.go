package analysis

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"headroom/planner/plan"
)

// node/internal/program compares these counts with a real node. The tests here cover full-size plans.

const churnRequirements = "version: 1\nnamespaces: [{name: s, records: 10M, value-size: 200B, writes: 5k/s, deletes: 5k/s}]\ndraws: 100\n"

func TestTombstonesLastAsLongAsTheEmittedConfigurationKeepsThem(t *testing.T) {
	f := func(hours float64, config string, sets ...string) {
		t.Helper()
		p := planWithCatalogs(t, churnRequirements, append(sets, "catalog.types=r6gd.2xlarge")...)
		d := plan.ResolveDemand(p.Requirements, openStore(t, p.Store.Name), plan.P50, 0)
		if got := (d.Records - 10e6) / 5000 / 3600; math.Abs(got-hours) > 0.01 {
			t.Errorf("%v: tombstones of %.3f hours, want %g", sets, got, hours)
		}
		if best := p.Best(); best.BytesPerNode*float64(best.Nodes)/2 < 5000*3600*hours*32 || !strings.Contains(p.NodeConfig, config) {
			t.Errorf("%v: %d nodes of %.0f bytes; want %q in\n%s", sets, best.Nodes, best.BytesPerNode, config, p.NodeConfig)
		}
	}
	f(25, "name: s", "redundancy.mode=ap")
	f(169, "keep-deletes: 168h", "xdr.targets=1")
	f(169, "cluster-number: 1", "redundancy.sites=2")
	f(49, "keep-deletes: 48h", "xdr.targets=1", "keep-deletes=2d")
	f(0.025, "consistency: strong")
}

func TestDeadRecordsOnLargeDevicesAreCountedAndNamed(t *testing.T) {
	for _, kind := range []string{"i4i.2xlarge", "r7g.2xlarge+gp3"} {
		p := planWithCatalogs(t, churnRequirements, "storage=flash", "value-size=4kB", "records=100M", "writes=500/s", "deletes=500/s", "catalog.types="+kind)
		best := p.Best()
		if best == nil {
			t.Fatal(p.Summary())
		}
		named := false
		for _, a := range p.Assumptions {
			named = named || strings.Contains(a.Fact.String(), "deleted or expired ones")
		}
		if !named {
			t.Errorf("%s: no assumption names the dead records: %+v", kind, p.Assumptions)
		}
	}
}

func TestTheLargestRecordsNeedNoOtherWriteBlock(t *testing.T) {
	p := planWithCatalogs(t, churnRequirements, "storage=flash", "value-size=8MiB", "records=10k", "writes=1/s", "deletes=0/s", "catalog.types=i4i.2xlarge")
	if !strings.Contains(p.NodeConfig, "device: DEVICE") || strings.Contains(p.NodeConfig, "write-block-size") {
		t.Error(p.NodeConfig)
	}
}

func TestTheConfigurationKeepsAnyNamespaceName(t *testing.T) {
	for _, name := range []string{"a: b", "a #b", "[a]", "*a", "null", "a\nb"} {
		p := cachedPlan(t, fmt.Sprintf("version: 1\nnamespaces: [{name: %q, records: 1M}]\ndraws: 100\ncatalog: {types: [even]}\n", name))
		if want := fmt.Sprintf("- name: %q\n", name); !strings.Contains(p.NodeConfig, want) {
			t.Errorf("want %s in\n%s", want, p.NodeConfig)
		}
	}
}
