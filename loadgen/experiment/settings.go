package experiment

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/strict"
	"headroom/workloads/units"
)

// AddLimits adds limits such as "p99=2ms", "get.p99_9=10ms", "errors=0.1%" and "peak:p99=5ms" to SLO, Limits or
// StageLimits. The schedule must be set first.
func (sp *Spec) AddLimits(texts []string) error {
	var forStages [][2]string
	for _, t := range texts {
		if stage, limit, ok := strings.CutLast(t, ":"); ok {
			forStages = append(forStages, [2]string{strings.TrimSpace(stage), strings.TrimSpace(limit)})
			continue
		}
		if ok, err := sp.Limits.Add(t); err != nil {
			return err
		} else if ok {
			continue
		}
		limit, err := ParseLimit(t)
		if err != nil {
			return err
		}
		if name := sp.issuedOp(limit.Op); name != "" {
			limit.Op = name
		} else if limit.Op != "" {
			return fmt.Errorf("--slo %s: the workload has no operation %q; its mix is %s", t, limit.Op, sp.Workload.MixText())
		}
		sp.SLO = append(sp.SLO, limit)
	}

	for _, l := range forStages {
		if err := sp.addStageLimit(l[0], l[1]); err != nil {
			return err
		}
	}
	return nil
}

// issuedOp returns the workload's name for an operation that it issues, ignoring case, or "". If several names differ
// only in case, an exact match wins.
func (sp *Spec) issuedOp(op string) (found string) {
	for i := range workloads.NumOps {
		name := sp.Workload.OpName(i)
		hasExactMatch := found == op
		if !hasExactMatch && sp.Workload.IssuesOp(i) && strings.EqualFold(name, op) {
			found = name
		}
	}
	return found
}

// quantileByName maps the name of each percentile that can have a limit to its quantile.
var quantileByName = map[string]float64{"p50": 0.5, "p90": 0.9, "p95": 0.95, "p99": 0.99, "p99_9": 0.999, "p99_99": 0.9999}

// ParseLimit reads a latency limit such as "p99=2ms" or "get.p99_9=10ms".
func ParseLimit(t string) (result.Limit, error) {
	wrong := fmt.Errorf("--slo %q: want [STAGE:][OPERATION.]PERCENTILE=TIME, such as p99=2ms or get.p99_9=10ms, with p50, p90, p95, p99, p99_9 or p99_99; "+
		"or errors=0.1%%, failover=5s or throughput=50k/s", t)
	left, right, ok := strings.Cut(t, "=")
	if !ok {
		return result.Limit{}, wrong
	}

	var limit result.Limit
	if i := strings.Index(left, ".p"); i > 0 {
		limit.Op, left = left[:i], left[i+1:]
	}
	limit.Percentile = strings.ReplaceAll(left, ".", "_")
	limit.P = quantileByName[limit.Percentile]
	d, err := units.ParseDuration(right)
	if limit.P == 0 || err != nil || d <= 0 {
		return result.Limit{}, wrong
	}
	limit.LatencyUS = float64(d) / 1e3
	return limit, nil
}

// ApplySettings applies --set to the workload or collects it for the nodes. A key that exists for both needs the
// prefix "workload." or "node.".
func (sp *Spec) ApplySettings(sets []string) (err error) {
	var nodeKeys []string
	if sp.Nodes > 0 && len(sets) > 0 {
		if nodeKeys, err = sp.store().SettingKeys(sp.Binary); err != nil {
			return err
		}
	}

	for _, s := range sets {
		key, value, ok := strings.Cut(s, "=")
		if !ok {
			return fmt.Errorf("--set %q: want KEY=VALUE", s)
		}
		if err := sp.applySetting(strings.TrimSpace(key), value, nodeKeys); err != nil {
			return fmt.Errorf("--set %s: %w", s, err)
		}
	}

	if len(sp.NodeFlags) == 0 {
		return nil
	}
	flags := maps.Clone(sp.NodeFlags)
	if sp.Storage.Prefix != nil {
		flags["device"] = *sp.Storage.Prefix + "node1.device" // some keys are valid only with a device
	}
	return sp.store().CheckSettings(sp.Binary, flags)
}

