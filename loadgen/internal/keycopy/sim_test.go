package keycopy

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/timer"
)

var seeds = flag.Int("seeds", 60, "the number of simulated migrations")

// The simulated applications use two large databases with the same names, and a tiny one. They clear an unused one.
const (
	scratchDatabase = 2
	unusedDatabase  = 3
	keysPerPrefix   = 40

	watch = 10 * time.Second
)

// simCopy is one direction of a simulated migration.
type simCopy struct {
	t             *testing.T
	from, to      *simCluster
	fromDB, toDB  int // negative for all databases
	prefix        string
	follow        bool
	wasUnknown    bool // the copy has announced that the ledger has no earlier one
	lastEventAt   time.Time
	caughtUp      chan struct{}
	closeCaughtUp func()
	lag           time.Duration
}

func newSimCopy(t *testing.T, from, to *simCluster) *simCopy {
	c := &simCopy{t: t, from: from, to: to, fromDB: -1, toDB: -1, follow: true, caughtUp: make(chan struct{})}
	c.closeCaughtUp = sync.OnceFunc(func() { close(c.caughtUp) })
	return c
}

func (c *simCopy) Found(f Finding, k Key, reason string) { c.t.Log(f, k, reason) }
func (c *simCopy) Repeating(reason string)               { c.t.Log("repeating:", reason) }
func (c *simCopy) Replacing(int)                         { c.wasUnknown = true }
func (c *simCopy) Waiting(time.Duration)                 {}

func (c *simCopy) Progress(s Status) {
	if s.Phase == Following {
		c.lag = max(c.lag, s.Lag)
		c.closeCaughtUp()
	}
}

func (c *simCopy) isInScope(k Key, database int) bool {
	return strings.HasPrefix(k.Name, c.prefix) && (database < 0 || k.Database == database)
}

// scope returns the keys in the scope, under the source's database numbers.
func (c *simCopy) scope(side *simCluster, database int) simData {
	data := simData{}
	for k, v := range side.all() {
		if c.isInScope(k, database) {
			data[c.onSource(k)] = v
		}
	}
	return data
}

func (c *simCopy) onSource(k Key) Key {
	if c.fromDB >= 0 {
		k.Database = c.fromDB
	}
	return k
}

// run copies until ctx ends, checks the invariants, and reports whether the command would exit with 0.
func (c *simCopy) run(ctx context.Context) (_ Status, isComplete bool, _ error) {
	c.from.mu.Lock()
	c.from.onCommand = func(command string, k Key) {
		if !c.isInScope(k, c.fromDB) || slices.Contains([]string{"SET", "HSET", "DEL", "PEXPIREAT", "EVALSHA"}, command) {
			c.t.Errorf("the source got %s for %v", command, k)
		}
	}
	c.to.onCommand, c.to.onChange = c.checkTargetCommand, c.checkChange
	c.from.mu.Unlock()

	var patterns []string
	if c.prefix != "" {
		patterns = []string{c.prefix + "*"}
	}
	s, err := Run(ctx, Config{Source: c.from.spec(c.fromDB), Target: c.to.spec(c.toDB), Patterns: patterns, Ledger: c.from.ledger,
		Watch: watch, KeysPerSec: 200, Follow: c.follow, Overwrite: !c.follow, Observer: c})
	c.t.Logf("%s to %s: %+v, %v", c.from.name, c.to.name, s, err)
	isComplete = err == nil && !s.StillWritten && s.Unproven == "" && s.Found[Differs]+s.Found[Kept]+s.Evicted == 0

	// No copy can see an event during its last round trips.
	c.from.mu.Lock()
	defer c.from.mu.Unlock()
	if isComplete && time.Since(c.lastEventAt) > 12*max(c.from.roundTrip, c.to.roundTrip) {
		want, got := c.scope(c.from, c.fromDB), c.scope(c.to, c.toDB)
		for _, data := range []simData{want, got} {
			maps.DeleteFunc(data, func(_ Key, v simValue) bool { return v.kind == "list" })
		}
		maps.DeleteFunc(want, func(_ Key, v simValue) bool { return v.kind == hashKind && c.from.hasFieldTTLs })
		maps.DeleteFunc(got, func(k Key, v simValue) bool { return k.Name == "tokens" && !c.from.hasHeld[heldValue{k, v.serial}] })
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(simValue{})); diff != "" {
			c.t.Errorf("the copy is complete, but the sides differ (-source +target):\n%s", diff)
		}
	}
	return s, isComplete, err
}

