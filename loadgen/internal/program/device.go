package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/internal/qualify"
	"headroom/node/disk/profile"
	"headroom/workloads/command"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// errLimitsMissed is the error for a device that missed its latency limits.
var errLimitsMissed = command.TargetMissedf("the device does not meet the latency limits")

// maxACTConfigBytes limits the size of ACT's configuration file.
const maxACTConfigBytes = 1 << 20

// deviceOptions is a parsed and checked `device` command line.
type deviceOptions struct {
	qualify.Spec
	outputOptions
	folder             outFolder
	profile            string
	fioFiles, actFiles []string
	actConfig, pattern string
	// stdout receives the results. It is standard error if the profile goes to standard output.
	stdout, profileOut io.Writer
}

const deviceHelp = `Loads new files, block devices, or emulated:PROFILE:PATH with small random reads,
large-block writes, syncs and the reads of defragmentation. A device passes if every stream
keeps up, and the reads stay within their limits in every time slice. Several devices are
loaded at once, and then ranked by the highest rate of each alone. An import does not access
a device. Several imports are ranked too, unless --profile combines them as one drive.`

func deviceCommand(f *pflag.FlagSet) command.RunFunc {
	o := &deviceOptions{Spec: qualify.Spec{Load: device.Load{ReadShare: device.ACTReadShare}}}
	limits := o.defineFlags(f)
	return func(ctx context.Context, c *command.Invocation) error {
		o.Command = c.Line
		o.SaveProfile = o.saveProfile
		o.stdout = c.Out
		o.profileOut = c.Out
		if err := cmp.Or(o.parseSource(c.Args), o.checkFlags(c), o.parseLimits(*limits)); err != nil {
			return command.Usage(err)
		}
		if err := o.setLoad(f); err != nil {
			return command.Usage(err)
		}

		if (len(o.actFiles) > 0 || o.actConfig != "") && !f.Changed("slice") {
			o.SliceDuration = device.ACTSliceTime
		}
		if o.Dir == "" {
			o.Dir = "runs/device-" + time.Now().UTC().Format("20060102-150405")
		}
		if o.profile == text.Stdin { // standard output carries the profile
			o.stdout = c.Err
		}

		switch {
		case len(o.fioFiles)+len(o.actFiles) > 1 && o.profile == "":
			return o.rankImports()
		case len(o.fioFiles) > 0:
			return o.runFioImport()
		case len(o.actFiles) > 0:
			return o.runACTImport(o.actFiles[0])
		}
		return o.folder.write(o.Dir, c.Err, func() error { return o.run(ctx, newProgressPrinter(c.Err)) })
	}
}

// checkFlags rejects the flags that would have no effect.
func (o *deviceOptions) checkFlags(c *command.Invocation) error {
	const mix = "pattern commit-to-device read-share record-size write-block low-water"
	imports := len(o.fioFiles) + len(o.actFiles)
	isRanking := imports > 1 && o.profile == ""
	writesJUnit := slices.ContainsFunc(c.Line, func(word string) bool { return strings.HasSuffix(strings.ToLower(word), ".xml") })
	return command.CheckFlags(c.Flags,
		command.Rule(mix+" rate", o.actConfig == "", "cannot be combined with --act-config, which sets the load"),
		command.Rule(mix, imports == 0 || (isRanking && len(o.fioFiles) > 0), "applies to a test, or to the ranking of several results of fio"),
		command.Rule("rate duration warmup step size overwrite filled keep fit fit-time seed replace", imports == 0,
			"applies to a test, and an import does not access a device"),
		command.Rule("out", imports == 0 || isRanking || writesJUnit, "names a folder, which this import does not write; --profile FILE saves its profile"),
		command.Rule("slice", len(o.fioFiles) == 0 || len(o.actFiles) > 0, "does not apply to fio's results, which have no time slices"),
		command.Rule("limit", len(o.fioFiles) == 0 || isRanking, "applies to fio's results only if several imports are ranked"),
		command.Rule("step", o.Load.Rate == 0 && o.actConfig == "", "applies to the search for the highest rate, which a given rate replaces"),
		command.Rule("fit-time profile", o.MeasureProfile, "needs a profile, which --fit=false turns off"),
		command.Rule("replace", o.Dir != "", "needs --out"),
	)
}

