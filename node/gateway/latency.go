package gateway

import (
	"fmt"
	"math/bits"
	"strings"
	"sync"
	"time"

	"headroom/node/gateway/message"
)

const (
	// A worker times one in latencySampleRatio requests.
	latencySampleRatio = 32
	// latencyWindow is the period that one histogram covers.
	latencyWindow        = 10 * time.Second
	numLatencyThresholds = 17 // the thresholds are 1 ms, 2 ms, 4 ms, … 65 s
)

// latencies holds recent latency histograms, for each namespace and kind of request.
type latencies struct {
	mu          sync.Mutex                // guards all below
	byName      map[string]*latencyCounts // by histogram name, such as "{users}-read"
	periodStart time.Time                 // the start of the current period
}

// latencyCounts counts the timed requests of the current and the previous period. The index of a bucket
// is the bit length of the latency in milliseconds.
type latencyCounts struct {
	current, previous [numLatencyThresholds + 1]uint64
}

func (l *latencies) rotateLocked(now time.Time) {
	if now.Sub(l.periodStart) < latencyWindow {
		return
	}
	for _, w := range l.byName {
		w.previous, w.current = w.current, [numLatencyThresholds + 1]uint64{}
	}
	l.periodStart = now
}

func (l *latencies) add(name string, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rotateLocked(time.Now())
	w := l.byName[name]
	if w == nil {
		if l.byName == nil {
			l.byName = map[string]*latencyCounts{}
		}
		w = &latencyCounts{}
		l.byName[name] = w
	}
	w.current[min(bits.Len64(uint64(d.Milliseconds())), numLatencyThresholds)]++
}

// recordLatency records the latency of a sampled request.
func (g *Gateway) recordLatency(q *message.Request, d time.Duration) {
	kind := "read"
	if q.Info2&(message.Write|message.Delete) != 0 {
		kind = "write"
	}
	space := g.namespaceIndex(q.Namespace)
	if space < 0 {
		return
	}
	g.latency.add("{"+string(q.Namespace)+"}-"+kind, d)
	if g.cfg.OnLatency != nil {
		g.cfg.OnLatency(space, kind == "write", d)
	}
}

// infoLatencies returns the value of the info name "latencies". For each namespace and kind, it has the
// operations per second and the percentages that took longer than 1 ms, 2 ms, 4 ms and so on.
func (g *Gateway) infoLatencies(string, map[string]string) string {
	l := &g.latency
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rotateLocked(time.Now())
	var list []string
	for _, s := range g.snapshot.Load().Namespaces {
		for _, kind := range []string{"read", "write"} {
			name := "{" + s.Name + "}-" + kind
			w := l.byName[name]
			if w == nil {
				list = append(list, name+":")
				continue
			}
			list = append(list, name+":msec,"+w.String())
		}
	}
	return strings.Join(list, ";")
}

// String formats the rate and the percentages of the last complete period.
func (w *latencyCounts) String() string {
	var all uint64
	for _, n := range w.previous {
		all += n
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%.1f", float64(all*latencySampleRatio)/latencyWindow.Seconds())
	over := all
	for _, n := range w.previous[:numLatencyThresholds] {
		over -= n
		fmt.Fprintf(&b, ",%.2f", 100*float64(over)/float64(max(all, 1)))
	}
	return b.String()
}
