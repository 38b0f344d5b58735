package experiment

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"

	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

// forward has the agents serve r. It adds the settings that a generator in this process would read from the session.
func (f *fleet) forward(ctx context.Context, r Request) error {
	request := AgentRequest{Request: r}
	switch r.Phase {
	case phaseConnect:
		return f.connect(ctx)
	case phaseLoad:
		f.recordPhase("load: %d records", f.Spec.Workload.Records)
		err := f.exchange(ctx, request, f.showBulkProgress("load"))
		if err == nil {
			f.observer.Logf("generators ready: %d; loading the records took %.1f s", len(f.replies), f.LoadSec)
		}
		return err
	case phaseReadBack:
		return f.exchange(ctx, request, f.showBulkProgress("read back"))
	case phasePrepare:
		request.Plan = f.planTrial()
	case phaseRun:
		return f.run(ctx, request)
	}
	return f.exchange(ctx, request, nil)
}

// exchange sends r to all agents and waits for their last replies, so that all are idle afterwards. The end of ctx, or a
// failure of one agent, stops the others. onProgress, which may be nil, follows each round of replies before the last.
// Its argument is the first reply that reports progress.
func (f *fleet) exchange(ctx context.Context, r AgentRequest, onProgress func(first *Reply)) error {
	f.replies = make([]Reply, len(f.hosts.Generators))
	err := host.ForEachAgent(f.hosts.Generators, func(i int, a *host.Agent) error {
		own := r
		own.Index, own.Dir, own.Clock = i, a.Info.Dir, a.Clock()
		own.Credentials = testbed.ClientCredentials(a)
		err := a.Call(context.Background(), "Generator.Begin", own, nil)
		f.replies[i].IsLast = err != nil
		return err
	})

	// A stop request that arrived after the return would cancel the next request.
	ctx, stop := f.hosts.CancelOnHostLoss(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		<-ctx.Done()
		f.callAll("Generator.Stop")
	})

	for {
		if err != nil {
			stop()
		}
		err = cmp.Or(err, host.ForEachAgent(f.hosts.Generators, f.nextReply))
		first := slices.IndexFunc(f.replies, func(r Reply) bool { return !r.IsLast })
		if first < 0 {
			break
		}
		if onProgress != nil && err == nil {
			onProgress(&f.replies[first])
		}
	}

	f.combineResults()
	return cmp.Or(f.failure(), err)
}

// nextReply waits for the next reply of generator i, unless it has sent its last.
func (f *fleet) nextReply(i int, a *host.Agent) error {
	last := &f.replies[i]
	if last.IsLast {
		return nil
	}

	var next Reply
	if err := a.Call(context.Background(), "Generator.Next", struct{}{}, &next); err != nil {
		last.IsLast = true
		return err
	}
	if next.IsLast { // the generator's totals still count while the others go on
		next.Progress.SLO, next.Progress.Audit = last.Progress.SLO, last.Progress.Audit
		next.Bulk = drive.BulkProgress{Done: last.Bulk.Total, Total: last.Bulk.Total}
	}
	*last = next
	if next.Failure != "" {
		return errors.New(next.Failure)
	}
	return nil
}

// combineResults sums the last replies. It keeps the earlier results if a generator was lost.
func (f *fleet) combineResults() {
	if f.failure() != nil {
		return
	}

	var audits []result.Audit
	f.LoadSec, f.MaxSendRate, f.ClosedLoopRate, f.dataVerdicts = 0, 0, 0, nil
	for _, r := range f.replies {
		f.LoadSec = max(f.LoadSec, r.LoadSec)
		f.MaxSendRate += r.MaxSendRate
		f.ClosedLoopRate += r.ClosedLoopRate
		f.dataVerdicts = append(f.dataVerdicts, r.DataVerdicts...)
		audits = append(audits, r.Audit)
	}
	f.audit = result.SumAudits(audits)
	f.servers = nil
	_ = json.Unmarshal(f.replies[0].Servers, &f.servers) // the same program has encoded them
}

// callAll calls a procedure of all generators that has no argument. The failure method reports a lost generator.
func (f *fleet) callAll(procedure string) {
	_ = host.ForEachAgent(f.hosts.Generators, func(_ int, a *host.Agent) error { return a.Call(context.Background(), procedure, struct{}{}, nil) })
}

// showBulkProgress returns the function that reports the generators' progress in loading or reading back.
func (f *fleet) showBulkProgress(step string) func(*Reply) {
	show := f.observer.BulkProgressFunc(step)
	return func(*Reply) {
		var sum drive.BulkProgress
		for _, r := range f.replies {
			sum = drive.BulkProgress{Done: sum.Done + r.Bulk.Done, Total: sum.Total + r.Bulk.Total, Left: max(sum.Left, r.Bulk.Left)}
		}
		show(sum)
	}
}

// planTrial returns the load settings of the session's driver.
func (f *fleet) planTrial() TrialPlan {
	cfg := f.Driver.Config()
	plan := TrialPlan{Warmup: cfg.Warmup, Duration: cfg.Duration, Faults: cfg.FaultTimes, Seed: f.Driver.Seed()}
	if cfg.Profile != f.rateProfile {
		plan.Profile, plan.Closed = cfg.Profile, cfg.Profile == nil
		f.rateProfile = cfg.Profile
	}
	return plan
}

// run starts the generators together, and reports the combined progress of each second.
func (f *fleet) run(ctx context.Context, r AgentRequest) error {
	r.StartAt = f.Driver.Clock().ToWall(r.start)
	r.trial.recorder.recordMarker(r.StartAt, result.EventPhase, "", result.PhaseMeasured)
	if err := f.exchange(ctx, r, func(first *Reply) { r.onSecond(sumProgress(f.replies, &first.Progress)) }); err != nil {
		return fmt.Errorf("the run is invalid: %w", err)
	}
	r.trial.report = &drive.Report{MeasuredFrom: r.start, MeasuredFromWall: r.StartAt,
		Interrupted: slices.ContainsFunc(f.replies, func(r Reply) bool { return r.Interrupted })}
	return nil
}
