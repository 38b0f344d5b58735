package server

import (
	"cmp"
	"context"
	"errors"
	"time"

	"headroom/node/internal/protocol/truncate"
	"headroom/node/timer"
)

const (
	// truncateSweepInterval is the interval at which a namespace looks for truncated records to delete.
	truncateSweepInterval = time.Second
	// truncateSweepPause is the pause between two steps of deleting truncated records. It leaves the processor to
	// requests.
	truncateSweepPause = time.Millisecond
)

// Truncate implements gateway.Node.
func (b *gatewayNode) Truncate(space int, set string, beforeMS int64) error {
	done := make(chan error, 1)
	requestedMS := time.Now().UnixMilli()
	b.namespaces[space].Truncate(set, beforeMS, func(err error) { done <- err })
	select {
	case err := <-done:
		if errors.Is(err, truncate.ErrLegacyMember) {
			return (*Node)(b).truncateByScan(b.namespaces[space].cfg.Name, set, cmp.Or(beforeMS, requestedMS))
		}
		return err
	case <-b.done:
		return errors.New("the node is stopping, and the truncation may or may not take effect: truncate again")
	}
}

// sweepTruncated deletes the truncated records of a namespace until ctx ends.
func (ns *namespace) sweepTruncated(ctx context.Context) {
	runEvery(ctx, truncateSweepInterval, func() {
		for ns.Truncation.Sweep() && timer.Sleep(ctx, truncateSweepPause) {
		}
	})
}
