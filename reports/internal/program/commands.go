package program

import (
	"context"
	"io"

	"github.com/spf13/pflag"

	"headroom/loadgen/result"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// options holds the flags of all subcommands. Each subcommand registers only those that it accepts.
type options struct {
	output                  string
	narrow, dark            bool
	verbose                 bool
	force, pairs, gate      bool
	markdown, json, listAll bool
	threshold               float64
	undecidedResult         string
	gateOn                  []string
	listenAddr              string
	plot, table             string

	stderr io.Writer
}

func (o *options) newFlagSet() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVarP(&o.output, "out", "o", "", "`FILE` to write, in the format of its extension")
	f.BoolVar(&o.verbose, "verbose", false, "print all tables and notes")
	f.BoolVar(&o.narrow, "narrow", false, "draw plots at phone width")
	f.BoolVar(&o.dark, "dark", false, "draw plots on a dark background")
	f.BoolVar(&o.force, "force", false, "compare runs of different workloads, and label the result accordingly")
	f.BoolVar(&o.pairs, "pairs", false, "treat the runs as interleaved pairs: A B A B …")
	f.BoolVar(&o.gate, "gate", false, "exit with code 3 if latency or throughput regressed by more than --threshold")
	command.Var(f, &o.threshold, "threshold", "5%", "largest regression that --gate accepts", command.RangeParser(units.ParseShare, 0, 10))
	command.ChoicesVar(f, &o.gateOn, "gate-on", "the metrics that decide --gate", result.GateMetrics...)
	command.ChoiceVar(f, &o.undecidedResult, "undecided", "fail", "result of --gate when the comparison is inconclusive", "fail", "pass")
	f.BoolVar(&o.markdown, "markdown", false, "print Markdown, for example for a pull request")
	f.StringVar(&o.plot, "plot", "", "write only the plot `NAME` to --out, which must end in .png, .svg or .pdf")
	f.StringVar(&o.table, "table", "", "print only the table `NAME`, as CSV or with --markdown as Markdown")
	f.BoolVar(&o.json, "json", false, "print JSON")
	f.BoolVar(&o.listAll, "all", false, "list every number, not only those that differ")
	f.StringVar(&o.listenAddr, "listen", "127.0.0.1:8321", "loopback `HOST:PORT` to listen on; port 0 picks a free port")
	return f
}

// makeWithFlags returns a Subcommand.Setup that registers the given flags and then calls run.
func makeWithFlags(run func(words []string, o options, out io.Writer) error, flags ...string) func(*pflag.FlagSet) command.RunFunc {
	return func(f *pflag.FlagSet) command.RunFunc {
		var o options
		all := o.newFlagSet()
		for _, name := range flags {
			f.AddFlag(all.Lookup(name))
		}
		return func(_ context.Context, c *command.Invocation) error {
			o.stderr = c.Err
			return run(c.Args, o, c.Out)
		}
	}
}

// newProgram returns the table of commands. commandGroups sets their order in the help.
func newProgram() *command.Program {
	return &command.Program{
		Name:  "headroom-reports",
		About: "turns load tests and plans into reports",
		QuickStart: `headroom-reports show runs/a                     # print the result of a run
headroom-reports show runs/a -o a.html           # write an HTML report
headroom-reports compare runs/before runs/after  # compare two runs`,
		Placeholders: map[string]command.Placeholder{
			"RUN": {Description: "a result folder of headroom-loadgen or, except for trend and verify, a plan file or a folder of headroom-planner size",
				Path:  command.Files,
				Check: command.CheckExists("headroom-loadgen run --out DIR creates a run folder, and headroom-planner plan -o FILE a plan file")},
			"DIR":  {Path: command.Dirs, Check: command.CheckExists("specify a directory that contains run folders")},
			"PART": {Description: "the name of a plot, such as latency, or of a table, such as operations"},
			"PLOT": {Description: "the name of a plot, such as latency; the default is all plots"},
		},
		MainSubcommands:  "show compare trend serve",
		SubcommandGroups: commandGroups,
		Subcommands: []command.Subcommand{
			{Name: "show", Args: "RUN [PART…]", About: "print a result, or write its report, plots or tables to a file", LongHelp: showHelp,
				OutputFormats: ".html .htm .md .xml .csv .png .svg .pdf",
				WritesStdout:  true,
				Example:       "headroom-reports show runs/a -o a.html\nheadroom-reports show runs/a latency -o latency.png",
				Setup:         makeWithFlags(runShow, "out", "verbose", "narrow", "dark")},
			{Name: "compare", Args: "RUN RUN…", About: "compare saved runs, studies or plans with the first",
				LongHelp:      "Runs are compared with confidence intervals. Plans and studies are shown side by side; --gate also takes studies, such as those of knee. -o writes a .html, .md, .json or .xml (JUnit) file.",
				OutputFormats: ".html .htm .md .json .xml", MainFlags: "out gate threshold gate-on pairs verbose",
				Example: "headroom-reports compare runs/before runs/after --gate --threshold 5%",
				Setup: makeWithFlags(runCompare, "out", "force", "pairs", "gate", "threshold", "gate-on", "undecided", "markdown", "json", "plot",
					"table", "narrow", "dark", "verbose")},
			{Name: "trend", Args: "RUN…", About: "plot runs over time and detect change points",
				LongHelp:      "Given one directory, it uses all runs below it. -o writes a .html or .md file.",
				OutputFormats: ".html .htm .md",
				Example:       "headroom-reports trend runs -o trend.html",
				Setup:         makeWithFlags(runTrend, "out", "markdown", "plot", "table", "narrow", "dark", "verbose")},
			{Name: "verify", Args: "RUN", About: "recompute run.json from the raw data; exit with code 3 on a mismatch",
				Example: "headroom-reports verify runs/a --all", OutputFormats: command.TextOrJSON, Setup: makeWithFlags(runVerify, "all", "json")},
			{Name: "serve", Args: "DIR", About: "serve a sortable list of the results below DIR on loopback",
				Example: "headroom-reports serve runs", Setup: makeWithFlags(serveDir, "listen")},
		},
	}
}
