package study

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads/units"
)

// The phases of each run of a survey. Ten seconds are enough for the steady-state test.
const surveyWarmup, surveyDuration = time.Second, 10 * time.Second

// RunSurvey measures the maximum throughput of o's target with o's closed loop, then its latency at a light and a heavy
// load. It writes survey.json and a folder for each run to o.Dir. The result has no rows if nothing was measured.
func RunSurvey(ctx context.Context, o *experiment.Spec, obs experiment.Observer) (*result.Survey, error) {
	doc := &result.Survey{Study: newStudy(o, result.SurveyFormat, o.Workload.Name)}
	defer leaveCoresToTarget(o)()
	s := experiment.NewSession(o, obs)
	defer s.Close()
	err := s.Open(ctx)
	loads := []result.SurveyRow{{Dir: "maximum", Share: 1}, {Dir: "light", Share: 0.1}, {Dir: "heavy", Share: 0.7}}
	for i := 0; err == nil && ctx.Err() == nil && i < len(loads) && (i == 0 || doc.Rows[0].OpsPerSec > 0); i++ {
		obs.Statusf("measuring the %s load, %d of %d", loads[i].Dir, i+1, len(loads))
		err = surveyLoad(ctx, s, doc, loads[i])
	}
	if doc.Verdicts = append(doc.Verdicts, s.DataVerdicts()...); len(doc.Rows) == 0 {
		return doc, cmp.Or(err, experiment.ErrNothingMeasured)
	}
	doc.SpentSec, doc.Interrupted = time.Since(doc.Started).Seconds(), ctx.Err() != nil
	return doc, errors.Join(err, result.WriteStudy(o.Dir, result.SurveyFile, doc))
}

// surveyLoad measures one load, and adds it to doc with the verdicts that could change a decision.
func surveyLoad(ctx context.Context, s *experiment.Session, doc *result.Survey, row result.SurveyRow) error {
	if len(doc.Rows) > 0 {
		s.Driver.SetProfile(drive.StagesProfile(s.Spec.Workload,
			max(units.RoundDownRate(row.Share*doc.Rows[0].OpsPerSec), 1), surveyDuration))
	}
	s.Driver.SetPhases(surveyWarmup, surveyDuration, nil)
	t, err := s.NewTrial(filepath.Join(s.Spec.Dir, row.Dir))
	if err != nil {
		return err
	}
	report, err := t.Measure(ctx, nil, nil)
	if err == nil {
		err = s.ReadBack(ctx)
	}
	m := &t.Summary
	if err = errors.Join(err, t.Finish(report)); err != nil || m.Interrupted {
		return err
	}
	if len(doc.Rows) == 0 {
		doc.Bottleneck, doc.Clients = experiment.RunBottleneck(m), m.Clients
	}
	row.OpsPerSec, row.All = m.AchievedOpsPerSec, m.All
	doc.Rows = append(doc.Rows, row)
	if len(doc.Rows) < 3 { // tolerate errors under the heavy load, which may overload a machine that has slowed down
		m.Verdicts = append(m.Verdicts, s.Spec.Limits.ErrorVerdicts(m)...)
	}
	for _, v := range m.Verdicts {
		matters := v.Level == result.Fail || v.Level == result.Warn && (v.Rule == result.RuleOutage || v.Rule == result.RuleEvicted)
		if matters && !slices.ContainsFunc(doc.Verdicts, func(other result.Verdict) bool { return other.Rule == v.Rule }) {
			v.Text = row.Dir + " load: " + v.Text
			doc.Verdicts = append(doc.Verdicts, v)
		}
	}
	return nil
}
