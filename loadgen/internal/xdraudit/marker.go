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
	// markerKeys is the number of keys that the markers cycle through. A single key would not do, because XDR
	// does not ship every write of a frequently written key.
	markerKeys = 1 << 16
	// markersMax limits the markers of a run. It is enough for more than a day.
	markersMax = 1 << 20
	// markerWait is how long to wait for the last markers after the load has stopped.
	markerWait = 30 * time.Second
	// The polling interval for a marker grows with its age from markerPoll to markerPollMax, so that a broken
	// link does not cause a thousand reads per second.
	markerPoll    = time.Millisecond
	markerPollMax = 50 * time.Millisecond
)

// Marker is a record that is written at one cluster and polled at the other to measure the replication lag.
type Marker struct {
	At  time.Time     // when its write was acknowledged
	Lag time.Duration // from At until it was seen at the other cluster; negative if it has not been seen
}

// markers holds the markers of one direction of replication.
type markers struct {
	first int // the first key; the two directions use disjoint ranges

	mu   sync.Mutex // guards all below
	list []Marker   // Lag is negative until the marker has arrived
	over bool       // write has returned, so list is complete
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
			continue // retry the same marker
		}
		m.mu.Lock()
		m.list = append(m.list, Marker{At: time.Now(), Lag: -1})
		m.mu.Unlock()
		i++
	}
}

// await polls the other cluster for the markers, in order. After ctx is done, it waits at most markerWait for
// the remaining markers. It returns early when patience is done.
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

// arrived reports whether a cluster has marker i, or a later marker with the same key.
func (m *markers) arrived(ctx context.Context, there Store, i int) bool {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	v, err := there.Get(ctx, setMarkers, m.first+i%markerKeys)
	return err == nil && v >= markerValue(i)
}
