package program

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/outage"
	"headroom/loadgen/result"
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
	var t display.Table
	t.AppendHeader(table.Row{"outage at", "duration", "failed", "in doubt", "stalled", "observed"})
	for _, o := range found.List[:min(len(found.List), rows)] {
		t.AppendRow(table.Row{fmt.Sprintf("%.2f s", o.StartSec), outage.Duration(o), o.Failed, o.InDoubt, o.Stalled, outage.Cause(o)})
	}
	fmt.Fprintln(s.stdout, t.Render())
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
			i := slices.IndexFunc(s.Summary.Use, func(u result.Use) bool { return u.Node == server.Name && u.Resource == resource })
			if i < 0 || resource == "network" && server.LinkSpeedUnknown() {
				return "not measured"
			}
			return fmt.Sprintf("%.0f %%", 100*s.Summary.Use[i].Utilisation)
		}
		version := server.Product + " " + replaceControlChars(cmp.Or(server.Version, "(version unknown)"))
		t.AppendRow(table.Row{server.Addr, version, use("node-cpu"), use("network")})
	}
	fmt.Fprintln(s.stdout, t.Render())
}

// replaceControlChars replaces control characters, so that a server cannot send escape sequences to the terminal.
func replaceControlChars(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
}