func (c *simCopy) checkTargetCommand(command string, k Key) {
	if !c.isInScope(k, c.toDB) {
		c.t.Errorf("the target got %s for %v", command, k)
	}
}

// checkChange is the model. It knows the history of both sides, and nothing of the ledger. The copy may replace a value
// only if the source has had it, and only with a newer one. It may delete it only if a client has also deleted it there.
func (c *simCopy) checkChange(k Key, old, now simValue) {
	wasShared := c.from.hasHeld[heldValue{c.onSource(k), old.serial}]
	switch isDeletion := now.kind == ""; {
	case old.kind == "" || old.expiresMS != 0 && old.expiresMS < time.Now().Add(time.Second).UnixMilli():
	case old.kind == "list" || !wasShared && (isDeletion || !c.wasUnknown):
		c.t.Errorf("the copy changed %v from %v, which only the target had, to %v", k, old, now)
	case isDeletion && c.from.deletedAt[c.onSource(k)] < old.serial:
		c.t.Errorf("the copy deleted the last copy of %v", k)
	case !isDeletion && wasShared && now.serial < old.serial:
		c.t.Errorf("the copy reverted %v from %v to %v", k, old, now)
	}
}

func randomKey(r *rand.Rand) Key {
	if r.IntN(10) == 0 {
		return Key{scratchDatabase, "a0"}
	}
	return Key{r.IntN(2), fmt.Sprintf("%c%d", "ab"[r.IntN(2)], r.IntN(keysPerPrefix))}
}

// useKey is one command of an application.
func useKey(r *rand.Rand, side *simCluster, k Key) {
	switch r.IntN(6) {
	case 0:
		side.remove(k)
	case 1:
		side.write(k, hashKind, time.Hour)
	case 2:
		side.write(k, stringKind, time.Duration(1+r.IntN(3000))*time.Millisecond)
	default:
		side.write(k, stringKind, 0)
	}
}

// injectFault applies one event that changes many keys, or breaks connections.
func (c *simCopy) injectFault(r *rand.Rand, side *simCluster) {
	s := side.shards[r.IntN(len(side.shards))]

	fault := []string{"clear", "clear", "flush", "swap", "disconnect", "save", "restart", "restart empty", "lagging failover", "failover",
		"failover", "reshard"}[r.IntN(12)]
	c.t.Logf("%v: %s on %s", time.Now().Format("04:05.000"), fault, s.addr)
	switch {
	case fault == "clear":
		s.flush(unusedDatabase)
	case fault == "flush":
		s.flush(r.IntN(scratchDatabase + 1))
	case fault == "disconnect":
		s.disconnect()
	case fault == "save":
		s.save()
	case fault == "restart empty":
		s.saved = simData{}
		s.restart()
	case fault == "restart":
		s.restart()
	case side.isNode && fault == "swap":
		for range 20 {
			side.evict(randomKey(r))
		}
	case side.isNode:
		s.loseThird()
	case fault == "swap":
		s.swap(0, 1)
	case fault == "failover":
		s.save()
		s.failOver()
	case fault == "lagging failover":
		s.failOver()
	case len(side.shards) > 1:
		side.reshard(2000 + r.IntN(8000))
	}
}

// disturb applies random events until ctx ends. A node reports no single writes, so it gets none during a copy from it.
func (c *simCopy) disturb(ctx context.Context, r *rand.Rand) {
	oneIn := 20 + r.IntN(100) // the share of faults
	for timer.Sleep(ctx, time.Duration(1+r.IntN(60))*time.Millisecond) {
		c.from.mu.Lock()
		k := randomKey(r)
		switch n := r.IntN(oneIn); {
		case n == 0:
			c.injectFault(r, c.from)
		case n == 1:
			c.injectFault(r, c.to)
		case n == 2 && r.IntN(4) == 0 && (c.follow || c.prefix == "" || !c.to.isNode), n < 10 && !c.isInScope(k, c.toDB):
			useKey(r, c.to, k)
		case c.follow || !c.isInScope(k, c.fromDB):
			useKey(r, c.from, k)
		default:
			c.from.mu.Unlock()
			continue
		}
		c.lastEventAt = time.Now()
		c.from.mu.Unlock()
	}
}

