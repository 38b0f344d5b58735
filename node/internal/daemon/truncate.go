package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"headroom/node/gateway"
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

// Truncation is the argument of AdminTruncate.
type Truncation struct {
	Namespace string `json:"namespace"`
	Set       string `json:"set"`            // empty means the whole namespace
	BeforeMS  int64  `json:"before_unix_ms"` // only records that were last written earlier are deleted; zero means now
}

// Truncate implements aerospike.Node.
func (g *gatewayNode) Truncate(nsIndex int, set string, beforeMS int64) error {
	if beforeMS != 0 && g.namespaces[nsIndex].evictionPolicy() == policyLRU {
		return errors.New("with evict-policy lru, a read can advance a record's write time, so older records would remain: truncate without a time")
	}

	done := make(chan error, 1)
	g.namespaces[nsIndex].Truncate(set, beforeMS, func(err error) { done <- err })
	select {
	case err := <-done:
		if errors.Is(err, truncate.ErrClosed) {
			return fmt.Errorf("%w; %w", err, gateway.ErrUnavailable)
		}
		return err
	case <-g.done:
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
