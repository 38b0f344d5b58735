package program

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/result"
	"headroom/reports/runtables"
	"headroom/workloads/display"
)

// maxOutageRows bounds the table of outages; run.json has them all.
const maxOutageRows = 20

// maxBriefRows limits the tables of outages and servers without --verbose.
const maxBriefRows = 4

func (s *runPrinter) printOutages() {
	found := s.Summary.Outages
	if found == nil || len(found.List) == 0 {
		return
	}
	rows := maxBriefRows
	if s.verbose {
		rows = maxOutageRows
	}
	fmt.Fprintln(s.stdout)
	fmt.Fprintln(s.stdout, runtables.Outages(found.List[:min(len(found.List), rows)]).WithoutColumns("slowest operation"))
	if more := len(found.List) - rows; more > 0 {
		fmt.Fprintf(s.stdout, "%d more outages are in run.json\n", more)
	}
}

func (s *runPrinter) printServers() {
	if n := len(s.Summary.Servers); n == 0 || n > maxBriefRows && !s.verbose {
		return
	}
	fmt.Fprintln(s.stdout)
	var t display.Table
	t.AppendHeader(table.Row{"server", "version", "process CPU utilization", "network utilization"})
	for _, server := range s.Summary.Servers {
		use := func(resource string) string {
			i := slices.IndexFunc(s.Summary.ResourceUse,
				func(u result.ResourceUse) bool { return u.Node == server.Name && u.Resource == resource })
			if i < 0 || resource == "network" && server.LinkSpeedUnknown() {
				return "not measured"
			}
			return fmt.Sprintf("%.0f %%", 100*s.Summary.ResourceUse[i].Utilisation)
		}
		version := server.Product + " " + display.Printable(cmp.Or(server.Version, "(version unknown)"))
		t.AppendRow(table.Row{server.Addr, version, use("node-cpu"), use("network")})
	}
	fmt.Fprintln(s.stdout, t.Render())
}
