package program

import (
	"fmt"
	"slices"
	"strings"

	"headroom/workloads"
	"headroom/workloads/command"
)

// checkConflicts rejects the flags that the rest of the command line leaves without effect.
func (o *options) checkConflicts(r *rawFlags) error {
	given := r.flags.Changed
	replays := r.replay != ""
	err := command.CheckFlags(r.flags,
		command.Rule("closed trace", r.rate == "", "and --rate are mutually exclusive: give one of them"),
		command.Rule("closed", r.trace == "", "and --trace are mutually exclusive: give one of them"),
		command.Rule("speed", replays, "needs --replay"),
		command.Rule("rate start", !given("speed"), "and --speed both set the pace of the replay; give one of them"),
		command.Rule("closed trace arrivals no-load shard hosts kubernetes clusters values", !replays,
			"cannot be combined with --replay; 'headroom-loadgen convert' summarizes the trace as a workload, which can"),
		command.Rule("start-at", r.shard != "", "needs --shard"),
		command.Rule("site-latency", r.sites > 0, "needs --sites"),
		command.Rule("down", given("during"), "needs --during"),
		command.Rule("keep", r.isRemote() && r.target == "", "needs the nodes of --hosts or --kubernetes, and no --target"),
		command.Rule("device store", r.target == "", "describes the nodes that the generator starts: give --local-nodes or --hosts instead of --target"),
		command.Rule("link-speed", !given("local-nodes"), "applies to the machines of a --target or of --hosts, not to local nodes"),
		command.Rule("verbose", !o.json, "has no effect on --json"),
		command.Rule("replace", o.Dir != "", "needs --out"),
	)
	if err != nil {
		return err
	}

	keys := settingKeys(r.overrides)
	for i, key := range keys {
		isSettable := !slices.Contains(workloads.SettingKeys(), key) || slices.Contains([]string{"name", "compression-ratio", "dictionary-ratio"}, key)
		switch {
		case slices.Contains(keys[:i], key):
			return fmt.Errorf("--set %s is given twice, but takes one value", key)
		case replays && !isSettable:
			return fmt.Errorf("--set %s: a replay takes this from the trace; only name, compression-ratio and dictionary-ratio can be set", key)
		}
	}
	return nil
}

// settingKeys returns the keys of --set, without the prefix of the workload.
func settingKeys(overrides []string) (keys []string) {
	for _, set := range overrides {
		key, _, _ := strings.Cut(set, "=")
		keys = append(keys, strings.TrimPrefix(strings.TrimSpace(key), "workload."))
	}
	return keys
}

// flagRules returns the rules for the flags whose effect depends on the completed options. A value that only turns
// something off is always accepted.
func (o *options) flagRules() []command.FlagRule {
	isQUIC := o.Target.Scheme == "quic"
	hasMachines := isQUIC || o.Target.ThirdParty
	isOpenLoop := o.Closed == 0 || o.isSurvey
	return []command.FlagRule{
		command.Rule("think", o.Closed > 0 || o.Think == 0, "needs --connections without --rate"),
		command.Rule("arrivals", isOpenLoop && o.Trace == nil, "needs --rate: a closed loop or a trace has its own start times"),
		command.Rule("in-flight", isOpenLoop, "needs an open loop; --connections and --pipeline limit a closed one"),
		command.Rule("settle", len(o.Faults) > 0 || o.Clusters > 1 || o.Settle == 0, "needs a fault or --clusters 2"),
		command.Rule("read-back", o.Audit || o.Limits.MaxFailover > 0 || o.ReadBack == 0, "is a part of the audit, which is off"),
		command.Rule("waterfall", o.HasHeadroomTarget() || o.Waterfall <= 0, "needs a Headroom target"),
		command.Rule("namespace", o.HasHeadroomTarget(), "needs a Headroom target; that of Aerospike is a part of its address"),
		command.Rule("clients", o.HasHeadroomTarget(), "needs a Headroom target; other targets take --connections"),
		command.Rule("credentials", isQUIC, "needs a quic:// target"),
		command.Rule("insecure", isQUIC || o.Target.TLS != nil || !o.Insecure, "needs a quic:// target, or one with TLS"),
		command.Rule("link-speed", hasMachines || o.Hosts != nil, "describes the machines of a --target or of --hosts"),
		command.Rule("target-cores", hasMachines, "describes the machines of a --target"),
	}
}
