package health

import (
	"maps"
	"slices"
	"strings"
)

// findUnsavedSettings finds runtime overrides that a restart would lose. Nodes with the same overrides share a finding.
// It is only a note, because the cluster is healthy: scripts run diagnose after set to confirm that a remedy worked.
func findUnsavedSettings(_, now *PollRound) (list []Finding) {
	nodes := map[string][]string{}
	for l := range now.respondingNodes() {
		if len(l.Status.Set) > 0 {
			text := describeUnsaved(l.Status.Set)
			nodes[text] = append(nodes[text], l.Node)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(nodes)) {
		list = append(list, Finding{
			urgencyWeight: minWeightSoon - 1,
			Cause:         "unsaved-settings",
			Text:          text,
			Evidence:      "set at runtime on " + strings.Join(nodes[text], ", "),
			Remedy:        "add them to the configuration, or undo them with `headroom-node reload`",
		})
	}
	return list
}

func describeUnsaved(overrides map[string]string) string {
	text := "a restart would lose settings that are not in the configuration:"
	for _, key := range slices.Sorted(maps.Keys(overrides)) {
		text += " " + key + "=" + overrides[key]
	}
	return text
}
