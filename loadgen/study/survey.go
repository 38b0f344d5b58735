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

// surveySaturationBudget limits the search for the number of clients that saturates the target.
const surveySaturationBudget = 30 * time.Second

// RunSurvey measures the maximum throughput of o's target with o's closed loop, then its latency at a light and a heavy
// load. It writes survey.json and a folder for each run to o.Dir. The result has no rows if nothing was measured.
func RunSurvey(ctx context.Context, o *experiment.Spec, obs experiment.Observer) (*result.Survey, error) {
	doc := &result.Survey{Study: newStudy(o, result.SurveyFormat, o.Workload.Name)}
	defer leaveCoresToTarget(o)()
	o.Limits.ExcusesUnsent = true // the heavy load may overload a machine that has slowed down
	s := experiment.NewSession(o, obs)
	defer s.Close()

	trials, err := surveyLoads(ctx, s, doc, obs)
	doc.Verdicts = append(doc.Verdicts, s.DataVerdicts()...)
	if ctx.Err() != nil && !errors.Is(err, result.ErrWrite) {
		err = nil
	}
	if len(doc.Rows) == 0 {
		return doc, cmp.Or(err, experiment.ErrNothingMeasured)
	}
	doc.Verdicts = append(doc.Verdicts, s.Verdicts(trials...)...)
	finishStudy(ctx, &doc.Study, err)
	return doc, errors.Join(err, result.WriteStudy(o.Dir, result.SurveyFile, doc))
}

// surveyLoads measures the loads, and returns the trials of doc's rows.
func surveyLoads(
	ctx context.Context, s *experiment.Session, doc *result.Survey, obs experiment.Observer,
) (trials []*experiment.TrialOutcome, _ error) {
	if err := s.Open(ctx); err != nil {
		return nil, err
	}
	saturation, err := experiment.Saturate(ctx, surveySaturationBudget, s)
	if err != nil {
		return nil, err
	}

	loads := []result.SurveyRow{{Dir: "maximum", Share: 1}, {Dir: "light", Share: 0.1}, {Dir: "heavy", Share: 0.7}}
	for i, row := range loads {
		obs.Statusf("measuring the %s load, %d of %d", row.Dir, i+1, len(loads))
		t, err := surveyLoad(ctx, s, doc, row)
		if err != nil {
			return trials, err
		}
		trials = append(trials, t.Outcome)
		if i == 0 {
			describeMaximum(doc, t, saturation)
		}
		if ctx.Err() != nil || t.Summary.All.OK == 0 {
			break
		}
	}
	return trials, nil
}

// describeMaximum records the clients and the bottleneck of the closed loop, and whether its throughput is only a lower bound.
func describeMaximum(doc *result.Survey, t *experiment.Trial, saturation experiment.Saturation) {
	m := &t.Summary
	doc.Clients = m.Clients
	doc.Bottleneck = experiment.RunBottleneck(m)
	if t.Spec.Hosts != nil { // the concurrency was not tested
		saturation.StillRising = doc.Bottleneck.Resource == "clients"
	} else if !saturation.StillRising {
		doc.Bottleneck = experiment.Bottleneck(m.ResourceUse)
	}

	serverShare := 0.0
	if i := slices.IndexFunc(m.ResourceUse, func(u result.ResourceUse) bool { return u.Resource == "node-cpu" }); i >= 0 {
		serverShare = m.ResourceUse[i].Utilisation
	}
	doc.LimitedBy = limitOfMaximum(saturation, t.Interference(), serverShare)
	if doc.LimitedBy != "" {
		doc.Verdicts = append(doc.Verdicts, result.RuleLowerBound.Verdictf(result.Warn,
			"the maximum is a lower bound: %s", describeLimit(doc.LimitedBy)))
	}
}

// surveyLoad measures one load, and adds it to doc with the warnings that could change a decision.
func surveyLoad(ctx context.Context, s *experiment.Session, doc *result.Survey, row result.SurveyRow) (*experiment.Trial, error) {
	if len(doc.Rows) > 0 {
		s.Driver.SetProfile(drive.StagesProfile(s.Spec.Workload,
			max(units.RoundDownRate(row.Share*doc.Rows[0].OpsPerSec), 1), surveyDuration))
	}
	s.Driver.SetPhases(surveyWarmup, surveyDuration, nil)
	t, err := s.NewTrial(filepath.Join(s.Spec.Dir, row.Dir))
	if err != nil {
		return nil, err
	}
	report, err := t.Measure(ctx, nil, nil)
	if err == nil {
		err = s.ReadBack(ctx)
	}
	m := &t.Summary
	if err = errors.Join(err, t.Finish(report)); err != nil || m.All.Count == 0 {
		return t, err
	}
	row.OpsPerSec, row.All = m.AchievedOpsPerSec, m.All
	doc.Rows = append(doc.Rows, row)

	isMostlyLag := 2*m.All.SchedulingLag.Value("p99") > m.All.Response.Value("p99")
	for _, v := range m.Verdicts {
		fellShort := v.Rule == result.RuleGoodput
		explainsLag := isMostlyLag && v.Rule == result.RuleGeneratorLimited && v.Level != result.Fail
		isNew := !slices.ContainsFunc(doc.Verdicts, func(other result.Verdict) bool { return other.Rule == v.Rule })
		if isNew && (fellShort || explainsLag) {
			v.Text = row.Dir + " load: " + v.Text
			doc.Verdicts = append(doc.Verdicts, v)
		}
	}
	return t, nil
}
