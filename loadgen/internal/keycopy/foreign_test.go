package keycopy

import (
	"fmt"
	"testing"
	"time"
)

// bothTargets runs f between a Valkey and an empty target of each kind.
func bothTargets(t *testing.T, f func(t *testing.T, w *simWorld, old, to *simCluster)) {
	for name, isNode := range map[string]bool{"to a node": true, "to a Valkey": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				f(t, w, w.newCluster("old", 1, false, time.Millisecond), w.newCluster("new", 1, isNode, time.Millisecond))
			})
		})
	}
}

func TestARepeatedPassDeletesOnlyTheKeysThatItCopied(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 50)

		s, _, err := newSimCopy(t, old, to).runUntil(func() {
			w.locked(func() { to.write(Key{0, "order"}, hashKind, 0) })
			time.Sleep(time.Second)
			w.locked(func() {
				old.shards[0].disconnect()
				old.remove(Key{0, "a7"})
			})
			time.Sleep(10 * time.Second)
		})

		got := fmt.Sprintf("%d deleted, %d kept, %d differing, error %v", s.Deleted, s.Found[Kept], s.Found[Differs], err)
		if want := "1 deleted, 1 kept, 0 differing, error <nil>"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}

		if s := copyOnce(t, old, to, -1); s.Found[Kept] != 1 {
			t.Errorf("the repetition with Overwrite has %d keys kept, want the order", s.Found[Kept])
		}
	})
}

// A notification of a change names no database.
func TestAChangeInAnotherDatabaseDeletesNoKeyOfItsName(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		c := newSimCopy(t, old, to)
		c.fromDB, c.toDB = 0, 0

		s, _, _ := c.runUntil(func() {
			w.locked(func() {
				to.write(Key{0, "config"}, stringKind, 0)
				old.write(Key{1, "config"}, stringKind, 0)
			})
			time.Sleep(time.Second)
		})
		if s.Found[Kept] != 1 {
			t.Errorf("got %d keys kept, want 1", s.Found[Kept])
		}
	})
}

func TestAKeyThatBothSidesHaveCreatedStays(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		k := Key{0, "config"}
		var theirs simValue

		s, _, _ := newSimCopy(t, old, to).runUntil(func() {
			w.locked(func() {
				to.write(k, stringKind, 0)
				theirs = to.all()[k]
			})
			time.Sleep(time.Second)
			w.locked(func() { old.write(k, stringKind, 0) })
			time.Sleep(time.Second)
		})
		if to.all()[k] != theirs {
			t.Error("the key was replaced")
		}
		if s.Found[Kept] != 1 {
			t.Errorf("got %d kept keys, want 1", s.Found[Kept])
		}

		copyOnce(t, old, to, 0)
		if to.all()[k] != theirs {
			t.Error("the repetition with Overwrite has replaced the key")
		}
	})
}

func TestAKeyThatIsLeftBehindDeletesNoKeyOfAnotherClient(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 400) // takes two seconds, after the inspection
		k := Key{0, "queue"}
		old.write(k, "list", 0)
		time.AfterFunc(time.Second, func() { w.locked(func() { to.write(k, stringKind, 0) }) })

		copyOnce(t, old, to, 0)
		if _, exists := to.all()[k]; !exists {
			t.Error("the key was deleted")
		}
	})
}

func TestANameThatTheSourceHasDeletedIsFreeForOtherClients(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)

		s, _, _ := newSimCopy(t, old, to).runUntil(func() {
			for _, event := range []func(){
				func() { old.remove(Key{0, "a1"}) },
				func() { to.write(Key{0, "a1"}, stringKind, 0) },
				old.shards[0].disconnect,
			} {
				w.locked(event)
				time.Sleep(3 * time.Second)
			}
		})
		if s.Found[Kept] != 1 {
			t.Errorf("got %d keys kept, want 1", s.Found[Kept])
		}
	})
}

func TestCopiesWithOverlappingScopesKeepEachOthersKeys(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 50)

		_, isComplete, _ := newSimCopy(t, old, to).runUntil(func() {
			// A node does not count the write of another copy as that of a client.
			w.locked(func() { to.shards[0].put(Key{0, "order"}, simValue{kind: hashKind, serial: w.next()}) })
			w.locked(old.shards[0].disconnect)
			time.Sleep(10 * time.Second)
		})
		if isComplete {
			t.Error("the copy is complete, although the target has more keys than the source")
		}
	})
}

func TestAResumedCopyDeletesTheKeysThatAClientDeletesMeanwhile(t *testing.T) {
	for _, overwrites := range []bool{false, true} {
		bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
			old.fill(0, 400)
			copyOnce(t, old, to, 0)

			// The inspection has passed this key, and the next pass has not begun.
			pages := 0
			to.onScan = func(*simShard, int) {
				if pages++; pages == 10 {
					old.remove(Key{0, "a0"})
				}
			}

			c := newSimCopy(t, old, to)
			c.fromDB, c.toDB = 0, 0
			c.follow = !overwrites
			if s, isComplete, err := c.runUntil(func() { time.Sleep(time.Second) }); !isComplete {
				t.Errorf("with Overwrite = %v, the copy is incomplete: %+v, %v", overwrites, s, err)
			}
		})
	}
}