// setLoad applies --pattern or --act-config.
func (o *deviceOptions) setLoad(f *pflag.FlagSet) error {
	if o.actConfig == "" {
		o.Load.Pattern = device.Pattern(o.pattern)
		if o.Load.Pattern == device.PatternEngine && !f.Changed("write-block") {
			o.Load.BlockBytes = device.EngineBlockBytes
		}
		return nil
	}

	file, err := text.Read(o.actConfig, maxACTConfigBytes)
	if err != nil {
		return err
	}
	c, err := device.ParseACTConfig(file)
	if err != nil {
		return fmt.Errorf("%s: %w", o.actConfig, err)
	}

	o.Paths = c.Devices
	o.Load = c.Load
	o.MaxLag = c.MaxLag
	o.Size = cmp.Or(o.Size, units.Bytes(c.FileBytes))
	if !f.Changed("duration") {
		o.Duration = c.Duration
	}
	return nil
}

// run tests the devices and prints the result.
func (o *deviceOptions) run(ctx context.Context, obs qualify.Observer) error {
	r, err := qualify.Run(ctx, o.Spec, obs)
	if r == nil {
		return err
	}
	err = errors.Join(err, o.printResult(o.stdout, o.Dir, (*devicefile.Document)(&r.Document)))
	if len(r.Ranking) > 0 && !o.json {
		fmt.Fprint(o.stdout, "\n"+formatRanking(r.Ranking, r.Limits))
	}
	switch {
	case err != nil || r.Outcome == devicefile.Passed:
		return err
	case r.Cause == devicefile.TestMachineFault:
		return errors.New("the test is inconclusive, because the test machine may have caused its failure")
	case r.Cause == devicefile.Cached:
		return fmt.Errorf("the test is inconclusive: %s", r.Reason)
	case r.Cause == devicefile.Interrupted:
		return command.TargetMissedf("the test is inconclusive: %s", r.Reason)
	}
	return command.TargetMissedf("the test failed: %s", r.Reason)
}

// saveProfile writes a profile to the destination of --profile, if there is one.
func (o *deviceOptions) saveProfile(p *profile.Profile) (err error) {
	if o.profile == text.Stdin {
		_, err = o.profileOut.Write(p.YAML())
	} else if o.profile != "" {
		err = os.WriteFile(o.profile, p.YAML(), 0o644)
	}
	return err
}

func (o *deviceOptions) defineFlags(f *pflag.FlagSet) (limits *[]string) {
	command.ChoiceVar(f, &o.pattern, "pattern", string(device.PatternACT), "whose requests to reproduce: ACT's, or those of a Headroom node",
		string(device.PatternACT), string(device.PatternEngine))
	f.BoolVar(&o.Load.CommitToDevice, "commit-to-device", false, "make each record write durable, and apply the latency limits to it too")
	f.StringVar(&o.actConfig, "act-config", "", "take the devices, the load and the duration from act_storage's configuration `FILE`")
	command.Var(f, &o.Load.Rate, "rate", "",
		"record reads and writes per second and device, a `RATE` such as 3k/s, or 1x, 2x … of ACT's 2,000 reads and 1,000 writes "+
			"(default: search for the highest rate that passes)",
		parseACTRate)
	command.Var(f, &o.Load.ReadShare, "read-share", "", "share of reads, in percent (default 66.7%)", command.PercentParser(0, 100))
	command.Var(f, &o.Load.RecordBytes, "record-size", "1536B", "`SIZE` of a record on the device", parseBlockSize)
	command.Var(f, &o.Load.BlockBytes, "write-block", "128KiB", "`SIZE` of the large writes; 1MiB by default with --pattern engine", parseBlockSize)
	command.Var(f, &o.Load.DefragLowWater, "low-water", "50%",
		"utilization below which a block is defragmented; 0% disables defragmentation", command.PercentParser(0, 100))
	limits = f.StringArray("limit", nil, "latency limit `PERCENT%>TIME`: in every slice, fewer than PERCENT of the reads may take longer than TIME; repeatable (default 5%>1ms, 1%>8ms, 0.1%>64ms)")
	command.Var(f, &o.Duration, "duration", "60s", "length of the measured phase; drives are certified over 24h", wholeSecondsParser(time.Second))
	command.Var(f, &o.Warmup, "warmup", "5s", "duration of the warm-up, which is not measured", wholeSecondsParser(0))
	command.Var(f, &o.SliceDuration, "slice", "10s",
		"length of the time slices; the worst slice decides the result; 1h by default with --import-act and --act-config", wholeSecondsParser(time.Second))
	command.Var(f, &o.StepDuration, "step", "5s", "length of each step of the search", wholeSecondsParser(time.Second))
	command.Var(f, &o.Size, "size", "",
		"size of the file to create (default 1GiB), or of the part of a block device to use (default all)", parseDeviceSize)
	f.BoolVar(&o.Overwrite, "overwrite", false, "destroy the data that DEVICE holds")
	f.BoolVar(&o.SkipFill, "filled", false, "skip filling DEVICE because an earlier test filled it; needs --overwrite")
	f.BoolVar(&o.KeepFile, "keep", false, "do not remove the file afterwards")
	f.BoolVar(&o.MeasureProfile, "fit", true, "measure a device profile before the load")
	command.Var(f, &o.ProfileTime, "fit-time", "",
		"longest `TIME` for each device's profile; rates that need longer become bounds (default a quarter of --duration, at least 12.5s)",
		wholeSecondsParser(time.Second))
	f.StringVar(&o.profile, "profile", "", "also write the profile of the first device to `FILE`, for emulated:FILE and the planner")
	f.StringArrayVar(&o.fioFiles, "import-fio", nil, "create a device profile from fio's JSON or text output in `FILE`, or in a folder with the results of one drive; repeatable")
	f.StringArrayVar(&o.actFiles, "import-act", nil, "evaluate the ACT log or act_latency.py table in `FILE`, without accessing a device; repeatable")
	f.StringVarP(&o.Dir, "out", "o", "", "`DIR` to create as the run folder (default runs/device-TIME)")
	o.folder.addFlags(f)
	f.Uint64Var(&o.Seed, "seed", 1, "random seed `NUMBER` for arrival times and offsets")
	f.BoolVar(&o.json, "json", false, "print device.json on stdout instead of the table")
	return limits
}