// runDisturbed runs the copy, with events from when it has connected until shortly before the user stops it.
func (c *simCopy) runDisturbed(r *rand.Rand) (isComplete bool) {
	ctx, stop := context.WithCancel(c.t.Context())
	var events sync.WaitGroup
	events.Go(func() {
		timer.Sleep(ctx, 40*max(c.from.roundTrip, c.to.roundTrip))
		running, cancel := context.WithTimeout(ctx, time.Duration(r.IntN(8000))*time.Millisecond)
		defer cancel()
		c.disturb(running, r)

		if c.follow {
			select {
			case <-c.caughtUp:
			case <-ctx.Done():
			case <-time.After(time.Minute):
				c.t.Error("the copy has not caught up a minute after the last event")
			}
			timer.Sleep(ctx, time.Duration(r.IntN(3000))*time.Millisecond)
			stop()
		}
	})

	_, isComplete, _ = c.run(ctx)
	stop()
	events.Wait()
	return isComplete
}

// simulate runs f in virtual time.
func simulate(t *testing.T, f func(*testing.T, *simWorld)) {
	virtualtime.Test(t, func(t *testing.T) {
		w := &simWorld{ledger: filepath.Join(t.TempDir(), "ledger")}
		defer w.conns.Wait()
		f(t, w)
	})
}

// repeat is the repetition of a copy that was not complete.
func (c *simCopy) repeat() {
	again := newSimCopy(c.t, c.from, c.to)
	again.fromDB, again.toDB, again.prefix = c.fromDB, c.toDB, c.prefix
	again.follow = false
	_, _, _ = again.run(c.t.Context()) // run checks the invariants
}

// useNewSide runs the application on the target of a complete copy, while everything else stays on its source. It reports
// whether the target has kept all keys that no client deleted.
func (c *simCopy) useNewSide(r *rand.Rand) (isIntact bool) {
	c.to.mu.Lock()
	defer c.to.mu.Unlock()

	loss := r.IntN(12)
	switch s := c.to.shards[0]; {
	case loss == 0:
		s.flush(max(c.toDB, 0))
	case loss == 1:
		for range 20 {
			c.to.evict(randomKey(r))
		}
	case loss == 2 && s.isNode:
		s.loseThird()
	case loss == 3:
		s.restart()
	default:
		isIntact = true
	}

	for range 200 {
		if k := randomKey(r); c.isInScope(k, c.toDB) {
			useKey(r, c.to, k)
		} else if !c.isInScope(k, c.fromDB) {
			useKey(r, c.from, k)
		}
	}
	return isIntact
}

// migrate simulates a copy, and then its repetition or the way back. It reports which directions were complete.
func migrate(t *testing.T, w *simWorld, r *rand.Rand) (forward, back bool) {
	roundTrip := func() time.Duration { return time.Duration(1+r.IntN(20)) * time.Millisecond }
	old := w.newCluster("old", 1+r.IntN(3), false, roundTrip())
	to := w.newCluster("new", 1, true, roundTrip())
	if r.IntN(2) == 0 {
		to = w.newCluster("new", 1+r.IntN(3), false, roundTrip())
	}
	for range 300 {
		useKey(r, old, randomKey(r))
	}
	old.write(Key{1, "queue"}, "list", 0)

	c := newSimCopy(t, old, to)
	c.prefix = []string{"", "", "a"}[r.IntN(3)]
	if r.IntN(3) > 0 {
		c.fromDB, c.toDB = 0, r.IntN(2)
	}
	if !c.runDisturbed(r) {
		c.repeat()
		return false, false
	}

	b := newSimCopy(t, to, old)
	b.fromDB, b.toDB, b.follow = c.toDB, c.fromDB, false
	if r.IntN(3) > 0 { // otherwise, the user forgets the pattern
		b.prefix = c.prefix
	}
	isOrdinary := c.useNewSide(r) && b.prefix == c.prefix
	if r.IntN(3) == 0 { // a forgotten job creates a key that never moves
		time.Sleep(3*time.Second + time.Duration(r.IntN(100_000))*time.Millisecond)
		w.locked(func() { old.write(Key{0, "a late key"}, stringKind, 0) })
		time.Sleep(time.Duration(r.IntN(100_000)) * time.Millisecond)
		isOrdinary = false
	}
	if r.IntN(2) == 0 {
		return true, b.runDisturbed(r)
	}

	_, back, err := b.run(t.Context())
	if isOrdinary && !back {
		t.Errorf("an ordinary way back is incomplete: %v", err)
	}
	return true, back
}

