// Package drift measures a running cluster and compares it with its plan, so that a scheduled job
// can warn before the cluster is too small. It polls the nodes of Headroom, or observes another
// system without reading its keys. Package analysis makes the comparison.
//
// The invariant to know: totals are compared only if they cover each node exactly once.
//
// Start reading at Check, then nodes.go.
package drift

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/source"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
	"headroom/workloads/exit"
)

// Config names the cluster to check. Exactly one of MetricsURLs and System must be set.
type Config struct {
	// MetricsURLs lists the URL of each Headroom node's metrics.
	MetricsURLs []string
	// System is the cluster of any store. Its WatchDuration is ignored.
	System *observe.Config
	// Interval is how long rates and growth are measured.
	Interval time.Duration
	// ForecastHorizon is the forecast horizon. A cluster that will reach its data limit within this time counts as exceeding the plan.
	ForecastHorizon time.Duration
}

// Check compares the cluster with the recommendation of p. If it sees only a part of the cluster,
// or a node twice, it returns a usage error. If a server could not be read, it may return both a result and an error.
func Check(ctx context.Context, p *planfile.Plan, cfg Config) (*planfile.Drift, error) {
	if p.Best() == nil {
		return nil, exit.Usagef("the plan has no recommendation to compare the cluster with")
	}
	s, err := registry.Open(p.Store)
	if err != nil {
		return nil, err
	}
	switch s.Traits().Monitoring {
	case store.MetricsEndpoints:
		return checkNodes(ctx, p, cfg)
	case store.InfoCommand:
		return checkSystem(ctx, s, p, cfg)
	}
	return nil, exit.Usagef("drift does not support %s: run observe and plan to see its spare capacity", s.ID().Title())
}

func checkNodes(ctx context.Context, p *planfile.Plan, cfg Config) (*planfile.Drift, error) {
	seen, err := readHeadroom(ctx, cfg)
	if err != nil {
		return nil, err
	}
	lines, err := analysis.Drift(p, seen)
	if err != nil {
		return nil, err
	}
	return &planfile.Drift{Lines: lines}, nil
}

func checkSystem(ctx context.Context, s store.Store, p *planfile.Plan, cfg Config) (*planfile.Drift, error) {
	if cfg.System == nil || len(cfg.MetricsURLs) > 0 {
		return nil, exit.Usagef("the plan is for %s: give a TARGET such as redis://10.0.0.1:6379, and no --metrics", s.ID().Title())
	}
	seen, err := readSystem(ctx, *cfg.System, cfg.Interval)
	if err != nil {
		return nil, err
	}
	if found, err := registry.Open(seen.CurrentCluster.Store); err != nil || !store.SameFamily(found, s) {
		return nil, exit.Usagef("the plan is for %s, but the target is another kind of system", s.ID().Title())
	}
	return analysis.ShardDrift(s, p, seen.Readings(), cfg.ForecastHorizon.Seconds()), seen.MissingData
}

// essentialAspects lists the aspects that must be observed. If any is unknown, the system's totals would be too low.
var essentialAspects = []requirements.UnknownAspect{requirements.UnknownTopology, requirements.UnknownReplicas, requirements.UnknownRates}

func readSystem(ctx context.Context, cfg observe.Config, interval time.Duration) (*observe.Observation, error) {
	cfg.WatchDuration, cfg.SkipSample = interval, true
	seen, err := source.Run(ctx, &cfg)
	if err != nil {
		return nil, err
	}
	// Report a fault as drift instead of an error, even if the fault left a server unobserved.
	if i := slices.IndexFunc(essentialAspects, seen.CurrentCluster.IsUnknown); i >= 0 && len(seen.CurrentCluster.Faults) == 0 {
		errs := []error{fmt.Errorf("the view of the cluster is incomplete (unknown: %s), so the totals would be too low", essentialAspects[i])}
		for _, w := range seen.AllWarnings() {
			errs = append(errs, errors.New(w))
		}
		return nil, exit.Usage(errors.Join(errs...))
	}
	return seen, nil
}
