package experiment

import (
	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/summary"
)

// summarize completes the raw files of the trial, and computes the figures of its summary from them.
func (t *Trial) summarize(report *drive.Report, extras measurementExtras) (*result.Run, error) {
	s := &t.Summary
	s.Faults = t.recordFaults(report)
	s.Periods = t.Driver.Periods(report)
	s.ResourceUse = extras.deviceUse
	s.Steady = t.planSteadyTest()
	t.recorder.flush(report.MeasuredFromWall, report.Duration)

	raw, err := summary.Finish(t.recorder.writer, s)
	return raw.Run, err
}

// planSteadyTest says whether the run is to be tested for a steady state.
func (t *Trial) planSteadyTest() result.SteadyState {
	if t.Spec.Requests > 0 {
		return result.SteadyState{} // a run with a request count measures all of its requests, however short it is
	}

	// A load that changes on purpose would be reported as drift of the target.
	cfg := t.Driver.Config()
	isRecorded := cfg.Trace != nil || cfg.Replay != nil
	rateVaries := cfg.Profile != nil && !cfg.Profile.IsConstant()
	hasStagesWithoutRate := cfg.Profile == nil && len(cfg.Workload.Stages) > 0
	if isRecorded || rateVaries || hasStagesWithoutRate {
		return result.SteadyState{Rule: runstats.SteadyRule, Reason: result.ReasonRateScheduled}
	}
	return result.SteadyState{Rule: runstats.SteadyRule}
}
