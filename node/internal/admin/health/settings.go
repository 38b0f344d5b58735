package health

import (
	"maps"
	"slices"
	"strings"
)

// findUnsavedSettings finds runtime overrides that a restart would lose. Nodes with the same overrides share a finding.
func findUnsavedSettings(_, now *PollRound) (list []Finding) {
	nodes := map[string][]string{}
	for l := range now.respondingNodes() {
		if len(l.Status.Set) > 0 {
			text := describeUnsaved(l.Status.Set)
			nodes[text] = append(nodes[text], l.Node)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(nodes)) {
		weight := minWeightSoon - 1
		if affectsCapacity(now.responseOf(nodes[text][0]).Status.Set) {
			weight = 40
		}
		list = append(list, Finding{
			urgencyWeight: weight,
			Cause:         "unsaved-settings",
			Text:          text,
			Evidence:      "set at runtime on " + strings.Join(nodes[text], ", "),
			Remedy:        "add them to the configuration, or undo them with `headroom-node reload`",
		})
	}
	return list
}

// affectsCapacity reports whether a node may fill up without the overrides.
func affectsCapacity(overrides map[string]string) bool {
	for key := range overrides {
		if key != "log-level" && !strings.Contains(key, "migrate-") {
			return true
		}
	}
	return false
}

func describeUnsaved(overrides map[string]string) string {
	text := "a restart would lose settings that are not in the configuration:"
	for _, key := range slices.Sorted(maps.Keys(overrides)) {
		text += " " + key + "=" + overrides[key]
	}
	return text
}
