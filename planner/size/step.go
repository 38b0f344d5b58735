package size

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/planner/planfile"
)

const (
	// doneFile marks a completed step. It holds the hash of the step's inputs.
	doneFile = "done"
	// disturbedFile is the file that records the cause of interference that persisted through all retries of the step.
	disturbedFile = "disturbed"
)

// step is one measurement.
type step struct {
	name          string // the name of its folder
	description   string
	duration      time.Duration // the nominal duration
	inputs        any           // everything that the result depends on, apart from the machine
	fittedTimings timingSet     // the timings of the model that are fitted to this step
	// run measures once. It returns the cause if the measurement was disturbed.
	run func(ctx context.Context, dir string) (result.Interference, error)
}

func (j *job) stepDir(name string) string { return filepath.Join(j.Dir, runsDir, name) }

// stepFingerprint returns a hash of a step's inputs, the machine, the server binary and the effort.
func (j *job) stepFingerprint(s *step) []byte {
	machine := j.host.CPUModel
	if j.Hosts != nil {
		machine = fmt.Sprint(machine, j.Hosts.Inventory.Nodes, j.Hosts.Inventory.Generators)
		if k := j.Hosts.Inventory.Kubernetes; k != nil {
			machine += fmt.Sprint(k.Image, k.Node, k.Generator, k.StorageClass, k.VolumeBytes)
		}
	}
	inputs := fmt.Appendln(nil, machine, j.host.Cores, len(j.cpus.Nodes), j.binaryID, j.effort, s.inputs)
	return fmt.Appendf(nil, "%x\n", sha256.Sum256(inputs))
}

func (j *job) isDone(s *step) bool {
	stamp, err := os.ReadFile(filepath.Join(j.stepDir(s.name), doneFile))
	return err == nil && bytes.Equal(stamp, j.stepFingerprint(s))
}

// runSteps runs the steps that are not done yet. later holds the nominal durations of the steps that follow the
// measurements, which count towards the estimate of the remaining time.
func (j *job) runSteps(ctx context.Context, steps []step, later []time.Duration) error {
	if j.RepeatMeasurements {
		if err := os.RemoveAll(filepath.Join(j.Dir, runsDir)); err != nil {
			return err
		}
	}

	// A step that is reused keeps a duration of zero.
	j.progress = &progressTracker{report: j.Progress, startedAt: time.Now(), durations: append(make([]time.Duration, len(steps)), later...)}
	for i := range steps {
		if !j.isDone(&steps[i]) {
			j.progress.durations[i] = steps[i].duration
		}
	}

	repeatTime := j.effort.repeatBudget
	for i := range steps {
		s := &steps[i]
		if j.isDone(s) {
			j.progress.beginStep(s.description + ": reusing the earlier measurement")
		} else {
			j.progress.beginStep("measuring " + s.description)
			if err := j.runStep(ctx, s, &repeatTime); err != nil {
				return explainInterruption(ctx, fmt.Errorf("measure %s: %w", s.description, err))
			}
		}
		j.recordStepDisturbance(s)
	}
	return nil
}

// recordStepDisturbance reads the cause from the step's folder, so that a reused measurement keeps it.
func (j *job) recordStepDisturbance(s *step) {
	if cause := j.disturbanceOf(s); cause != "" {
		j.addDisturbance(planfile.Disturbance{Step: s.description, Cause: cause}, s.fittedTimings)
	}
}

// runStep runs a step, and repeats it while it is disturbed. It subtracts the expected length of
// each repeat from *repeatTime.
func (j *job) runStep(ctx context.Context, s *step, repeatTime *time.Duration) error {
	dir := j.stepDir(s.name)
	for repeats := 0; ; repeats++ {
		if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
			return err
		}
		began := time.Now()
		cause, err := s.run(ctx, dir)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}

		// A small machine can take twice the nominal time.
		length := max(s.duration, time.Since(began))
		if cause != "" && repeats < j.effort.maxRepeats && length <= *repeatTime {
			*repeatTime -= length
			j.progress.reportSubstep("repeating the run, which was disturbed by " + cause.Cause())
			continue
		}

		// doneFile comes last, so that no step is reused without its disturbance.
		if cause != "" {
			if err := os.WriteFile(filepath.Join(dir, disturbedFile), []byte(cause), 0o644); err != nil {
				return err
			}
		}
		return os.WriteFile(filepath.Join(dir, doneFile), j.stepFingerprint(s), 0o644)
	}
}

// attributeToDisturbance checks whether other work keeps this machine busy after a run has failed with err. If so, it
// returns the interference instead of err, and the fit skips the run. An error with a different cause is not lost: it
// also ends the interleaved rounds, which report it.
func (j *job) attributeToDisturbance(ctx context.Context, err error) (result.Interference, error) {
	for _, cpus := range [][]int{j.cpus.Nodes, j.cpus.Generator} {
		before := testbed.ReadCPUs(cpus, 0)
		if len(cpus) == 0 || !timer.Sleep(ctx, time.Second) {
			break
		}
		if cause := testbed.ReadCPUs(cpus, 0).Since(before).Disturbance(); cause != "" {
			why, _, _ := strings.Cut(err.Error(), "\n") // node logs may follow
			j.notes.Add("sizing:busy_failure", why)
			return cause, nil
		}
	}
	return "", err
}

// disturbanceOf returns the cause of the disturbance of a completed step, if there was one.
func (j *job) disturbanceOf(s *step) result.Interference {
	cause, _ := os.ReadFile(filepath.Join(j.stepDir(s.name), disturbedFile)) // an undisturbed step has none
	return result.Interference(cause)
}
