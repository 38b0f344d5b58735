package program

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/internal/live"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads/units"
)

// progress writes a command's progress to stderr. On a terminal it shows a panel (package live) or
// rewrites one line; otherwise it prints a line each second. It is safe for concurrent use.
type progress struct {
	mu            sync.Mutex // guards all below
	w             io.Writer
	isTerminal    bool
	lineOpen      bool      // the last line has no newline yet and may be rewritten
	lastBulkLine  time.Time // when Bulk last printed a line
	screen        *live.Screen
	nodes         nodeTable
	printedErrors []string // the errors that have been printed; only Second uses it
}

func newProgress(w io.Writer) *progress { return &progress{w: w, isTerminal: live.IsTerminal(w)} }

// startPanel shows the panel until stop is called, if the output is a terminal.
func (p *progress) startPanel() *progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isTerminal && p.screen == nil {
		p.screen = live.Start(p.w)
	}
	return p
}

// stop removes the panel. Later output is printed as plain lines.
func (p *progress) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.screen != nil {
		p.screen.Stop()
		p.screen = nil
	}
	p.endLineLocked()
}

// send passes msg to the panel. It returns false if there is no panel.
func (p *progress) send(msg any) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.screen == nil {
		return false
	}
	p.screen.Send(msg)
	return true
}

// Logf writes a line that is never overwritten.
func (p *progress) Logf(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.screen != nil {
		p.screen.Say(fmt.Sprintf(format, args...))
		return
	}
	p.endLineLocked()
	fmt.Fprintf(p.w, format+"\n", args...)
}

// Statusf writes a line that the next one replaces on a terminal.
func (p *progress) Statusf(format string, args ...any) {
	if p.send(live.Note(fmt.Sprintf(format, args...))) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isTerminal {
		fmt.Fprintf(p.w, format+"\n", args...)
		return
	}
	fmt.Fprintf(p.w, "\r\x1b[K"+format, args...)
	p.lineOpen = true
}

func (p *progress) endLineLocked() {
	if p.lineOpen {
		fmt.Fprintln(p.w)
		p.lineOpen = false
	}
}

// Bulk shows the progress of loading or reading back. Without a terminal, it prints at most one
// line per second, and the final count.
func (p *progress) Bulk(verb string) func(drive.BulkProgress) {
	return func(b drive.BulkProgress) {
		if p.send(live.Step{What: verb, Done: b.Done, Total: b.Total, Left: b.Left}) {
			return
		}
		p.mu.Lock()
		quiet := !p.isTerminal && time.Since(p.lastBulkLine) < time.Second && b.Done < b.Total
		if !quiet {
			p.lastBulkLine = time.Now()
		}
		p.mu.Unlock()
		if !quiet {
			p.Statusf("%s %d of %d records (%.0f %%), %s left", verb, b.Done, b.Total, 100*float64(b.Done)/float64(max(b.Total, 1)),
				roundToSecond(b.Left))
		}
	}
}

// Second shows a second of the run.
func (p *progress) Second(r drive.Progress) {
	p.printNewErrors(r.Errors)
	findings := ""
	if a := r.Audit; a.StaleReads+a.Corrupt+a.FalseNotFound > 0 {
		findings = fmt.Sprintf("%d stale, %d corrupt, %d falsely not found", a.StaleReads, a.Corrupt, a.FalseNotFound)
	}
	if p.send(live.Second{Warmup: r.Second < 0, Elapsed: r.Elapsed, Left: r.Left, OK: r.OK, Failed: r.Failed, InDoubt: r.InDoubt,
		P50US: r.P50US, P99US: r.P99US, InFlight: r.InFlight, Findings: findings}) {
		p.send(p.nodes.rows(time.Now()))
		return
	}
	switch {
	case r.Second < 0:
		p.Statusf("warm-up, %s to go", roundToSecond(max(0, -r.Elapsed)))
		return
	case r.Left == 0 && r.OK+r.Failed+r.InDoubt == 0:
		return
	}
	extra := ""
	if r.Failed+r.InDoubt > 0 {
		extra = fmt.Sprintf(", %d failed, %d in doubt", r.Failed, r.InDoubt)
	}
	if findings != "" {
		extra += ", AUDIT: " + findings
	}
	p.Statusf("%4ds %9v  p50 %s  p99 %s%s  in flight %d, %s left", r.Second+1, units.Rate(r.OK), units.Micros(r.P50US),
		units.Micros(r.P99US), extra, r.InFlight, roundToSecond(r.Left))
}

// maxErrorsPrinted bounds the different errors that are printed while a command runs.
const maxErrorsPrinted = 8

// printNewErrors prints each error when it first occurs.
func (p *progress) printNewErrors(counts map[string]int64) {
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		if len(p.printedErrors) < maxErrorsPrinted && !slices.Contains(p.printedErrors, text) {
			p.printedErrors = append(p.printedErrors, text)
			p.Logf("operations fail: %s", text)
		}
	}
}

// Event shows an event on the panel, unless it marks a phase.
func (p *progress) Event(e testbed.Event) {
	switch e.Kind {
	case result.EventPhase:
	case result.EventMigration:
		p.send(live.Event(e.Node + " migration " + e.What))
	default:
		p.send(live.Event(strings.TrimSpace(e.Node + " " + e.What)))
	}
}

func roundToSecond(d time.Duration) time.Duration { return d.Round(time.Second) }

// Sample updates the panel's row of a node.
func (p *progress) Sample(s testbed.Sample) { p.nodes.recordSample(s) }

// Connected adds the client's view of the nodes to the panel.
func (p *progress) Connected(t target.Target) { p.nodes.followTarget(t) }
