package program

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/pace"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

const (
	// rateAuto is the --rate that selects a quarter of the throughput of a short closed loop.
	rateAuto = "auto"
	// maxRequestsRunDuration limits a run that ends after a number of requests.
	maxRequestsRunDuration = 24 * time.Hour
)

// setSchedule decides when requests start, and for how long. A run has at most one schedule, which sets its length:
//
//	schedule                       with --duration
//	--rate 'ramp', 'steps', 'sine' may be longer: the last rate continues, or the sine repeats
//	--trace                        may be longer
//	--replay                       repeats the trace, or covers its start and says so
//	the workload's stages          scales the stages
//
// Without a schedule, the length is that of --duration, or else the workload's duration or requests.
func (o *options) setSchedule(r *rawFlags) (err error) {
	w := o.Workload
	if r.offersSingleLoad {
		o.defaultRate = cmp.Or(w.Test.Rate, o.defaultRate)
	}

	switch {
	case o.Closed > 0:
	case o.Replay != nil:
		err = o.setReplaySpeed(r)
	case r.trace != "":
		o.Trace, err = readStartTimes(r.trace)
	case r.rate != "" && r.rate != rateAuto:
		if o.Profile, err = pace.ParseProfile(r.rate); err != nil {
			err = fmt.Errorf("--rate: %w, or auto", err)
		}
	case r.rate == "" && o.defaultRate > 0 && r.flags.Lookup("rate") != nil:
		o.Profile = pace.ConstantProfile(o.defaultRate)
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(o.checkStages(r), o.setLength(r)); err != nil {
		return err
	}

	// The stages turn a constant rate into a changing one. For an automatic rate, that happens after the calibration.
	switch {
	case len(w.Stages) == 0:
	case o.Profile != nil:
		o.Profile = drive.StagesProfile(w, o.Profile.Peak(), o.Duration)
	case r.isRun && !w.FollowsRunRate():
		o.Profile = drive.StagesProfile(w, 0, o.Duration)
	}

	if o.Duration < time.Second || o.Duration > drive.MaxPhaseDuration {
		return fmt.Errorf("the load would last %v, want %v to %v; change its schedule or --duration", o.Duration, time.Second, drive.MaxPhaseDuration)
	}
	if o.Audit && o.Replay == nil {
		return drive.CheckAuditedLength(o.Warmup + o.Duration)
	}
	return nil
}

// rateLength returns the length of the schedule of --rate, or zero if it has none.
func (o *options) rateLength() (_ time.Duration, repeats bool) {
	if o.Profile == nil {
		return 0, false
	}
	return o.Profile.Length()
}

// checkStages rejects flags that conflict with the workload's stages.
func (o *options) checkStages(r *rawFlags) error {
	w := o.Workload
	length, _ := o.rateLength()
	switch {
	case len(w.Stages) == 0 || !r.isRun:
	case o.Trace != nil:
		return errors.New("--trace and the workload's stages are two schedules; give one of them")
	case length > 0:
		return errors.New("--rate and the workload's stages are two schedules; give a constant rate, or remove the stages")
	case o.Closed > 0 && w.HasPacedStages():
		return errors.New("--closed sets its own pace, so it cannot follow the rates of the workload's stages")
	case !w.FollowsRunRate() && (r.rate != "" || w.Test.Rate > 0):
		return errors.New("each stage states its own rate, so --rate or the workload's rate would have no effect; remove it, or give the stages factors")
	}
	return nil
}

// setLength sets the lengths of the warm-up and the measured phase, unless flags have set them.
func (o *options) setLength(r *rawFlags) error {
	w := o.Workload
	statesLength := w.Test.Duration > 0 || w.Test.Requests > 0
	if !r.isRun && (statesLength || w.HasPacedStages()) {
		o.notes = append(o.notes, "this command chooses its own load, so it applies neither the workload's length nor the rates of its stages")
	}
	if !r.offersSingleLoad {
		o.Duration = cmp.Or(w.StagesDuration(), experiment.DefaultDuration)
		return nil
	}

	isRecorded := o.Trace != nil || o.Replay != nil
	if (isRecorded || statesLength) && !r.flags.Changed("warmup") {
		o.Warmup = 0
	}
	length, repeats := o.rateLength()
	if statesLength && o.Duration == 0 && (isRecorded || length > 0) {
		o.notes = append(o.notes, "the schedule sets the length of the run, in place of the workload's duration or requests")
	}

	switch {
	case isRecorded:
		return o.setRecordedLength()
	case o.Duration > 0 && o.Duration < length:
		return fmt.Errorf("--duration %v would cut off the schedule of --rate, which lasts %v; omit --duration", o.Duration, length)
	case o.Duration > 0:
	case repeats: // whole periods
		o.Duration = (experiment.DefaultDuration + length - 1) / length * length
	case length > 0:
		o.Duration = max(time.Second, length)
	case w.Test.Requests == 0:
		o.Duration = cmp.Or(w.Test.Duration, w.StagesDuration(), experiment.DefaultDuration)
	case o.Hosts != nil || r.shard != "" || len(r.faults)+len(w.Faults) > 0:
		return errors.New("the workload ends after a number of requests, but faults, shards and hosts need a --duration")
	default:
		o.Requests = w.Test.Requests
		o.Duration = maxRequestsRunDuration
	}
	return nil
}

// setRecordedLength is setLength for a trace or a replay, whose start is the warm-up.
func (o *options) setRecordedLength() error {
	var length time.Duration
	if o.Replay != nil {
		length = o.Replay.Scale(o.Replay.Trace.Length())
	} else {
		length = o.Trace[len(o.Trace)-1].Truncate(time.Second) + time.Second
	}

	switch covered := o.Warmup + o.Duration; {
	case o.Duration > 0 && o.Replay != nil:
		o.Replay.Loop = covered > length
	case o.Warmup >= length:
		return fmt.Errorf("--warmup %v leaves nothing to measure, because the trace lasts %v; shorten it", o.Warmup, length)
	case o.Duration == 0:
		o.Duration = max(time.Second, length-o.Warmup)
	case covered <= o.Trace[len(o.Trace)-1]:
		return fmt.Errorf("--duration %v would cut off the schedule of --trace, which lasts %v; omit --duration", o.Duration, length)
	}
	return nil
}

// setReplaySpeed applies --rate to a replay. A search chooses its own rates, and repeats the trace.
func (o *options) setReplaySpeed(r *rawFlags) error {
	replay := o.Replay
	replay.Loop = !r.isRun
	needsTimestamps := r.flags.Changed("speed") || (r.isRun && r.rate == "")
	if needsTimestamps && !replay.Trace.Timed {
		return fmt.Errorf("%s has no timestamps, so it has no speed; give a --rate such as 10k/s (to knee, --start)", r.replay)
	}
	if r.rate == "" {
		return nil
	}

	rate, err := units.ParseRate(r.rate)
	if err != nil {
		return fmt.Errorf("--rate: with --replay, give the mean rate, such as 10k/s: %w", err)
	}
	replay.Speed = float64(rate / replay.Trace.Rate())
	return nil
}

func readStartTimes(path string) ([]time.Duration, error) {
	if path == text.Stdin {
		return pace.ReadTrace(text.DisplayName(path), os.Stdin)
	}
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("--trace: there is no file %s: give one with an intended start in seconds on each line", path)
	} else if err != nil {
		return nil, fmt.Errorf("--trace: %w", err)
	}
	defer f.Close()
	return pace.ReadTrace(path, f)
}
