package keycopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	noderedis "headroom/node/redis"
	"headroom/node/timer"
)

const (
	// Unless it waits for the switch, a copy ends after maxSetbacks failures or bulk events. The failures together last
	// longer than a failover.
	maxSetbacks = 60
	retryDelay  = time.Second
)

// ErrInterrupted means that the context ended before the copy or the check was complete.
var ErrInterrupted = errors.New("interrupted before all keys were compared")

// Config describes a copy.
type Config struct {
	// Source and Target may name a database, which limits the copy to it. If only one does, it applies to both.
	Source, Target *target.Spec
	// Patterns limits the copy to the keys that match any of them, as in SCAN. An empty list sets no limit.
	Patterns []string
	// Ledger is the path of the ledger, which is created if necessary.
	Ledger string
	// Watch is how long a client that may be connected to the source must have been idle at the end.
	Watch time.Duration
	// KeysPerSec limits the passes over all keys, and must be positive. Changes are followed without a limit.
	KeysPerSec float64

	Follow         bool // copy changes until the context ends
	CheckOnly      bool // write to neither side
	Overwrite      bool // accept a target with other data
	TrustSource    bool // the source's values are newer wherever the ledger cannot tell
	IgnoreCapacity bool // continue although a side is full or evicts keys
	Observer       Observer
}

// Observer receives the events of a copy, on the goroutine that called Run.
type Observer interface {
	// Progress is called after each batch.
	Progress(Status)
	// Found names a key that is not the same on both sides. The reason contains no value.
	Found(f Finding, k Key, reason string)
	// Repeating reports a failure or a bulk event, after which some keys are compared again.
	Repeating(reason string)
	// Replacing announces a first copy with Overwrite, which replaces the keys that the ledger does not know.
	Replacing(database int)
	// Waiting announces the quiet period at the end.
	Waiting(time.Duration)
}

// Key identifies a key.
type Key struct {
	Database int // its number on the source
	Name     string
}

// String quotes the name, which may hold any bytes.
func (k Key) String() string { return fmt.Sprintf("%q in database %d", k.Name, k.Database) }

// Finding is the state of a key that is not the same on both sides.
type Finding int

// The findings.
const (
	noFinding  Finding = iota
	LeftBehind         // the source's key cannot be copied
	NeverMoved         // only the target has the key, and it cannot be copied
	Kept               // the target's version stays, although the source has another one or none
	Differs            // the check has found a difference
	numFindings
)

// Findings counts the keys that currently have each Finding.
type Findings [numFindings]int64

// Checked counts the keys in which the check has found no fault.
type Checked struct {
	Equal     int64
	Transient int64 // the keys that have expired meanwhile, or were already waiting to be copied again
}

// Phase is a stage of a copy.
type Phase string

// The phases, in their order.
const (
	Inspecting Phase = "inspecting the target"
	Copying    Phase = "copying"
	Checking   Phase = "checking"
	Following  Phase = "following"
)

// Status is the progress or the result of a copy. A scan may count a key twice.
type Status struct {
	Phase   Phase
	Side    Role  // the side that is being scanned
	Scanned int64 // the keys that the scan has listed
	Total   int64 // the keys that Side reports; zero if unknown

	Written, Deleted int64 // the writes to the target
	Evicted          int64 // the target's evictions during the copy
	Found            Findings
	Checked

	Unproven     string        // the evidence that is missing for a complete copy; empty if none is
	Lag          time.Duration // how long the latest changes took to copy
	StillWritten bool          // the source changed during the quiet period
	Writers      []string      // the clients that were active then, as far as the source names them
}

// copier is the state of a copy. All of it outlasts a failure.
type copier struct {
	Config
	source, target *side
	status         Status
	databases      map[int]*database // those in the scope that have had keys on either side, by their number on the source
	ledger         ledger
	findings       *table // the Finding of each key, and its estimated size

	accepted    bool // both sides have passed the checks that precede the first write
	hasCaughtUp bool
	isEnding    bool // the copy does not wait for the user, so its setbacks are limited
	setbacks    int

	maxClockLead     time.Duration // no server's clock is further ahead of the local one
	latestClock      time.Time     // the latest time that tolerance has used
	serversCheckedAt time.Time
	changesCopiedAt  time.Time
	pacedUntil       time.Time     // when the rate limit allowed the current batch to start
	lastChangeAt     time.Time     // when the last change by a client was copied, or else when the copy caught up
	longestGap       time.Duration // the longest time between two such changes
	handledEvictions probe.Count   // the source's evictions before the last round of changes
}

// Run copies the scope and checks the copy. With Follow, it continues until ctx ends, and then copies the last changes.
func Run(ctx context.Context, cfg Config) (Status, error) {
	l, findings, err := openLedger(cfg.Ledger)
	if err != nil {
		return Status{}, fmt.Errorf("%w; choose another ledger with --ledger", err)
	}
	defer findings.file.Close()
	defer l.file.Close()

	c := &copier{Config: cfg, ledger: l, findings: findings, databases: map[int]*database{}, isEnding: !cfg.Follow,
		source: newSide(Source, cfg.Source, cfg.Target), target: newSide(Target, cfg.Target, cfg.Source)}
	defer c.source.close()
	defer c.target.close()

	for {
		err := c.work(ctx)
		c.setbacks++

		mayRetry := c.accepted && ctx.Err() == nil && !c.hasTooManySetbacks()
		if err == nil || !mayRetry || !redis.MayRecover(err) {
			return c.status, err
		}

		c.Observer.Repeating(err.Error())
		if !timer.Sleep(ctx, retryDelay) {
			return c.status, ErrInterrupted
		}
	}
}

// work connects, and continues the copy until it is complete or fails.
func (c *copier) work(ctx context.Context) error {
	if err := c.connect(ctx); err != nil {
		return err
	}

	err := c.runPasses(ctx)
	for c.Follow && err == nil && timer.Sleep(ctx, changeInterval) {
		err = c.runPasses(ctx)
	}

	// After the copy has caught up, the end of the context means that the user has stopped the application.
	if c.Follow && c.hasCaughtUp && (err == nil || errors.Is(err, ErrInterrupted)) {
		c.isEnding = true
		c.setbacks = 0
		return c.finish(context.WithoutCancel(ctx))
	}
	if err != nil {
		return err
	}
	if c.CheckOnly {
		return c.awaitReplication(ctx)
	}
	return c.finish(ctx)
}

func (c *copier) connect(ctx context.Context) error {
	for _, s := range c.sides() {
		// Tracking starts before any scan, so that one of the two finds every key.
		err := s.connect(ctx)
		if err == nil && c.Follow && s == c.source && len(s.streams) == 0 {
			err = refuse("%v; stop the application, and copy without --follow", redis.ErrNoTracking)
		}
		if err != nil {
			return s.blame(err)
		}
	}

	if err := cmp.Or(c.refresh(c.source), c.refresh(c.target)); err != nil {
		return err
	}
	if err := c.identifySides(); err != nil {
		return err
	}
	return c.checkServers()
}

func (c *copier) isInScope(name string) bool {
	matches := func(pattern string) bool { return noderedis.Match([]byte(pattern), []byte(name)) }
	return len(c.Patterns) == 0 || slices.ContainsFunc(c.Patterns, matches)
}

func (c *copier) hasTooManySetbacks() bool { return c.isEnding && c.setbacks >= maxSetbacks }

func (c *copier) sides() []*side { return []*side{c.source, c.target} }

// refuse returns an error that no further attempt can resolve.
func refuse(format string, args ...any) error {
	return &target.PermanentError{Text: fmt.Sprintf(format, args...)}
}
