package fit

import (
	"fmt"
	"math"
	"slices"
	"strings"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/planner/model"
)

// migration fits the rebuild rate and the failover time.
func (f *fitter) migration() {
	var bytes, records, gaps []float64
	brief, throttled := 0, 0
	for _, o := range f.seen {
		brief += o.brief
		throttled += o.throttled
		body, err := model.Record{Value: int(math.Round(o.value))}.BodyBytes()
		if err != nil {
			continue
		}
		for _, m := range o.moves {
			perSec := m.bytes / m.seconds / float64(body+o.store.Footprint(body).MigrationOverhead)
			if o.device != nil {
				o.migrated = append(o.migrated, perSec)
				continue
			}
			bytes = append(bytes, m.bytes/m.seconds)
			records = append(records, perSec)
		}
		gaps = append(gaps, o.gaps...)
	}
	switch {
	case len(bytes) > 0:
		f.m.MigrateBytes, f.m.MigrateRecords = tripleOf(bytes), tripleOf(records)
	case brief > 0:
		f.unmeasured("the rebuild rate is the default: the rebuild was too short; use more records and --set migrate-rate=1GiB",
			"migrate_bytes_per_s", "migrate_records_per_s")
	case throttled > 0:
		f.unmeasured("the rebuild rate is the default: the adaptive throttle, migrate-rate or a time-dilated device "+
			"limited every rebuild; use --set migrate-rate=1GiB",
			"migrate_bytes_per_s", "migrate_records_per_s")
	default:
		f.unmeasured("the rebuild rate is the default: no run has a kill followed by full redundancy",
			"migrate_bytes_per_s", "migrate_records_per_s")
	}
	if len(gaps) > 0 {
		f.m.Failover = tripleOf(gaps)
	} else {
		f.unmeasured("the failover time is the default: no run has a kill", "failover_s")
	}
}

// fewSpread widens the range of a parameter with fewer than three observations, because their spread is unknown.
const fewSpread = 0.3

// tripleOf is the 10th, 50th and 90th percentile of observations.
func tripleOf(list []float64) model.Triple {
	slices.Sort(list)
	mid := median(list)
	if len(list) < 3 {
		return model.Triple{P10: list[0] * (1 - fewSpread), P50: mid, P90: list[len(list)-1] * (1 + fewSpread)}
	}
	at := func(p float64) float64 { return list[int(math.Round(p*float64(len(list)-1)))] }
	return model.Triple{P10: min(at(0.1), mid), P50: mid, P90: max(at(0.9), mid)}
}

const (
	// maxErrorFactor is the factor between measured and predicted CPU time beyond which a run
	// contradicts the fit.
	maxErrorFactor = 2.0
	// maxContradicting is the highest share of the runs that may contradict the fit.
	maxContradicting = 0.25
)

// contradiction rejects a fit that many of its own runs contradict. If only a few do, it names
// them.
func (f *fitter) contradiction() error {
	var far []string
	known := 0
	for _, r := range f.r.Runs {
		if r.CPUError == nil {
			continue
		}
		known++
		if by := 1 + *r.CPUError; by > maxErrorFactor || by < 1/maxErrorFactor {
			far = append(far, fmt.Sprintf("%s used %.3g cores, but the fit predicts %.3g", r.ID, *r.CPU, *r.CPUPredicted))
		}
	}
	switch {
	case known > 1 && float64(len(far)) > maxContradicting*float64(known):
		return fmt.Errorf("the model is contradicted by its own runs, %d of %d are off by more than %g times: "+
			"fit runs of one build and one configuration, from an otherwise idle machine\n  %s",
			len(far), known, maxErrorFactor, indentedLines(far))
	case len(far) > 0:
		f.r.Notes = append(f.r.Notes, fmt.Sprintf("off by more than %g times: %s", maxErrorFactor, strings.Join(far, "; ")))
	}
	return nil
}

