package deployment

import (
	"testing"

	"headroom/workloads/expect"
)

func TestTheVolumeOfAPodHoldsItsLogs(t *testing.T) {
	logged := block{{"memory-limit", "12GiB"}, {"commit-to-device", "true"}}
	ofOldPlan := withPlannedModes(block{{"memory-limit", "3GiB"}})
	onFlash := block{{"memory-limit", "1GiB"}, {"device", "DEVICE"}}

	expect.Equal(t, "with a log", podVolume([]block{logged, ofOldPlan}, 16*gib), 24*gib)
	expect.Equal(t, "with a saved index too", podVolume([]block{logged, onFlash}, 16*gib), 40*gib)
	expect.Equal(t, "memory-only", podVolume([]block{ofOldPlan}, 16*gib), 0)
}
