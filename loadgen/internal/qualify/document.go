package qualify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/devicefile"
	"headroom/loadgen/health"
	"headroom/loadgen/hlog"
	"headroom/loadgen/internal/device"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/node/disk/emulate"
	"headroom/workloads/units"
)

// Document is the content of device.json.
type Document devicefile.Document

func outcomeOf(f *device.Failure) devicefile.Outcome {
	switch {
	case f == nil:
		return devicefile.Passed
	case f.BlamesDevice():
		return devicefile.Failed
	}
	return devicefile.Inconclusive
}

// setOutcome stores the verdict that f, which may be nil, implies.
func (d *Document) setOutcome(f *device.Failure) {
	d.Outcome = outcomeOf(f)
	d.Cause = ""
	d.Stream = ""
	d.Reason = ""
	if f == nil {
		return
	}
	d.Cause = f.Cause
	d.Reason = f.String()
	if f.Cause != devicefile.Interrupted && f.Cause != devicefile.Cached {
		d.Stream = f.Stream.String()
	}
}

func (d *Document) addVerdict(rule result.Rule, level result.Level, format string, args ...any) {
	d.Verdicts = append(d.Verdicts, rule.Verdictf(level, format, args...))
}

// setRate describes the load of the final run in the document.
func (t *testedDevice) setRate(rate float64) {
	l := t.load()
	l.Rate, t.Rate = rate, rate
	rates := l.Rates()
	t.Load = devicefile.Load{Pattern: string(cmp.Or(l.Pattern, device.PatternACT)),
		CommitToDevice: l.CommitToDevice, ReadShare: l.ReadShare,
		RecordBytes: l.RecordBytes, ReadBytes: l.ReadSize(), BlockBytes: l.BlockBytes, DefragLowWater: l.DefragLowWater,
		ReadsPerS: rates[device.Reads], BlocksPerS: max(rates[device.BlockWrites], rates[device.BlockReads])}
	if x, standard := l.ACTMultiple(); standard {
		t.ACTMultiple = &x
	}
}

// saveIntervalDivisor makes the updates of device.json less frequent as a run gets longer, because each update writes
// all slices again. The minimum interval in seconds is the number of slices divided by this constant.
const saveIntervalDivisor = 20

// recordSecond writes one second of the final run to the run folder.
func (t *testedDevice) recordSecond(s device.SecondStats) {
	status := fmt.Sprintf("%4ds", s.TSec+1)
	for k := range device.NumStreamKinds {
		c := &s.Streams[k]
		name := k.String()
		if c.Response == nil {
			continue
		}

		row := t.writer.WriteSecond(result.SeriesRow{TSec: s.TSec, Op: name, Offered: c.Offered, OK: c.OK, Failed: c.Failed},
			result.Latencies{hlog.CountsOf(c.Response), hlog.CountsOf(c.Service), hlog.CountsOf(c.SchedulingLag)}, s.From)
		if c.OK > 0 {
			status += fmt.Sprintf("  %s p99 %s", name, units.FormatMicros(row.ResponseP99US))
		}
	}
	t.writer.Flush()
	if s.TSec == 0 {
		provisional := t.newSummary()
		provisional.MeasuredFrom = s.From
		t.writer.Checkpoint(provisional)
	}

	if err := t.writer.Err(); err != nil && !t.folderFailed {
		t.folderFailed = true
		t.observer.Logf("warning: the test goes on, but its run folder will lack measurements: %v", err)
	}
	t.reportStatus(status)

	seconds := s.TSec + 1
	endsSlice := seconds%int(t.spec.SliceDuration/time.Second) == 0
	isSaveDue := seconds-t.MeasuredSec > len(t.Slices)/saveIntervalDivisor
	if endsSlice && isSaveDue {
		t.saveReport(s.Report())
	}
}

// saveReport adds the results of the final run so far to the document, and saves it.
func (t *testedDevice) saveReport(r *device.Report) {
	t.MeasuredSec = r.Seconds
	t.Slices = append([]devicefile.Slice{}, r.Slices...)
	t.WorstSlice = r.WorstSlice
	t.failure = r.Failure
	t.saveProgress()
}

// saveProgress writes device.json while the test is in progress. The outcome is inconclusive until the end, except that
// a test at a fixed rate takes the outcome of a failure at once.
func (t *testedDevice) saveProgress() {
	d := t.Document
	d.Incomplete = true
	d.Outcome = devicefile.Inconclusive
	if t.spec.Load.Rate > 0 && t.failure != nil {
		d.setOutcome(t.failure)
	}
	_ = result.WriteStudy(t.dir, devicefile.FileName, &d) // the test continues; the final write reports a persistent error
}