// compareWithRuns compares the fit with every run, and stores the errors in the model.
func (f *fitter) compareWithRuns() {
	known := f.loaded
	left := leaveOut(known)
	var leftErrs, means, tails []float64
	for _, o := range f.seen {
		fit := RunFit{ID: o.id, Nodes: o.nodes, OpsPerSec: o.ops, Utilisation: o.use}
		if slices.Contains(known, o) {
			predicted := f.cpus.predict(o)
			fit.CPUPredicted, fit.CPUError = &predicted, new(predicted/o.cores-1)
		}
		if o.cores > 0 {
			fit.CPU = &o.cores
		}
		if e, ok := left[o.id]; ok {
			fit.LeftOutError = &e
			leftErrs = append(leftErrs, math.Abs(e))
		}
		if e := f.latency(o, &fit); e != nil {
			means = append(means, e[0])
			tails = append(tails, e[1])
		}
		f.r.Runs = append(f.r.Runs, fit)
	}
	f.r.R2 = r2(f.cpus, known)
	e := &f.m.Errors
	if len(leftErrs) > 0 { // the error on fitted runs would be too optimistic
		f.r.LeftOut = new(median(leftErrs))
		e.Throughput = min(*f.r.LeftOut, 1)
	}
	if len(means) > 0 {
		e.Mean, e.P99 = median(means), median(tails)
	}
}

// r2 is the share of the variance of CPU use that the fit explains.
func r2(g *regression, known []*observation) *float64 {
	if g == nil || len(known) < 3 {
		return nil
	}
	var list []float64
	for _, o := range known {
		list = append(list, o.cores)
	}
	m, rest, all := mean(list), 0.0, 0.0
	for _, o := range known {
		d := o.cores - g.predict(o)
		rest += d * d
		all += (o.cores - m) * (o.cores - m)
	}
	if all == 0 {
		return nil
	}
	return new(1 - rest/all)
}

// maxComparedUse is the highest utilization at which percentiles are compared. Beyond it, a run is too
// short to reach its steady state.
const maxComparedUse = 0.8

// maxOthersBusy is the highest share of a machine that other programs may use in a run whose
// percentiles are compared.
const maxOthersBusy = 0.25

// latency predicts the latency of a run's reads from the idle latency and the wait for a CPU. It
// returns the relative errors of the mean and the p99. It returns nil if the run is unsuitable, or
// is the source of the idle latency.
func (f *fitter) latency(o *observation, fit *RunFit) *[2]float64 {
	h := o.response[reads]
	if o.device != nil || o.saturated || o.lowerBound || o.use > maxComparedUse {
		return nil
	}
	if h == nil || h.TotalCount() < minDistSamples || f.m.Read.IsZero() || !(o.cores > 0) || o.ops <= 0 {
		return nil
	}
	servers, busy := int(max(o.nodeCores, 1)), o.cores/float64(o.nodes)
	rate := o.ops / float64(o.nodes)
	if o.shared {
		servers = max(o.env.Cores, 1)
		busy = o.cores + o.generator
		rate = o.ops
		if o.host-busy/float64(servers) > maxOthersBusy {
			return nil
		}
	}
	use := busy / float64(servers)
	wait := model.NewQueue(float64(servers), use).Behind(use, busy/rate*1e6*f.m.Read.Variability())
	if math.IsInf(wait.Mean, 0) {
		return nil
	}
	mean, p99 := f.m.Read.Mean()+wait.Chance*wait.Mean, model.NewPercentile(f.m.Read, 0.99).With(wait)
	gotMean, gotP99 := h.Mean()/1e3, us(h, 99)
	fit.Mean = &gotMean
	fit.MeanModel = &mean
	fit.P99 = &gotP99
	fit.P99Model = &p99
	if o == f.idle {
		return nil
	}
	return &[2]float64{min(math.Abs(mean/gotMean-1), 1), min(math.Abs(p99/gotP99-1), 1)}
}

func us(h *hdr.Histogram, p float64) float64 { return float64(h.ValueAtQuantile(p)) / 1e3 }

// Summary is the quality of the fit in a sentence.
func (r *Report) Summary() string {
	text := fmt.Sprintf("%d runs", len(r.Runs))
	if len(r.Runs) == 1 {
		text = "1 run"
	}
	if r.R2 != nil {
		text += fmt.Sprintf(", %.1f %% of the variance of their CPU use explained", *r.R2*100)
	}
	if r.LeftOut != nil {
		text += fmt.Sprintf(", %.0f %% off on runs left out of the fit (median)", *r.LeftOut*100)
	}
	return text
}
