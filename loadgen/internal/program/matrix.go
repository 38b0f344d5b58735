package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/loadgen/internal/metrics"
	"headroom/loadgen/study"
	"headroom/loadgen/testbed"
	"headroom/workloads/command"
)

// axisFlags lists the flags that set the axes of a matrix.
var axisFlags = []string{study.AxisWorkload, study.AxisDevice, study.AxisNodes, study.AxisRF, study.AxisSize}

// matrixCommand runs the cells of a matrix. The flags after "--" apply to each cell's run,
// or with --slo to its knee search.
func matrixCommand(f *pflag.FlagSet) command.RunFunc {
	m := &study.MatrixSpec{}
	f.StringSliceVar(&m.Workloads, "workload", []string{"ycsb-a", "ycsb-b"}, "workloads to compare, as `WORKLOAD,…` (names or files)")
	f.StringSliceVar(&m.Devices, "device", []string{"dram"}, "storage types to compare, as `STORAGE,…` (see run --device)")
	f.StringSliceVar(&m.Nodes, "nodes", []string{"1", "2"}, "`N,…` numbers of local nodes")
	f.StringSliceVar(&m.ReplicationFactors, "replication-factor", []string{"1", "2"},
		"`N,…` replication factors; those above the number of nodes are skipped")
	f.StringSliceVar(&m.ValueSizes, "value-size", []string{"100B", "1KiB"}, "value sizes to compare, as `SIZE,…`")
	slo := f.StringArray("slo", nil, "`p99=2ms`: search for the knee of each cell instead of running it once; repeatable")
	f.StringVarP(&m.Dir, "out", "o", "", "`DIR` of the study (default runs/matrix-TIME); an existing study is resumed")
	f.BoolVar(&m.RetryFailed, "retry", false, "when resuming, also repeat the failed cells")
	metricsAddr := f.String("metrics", "", "serve the live results of all cells to Prometheus at http://`HOST:PORT`/metrics")
	hosts := f.String("hosts", "", "`FILE` that lists machines to reach over SSH; a cell of N nodes uses the first N node hosts")
	var store string
	command.ChoiceVar(f, &store, "store", testbed.Stores[0], "the database that the nodes run", testbed.Stores...)
	var kubernetes host.KubernetesFlags
	kubernetes.Add(f)
	asJSON := f.Bool("json", false, "print matrix.json on stdout instead of the table")

	return func(ctx context.Context, c *command.Invocation) error {
		hasOwnArguments := len(c.Args) > 0 && f.ArgsLenAtDash() != 0
		if hasOwnArguments {
			return command.Usagef("matrix takes no argument %q: flags of the cells come after --", c.Args[0])
		}
		if !slices.ContainsFunc(axisFlags, f.Changed) {
			return command.Usagef("matrix needs at least one of --workload, --device, --nodes, --replication-factor and --value-size; the others have defaults ('headroom-loadgen matrix --help')")
		}

		for _, text := range *slo {
			if ok, _ := new(experiment.Limits).Add(text); ok { // a limit on errors or throughput, which each cell parses itself
				continue
			}
			limit, err := experiment.ParseLimit(text)
			if err != nil {
				return command.Usage(err)
			}
			m.SLO = append(m.SLO, limit)
		}

		m.Command = address.MaskArgs(c.Line)
		m.Dir = cmp.Or(m.Dir, defaultDir("run", "matrix"))
		cells := cellFlags{command: m.Command, flags: c.Args, slo: *slo, isKnee: len(m.SLO) > 0,
			hosts: *hosts, store: store, kubernetes: kubernetes}
		if _, err := kubernetes.Inventory(); err != nil {
			return command.Usage(err)
		}
		if *metricsAddr != "" {
			var err error
			if cells.metrics, err = serveMetrics(*metricsAddr, c.Err); err != nil {
				return err
			}
			defer cells.metrics.Close()
		}

		m.BuildCell = cells.spec
		m.KeepRecords = slices.ContainsFunc(c.Args, setsRecordsPattern.MatchString)
		doc, err := study.RunMatrix(ctx, m, newProgressPrinter(c.Err))
		if err != nil {
			return err
		}
		return cmp.Or(outputOptions{json: *asJSON}.printResult(c.Out, m.Dir, doc), study.MatrixFailure(doc))
	}
}

// setsRecordsPattern matches an argument that sets the number of records.
var setsRecordsPattern = regexp.MustCompile(`^(--set=)?\s*(workload\.)?records\s*=`)

// cellFlags is the part of a matrix's command line that applies to every cell.
type cellFlags struct {
	command, flags, slo []string
	isKnee              bool // slo has a limit on latency
	hosts, store        string
	kubernetes          host.KubernetesFlags
	metrics             *metrics.Server
}

// spec returns the experiment of one cell.
func (cf cellFlags) spec(c study.CellSpec) (*experiment.Spec, *study.KneeSpec, error) {
	l := runLoadCommand
	var knee *study.KneeSpec
	if cf.isKnee {
		knee = &study.KneeSpec{}
		l = kneeLoadCommand(knee)
	}

	f := command.NewFlagSet("matrix")
	o, r := l.defineFlags(f)
	o.Nodes = c.Nodes
	o.Store = cf.store
	r.device = c.Device
	r.hosts = cf.hosts
	r.kubernetes = cf.kubernetes
	if err := command.ParseFlags(f, cf.flags); err != nil {
		return nil, nil, err
	}
	if f.NArg() > 0 {
		return nil, nil, fmt.Errorf("%q after -- is not a flag", f.Arg(0))
	}
	err := command.CheckFlags(f,
		command.Rule("keep", false, "is not supported, because each cell needs the hosts for its own cluster"),
		command.Rule("local-nodes target replay verbose replace", false, "does not apply to the cells of a matrix"),
		command.Rule("device store hosts kubernetes image pods metrics out json", false, "applies to all cells: give it before --"))
	if err := cmp.Or(err, o.checkConflicts(r)); err != nil {
		return nil, nil, err
	}
	for _, key := range settingKeys(r.overrides) {
		if axis := strings.TrimPrefix(key, "node."); axis == study.AxisRF || axis == study.AxisSize {
			return nil, nil, fmt.Errorf("--set %s would replace an axis of the matrix: give --%s before --", key, axis)
		}
	}

	o.Command = cf.command
	o.Dir = c.Dir
	o.Metrics = cf.metrics
	r.overrides = append(r.overrides, fmt.Sprint("node.replication-factor=", c.ReplicationFactor), "workload.value-size="+c.ValueSize)
	r.slo = append(r.slo, cf.slo...)
	if err = l.completeAndCheck(o, r, c.Workload); err == nil && len(o.StageLimits) > 0 {
		err = errors.New("the limits of single stages apply only to the run command")
	}
	return o.Spec, knee, err
}