func TestMigrationsUnderFaultsLoseNothing(t *testing.T) {
	testmark.Slow(t)
	var forward, back int
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				hasMoved, isBack := migrate(t, w, rand.New(rand.NewPCG(seed, 0)))
				if hasMoved {
					forward++
				}
				if isBack {
					back++
				}
			})
		})
	}

	t.Logf("%d copies and %d ways back were complete", forward, back)
	if flag.Lookup("test.run").Value.String() == "" && (forward < *seeds/4 || back < *seeds/12) {
		t.Errorf("only %d copies and %d ways back of %d were complete", forward, back, *seeds)
	}
}

// fill writes n strings to a database.
func (c *simCluster) fill(database, n int) {
	for i := range n {
		c.write(Key{database, fmt.Sprint("a", i)}, stringKind, 0)
	}
}

// locked runs an event.
func (w *simWorld) locked(event func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	event()
}

// runUntil follows the source, calls during once the copy has caught up, and stops the copy when during returns.
func (c *simCopy) runUntil(during func()) (_ Status, isComplete bool, _ error) {
	ctx, stop := context.WithCancel(c.t.Context())
	var user sync.WaitGroup
	defer user.Wait()
	defer stop()
	user.Go(func() {
		defer stop()
		select {
		case <-c.caughtUp:
			during()
		case <-ctx.Done():
		}
	})
	return c.run(ctx)
}

func TestOnlyADatabaseWithABulkEventIsComparedAgain(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, event func(old, to *simCluster), want ...int) {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				old, to := w.newCluster("old", 2, false, time.Millisecond), w.newCluster("new", 1, false, time.Millisecond)
				old.fill(0, 200)
				old.fill(1, 6)

				var scanned []int
				_, isComplete, err := newSimCopy(t, old, to).runUntil(func() {
					time.Sleep(2 * time.Second)
					w.locked(func() {
						old.onScan = func(_ *simShard, database int) {
							if !slices.Contains(scanned, database) {
								scanned = append(scanned, database)
							}
						}
						event(old, to)
					})
					time.Sleep(10 * time.Second)
					w.locked(func() { old.onScan = nil })
				})
				if !isComplete {
					t.Errorf("the copy is incomplete: %v", err)
				}
				if diff := cmp.Diff(want, scanned); diff != "" {
					t.Errorf("the scanned databases of the source (-want +got):\n%s", diff)
				}
			})
		})
	}

	f("an unused database is flushed", func(old, to *simCluster) { old.shards[0].flush(5); to.shards[0].flush(5) })
	f("unused databases are swapped", func(old, _ *simCluster) { old.shards[0].swap(5, 6) })
	f("the target is flushed", func(_, to *simCluster) { to.shards[0].flush(1) }, 1)
	f("the connections break", func(old, _ *simCluster) {
		old.shards[1].disconnect()
		old.fill(0, 200)
	}, 0, 1)
	f("the first address fails over", func(old, _ *simCluster) {
		old.shards[0].save()
		old.shards[0].failOver()
	}, 0, 1)
}

// every runs an event periodically until the returned function is called.
func (w *simWorld) every(interval time.Duration, event func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var job sync.WaitGroup
	job.Go(func() {
		for timer.Sleep(ctx, interval) {
			w.locked(event)
		}
	})
	return func() {
		cancel()
		job.Wait()
	}
}

