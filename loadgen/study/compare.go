package study

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
)

const (
	// The slices of a comparison are short, so that the machine's speed is the same for both slices of a pair.
	pairWarmup, pairDuration = 20 * time.Millisecond, 100 * time.Millisecond
	// durationPerConnection is the minimum length of a slice per connection. Each slice opens new connections, and
	// Linux has enough ephemeral ports for only about 470 per second.
	durationPerConnection = 2 * time.Millisecond
)

// Compare measures a baseline and a candidate in alternating slices, and evaluates cfg.Gate. Both have the same workload
// and clients. It writes comparison.json, the slices, and the run folder of one slice of each target to dir.
func Compare(
	ctx context.Context, specs [2]*experiment.Spec, dir string, cfg rounds.PairConfig, obs experiment.Observer,
) (*result.Comparison, error) {
	doc := &result.Comparison{Study: newStudy(specs[0], result.ComparisonFormat, "compare-"+specs[0].Workload.Name),
		Candidate: specs[1].Address.String(), Threshold: cfg.Gate.Threshold}
	defer leaveCoresToTarget(specs[:]...)()
	c := &curveStudy{sessions: make([]*experiment.Session, len(specs)), sawInterference: true} // lenient checks: one stall can fill a slice
	defer c.closeAll()
	var series [2]rounds.Series
	for i, o := range specs {
		name := []string{"baseline", "candidate"}[i]
		o.Dir, o.Requests, o.Audit = filepath.Join(dir, name), 0, false // the audit of a slice can take far longer than the slice
		o.Warmup, o.Duration = pairWarmup, max(pairDuration, time.Duration(o.Pool.Connections)*durationPerConnection)
		c.contenders, series[i] = append(c.contenders, Contender{Name: name, Spec: o, Cores: 1}), rounds.Series{Name: name, Cores: 1}
	}
	cfg.OnPair = func(pair int) {
		if pair%50 == 0 {
			obs.Statusf("pair %d, %v of at most %v", pair+1, time.Since(doc.Started).Round(time.Second), cfg.Budget)
		}
	}
	var err error
	doc.Rows, err = rounds.RunPairs(cfg, &series, c.timedMeasure(ctx))
	for _, s := range c.sessions {
		if s != nil {
			doc.Verdicts = append(doc.Verdicts, s.DataVerdicts()...)
		}
	}
	if err = errors.Join(err, removeAtypicalRuns(series[:])); err != nil {
		return doc, err
	}
	if !slices.ContainsFunc(series[0].Samples, func(s rounds.Sample) bool { return s.OpsPerSec > 0 }) {
		return doc, errors.New("no operation of the baseline succeeded; 'headroom-loadgen run' lists the errors")
	}
	doc.Pairs, doc.Gate, doc.SpentSec = len(series[0].Samples), result.WorstDecision(doc.Rows), time.Since(doc.Started).Seconds()
	if doc.Gate == result.GatePass && series[1].LimitedBy(cfg.Load) == result.ByGenerator {
		doc.Verdicts = append(doc.Verdicts, result.RuleGeneratorLimited.Verdictf(result.Warn,
			"the generator was near its limit, which can hide a change; give it more cores, or use --pipeline"))
	}
	return doc, errors.Join(result.WriteStudy(dir, "slices.json", series), result.WriteStudy(dir, result.ComparisonFile, doc))
}
