// Package xdraudit loads and audits two clusters that are linked by cross-datacenter replication
// (XDR). It writes the same records at both, measures the replication lag with marker records,
// and compares the clusters after the load has stopped. It does not start nodes or inject
// faults.
//
// At each cluster, a record has one writer, which waits for each response. The last
// acknowledged write of each cluster is therefore well defined, and this machine's clock orders
// the two.
//
// Start reading at Load.Run. The rules of the audit are in judge.go.
package xdraudit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// Keys are written at both clusters, by writers that have their own, at rate
	// writes a second at each. A key so gets a write every two seconds: often enough
	// for conflicts, seldom enough for most last writes to stand alone.
	Keys    = 1000
	writers = 10
	rate    = 250
	// deletePct of the writes are deletes.
	deletePct = 20
	// opTimeout is longer than a cluster takes to agree on a View without a node.
	opTimeout = 5 * time.Second
	// doubtsMax bounds the writes in doubt that are kept for a key.
	doubtsMax = 64
)

// Errors of a Store's writes; any other one means that nothing was applied.
var (
	// ErrInDoubt: it may have taken effect, or may yet.
	ErrInDoubt = errors.New("linked: in doubt")
	// ErrNothing: a delete found no record. The client may have sent it twice, and the
	// first one may have deleted the record.
	ErrNothing = errors.New("linked: nothing to delete")
)

// Store is one of the clusters. Records are named by set and number; an empty
// value is that of no record. It is used by several goroutines.
type Store interface {
	Get(ctx context.Context, set string, key int) (value string, err error)
	Put(ctx context.Context, set string, key int, value string) error
	Delete(ctx context.Context, set string, key int) error
}

// The sets of the records; no workload uses them.
const (
	setWritten = "headroom-linked"
	setMarkers = "headroom-markers"
)

// Load writes at both clusters. Run comes first, then Audit.
type Load struct {
	stores  [2]Store
	seed    uint64
	written [2][]history // by cluster and key; a writer's alone until Run has returned
	lags    [2]markers   // of what was written at that cluster
}

// New returns a Load; seed decides which keys are written and deleted.
func New(stores [2]Store, seed uint64) *Load {
	l := &Load{stores: stores, seed: seed}
	for i := range l.written {
		l.written[i] = make([]history, Keys)
		l.lags[i].first = i * markerKeys
	}
	return l
}

// Run writes until ctx ends, and returns when every write has ended and every
// marker has arrived, or has not for markerWait. It waits for markers no longer
// than patience lasts.
func (l *Load) Run(ctx, patience context.Context) {
	var wg sync.WaitGroup
	for c := range l.stores {
		for w := range writers {
			wg.Go(func() { l.write(ctx, c, w) })
		}
		wg.Go(func() { l.lags[c].write(ctx, l.stores[c]) })
		wg.Go(func() { l.lags[c].await(ctx, patience, l.stores[1-c]) })
	}
	wg.Wait()
}

// write is writer w of cluster c.
func (l *Load) write(ctx context.Context, c, w int) {
	r := rand.New(rand.NewPCG(l.seed, uint64(c*writers+w)))
	tick := time.NewTicker(time.Second * writers / rate)
	defer tick.Stop()
	for seq := 1; ; seq++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		key, value := r.IntN(Keys/writers)*writers+w, fmt.Sprintf("cluster%d-%d-%d", c+1, w, seq)
		if r.IntN(100) < deletePct {
			value = ""
		}
		l.writeOne(c, key, value)
	}
}

// writeOne writes or deletes a record and notes what became of it.
func (l *Load) writeOne(c, key int, value string) {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	w := write{value: value, began: time.Now()}
	var err error
	if value == "" {
		err = l.stores[c].Delete(ctx, setWritten, key)
	} else {
		err = l.stores[c].Put(ctx, setWritten, key, value)
	}
	w.ended = time.Now()
	l.written[c][key].note(w, err)
}
