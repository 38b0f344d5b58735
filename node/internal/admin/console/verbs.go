package console

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/pflag"

	"headroom/node/health"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/status"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// Commands are the commands of this package.
func Commands() []command.Subcommand {
	return []command.Subcommand{
		{Name: "diagnose", About: "check all nodes and report problems with their remedies; exit 3 if there are any",
			Example: "headroom-node diagnose --addr 10.0.0.2:4300 --credentials ada", Setup: diagnoseCommand},
		{
			Name:    "top",
			About:   "show a live dashboard of the cluster in the terminal, until Ctrl-C",
			Example: "headroom-node top",
			Setup:   topCommand,
		},
	}
}

func diagnoseCommand(f *pflag.FlagSet) command.RunFunc {
	a := adminclient.AddFlags(f)
	asJSON := f.Bool("json", false, "print the result as JSON")
	var length time.Duration // the time between the two polling rounds; the default is long enough to detect a slow device
	command.Var(f, &length, "for", "5s", "how long to observe the cluster", command.RangeParser(units.ParseDuration, time.Second, time.Hour))

	return func(_ context.Context, c *command.Invocation) error {
		ctx := command.InterruptContext()
		p, err := a.Poller()
		if err != nil {
			return err
		}
		defer p.Close()

		before := p.PollAll(ctx)
		if err := adminclient.Sleep(ctx, length); err != nil {
			return err
		}
		now := health.Diagnose(before, p.PollAll(ctx))

		if *asJSON {
			err = json.NewEncoder(c.Out).Encode(now)
		} else {
			err = printFindings(c.Out, now)
		}
		if err != nil {
			return err
		}

		for _, x := range now.Findings {
			if x.Urgency != "note" {
				return command.TargetMissedf("")
			}
		}
		return nil
	}
}

func printFindings(w io.Writer, c *health.Cluster) error {
	var b strings.Builder
	if len(c.Findings) == 0 && c.Health.Verdict == status.Healthy {
		fmt.Fprintf(&b, "no problems found on the %d nodes of cluster %s\n", len(c.Nodes), c.Name)
	}
	for _, f := range c.Findings {
		fmt.Fprintf(&b, "%-5s %s\n", f.Urgency, f.Text)
		if f.Evidence != "" {
			fmt.Fprintf(&b, "      %s\n", f.Evidence)
		}
		fmt.Fprintf(&b, "      → %s\n", f.Remedy)
	}
	if c.Health.Verdict != status.Healthy {
		fmt.Fprintln(&b, "health:", c.Health)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

func topCommand(f *pflag.FlagSet) command.RunFunc {
	a := adminclient.AddFlags(f)
	return func(_ context.Context, c *command.Invocation) error {
		ctx := command.InterruptContext()
		p, err := a.Poller()
		if err != nil {
			return err
		}
		defer p.Close()
		before := p.PollAll(ctx)
		screen := command.IsTerminal(c.Out)
		for adminclient.Sleep(ctx, time.Second) == nil {
			now := p.PollAll(ctx)
			text := renderTop(health.Diagnose(before, now))
			if !screen { // print only once to a pipe
				_, err := io.WriteString(c.Out, text)
				if !now.AnyResponded() {
					return a.NoResponseError()
				}
				return err
			}
			// Move the cursor home, clear the rest of each line, and clear the screen below.
			fmt.Fprint(c.Out, "\x1b[H"+strings.ReplaceAll(text, "\n", "\x1b[K\n")+"\x1b[J")
			before = now
		}
		return nil
	}
}

// renderTop returns one screen of the top command: totals, a table of the nodes, and the findings.
func renderTop(c *health.Cluster) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  %d members  %.0f reads/s  %.0f writes/s", c.Name, c.Members, c.ReadsPerSec, c.WritesPerSec)
	if c.PartitionsLeft > 0 {
		fmt.Fprintf(&b, "  %d partitions to migrate, %v", c.PartitionsLeft, units.Bytes(c.BytesLeft).Human())
	}
	b.WriteString("\n\n")

	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	t.Style().Options = table.OptionsNoBordersAndSeparators
	t.AppendHeader(table.Row{"node", "rack", "state", "reads/s", "writes/s", "p99 read", "p99 write", "cores",
		"records", "to migrate", "storage"})
	for _, n := range c.Nodes {
		if n.State == "silent" || n.State == "stopped" {
			t.AppendRow(table.Row{n.Node, n.Rack, n.State + fmt.Sprintf(" %.0f s", n.SilentSeconds)})
			continue
		}

		var stores []string
		for _, d := range n.Devices {
			text := units.Bytes(d.UsedBytes).Human()
			if d.SizeBytes > 0 {
				text = fmt.Sprintf("%.0f %%", 100*float64(d.UsedBytes)/float64(d.SizeBytes))
			}
			if d.State != "ok" {
				text += " " + d.State
			}
			stores = append(stores, text)
		}
		t.AppendRow(table.Row{n.Node, n.Rack, n.State, fmt.Sprintf("%.0f", n.ReadsPerSec), fmt.Sprintf("%.0f", n.WritesPerSec),
			display.Optional(n.ReadP99US, units.FormatMicros, "–"), display.Optional(n.WriteP99US, units.FormatMicros, "–"),
			fmt.Sprintf("%.1f", n.UsedCores), n.Records, n.PartitionsLeft, strings.Join(stores, ", ")})
	}

	b.WriteString(t.Render() + "\n\n")
	_ = printFindings(&b, c) // writing to a Builder cannot fail
	return b.String()
}
