package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"headroom/node/storage"
	"headroom/node/timer"
)

// maxStopWait is how long Close waits for stalled devices and a hung data-dir.
const maxStopWait = time.Minute

// buffersWrites reports whether the namespace acknowledges writes before they are on its devices.
func (ns *namespace) buffersWrites() bool { return ns.dir != nil && !ns.cfg.CommitToDevice }

// stopWait returns how long Close may wait for storage that does not respond. A flush may need the data-dir too.
func (l namespaceList) stopWait() time.Duration {
	if slices.ContainsFunc(l, (*namespace).buffersWrites) {
		return maxStopWait
	}
	return 0
}

// saveBufferedWrites flushes the devices of a node that is stopping. It waits until ctx ends for stalled devices that
// lack writes.
func (ns *namespace) saveBufferedWrites(ctx context.Context) {
	for ns.buffersWrites() {
		_ = ns.store.FlushForShutdown() // closeStore reports the writes that stay unsaved

		waiting := false
		for slot := range ns.guards {
			if !ns.isStalled(slot) {
				continue
			}
			resumed := ns.resumeGuard(slot) && ns.store.ResumeDevice(slot) == nil
			waiting = waiting || (!resumed && ns.store.Unsaved(slot) != nil)
		}
		if !waiting || !timer.Sleep(ctx, minResumeInterval) {
			return
		}
	}
}

// closeStore closes a namespace's engine and persists the state that a clean restart needs. It returns an error if
// acknowledged writes or the index could not be saved.
func (ns *namespace) closeStore() (unsaved error) {
	if ns.dir == nil {
		ns.store.Close()
		return nil
	}

	if ns.buffersWrites() {
		_ = ns.store.Flush() // background work may have written since saveBufferedWrites
		for slot := range ns.guards {
			unsaved = errors.Join(unsaved, ns.store.Unsaved(slot))
		}
		ns.DevicesChanged()
	}
	if unsaved != nil {
		ns.log.Error("stopping without all acknowledged writes: they are lost unless another replica has saved them",
			"namespace", ns.cfg.Name, "err", unsaved)
	}

	switch err := ns.Shutdown(); {
	case errors.Is(err, storage.ErrIndexNotSaved):
		ns.log.Error("cannot save the index; check the free space in data-dir", "namespace", ns.cfg.Name, "err", err)
		return errors.Join(unsaved, err)
	case err != nil:
		ns.log.Error("unclean shutdown: the next start will scan all devices and compare them with the other nodes",
			"namespace", ns.cfg.Name, "err", err)
	}
	return unsaved
}
