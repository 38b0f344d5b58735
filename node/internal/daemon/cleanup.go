package daemon

import (
	"context"
	"time"

	"headroom/node/disk"
	"headroom/node/retention"
	"headroom/node/timer"
)

// minIndexCleanupDelay keeps an overdue index cleanup from competing with the node's start. A cleanup is a pass over all
// devices that frees obsolete index entries; see storage.Engine.CleanIndex.
const minIndexCleanupDelay = time.Minute

// urgentCleanupPause is the pause between two steps of an index cleanup while space is short. It replaces
// retention.IndexCleanupPause, and limits reads to 500 MB/s with blocks of 1 MiB.
const urgentCleanupPause = 2 * time.Millisecond

// indexCleanupSuffix is the suffix of the file that records when a namespace began to wait for its next index cleanup.
const indexCleanupSuffix = ".raid"

// runIndexCleanups periodically frees obsolete index entries: see storage.Engine.CleanIndex.
func (ns *namespace) runIndexCleanups(ctx context.Context) {
	isUrgent := ns.store.NeedsCleanup

	// CleanIndex calls one of these between its steps, and stops if that returns false. A regular cleanup thus makes
	// way for an urgent one.
	regularPause := func() bool { return timer.Sleep(ctx, retention.IndexCleanupPause) && !isUrgent() }
	urgentPause := func() bool { return timer.Sleep(ctx, urgentCleanupPause) }

	scheduleIndexCleanups(ctx, ns.dir, ns.cfg.Name+indexCleanupSuffix, isUrgent, func() {
		if !isUrgent() {
			ns.store.CleanIndex(regularPause)
		} else if !ns.store.CleanIndex(urgentPause) {
			timer.Sleep(ctx, minIndexCleanupDelay) // a device has failed to read or write
		}
	})
}

// scheduleIndexCleanups calls runCleanup after each pause of retention.IndexCleanupInterval, until ctx
// ends. The file called name records when the pause began, so that a restarted node waits only for the rest of the
// pause. A pause ends early when urgent returns true.
func scheduleIndexCleanups(ctx context.Context, dir disk.Dir, name string, urgent func() bool, runCleanup func()) {
	beginPause := func() time.Duration {
		// An error is harmless: it only changes when the first cleanup runs after a restart.
		_ = disk.RewriteFile(dir, name, []byte(time.Now().UTC().Format(time.RFC3339)))
		return retention.IndexCleanupInterval
	}

	b, _ := disk.ReadFile(dir, name, 64)
	began, err := time.Parse(time.RFC3339, string(b))
	wait := max(retention.IndexCleanupInterval-time.Since(began), minIndexCleanupDelay)
	if err != nil || began.After(time.Now()) {
		wait = beginPause()
	}

	for timer.Sleep(ctx, time.Second) {
		wait -= time.Second
		if wait > 0 && !urgent() {
			continue
		}
		runCleanup()
		if ctx.Err() == nil {
			wait = beginPause()
		}
	}
}
