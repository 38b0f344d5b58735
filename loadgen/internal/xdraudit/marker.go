package xdraudit

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// markerEvery is how often a marker is written at each cluster.
	markerEvery = 100 * time.Millisecond
	// markerKeys are written in turn: a key that is written often is shipped less
	// often than it is written.
	markerKeys = 1 << 16
	// markersMax bounds the markers of a run: a day has fewer.
	markersMax = 1 << 20
	// markerWait is how long after the load the last markers may take.
	markerWait = 30 * time.Second
	// A marker is looked for every markerPoll, less often as it gets older: a cut
	// link needs no thousand questions a second.
	markerPoll    = time.Millisecond
	markerPollMax = 50 * time.Millisecond
)

// Marker is a record that was written at one cluster and looked for at the other.
type Marker struct {
	At  time.Time     // when its write was acknowledged
	Lag time.Duration // from then until the other cluster had it; negative: it never had
}

// markers are those of one direction.
type markers struct {
	first int // its keys begin there, so that the directions share none

	mu   sync.Mutex // guards all below
	list []Marker   // Lag is negative until it has arrived
	over bool       // no more are written
}

func markerValue(i int) string { return fmt.Sprintf("marker-%09d", i) }

// write writes markers until ctx ends.
func (m *markers) write(ctx context.Context, here Store) {
	defer func() {
		m.mu.Lock()
		m.over = true
		m.mu.Unlock()
	}()
	tick := time.NewTicker(markerEvery)
	defer tick.Stop()
	for i := 0; i < markersMax; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		put, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout)
		err := here.Put(put, setMarkers, m.first+i%markerKeys, markerValue(i))
		cancel()
		if err != nil {
			continue // the same one again
		}
		m.mu.Lock()
		m.list = append(m.list, Marker{At: time.Now(), Lag: -1})
		m.mu.Unlock()
		i++
	}
}

// await looks for the markers at the other cluster, in order. After ctx has ended
// it waits for the last ones, at most markerWait, and no longer than patience lasts.
func (m *markers) await(ctx, patience context.Context, there Store) {
	late, cancel := context.WithCancel(patience)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(markerWait, cancel) })()
	for i := 0; late.Err() == nil; {
		m.mu.Lock()
		known, over := i < len(m.list), m.over
		var at time.Time
		if known {
			at = m.list[i].At
		}
		m.mu.Unlock()
		switch {
		case !known && over:
			return
		case known && m.arrived(late, there, i):
			m.mu.Lock()
			m.list[i].Lag = max(0, time.Since(at))
			m.mu.Unlock()
			i++
			continue
		}
		pause := markerPoll
		if known {
			pause = min(markerPollMax, max(markerPoll, time.Since(at)/20))
		}
		select {
		case <-late.Done():
		case <-time.After(pause):
		}
	}
}

// arrived reports whether a cluster has marker i, or a later one of its key.
func (m *markers) arrived(ctx context.Context, there Store, i int) bool {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	v, err := there.Get(ctx, setMarkers, m.first+i%markerKeys)
	return err == nil && v >= markerValue(i)
}
