package keycopy

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

// twoWay is a simulation in which both sides have clients. Its model knows only which clients have used each key.
type twoWay struct {
	t     *testing.T
	r     *rand.Rand
	w     *simWorld
	sides [2]*simCluster

	usedOn    map[Key][2]bool // the sides whose clients have used a key since a copy last left it equal
	wasKilled bool
}

func (m *twoWay) use(side int) {
	k := Key{m.r.IntN(2), fmt.Sprint("a", m.r.IntN(30))}
	if n := m.r.IntN(4); n == 0 {
		m.sides[side].remove(k)
	} else {
		m.sides[side].write(k, []kind{stringKind, hashKind}[n%2], time.Duration(n/2)*24*time.Hour)
	}

	used := m.usedOn[k]
	used[side] = true
	m.usedOn[k] = used
}

// copy runs a copy, which may be killed or have clients on both sides. simCopy.checkChange sees each of its writes.
func (m *twoWay) copy(from, to int) {
	c := newSimCopy(m.t, m.sides[from], m.sides[to])
	c.follow = false
	ctx, kill := context.WithCancel(m.t.Context())
	defer kill()

	m.w.locked(func() {
		m.w.kill, m.w.isKilled, m.w.commandsUntilKill = kill, false, 0
		if m.r.IntN(2) == 0 {
			m.w.commandsUntilKill = 1 + m.r.IntN(600)
		}
	})
	if m.r.IntN(3) == 0 {
		left := 40
		defer m.w.every(7*time.Millisecond, func() {
			if left--; left > 0 {
				m.use(m.r.IntN(2))
				c.lastEventAt = time.Now().Add(time.Hour) // the result is not compared
			}
		})()
		_, _, _ = c.run(ctx)
		m.wasKilled = true
		return
	}

	before := c.to.all()
	s, isComplete, err := c.run(ctx)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	source, target := c.from.all(), c.to.all()
	m.wasKilled = m.wasKilled || m.w.isKilled
	if !m.w.isKilled && (err != nil || isComplete != maps.Equal(source, target)) {
		m.t.Errorf("got %+v, %v, although the equality of the sides is %v", s, err, maps.Equal(source, target))
	}

	for k, used := range m.usedOn {
		if !used[from] && target[k] != before[k] {
			m.t.Errorf("only clients of the target have used %v, but the copy has changed it", k)
		}
		if m.w.isKilled {
			continue
		}
		if !used[to] && target[k] != source[k] {
			m.t.Errorf("only clients of the source have used %v, but it differs", k)
		}

		// No copy sees a key that both sides lack, so its last shared version is unknown after a kill, or two deletions.
		_, exists := source[k]
		if target[k] == source[k] && (exists || !m.wasKilled && used[from] != used[to]) {
			delete(m.usedOn, k)
		}
	}
}

func TestWritersOnBothSidesLoseNothing(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(*seeds) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			simulate(t, func(t *testing.T, w *simWorld) {
				r := rand.New(rand.NewPCG(seed, 1))
				m := &twoWay{t: t, r: r, w: w, usedOn: map[Key][2]bool{}}
				m.sides[0] = w.newCluster("old", 1+r.IntN(2), false, time.Millisecond)
				m.sides[1] = w.newCluster("new", 1, r.IntN(2) == 0, time.Millisecond)
				m.sides[0].fill(0, 20)
				m.sides[0].fill(1, 20)
				copyOnce(t, m.sides[0], m.sides[1], -1)

				for range 8 {
					w.locked(func() {
						for side := range m.sides {
							for range r.IntN(3) * r.IntN(10) {
								m.use(side)
							}
						}
					})
					from := r.IntN(2)
					m.copy(from, 1-from)
				}
			})
		})
	}
}

// The target has applied a write, but the copy is killed before the reply.
func TestAWriteThatAKillInterruptsCountsAsCopied(t *testing.T) {
	for _, isBack := range []bool{false, true} {
		bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
			k := Key{0, "a0"}
			old.write(k, stringKind, 0)
			c := newSimCopy(t, old, to)
			ctx, kill := context.WithCancel(t.Context())
			w.kill = kill
			to.onScan = func(*simShard, int) {
				to.onChange = func(Key, simValue, simValue) { w.commandsUntilKill = 1 }
			}
			if _, _, err := c.run(ctx); err == nil || len(to.all()) != 1 {
				t.Fatalf("got the error %v and %d keys, want a kill after one write", err, len(to.all()))
			}

			w.locked(func() {
				w.isKilled, to.onScan = false, nil
				old.write(k, hashKind, 0)
			})
			if isBack {
				if s := copyOnce(t, to, old, 0); s.Written != 0 {
					t.Errorf("the way back has replaced the newer key: %+v", s)
				}
			}
			if s := copyOnce(t, old, to, 0); s.Written != 1 {
				t.Errorf("the repetition has not written the newer key: %+v", s)
			}
		})
	}
}

func TestAStaleLedgerDeletesNothingAndHidesNoLoss(t *testing.T) {
	losses := map[string]func(*simShard){
		"a flush":    func(s *simShard) { s.flush(0) },
		"a restart":  (*simShard).restart,
		"evictions":  func(s *simShard) { s.evict(Key{0, "a1"}); s.evict(Key{0, "a2"}) },
		"no ledger":  func(s *simShard) { s.remove(Key{0, "a1"}); os.Remove(s.ledger) },
		"statistics": func(s *simShard) { s.flush(0); s.flushes, s.commands = 0, 0 },
	}
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
				old.fill(0, 30)
				copyOnce(t, old, to, 0)
				time.Sleep(time.Second)
				w.locked(func() { lose(to.shards[0]) })

				if s := copyOnce(t, to, old, 0); s.Deleted > 0 || s.Found[Kept] == 0 {
					t.Errorf("the way back: got %+v, want only kept keys", s)
				}
				if s := copyOnce(t, old, to, 0); len(to.all()) != 30 {
					t.Errorf("the repetition: got %+v and %d keys, want 30", s, len(to.all()))
				}
			})
		})
	}
}

func TestAReplicaWhosePrimaryIsSilentIsNoSuccess(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		old.isReplica = true
		if s := copyOnce(t, old, to, 0); !strings.Contains(s.Unproven, "hears nothing") {
			t.Errorf("got %+v, want a replica that hears nothing", s)
		}
	})
}

func TestAScanThatOmitsKeysIsNoSuccess(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 50)
		old.hidesKeys = 1
		if s := copyOnce(t, old, to, 0); !strings.Contains(s.Unproven, "counts 50 keys") {
			t.Errorf("got %+v, want a count that disagrees", s)
		}
	})
}
