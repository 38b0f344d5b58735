package keycopy

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

// copyOnce copies one database, or all if it is negative, with Config.Overwrite.
func copyOnce(t *testing.T, from, to *simCluster, database int) Status {
	t.Helper()
	c := newSimCopy(t, from, to)
	c.fromDB, c.toDB = database, database
	c.follow = false

	s, _, err := c.run(t.Context()) // run fails the test if the last copy of a key is deleted
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestGoingBackKeepsTheKeysThatAppearMeanwhile(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, isNode bool, backDB, jobDB int) {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				old, to := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, isNode, time.Millisecond)
				old.fill(0, 200)
				old.write(Key{1, "job"}, hashKind, 0)
				copyOnce(t, old, to, 0)

				time.Sleep(time.Minute)
				w.locked(func() { to.remove(Key{0, "a7"}) })
				jobs := 0
				stop := w.every(50*time.Millisecond, func() {
					jobs++
					old.write(Key{jobDB, fmt.Sprint("job", jobs)}, hashKind, 0)
				})
				defer stop()

				if s := copyOnce(t, to, old, backDB); s.Deleted != 1 {
					t.Errorf("the way back deleted %d keys, want only the one that the application deleted", s.Deleted)
				}
			})
		})
	}

	f("in the database that moved", true, 0, 0)
	f("in the database that moved to a Valkey", false, 0, 0)
	f("in a database that stayed", true, -1, 1)
	f("in a database that was empty", true, -1, 5)
}

func TestGoingBackKeepsTheFirstKeyOfADatabase(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		node.fill(0, 400) // takes two seconds, after the inspection of all databases
		time.AfterFunc(time.Second, func() { w.locked(func() { old.write(Key{5, "job"}, hashKind, 0) }) })

		if s := copyOnce(t, node, old, -1); s.Found[Kept] != 1 {
			t.Errorf("got %d keys kept, want the job", s.Found[Kept])
		}
	})
}

func TestGoingBackTwiceKeepsADatabaseThatNeverMoved(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		old.fill(0, 5)
		old.write(Key{1, "queue"}, "list", 0)
		copyOnce(t, old, node, 0)
		copyOnce(t, node, old, -1)

		w.locked(func() {
			old.remove(Key{1, "queue"})
			old.write(Key{1, "result"}, hashKind, 0)
		})
		if s := copyOnce(t, node, old, -1); s.Found[Kept] != 1 {
			t.Errorf("got %d keys kept, want the result", s.Found[Kept])
		}
	})
}

func TestGoingBackFromNodesWithoutCountsDeletesNothing(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		node.lacksCounts = true
		old.fill(0, 30)
		copyOnce(t, old, node, 0)

		w.locked(node.shards[0].loseThird)
		if s := copyOnce(t, node, old, 0); s.Found[Kept] == 0 {
			t.Error("no key is kept")
		}
	})
}

func TestGoingBackKeepsAHashWhoseFieldTTLsHaveEnded(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		old.fill(0, 5)
		old.write(Key{0, "tokens"}, hashKind, 0)
		old.hasFieldTTLs = true
		if s := copyOnce(t, old, node, 0); s.Found[LeftBehind] != 1 {
			t.Fatalf("got %d keys left behind, want the hash", s.Found[LeftBehind])
		}

		w.locked(func() { old.hasFieldTTLs = false })
		if s := copyOnce(t, node, old, 0); s.Found[NeverMoved] != 1 {
			t.Errorf("got %d keys that never moved, want the hash", s.Found[NeverMoved])
		}
	})
}

func TestASourceThatLosesKeysStopsTheWayBack(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		node.fill(0, 400)
		time.AfterFunc(time.Second, func() { w.locked(node.shards[0].loseThird) })

		c := newSimCopy(t, node, old)
		c.follow = false
		if _, _, err := c.run(t.Context()); !strings.Contains(fmt.Sprint(err), "may have lost keys") {
			t.Errorf("got the error %v, want one about the lost keys", err)
		}
	})
}

func TestGoingBackKeepsAKeyThatTheNodesEvictMeanwhile(t *testing.T) {
	for after := time.Duration(0); after < 3*time.Second; after += 110 * time.Millisecond {
		simulate(t, func(t *testing.T, w *simWorld) {
			old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
			old.fill(0, 100)
			copyOnce(t, old, node, 0)

			eviction := time.AfterFunc(after, func() { w.locked(func() { node.evict(Key{0, "a50"}) }) })
			defer eviction.Stop()

			c := newSimCopy(t, node, old)
			c.fromDB, c.toDB = 0, 0
			c.follow = false
			if s, _, _ := c.run(t.Context()); s.Deleted > 0 {
				t.Errorf("a key that was evicted after %v was deleted", after)
			}
		})
	}
}

func TestANodeBefore010IsRejected(t *testing.T) {
	simulate(t, func(t *testing.T, w *simWorld) {
		old, node := w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, true, time.Millisecond)
		node.version = "0.9.0"
		old.fill(0, 30)

		c := newSimCopy(t, old, node)
		c.follow = false
		if _, _, err := c.run(t.Context()); err == nil || !strings.Contains(err.Error(), "through 0.10") {
			t.Errorf("error %v, want the advice to upgrade", err)
		}
	})
}

func TestASourceWithOlderValuesRevertsNothing(t *testing.T) {
	for name, revert := range map[string]func(*simShard){"restart": (*simShard).restart, "lagging failover": (*simShard).failOver} {
		t.Run(name, func(t *testing.T) {
			bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
				to.fill(0, 5)
				to.shards[0].save()
				to.fill(0, 2)
				copyOnce(t, to, old, 0)

				w.locked(func() { revert(to.shards[0]) })
				if s := copyOnce(t, to, old, 0); s.Found[Kept] != 2 {
					t.Errorf("got %+v, want the 2 newer values kept", s)
				}
			})
		})
	}
}

func TestTheChangesOfASourceThatEvictsComeBack(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		copyOnce(t, old, to, 0)

		w.locked(func() {
			to.evict(Key{0, "a4"})
			to.fill(0, 2)
		})
		if s := copyOnce(t, to, old, 0); s.Written != 2 {
			t.Errorf("got %+v, want 2 keys written", s)
		}
	})
}

func TestGoingBackReplacesNothingInADatabaseThatWasEmpty(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		copyOnce(t, old, to, -1)

		w.locked(func() {
			to.fill(5, 1)
			old.fill(5, 1)
		})
		if s := copyOnce(t, to, old, -1); s.Found[Kept] != 1 {
			t.Errorf("got %+v, want the key kept that both sides have created", s)
		}
	})
}