func TestPeriodicFlushesOfOtherKeysLetACopyFinish(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, roundTrip time.Duration, isBack bool, job func(old *simCluster)) {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				old, node := w.newCluster("old", 1, false, roundTrip), w.newCluster("new", 1, true, time.Millisecond)
				c := newSimCopy(t, old, node)
				if isBack {
					c = newSimCopy(t, node, old)
				}
				c.follow = false
				c.prefix = "a"
				c.from.fill(0, 3000)
				job(old)

				stop := w.every(400*time.Millisecond, func() { job(old) })
				defer stop()
				if _, isComplete, err := c.run(t.Context()); !isComplete {
					t.Errorf("the copy is incomplete: %v", err)
				}
			})
		})
	}

	flushUnused := func(old *simCluster) { old.shards[0].flush(unusedDatabase) }
	f("an unused database of the source", 20*time.Millisecond, false, flushUnused)
	f("an unused database of the target", 20*time.Millisecond, true, flushUnused)
	f("a database without keys in the scope", time.Millisecond, false, func(old *simCluster) {
		old.shards[0].flush(scratchDatabase)
		old.write(Key{scratchDatabase, "b0"}, stringKind, 0)
	})
}

// The target expires a key before its extension arrives, or between the steps of the copy.
func TestAKeyThatIsExtendedAtTheLastMomentIsCopiedAgain(t *testing.T) {
	for early := time.Millisecond; early < 15*time.Millisecond; early += time.Millisecond {
		bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
			session := Key{0, "session"}
			old.write(session, hashKind, 5*time.Second)
			lastMoment := time.Now().Add(5*time.Second - early)

			s, isComplete, err := newSimCopy(t, old, to).runUntil(func() {
				time.Sleep(time.Until(lastMoment))
				w.locked(func() { old.write(session, hashKind, time.Hour) })
			})
			if !isComplete {
				t.Errorf("the copy is incomplete: %+v, %v", s, err)
			}
		})
	}
}

func TestAnEvictionOnAnIdleSourceStopsTheCopy(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		s, _, err := newSimCopy(t, old, to).runUntil(func() { w.locked(func() { old.evict(Key{0, "a0"}) }) })
		if !strings.Contains(fmt.Sprint(err), "has evicted 1 key") || s.Deleted > 0 {
			t.Errorf("got %v after %d deletions, want a stop before any", err, s.Deleted)
		}
	})
}

func TestEvictionsAreNoClientThatStillWrites(t *testing.T) {
	for _, isClient := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *simWorld) {
			old, to := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
			old.fill(0, 400)
			old.evict(Key{0, "a0"})

			stop := func() {}
			s, _, err := newSimCopy(t, old, to).runUntil(func() {
				next := 0
				stop = w.every(70*time.Millisecond, func() {
					next++
					old.remove(Key{0, fmt.Sprint("a", next)})
					if !isClient {
						old.evictions++
					}
				})
				time.Sleep(time.Second)
			})
			stop()
			if err != nil || s.StillWritten != isClient {
				t.Errorf("deletions by a client: %v; got StillWritten = %v and the error %v", isClient, s.StillWritten, err)
			}
		})
	}
}

func TestASourceThatLosesKeysStopsTheCopy(t *testing.T) {
	testmark.Slow(t)
	for name, event := range map[string]func(*simShard){
		"restart":          (*simShard).restart,
		"lagging failover": (*simShard).failOver,
		"flush":            func(s *simShard) { s.flush(0) },
		"small flush":      func(s *simShard) { s.flush(1) },
		"swap":             func(s *simShard) { s.swap(0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				old, to := w.newCluster("old", 3, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
				old.fill(0, 300)
				old.fill(1, 9)
				s, _, err := newSimCopy(t, old, to).runUntil(func() {
					w.locked(func() { event(old.shards[1]) })
					time.Sleep(10 * time.Second)
				})
				if !strings.Contains(fmt.Sprint(err), "may have lost keys") || s.Deleted > 0 {
					t.Errorf("got %v after %d deletions, want a stop before any", err, s.Deleted)
				}

				// The application refills the shard before the user repeats the copy.
				w.locked(func() { old.fill(0, 9) })
				again := newSimCopy(t, old, to)
				again.follow = false
				if s, _, err := again.run(t.Context()); err != nil || s.Found[Kept] == 0 {
					t.Errorf("the repetition has %d keys in doubt and the error %v, want only the former", s.Found[Kept], err)
				}
			})
		})
	}
}

