package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"headroom/node/disk"
	"headroom/node/internal/member"
	"headroom/node/internal/member/copies"
	"headroom/node/timer"
)

// A stalled device is tested every minResumeInterval. Each stall blocks requests for a whole device-timeout, so the
// interval doubles up to maxResumeInterval if the device stalls again within stableAfter.
const (
	minResumeInterval = 250 * time.Millisecond
	maxResumeInterval = time.Minute
	stableAfter       = 5 * time.Minute
)

const maxRebalanceInterval = 10 * time.Minute

// onDeviceFailed is called when the engine marks a device as failed.
func (ns *namespace) onDeviceFailed(slot int, err error) {
	ns.log.Error("device failed: its records are kept until other replicas have taken over",
		"namespace", ns.cfg.Name, "path", ns.paths[slot], "err", err, "next", member.DeviceAdvice)
	signal(ns.deviceFailed[slot])
	signal(ns.devicesChanged)
}

// errRepeatedHangs is the failure of a device that is unsteady; see disk.HangStats.
var errRepeatedHangs = fmt.Errorf("it hangs repeatedly, and resumes when that has stopped: %w", disk.ErrStuck)

// watchDevice marks a device as failed when its guard detects a failure, even if the device receives no requests, and
// when it hangs repeatedly.
// It resumes the device after each stall, and returns after any other failure or when ctx ends.
func (ns *namespace) watchDevice(ctx context.Context, slot int) {
	guard := ns.guards[slot]
	var interval time.Duration

	// neededAt is when the device last had to resume although it was unsteady. For stableAfter from then on, its
	// hangs do not mark it as failed.
	var resumedAt, neededAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-guard.Failed():
			if err := guard.Err(); err != nil { // Close may have resumed the guard
				ns.store.MarkDeviceFailed(slot, err)
			}
		case <-guard.HangEnded():
			if guard.Hangs().Unsteady && time.Since(neededAt) > stableAfter && ns.canFailOver() {
				ns.store.MarkDeviceFailed(slot, errRepeatedHangs)
			}
		case <-ns.deviceFailed[slot]:
		}
		if ns.store.Devices()[slot].Err == nil { // the device stays in use, or the signal was for the previous stall
			continue
		}

		interval = min(2*interval, maxResumeInterval)
		if time.Since(resumedAt) > stableAfter {
			interval = minResumeInterval
		}
		if !ns.resumeDevice(ctx, slot, interval) {
			return
		}

		resumedAt = time.Now()
		if guard.Hangs().Unsteady { // partitions were unavailable without it, as when all nodes share the storage that hangs
			neededAt = resumedAt
		}
		ns.log.Info("device responds again", "namespace", ns.cfg.Name, "path", ns.paths[slot])
		signal(ns.devicesChanged)
		signal(ns.deviceResumed)
	}
}

// canFailOver reports whether other nodes have complete replicas. Otherwise a device that hangs is better than none.
func (ns *namespace) canFailOver() bool {
	c := ns.CommittedPlan()
	if c == nil || c.Table.RF() < 2 {
		return false
	}
	shortfall := ns.core.Copies().Shortfall
	return shortfall == copies.None || shortfall == copies.Rebalancing
}

// resumeDevice tests a failed device at the given interval for as long as it is stalled. An unsteady device stays out of
// use unless partitions are unavailable. resumeDevice reports whether the device is in use again.
func (ns *namespace) resumeDevice(ctx context.Context, slot int, interval time.Duration) bool {
	for ns.isStalled(slot) && timer.Sleep(ctx, interval) {
		switch {
		case !ns.resumeGuard(slot): // the device takes no new requests yet
		case ns.guards[slot].Hangs().Unsteady && ns.MigrationProgress().Unavailable == 0:
			ns.store.ProbeDevice(slot)
			interval = minResumeInterval // the probes must not miss a hang
		case ns.store.ResumeDevice(slot) == nil:
			return true
		}
	}
	return false
}

func (ns *namespace) isStalled(slot int) bool {
	return errors.Is(ns.store.Devices()[slot].Err, disk.ErrStuck)
}

// resumeGuard reports whether the overdue requests of a stalled device have succeeded, so that it takes new ones.
func (ns *namespace) resumeGuard(slot int) bool {
	err := ns.guards[slot].Resume()
	if err != nil {
		ns.store.MarkDeviceFailed(slot, err)
	}
	return err == nil
}

// rebalanceDevices gives devices their share of the partitions back when they resume, until ctx ends. After each
// step, it pauses for as long as the step took, up to a second. After an error, it retries at intervals that double
// up to maxRebalanceInterval.
func (ns *namespace) rebalanceDevices(ctx context.Context) {
	var retry <-chan time.Time
	var interval time.Duration
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-ns.deviceResumed:
			interval = time.Second
		case <-retry:
			interval = min(2*interval, maxRebalanceInterval)
		}

		stepBegan := time.Now()
		err := ns.store.Rebalance(func() bool {
			running := timer.Sleep(ctx, min(time.Since(stepBegan), time.Second))
			stepBegan = time.Now()
			return running && ctx.Err() == nil
		})
		if err != nil && ctx.Err() == nil {
			ns.log.Warn("cannot spread the partitions over the devices yet", "namespace", ns.cfg.Name, "err", err, "retry", interval)
			retry = time.After(interval)
		}
	}
}