func (sp *Spec) applySetting(key, value string, nodeKeys []string) error {
	if name, ok := strings.CutPrefix(key, "workload."); ok {
		return sp.Workload.Set(name, value)
	}

	// A key without a prefix may belong to the workload or to the nodes.
	name, prefixed := strings.CutPrefix(key, "node.")
	forWorkload := !prefixed && sp.Workload.HasSetting(name)
	forNode := slices.Contains(nodeKeys, name)
	known := nodeKeys
	if !prefixed {
		known = append(workloads.SettingKeys(), nodeKeys...)
	}

	switch {
	case forWorkload && forNode:
		return fmt.Errorf("both the workload and the nodes have this key: write workload.%s or node.%[1]s", name)
	case forWorkload:
		return sp.Workload.Set(name, value)
	case sp.store().Supports(testbed.FeatureAnySetting): // only the server can tell whether the key exists
		sp.NodeFlags[name] = value
		err := sp.store().CheckSettings(sp.Binary, map[string]string{name: value})
		if near := strict.NearestName(name, known); err != nil && near != "" {
			return fmt.Errorf("%w; did you mean %q?", err, near)
		}
		return err
	case prefixed && sp.Nodes == 0:
		return errors.New("node keys need --local-nodes")
	case !forNode:
		return unknownKeyError(name, known)
	}

	sp.NodeFlags[name] = value
	if name == "device" {
		return sp.setDevice(value)
	}
	return nil
}

func unknownKeyError(key string, known []string) error {
	if near := strict.NearestName(key, known); near != "" {
		return fmt.Errorf("unknown key %q: did you mean %q?", key, near)
	}
	return fmt.Errorf("unknown key %q: want one of %s", key, strings.Join(known, ", "))
}

// resolvePercentTime converts a fault's time from a percentage of the measured phase, as in
// "kill node3 @40%", to a duration. It returns other faults unchanged.
func resolvePercentTime(fault string, length time.Duration) (string, error) {
	text, ok := strings.CutSuffix(fault, "%")
	at := strings.LastIndexByte(text, '@')
	if !ok || at < 0 {
		return fault, nil
	}
	v, err := units.ParseNumber(text[at+1:])
	if err != nil || !(v >= 0 && v < 100) {
		return "", fmt.Errorf("fault %q: want a share of the measured phase from 0%% to below 100%%, or a time", fault)
	}
	return fmt.Sprintf("%s@%v", text[:at], time.Duration(v/100*float64(length)).Round(time.Millisecond)), nil
}

// AddFaults schedules faults such as "kill node3 @10s". Nodes, Storage and Duration
// must be set first.
func (sp *Spec) AddFaults(texts []string) error {
	if len(texts) > 0 && sp.Nodes == 0 {
		return fmt.Errorf("--fault %q works on --local-nodes only; with --target, give --fault 'exec COMMAND @TIME'", texts[0])
	}

	for _, t := range texts {
		t, err := resolvePercentTime(t, sp.Duration)
		if err != nil {
			return err
		}
		f, err := testbed.ParseFault(t)
		if sp.Hosts != nil {
			f, err = testbed.ParseHostFault(t, sp.Hosts.Inventory)
		}
		if err != nil {
			return err
		}

		if err := cmp.Or(sp.store().Check(sp.clusterConfig(), f), sp.checkFaultTarget(f)); err != nil {
			return err
		}
		if (f.Action == testbed.FailDevice || f.Action == testbed.CorruptDevice) && sp.Storage.Prefix == nil {
			return fmt.Errorf("fault %q: the nodes keep their records in memory: give --device file or --device emulated:PROFILE", f)
		}
		sp.Faults = append(sp.Faults, f)
	}

	slices.SortStableFunc(sp.Faults, func(a, b testbed.Fault) int { return int(a.At - b.At) })
	return nil
}
