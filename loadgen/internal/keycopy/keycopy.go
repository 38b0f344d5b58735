package keycopy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/node/timer"
)

const (
	// Unless it waits for the switch, a copy ends after maxSetbacks failures or new generations. The failures together last
	// longer than a failover.
	maxSetbacks = 60
	retryDelay  = time.Second
)

// ErrInterrupted means that the context ended before the copy or the check was complete.
var ErrInterrupted = errors.New("interrupted before all keys were compared")

// AllKeys is the pattern that matches every key.
const AllKeys = "*"

// Config describes a copy.
type Config struct {
	// Source and Target may name a database, which limits the copy to it. If only one does, it applies to both.
	Source, Target *target.Spec
	// Pattern limits the copy to the keys that match it, as in SCAN. AllKeys sets no limit.
	Pattern string
	// KeysPerSec limits the passes over all keys, and must be positive. Changes are followed without a limit.
	KeysPerSec float64
	Follow     bool // copy changes until the context ends
	CheckOnly  bool // write nothing
	Overwrite  bool // replace or delete other data on the target
	Observer   Observer
}

// Observer receives the events of a copy, on the goroutine that called Run.
type Observer interface {
	// Progress is called after each batch.
	Progress(Status)
	// Found names a key that is not the same on both sides. The reason contains no value.
	Found(f Finding, k Key, reason string)
	// Repeating reports a failure or a new generation, after which some keys are compared again.
	Repeating(reason string)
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

// Finding is the fate of a key that is not the same on both sides.
type Finding string

// The findings.
const (
	LeftBehind Finding = "left behind"        // the source's key cannot be copied
	Kept       Finding = "kept on the target" // only the target has the key, and no copy may have written it
	Differs    Finding = "differs"
)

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
	LeftBehind       int64
	InDoubt          int64 // the keys that only the target has, and that may or may not be outdated
	Evicted          int64 // the target's evictions during the copy

	// The check puts each key that can be copied into one of these classes. Expired counts the keys that expired
	// between the reads of the two sides. Changed counts the keys that were already waiting to be copied again.
	Equal, Expired, Changed, Differing int64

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
	leftBehind     map[Key]leftKey   // the keys that have been reported as LeftBehind
	inDoubt        map[Key]string    // the reason for each key in Status.InDoubt

	// Only the keys in these two sets may be deleted. See copier.keepForeign.
	moved    *keySet // the keys that this copy has seen on the source, until it has deleted them on the target
	leftOver *keySet // with Overwrite, the keys that only the target had at the inspection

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
	handledEvictions string        // the source's evictions before the last round of changes
}

// Run copies the scope and checks the copy. With Follow, it continues until ctx ends, and then copies the last changes.
func Run(ctx context.Context, cfg Config) (Status, error) {
	c := &copier{Config: cfg, databases: map[int]*database{}, leftBehind: map[Key]leftKey{}, inDoubt: map[Key]string{},
		moved: newKeySet(), leftOver: newKeySet(),
		isEnding: !cfg.Follow, source: newSide(Source, cfg.Source, cfg.Target), target: newSide(Target, cfg.Target, cfg.Source)}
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
	if err != nil || c.CheckOnly {
		return err
	}
	return c.finish(ctx)
}

func (c *copier) connect(ctx context.Context) error {
	for _, s := range c.sides() {
		// Tracking starts before any scan, so that one of the two finds every key.
		err := s.connect(ctx)
		if errors.Is(err, redis.ErrNoTracking) {
			if !c.Follow || s == c.target {
				continue
			}
			err = refuse("%v; stop the application, and copy without --follow", err)
		}
		if err != nil {
			return s.blame(err)
		}
	}

	if err := c.checkServers(); err != nil {
		return err
	}
	return c.checkDistinct()
}

func (c *copier) hasTooManySetbacks() bool { return c.isEnding && c.setbacks >= maxSetbacks }

func (c *copier) sides() []*side { return []*side{c.source, c.target} }

// refuse returns an error that no further attempt can resolve.
func refuse(format string, args ...any) error {
	return &target.PermanentError{Text: fmt.Sprintf(format, args...)}
}