// saveProgress writes the documents of all devices, and that of the set, while the test is in progress.
func (q *qualification) saveProgress() {
	for _, m := range q.devices {
		m.saveProgress()
	}
	if len(q.devices) > 1 {
		d := q.deviceSetDocument()
		d.Incomplete = true
		d.Outcome = devicefile.Inconclusive
		_ = result.WriteStudy(q.spec.Dir, devicefile.FileName, &d) // the final write reports a persistent error
	}
}

// deviceSetDocument returns the document of a set of devices, without a verdict.
func (q *qualification) deviceSetDocument() Document {
	d := q.doc
	first := q.devices[0]
	d.Rate = first.Rate
	d.ACTMultiple = first.ACTMultiple
	d.Load = first.Load
	d.WorstSlice = -1
	d.Path = strings.Join(q.spec.Paths, ", ")
	for _, m := range q.devices {
		d.Devices = append(d.Devices, filepath.Base(m.dir))
		d.SizeBytes += m.SizeBytes
		d.MeasuredSec = max(d.MeasuredSec, m.MeasuredSec)
	}
	return d
}

// applyVerdictOfSet stores in d the combined outcome of the latest run on all devices. The set passes if every device
// passes. A device's failure takes precedence over an inconclusive run.
func (q *qualification) applyVerdictOfSet(d *Document) {
	d.setOutcome(nil)
	for _, m := range q.devices {
		if m.failure == nil || d.Outcome == devicefile.Failed || d.Outcome == outcomeOf(m.failure) {
			continue
		}
		d.setOutcome(m.failure)
		if len(q.devices) > 1 {
			d.Reason = q.spec.Paths[m.index] + ": " + d.Reason
		}
	}
}

// savePartialResult saves the steps of the search after cause has prevented the final run.
func (q *qualification) savePartialResult(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		cause = errors.New("interrupted before the final run")
	}
	if len(q.doc.SearchSteps) == 0 && q.devices[0].Profile == "" {
		return cause
	}

	errs := []error{cause}
	save := func(dir string, d Document) {
		d.Outcome = devicefile.Inconclusive
		d.Reason = cause.Error()
		d.addVerdict(result.RuleInterrupted, result.Fail, "%s", d.Reason)
		errs = append(errs, result.WriteStudy(dir, devicefile.FileName, &d))
	}
	for _, m := range q.devices {
		save(m.dir, m.Document)
	}
	if len(q.devices) > 1 {
		save(q.spec.Dir, q.deviceSetDocument())
	}

	q.observer.Logf("the measurements so far are in %s", filepath.Join(q.spec.Dir, devicefile.FileName))
	return errors.Join(errs...)
}

// finish completes the documents and the run folders.
func (q *qualification) finish(ctx context.Context) (*Result, error) {
	var errs []error
	r := &Result{}
	for _, m := range q.devices {
		errs = append(errs, m.finish())
		r.DeviceResults = append(r.DeviceResults, &m.Tested)
	}

	r.Document = q.devices[0].Document
	if len(q.devices) > 1 {
		r.Document = q.deviceSetDocument()
		q.applyVerdictOfSet(&r.Document)
		r.addLimitsVerdict(&q.spec)
		_ = result.WriteStudy(q.spec.Dir, devicefile.FileName, &r.Document) // ranking takes long; the next write reports an error
		r.Ranking = q.rank(ctx)
		errs = append(errs, result.WriteStudy(q.spec.Dir, devicefile.FileName, &r.Document))
	}
	return r, errors.Join(errs...)
}

// finish completes the device's document and run folder.
func (t *testedDevice) finish() error {
	if t.failure == nil && t.isCached {
		t.failure = &device.Failure{Cause: devicefile.Cached, Err: errors.New(t.whyCached)}
	}
	t.setOutcome(t.failure)
	if t.Report == nil && t.Outcome == devicefile.Passed { // another device has ended the search
		t.setOutcome(&device.Failure{Cause: devicefile.Interrupted})
	}
	if e, ok := t.dev.(*emulate.Device); ok {
		t.Emulation = new(e.Report())
	}
	t.addVerdicts()

	r := t.Report
	if r == nil {
		return result.WriteStudy(t.dir, devicefile.FileName, &t.Document)
	}

	s := t.newSummary()
	s.DurationSec = float64(r.Seconds)
	s.MeasuredFrom = r.Clock.ToWall(r.MeasuredFrom)
	s.Interrupted = r.EndedEarly
	s.Operations, s.All = r.Operations, r.All
	s.Generator.Health = &t.health

	for _, meter := range append(t.health.Meters(), result.Meter{Name: result.MeterMeasuredNS, To: int64(r.Seconds) * int64(time.Second)}) {
		t.writer.WriteMeter(meter)
	}
	_, err := summary.Finish(t.writer, &s)
	t.writer.WriteSummary(&s)
	return errors.Join(err, result.WriteStudy(t.dir, devicefile.FileName, &t.Document))
}