func TestOneKeyThatANodeLosesIsNoticed(t *testing.T) {
	testmark.Slow(t)
	for name, lose := range map[string]func(*simCluster, Key){"deletion": (*simCluster).remove, "eviction": (*simCluster).evict} {
		simulate(t, func(t *testing.T, w *simWorld) {
			old, to := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
			old.fill(0, 400)
			s, _, err := newSimCopy(t, old, to).runUntil(func() { w.locked(func() { lose(to, Key{0, "a99"}) }) })
			if s.Found[Kept]+s.Evicted != 1 {
				t.Errorf("%s: got %+v and the error %v, want one key that is kept or evicted", name, s, err)
			}
		})
	}
}

func TestEvictionsDuringTheLastCheckAreNoSuccess(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		old.fill(0, 400)
		c := newSimCopy(t, old, node)
		c.prefix = "a"

		_, isComplete, _ := c.runUntil(func() {
			w.locked(func() {
				node.write(Key{0, "b0"}, stringKind, 0) // another application, which causes the last check
				pages := 0
				old.onScan = func(*simShard, int) {
					if pages++; pages == 10 {
						node.evict(Key{0, "a0"})
					}
				}
			})
		})
		if isComplete {
			t.Error("the copy is complete")
		}
	})
}

func TestTheQuietPeriodOutlastsTheGapsOfAClient(t *testing.T) {
	testmark.Slow(t)
	const connected = "addr=10.0.0.7:5000 name=worker idle=0 flags=N db=0 cmd=incr user=default\n" +
		"addr=10.0.0.8:5000 name= idle=0 flags=N db=0 cmd=info user=default\n" +
		"addr=10.0.0.9:5000 name=sentinel-1a2b3c4d-cmd idle=0 flags=N db=0 cmd=ping user=default\n"

	for gap := 300 * time.Millisecond; gap < 30*time.Second; gap *= 3 {
		for _, isHidden := range []bool{false, true} { // by a busier client, which stops in time
			simulate(t, func(t *testing.T, w *simWorld) {
				old, to := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
				var clients sync.WaitGroup
				writeEvery := func(ctx context.Context, name string, interval time.Duration) {
					for timer.Sleep(ctx, interval) {
						w.locked(func() { old.write(Key{0, name}, stringKind, 0) })
					}
				}

				worker, stopWorker := context.WithCancel(t.Context())
				clients.Go(func() { writeEvery(worker, "orders", gap) })
				if isHidden {
					old.clients = connected
				}
				s, _, err := newSimCopy(t, old, to).runUntil(func() {
					web, stop := context.WithTimeout(t.Context(), 3*gap+gap/10)
					defer stop()
					if isHidden {
						writeEvery(web, "visits", 90*time.Millisecond)
					}
					<-web.Done()
				})
				stopWorker()
				clients.Wait()

				if !s.StillWritten && (!isHidden || gap < watch) {
					t.Errorf("a client that writes every %v went unnoticed (hidden: %v, error: %v)", gap, isHidden, err)
				}
				if isHidden && s.StillWritten && (len(s.Writers) != 1 || !strings.Contains(s.Writers[0], `10.0.0.7:5000 (name "worker"`)) {
					t.Errorf("the writers are %q, want only the worker", s.Writers)
				}
			})
		}
	}
}

func TestTheLagDoesNotGrowWithTheDatabases(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	simulate(t, func(t *testing.T, w *simWorld) {
		old, to := w.newCluster("old", 1, false, roundTrip), w.newCluster("new", 1, true, roundTrip)
		writeAll := func() {
			for database := range 16 {
				old.fill(database, 2)
			}
		}
		writeAll()

		c := newSimCopy(t, old, to)
		_, isComplete, err := c.runUntil(func() {
			for range 20 {
				w.locked(writeAll)
				time.Sleep(100 * time.Millisecond)
			}
		})
		if !isComplete {
			t.Errorf("the copy is incomplete: %v", err)
		}
		if trips := int(c.lag / roundTrip); trips < 1 || trips > 12 {
			t.Errorf("a round of changes took %d round trips, want at most 12", trips)
		}
	})
}
