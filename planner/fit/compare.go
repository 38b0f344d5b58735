package fit

import (
	"fmt"
	"math"
	"slices"
	"strings"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"gonum.org/v1/gonum/stat"

	"headroom/planner/model"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// fitRebuildAndFailover fits the rebuild rate and the failover time.
func (f *fitter) fitRebuildAndFailover() {
	var byteRates, recordRates, failoverTimes []float64
	tooShort, throttled := 0, 0
	for _, o := range f.observations {
		tooShort += o.numShortRebuilds
		throttled += o.numThrottledRebuilds
		body, err := o.bodyBytes()
		if err != nil {
			continue
		}
		for _, m := range o.rebuilds {
			recordsPerSec := m.bytes / m.seconds / float64(body+o.store.Footprint(body).MigrationOverhead)
			if o.device != nil {
				o.deviceRebuildRates = append(o.deviceRebuildRates, recordsPerSec)
				continue
			}
			byteRates = append(byteRates, m.bytes/m.seconds)
			recordRates = append(recordRates, recordsPerSec)
		}
		failoverTimes = append(failoverTimes, o.failoverTimes...)
	}

	if len(byteRates) > 0 {
		f.model.MigrateBytesPerSec, f.model.MigrateRecordsPerSec = percentilesOf(byteRates), percentilesOf(recordRates)
	} else {
		why := "no run has a kill followed by full redundancy"
		if tooShort > 0 {
			why = "the rebuild was too short; use more records and --set migrate-rate=1GiB"
		} else if throttled > 0 {
			why = "the adaptive throttle, migrate-rate or a time-dilated device limited every rebuild; use --set migrate-rate=1GiB"
		}
		f.markUnmeasured("the rebuild rate is the default: "+why, "migrate_bytes_per_s", "migrate_records_per_s")
	}
	if len(failoverTimes) > 0 {
		f.model.Failover = percentilesOf(failoverTimes)
	} else {
		f.markUnmeasured("the failover time is the default: no run has a kill", "failover_s")
	}
}

// smallSampleMargin widens the range of a parameter with fewer than three observations, because their spread is unknown.
const smallSampleMargin = 0.3

// percentilesOf sorts the values, and returns their 10th, 50th and 90th percentiles. With fewer than three values, it
// widens their range by smallSampleMargin instead.
func percentilesOf(list []float64) model.Estimate {
	slices.Sort(list)
	mid := numeric.Median(list)
	if len(list) < 3 {
		return model.Estimate{P10: list[0] * (1 - smallSampleMargin), P50: mid, P90: list[len(list)-1] * (1 + smallSampleMargin)}
	}
	at := func(p float64) float64 { return list[int(math.Round(p*float64(len(list)-1)))] }
	return model.Estimate{P10: min(at(0.1), mid), P50: mid, P90: max(at(0.9), mid)}
}

const (
	// maxErrorFactor is the factor between measured and predicted CPU time beyond which a run
	// contradicts the fit.
	maxErrorFactor = 2.0
	// maxContradictingShare is the highest share of the runs that may contradict the fit.
	maxContradictingShare = 0.25
)

// checkContradictions rejects a fit that many of its own runs contradict. If only a few runs contradict the fit, it
// lists them in the report's notes.
func (f *fitter) checkContradictions() error {
	var outliers []string
	numPredicted := 0
	for _, r := range f.report.Runs {
		if r.CPUError == nil {
			continue
		}
		numPredicted++
		if ratio := 1 + *r.CPUError; ratio > maxErrorFactor || ratio < 1/maxErrorFactor {
			outliers = append(outliers, fmt.Sprintf("%s used %.3g cores, but the fit predicts %.3g", r.ID, *r.CPU, *r.CPUPredicted))
		}
	}
	switch {
	case numPredicted > 1 && float64(len(outliers)) > maxContradictingShare*float64(numPredicted):
		return fmt.Errorf("the model is contradicted by its own runs, %d of %d are off by more than %g times: "+
			"fit runs of one build and one configuration, from an otherwise idle machine\n  %s",
			len(outliers), numPredicted, maxErrorFactor, indentedLines(outliers))
	case len(outliers) > 0:
		f.report.Notes = append(f.report.Notes, fmt.Sprintf("off by more than %g times: %s", maxErrorFactor, strings.Join(outliers, "; ")))
	}
	return nil
}

// compareWithRuns compares the fit with every run, and stores the errors in the model.
func (f *fitter) compareWithRuns() {
	leftOutErrorByRun := crossValidate(f.cpuRuns)
	var leftOutErrors, meanErrors, p99Errors []float64
	for _, o := range f.observations {
		fit := RunFit{ID: o.id, Nodes: o.nodes, OpsPerSec: o.clientRate, Utilisation: o.utilization}
		if slices.Contains(f.cpuRuns, o) {
			predicted := f.cpuFit.predict(o)
			fit.CPUPredicted, fit.CPUError = &predicted, new(predicted/o.usedCores-1)
		}
		if o.usedCores > 0 {
			fit.CPU = &o.usedCores
		}
		if e, ok := leftOutErrorByRun[o.id]; ok {
			fit.CrossValidationError = &e
			leftOutErrors = append(leftOutErrors, math.Abs(e))
		}
		if meanError, p99Error, ok := f.compareLatency(o, &fit); ok {
			meanErrors = append(meanErrors, meanError)
			p99Errors = append(p99Errors, p99Error)
		}
		f.report.Runs = append(f.report.Runs, fit)
	}

	f.report.R2 = rSquared(f.cpuFit, f.cpuRuns)
	e := &f.model.Errors
	if len(leftOutErrors) > 0 { // the error on fitted runs would be too optimistic
		f.report.CrossValidationError = new(numeric.Median(leftOutErrors))
		e.Throughput = min(*f.report.CrossValidationError, 1)
	}
	if len(meanErrors) > 0 {
		e.Mean, e.P99 = numeric.Median(meanErrors), numeric.Median(p99Errors)
	}
}

// rSquared is the share of the variance of CPU use that the fit explains.
func rSquared(g *regression, known []*observation) *float64 {
	if g == nil || len(known) < 3 {
		return nil
	}

	var predicted, used []float64
	for _, o := range known {
		predicted = append(predicted, g.predict(o))
		used = append(used, o.usedCores)
	}
	return numeric.FiniteOrNil(stat.RSquaredFrom(predicted, used, nil))
}

// compareLatency predicts the latency of a run's reads from memory as a plan would. It returns the relative errors of the
// mean and the p99. ok is false if the run is unsuitable, or is the source of the idle latency.
func (f *fitter) compareLatency(o *observation, fit *RunFit) (meanError, p99Error float64, ok bool) {
	idle := f.model.IdleReadLatency
	if !o.hasUsableLatency() || o.device != nil || o.isLowerBound || o.numResponses(readKind) < minDistSamples || idle.IsZero() {
		return 0, 0, false
	}

	points := f.model.Curves[model.InMemoryCurveKey].Reads
	if len(points) == 0 {
		points = []model.LatencyPoint{idle.Point(0)}
	}

	// The curve has only percentiles, so the mean is assumed to grow with the load as the median does.
	curve := model.NewResponseTimeCurve(points)
	measured := o.responseHistograms[readKind]
	mean := idle.Mean() * curve.At(model.P50, o.load) / idle.Quantile(0.5)
	p99 := curve.At(model.P99, o.load)
	fit.Mean, fit.MeanPredicted = new(measured.Mean()/1e3), &mean
	fit.P99, fit.P99Predicted = new(percentileMicros(measured, 99)), &p99

	meanError = min(math.Abs(mean / *fit.Mean - 1), 1)
	p99Error = min(math.Abs(p99 / *fit.P99 - 1), 1)
	return meanError, p99Error, o != f.idleRun
}

func percentileMicros(h *hdr.Histogram, p float64) float64 {
	return float64(h.ValueAtQuantile(p)) / 1e3
}

// Summary describes the quality of the fit in one sentence.
func (r *Report) Summary() string {
	text := display.Plural(len(r.Runs), "run")
	if r.R2 != nil {
		text += fmt.Sprintf(", %.1f %% of the variance of their CPU use explained", *r.R2*100)
	}
	if r.CrossValidationError != nil {
		text += fmt.Sprintf(", %.0f %% off on runs left out of the fit (median)", *r.CrossValidationError*100)
	}
	return text
}