// newSummary returns run.json without its measurements.
func (t *testedDevice) newSummary() result.Summary {
	s := result.Summary{
		Format:    result.Format,
		ID:        t.ID,
		Command:   t.Command,
		Started:   t.Started,
		Target:    address.MaskedAddress("device:" + t.Path),
		Workload:  result.Workload{Name: "device"},
		Loop:      "open",
		Faults:    []result.Fault{},
		Verdicts:  t.Verdicts,
		Generator: result.Generator{Lanes: 3, Seed: t.seed(), Arrivals: "poisson", WarmupSec: t.spec.Warmup.Seconds()},
	}
	s.Audit.Why = "a device test writes blocks, not records"
	return s
}

// addLimitsVerdict adds the verdict that states d.Outcome.
func (d *Document) addLimitsVerdict(spec *Spec) {
	limits := strings.Join(d.Limits, ", ")
	switch {
	case d.Outcome == devicefile.Passed:
		d.addVerdict(result.RuleLimits, result.Info, "every stream kept up, and every slice of %v is within %s",
			min(spec.SliceDuration, spec.Duration), limits)
	case d.Cause == devicefile.TestMachineFault:
		d.addVerdict(result.RuleGeneratorLimited, result.Fail, "%s; run the test again on an idle machine", d.Reason)
	case d.Cause == devicefile.Interrupted:
		d.addVerdict(result.RuleInterrupted, result.Fail, "%s, after %d s", d.Reason, d.MeasuredSec)
	case d.Cause == devicefile.Cached:
		d.addVerdict(result.RuleDataSize, result.Fail, "%s; test the block device, or a file system with direct I/O", d.Reason)
	case d.Cause == devicefile.TooSlow:
		d.addVerdict(result.RuleLimits, result.Fail, "%s (limits %s)", d.Reason, limits)
	default:
		d.addVerdict(result.RuleLimits, result.Fail, "%s", d.Reason)
	}
}

// addVerdicts adds the verdicts on the final run to the document.
func (t *testedDevice) addVerdicts() {
	if t.dilation > 1 {
		t.addVerdict(result.RuleDilated, result.Warn, "time-dilated %g times: driven at 1/%[1]g of the rate, "+
			"limits and latencies here are %[1]g times the device's; compare only with runs of the same dilation", t.dilation)
	}

	if t.Cause == devicefile.TestMachineFault {
		machine := health.Assess(t.health, time.Duration(t.MeasuredSec)*time.Second, 0)
		if machine.State != health.Healthy {
			t.Reason += ": " + machine.String()
		}
	}
	t.addLimitsVerdict(t.spec)

	// The remaining verdicts are caveats, which do not change the outcome.
	if t.Outcome == devicefile.Passed && t.nextHigherStep().Outcome == devicefile.Inconclusive {
		t.addVerdict(result.RuleLowerBound, result.Warn, "the test machine limited the search, so the device may sustain a higher rate")
	}
	if t.folderFailed {
		t.addVerdict(result.RuleIncomplete, result.Warn, "the run folder lacks measurements: %v", t.writer.Err())
	}
	if e := t.Emulation; e != nil {
		level := result.Info
		if !e.Faithful() {
			level = result.Warn
		}
		t.addVerdict(result.RuleEmulated, level, "%s", e)
	}
	if t.Outcome == devicefile.Passed && t.whyCached != "" {
		t.addVerdict(result.RuleDataSize, result.Warn, "these results may be those of a cache: %s", t.whyCached)
	}
	for _, note := range t.boundNotes {
		t.addVerdict(result.RuleProfile, result.Warn, "%s", note)
	}
}

// nextHigherStep returns the step with the lowest rate above d.Rate that did not pass, or the zero SearchStep.
func (d *Document) nextHigherStep() (next devicefile.SearchStep) {
	for _, s := range d.SearchSteps {
		if s.Outcome != devicefile.Passed && s.Rate > d.Rate && (next.Rate == 0 || s.Rate < next.Rate) {
			next = s
		}
	}
	return next
}