func (o *deviceOptions) parseSource(args []string) error {
	numImports := len(o.fioFiles) + len(o.actFiles)
	imports := numImports > 0
	distinctArgs := slices.Compact(slices.Sorted(slices.Values(args)))
	switch {
	case numImports > 1 && len(o.actFiles) > 0 && o.profile != "":
		return errors.New("--profile combines only results of fio; the profiles of several imports are written to --out")
	case imports && len(args) > 0:
		return fmt.Errorf("an import does not access a device; remove %s, or repeat the flag for each file", strings.Join(args, " "))
	case o.actConfig != "" && (imports || len(args) > 0):
		return errors.New("--act-config names the devices to test; give no DEVICE and no import with it")
	case !imports && o.actConfig == "" && len(args) == 0:
		return errors.New("device needs a path: a file to create, a block device, or emulated:PROFILE:PATH")
	case len(distinctArgs) < len(args):
		return errors.New("a device is given twice")
	case o.SkipFill && !o.Overwrite:
		return errors.New("--filled means that DEVICE holds data; add --overwrite")
	}
	o.Paths = args
	return nil
}

func (o *deviceOptions) parseLimits(texts []string) error {
	o.Limits = device.ACTLimits()
	if len(texts) > 0 {
		o.Limits = nil
	}
	for _, t := range texts {
		l, err := device.ParseLimit(t)
		if err != nil {
			return fmt.Errorf("--limit: %w", err)
		}
		o.Limits = append(o.Limits, l)
	}
	return nil
}

func parseACTRate(text string) (float64, error) {
	if x, ok := strings.CutSuffix(text, "x"); ok {
		v, err := units.ParseNumber(x)
		if err != nil || !(v > 0 && v <= 3000) {
			return 0, fmt.Errorf("%s: want a multiple of ACT's load above zero, such as 1x or 30x", text)
		}
		return v * device.ACTRate, nil
	}
	r, err := units.ParseRate(text)
	if err != nil {
		err = fmt.Errorf("%w, or 1x", err)
	}
	return float64(r), err
}

func wholeSecondsParser(least time.Duration) func(string) (time.Duration, error) {
	return func(text string) (time.Duration, error) {
		d, err := units.ParseDuration(text)
		if err == nil && (d < least || d%time.Second != 0) {
			err = fmt.Errorf("%v: want whole seconds, at least %v", d, least)
		}
		return d, err
	}
}

func parseDeviceSize(text string) (units.Bytes, error) {
	size, err := units.ParseBytes(text)
	if err == nil && size < 1<<20 {
		err = fmt.Errorf("%v: want at least 1MiB, and more than the drive's cache for a meaningful result", size)
	}
	return size, err
}

func parseBlockSize(text string) (int, error) {
	b, err := units.ParseBytes(text)
	return int(min(b, 1<<30)), err
}

func formatPercent(v float64) string { return fmt.Sprintf("%.3g %%", 100*v) }

func sliceNote(passed, worst bool) string {
	switch {
	case !passed && worst:
		return "fails, the worst"
	case !passed:
		return "fails"
	case worst:
		return "the worst"
	}
	return ""
}
