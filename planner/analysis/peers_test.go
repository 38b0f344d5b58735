package analysis

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/catalog"
	"headroom/planner/plan"
)

// peersPage has a table with a row for each of peerCases, in the same order. It says why the answers differ.
const peersPage = "../docs/accuracy.md"

// peerCases are loads for which other systems' planners published an answer.
var peerCases = []struct {
	who, says string // with the address of the page
	types     string // a catalog row, or patterns of shipped types
	load      string

	nodes int     // the published number of nodes, if the machine type is given
	usd   float64 // otherwise, the published price per hour
}{
	{
		who: "Aerospike, records on flash", says: "2 nodes (aerospike.com/docs/database/manage/planning/capacity/provisioning.md, read 2026-12-22)",
		types: "peer,8,16,2,256,100000,50000,1,1,1",
		load:  "{storage: flash, records: 125M, value-size: 1500B, reads: 16k/s, writes: 8k/s}",
		nodes: 2,
	},
	{
		who: "Aerospike, records in memory", says: "2 nodes (the same page)",
		types: "peer,8,64,0,,,,1,1,1",
		load:  "{storage: dram, records: 50M, value-size: 500B, reads: 60k/s, writes: 30k/s}",
		nodes: 2,
	},
	{
		who: "ScyllaDB's calculator", says: "6 i3.16xlarge (www.scylladb.com/2021/05/27/zero-to-2m-ops-in-5-minutes-on-scylla-cloud, read 2026-12-22)",
		types: "i3.16xlarge",
		load:  "{storage: flash, records: 10G, value-size: 1000B, reads: 500k/s, writes: 500k/s}\nredundancy: {replication-factor: 3}",
		nodes: 6,
	},
	{
		who: "Netflix's model of Cassandra", says: "24 c6id.4xlarge at $7.04 (github.com/Netflix-Skunkworks/service-capacity-modeling, baseline_costs.json, cassandra_vertical_baseline, read 2026-12-22)",
		types: "*",
		load:  "{storage: flash, records: 500M, value-size: 1KiB, reads: 350k/s, writes: 30k/s}\nredundancy: {replication-factor: 3, racks: 3, fail-racks: 1}",
		usd:   7.04,
	},
	{
		who: "Netflix's model of EVCache", says: "114 m8id.xlarge at $11.19 (the same file, evcache_large_with_replication)",
		types: "*",
		load:  "{storage: dram, records: 100M, value-size: 5368B, reads: 500k/s, writes: 50k/s}\nredundancy: {replication-factor: 2, racks: 2, fail-racks: 1}",
		usd:   11.19,
	},
}

// documentedPeerAnswers returns the column of peersPage that has the planner's answers.
func documentedPeerAnswers(t *testing.T) (answers []string) {
	t.Helper()
	page, err := os.ReadFile(peersPage)
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| load | published | Headroom |")
	table, _, _ = strings.Cut(table, "\n\n")
	for row := range strings.Lines(table) {
		if cells := strings.Split(row, " | "); len(cells) == 4 {
			answers = append(answers, cells[2])
		}
	}
	if len(answers) != len(peerCases) {
		t.Fatalf("%s has %d answers, want %d", peersPage, len(answers), len(peerCases))
	}
	return answers
}

// The published answers bound the planner's. On the same machines, Headroom needs at least as many nodes, because it
// keeps spare capacity for a rebuild, but at most twice as many. With a free choice of machines, it costs no more.
func TestPlansAreCloseToThoseOfOtherPlanners(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	documented := documentedPeerAnswers(t)
	for i, p := range peerCases {
		r := parse(t, "version: 1\nnamespaces:\n  - {name: a, "+strings.TrimPrefix(p.load, "{")+"\ncatalog: {price: reserved-3y, files: [aws]}\n")
		if err := r.Set("redundancy.mode=ap", "commit-to-device=false", "memory-only=true"); err != nil { // the peers' default modes
			t.Fatal(err)
		}
		in := plan.Input{Requirements: r, Shapes: sharedShapes}
		if strings.Contains(p.types, ",") {
			r.Price = catalog.OnDemand
			in.Types = peerType(t, p.types)
		} else {
			r.Types = []string{p.types}
		}
		got, err := MakePlan(t.Context(), in)
		if err != nil {
			t.Fatal(err)
		}
		best := got.Best()
		if best == nil {
			t.Errorf("%s: %s", p.who, got.Summary())
			continue
		}
		answer, plausible := fmt.Sprint(best.Nodes), p.nodes <= best.Nodes && best.Nodes <= 2*p.nodes
		if p.nodes == 0 {
			answer = fmt.Sprintf("%d %s, $%.2f for the machines", best.Nodes, best.Type, *best.USDPerHour)
			plausible = *best.USDPerHour <= p.usd
		}
		if !plausible {
			t.Errorf("%s says %s; the answer is %s\n%s", p.who, p.says, answer, got.Summary())
		}
		if answer != documented[i] {
			t.Errorf("%s: the answer is %s, but %s says %s", p.who, answer, peersPage, documented[i])
		}
		n, capacity := &r.Namespaces[0], got.VerificationBasis.RAMBytes
		if n.Flash {
			capacity = got.VerificationBasis.DeviceBytes
		}
		if values := n.Records.P50 * n.ValueBytes.P50 * float64(best.Copies); float64(best.Nodes-1)*capacity < values {
			t.Errorf("%s: after a failure, %d x %s cannot hold %.3g bytes of values", p.who, best.Nodes, best.Type, values)
		}
	}
}

func peerType(t *testing.T, row string) []catalog.MachineType {
	t.Helper()
	list, err := catalog.Parse("peer.csv", strings.NewReader(
		"type,vcpu,ram_gib,nvme_n,nvme_gb,read_iops,write_iops,net_base_gbps,net_burst_gbps,od_usd_h,confidence,source,date\n"+row+",uncertain,the peer's page,undated\n"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}
