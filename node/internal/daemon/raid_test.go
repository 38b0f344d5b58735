package daemon

import (
	"context"
	"testing"

	"headroom/hack/virtualtime"
	"headroom/node/disk"
	"headroom/node/retention"
)

func TestRestartsDoNotPostponeRaids(t *testing.T) {
	dir := disk.OSDir(t.TempDir())
	virtualtime.Test(t, func(t *testing.T) {
		const processes, life = 10, retention.IndexCleanupInterval * 35 / 100
		raids := 0
		for range processes {
			ctx, cancel := context.WithTimeout(t.Context(), life)
			scheduleIndexCleanups(ctx, dir, "default.raid", func() bool { return false }, func() { raids++ })
			cancel()
		}
		if raids != 3 {
			t.Errorf("%d raids in %v with a restart every %v, want 3", raids, processes*life, life)
		}
	})
}
