package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/disk"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/retention"
	"headroom/node/storage"
	"headroom/node/wire"
)

const year = 365 * day

// timeError is the node time minus the true time.
func (n *Node) timeError() time.Duration {
	return time.Duration(n.proc.core.Now().WallMS*1e6 - wallClockStart - int64(n.w.now))
}

// setClocks steps the clocks of running nodes, and fails unless all nodes serve by that time
// three seconds later.
func (t *timeline) setClocks(off time.Duration, nodes ...*Node) {
	for _, n := range nodes {
		n.WallOffset = off
	}
	t.run(3 * time.Second)
	for n := range t.World.liveNodes() {
		if (n.timeError()-off).Abs() > time.Second || !n.Serves() {
			t.World.fail("node%d is off by %v, want %v and a node that serves: %+v", n.ID, n.timeError(), off, n.proc.core.Clock.State())
		}
	}
}

// coldStart crashes all nodes and starts them after the given downtime. wrong is the number of nodes,
// counted from the first, whose clocks are off by off.
func (t *timeline) coldStart(down, off time.Duration, wrong int) {
	for _, n := range t.World.Nodes[:wrong] {
		n.WallOffset = off
	}
	t.restart(down, t.World.Nodes...)
	t.run(3 * time.Second)
}

// entries counts the records and tombstones of a namespace on all nodes.
func (t *timeline) entries(id int) (records, tombstones int64) {
	t.eachNamespace(func(s *namespace) {
		if st := s.store.Stats(); s.id == id {
			records, tombstones = records+st.Records, tombstones+st.Tombstones
		}
	})
	return records, tombstones
}

// truncateAll truncates a namespace, and expects its records to be gone.
func (t *timeline) truncateAll(nsIndex int) {
	n, done := t.World.Nodes[0], false
	n.proc.namespaces[nsIndex].Truncate("", 0, func(err error) {
		done = true
		if err != nil {
			t.World.fail("truncate: %v", err)
		}
	})
	n.runControlTurn()
	n.scheduleTick()
	_ = t.Await("the truncation", 10*time.Second, func() bool { return done })
	for _, x := range t.records {
		if x.nsIndex == nsIndex {
			x.value = 0
		}
	}
}

func TestAColdStartWithWrongClocksRemovesNothing(t *testing.T) {
	testmark.Slow(t)
	for _, c := range []struct {
		nodes, wrong int
		lasting      time.Duration
	}{{3, 2, 0}, {3, 2, time.Hour}, {3, 3, 5 * time.Minute}, {2, 2, 0}, {5, 3, time.Hour}} {
		t.Run(fmt.Sprintf("%d of %d for %v", c.wrong, c.nodes, c.lasting), func(t *testing.T) {
			onTimeline(t, c.nodes, func(l *timeline, n []*Node) {
				l.delete(l.insert(durableNamespace, 10, 0))
				l.coldStart(0, year, c.wrong)
				l.idle(c.lasting)
				l.restart(0, n[0]) // its peers must not prove the time to it
				l.run(3 * time.Second)
				l.idle(0)
				if _, got := l.entries(durableNamespace); got < 20 {
					l.World.fail("%d tombstones are left, want 20", got)
				}
				l.setClocks(0, n...)
				l.idle(wallclock.ProbationPeriod)
			})
		})
	}
}

func TestAnEmptyNodeThatStartsFirstDoesNotConfirmAWrongClock(t *testing.T) {
	l := newTimeline(3, 1, nil, 0)
	defer l.Close()
	n := l.World.Nodes
	l.stop(n[2], true)
	l.run(3 * time.Second)
	l.insert(durableNamespace, 100, day)
	l.run(3 * time.Second)
	l.stop(n[0], true)
	l.stop(n[1], true)
	for _, m := range slices.Backward(n) {
		m.WallOffset = year
		m.Start()
		l.run(3 * time.Second)
	}
	l.idle(0)
	l.setClocks(0, n...)
	l.settle()
	l.audit(l.records)
	if l.World.Err != nil || l.checked < 100 {
		t.Errorf("%d of 100 records were checked: %v", l.checked, l.World.Err)
	}
}

func TestTheMajorityFollowsACorrectionBeforeTheLastClockIsCorrected(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.coldStart(0, year, 2)
		n[0].WallOffset = 0
		l.run(3 * time.Second)
		l.expectWithdrawn(n[1], wallclock.Outvoted)
		l.setClocks(0, n[1])
	})
}

func TestExpiryResumesAfterARealDowntime(t *testing.T) {
	// The third clock is right, later than the true time, or earlier than the stored time.
	for _, off := range []time.Duration{0, year, -year} {
		t.Run(fmt.Sprint(off), func(t *testing.T) {
			onTimeline(t, 3, func(l *timeline, n []*Node) {
				l.coldStart(3*day, off, 1)
				l.idle(wallclock.ProbationPeriod)
				for _, m := range n[1:] {
					if s := m.proc.core.Clock.State(); s.LeadOverSafeTime != 0 {
						l.World.fail("node%d has not proven its time: %+v", m.ID, s)
					}
				}
				l.setClocks(0, n[0])
				if s := n[0].proc.core.Clock.State(); s.LeadOverSafeTime != 0 {
					l.World.fail("the peers have not proven the time to node1: %+v", s)
				}
				l.settle()
				l.idle(0)
				l.checkMemory(50)
			})
		})
	}
}

func TestAWrongStepOfAllClocksLosesNoRecord(t *testing.T) {
	for _, off := range []time.Duration{2 * day, year, -2 * day} {
		for _, nodes := range []int{1, 3} {
			t.Run(fmt.Sprint(off, " of ", nodes), func(t *testing.T) {
				onTimeline(t, nodes, func(l *timeline, n []*Node) {
					l.idle(wallclock.ProbationPeriod)
					for _, m := range n {
						m.WallOffset = off
					}
					l.run(3 * time.Second)
					l.insert(durableNamespace, 20, day)
					l.idle(5 * time.Minute)
					l.setClocks(0, n...)
				})
			})
		}
	}
}

func TestAClusterThatWasFoundedWithWrongClocksFollowsTheCorrection(t *testing.T) {
	for _, off := range []time.Duration{year, -50 * year} {
		for _, nodes := range []int{1, 3} {
			l := newTimeline(nodes, 1, nil, 0)
			for _, n := range l.World.Nodes {
				n.WallOffset = off
			}
			l.coldStart(0, off, nodes)
			l.setClocks(0, l.World.Nodes...)
			l.Close()
			if l.World.Err != nil {
				t.Errorf("%d nodes off by %v: %v", nodes, off, l.World.Err)
			}
		}
	}
}

func TestNodesFollowTheirClocksAfterASuspension(t *testing.T) {
	testmark.Slow(t)
	const asleep = 3 * time.Hour
	for _, c := range [][2]int{{1, 1}, {1, 2}, {2, 2}, {1, 3}, {2, 3}, {3, 3}} {
		for _, late := range []time.Duration{0, 5 * time.Second} { // how long NTP takes to step the clocks
			t.Run(fmt.Sprintf("%d of %d after %v", c[0], c[1], late), func(t *testing.T) {
				onTimeline(t, c[1], func(l *timeline, n []*Node) {
					l.World.cfg.SkipInvariants = true // a lease does not expire while the monotonic clock is stopped
					expiring := l.insert(durableNamespace, 20, time.Hour)
					l.idle(wallclock.ProbationPeriod)
					for _, m := range n[:c[0]] {
						m.Pause()
						m.clocksSuspended = true
					}
					l.run(2 * time.Second)
					l.idle(asleep)
					for _, m := range n {
						clear(m.proc.conns) // real connections end during the suspension
					}
					for _, m := range n[:c[0]] {
						if late == 0 {
							m.WallOffset = l.World.now.Sub(m.pausedAt) // Resume subtracts this
						}
						m.Resume()
					}
					l.run(late)
					l.setClocks(0, n...)
					l.settle()
					l.audit(slices.Concat(expiring, l.insert(durableNamespace, 20, time.Hour)))
					l.idle(wallclock.ProbationPeriod + time.Hour)
					l.checkMemory(10)
				})
			})
		}
	}
}

func TestADeletePersistsIfAWrongClockHidesItsRecord(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		onTimeline(t, nodes, func(l *timeline, n []*Node) {
			hidden := l.insert(durableNamespace, 20, day)
			l.coldStart(0, year, nodes)
			l.settle()
			for _, x := range hidden {
				x.value = 0 // the deletes do not find the records
			}
			l.delete(hidden)
			l.setClocks(0, n...)
		})
	}
}

func TestATruncationWithAFutureTimestampPersistsAndItsMarkExpires(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.insert(durableNamespace, 50, 30*day)
		l.coldStart(0, year, 3)
		l.settle()
		l.truncateAll(durableNamespace)
		for range 6 {
			l.idle(0)
		}
		l.setClocks(0, n...)
		for range 2 { // the first view change corrects the mark's time, and the second removes the mark
			l.restart(0, n[0])
			l.settle()
			l.idle(2 * day)
		}
		const noMarks = 8 + 4 + 1 + 1 // magic, checksum, swept and count
		b, err := disk.ReadFile(l.mediaOf(n[1].ID, durableNamespace).dir, namespaceName(durableNamespace)+".truncations", 1<<10)
		if err != nil || len(b) != noMarks {
			l.World.fail("the file of truncation marks has %d bytes, want %d: %v", len(b), noMarks, err)
		}
	})
}

func TestRecordsWithFutureTimestampsCanBeChanged(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			onTimeline(t, 3, func(l *timeline, n []*Node) {
				l.coldStart(0, year, 3)
				l.settle()
				ahead := [][]*expected{l.insert(durableNamespace, 30, 0), l.insert(strongNamespace, 30, 0)}
				l.setClocks(0, n...)
				for _, list := range ahead {
					l.delete(list[:10])
					l.send([]request{l.change(list[10], wire.KindPut, 0), l.change(list[11], wire.KindPut, time.Minute)})
				}
				l.idle(2 * retention.ReapPassDuration)
				if restart {
					l.coldStart(0, 0, 0)
				}
				l.settle()
				l.audit(l.records)
				l.truncateAll(durableNamespace)
				l.truncateAll(strongNamespace)
				l.audit(l.records)
				for _, list := range ahead {
					l.send([]request{l.change(list[20], wire.KindPut, 0)})
				}
			})
		})
	}
}

// setClocks steps the clocks of all nodes.
func (r *cacheRun) setClocks(off time.Duration) {
	for _, n := range r.d.World.Nodes {
		n.WallOffset = off
	}
	r.run(3 * time.Second)
}

// restart crashes and starts all nodes.
func (r *cacheRun) restart() {
	for _, n := range r.d.World.Nodes {
		n.Crash(false)
		n.Start()
	}
	r.settle()
}

// latestCutoff returns how far the latest cutoff of the first node is ahead of the true time.
func (r *cacheRun) latestCutoff() time.Duration {
	cutoffs := append(storage.Cutoffs{{}}, r.d.World.Nodes[0].proc.namespaces[0].store.Cutoffs()...)
	return time.Duration(cutoffs[len(cutoffs)-1].Before.Millis()*1e6 - wallClockStart - int64(r.d.World.now))
}

func TestACacheKeepsItsNewestRecordsAfterAClockCorrection(t *testing.T) {
	testmark.Slow(t)
	for _, c := range []struct {
		nodes, writes int // writes are those while the clocks are wrong
		off           time.Duration
		restart       bool
		cutoffsAhead  bool
		lru           bool
	}{
		{1, 4000, 8 * time.Hour, false, true, false}, {3, 4000, year, true, true, false}, {3, 2000, 8 * time.Hour, false, true, false},
		{1, 4000, 8 * time.Second, false, false, false}, {1, 500, 8 * time.Hour, false, false, false},
		{1, 4000, -8 * time.Second, false, false, false},
		{3, 4000, year, true, true, true}, {1, 500, 8 * time.Hour, false, false, true}, {1, 4000, -8 * time.Second, false, false, true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			medium := cacheMedia[1].NamespaceConfig
			medium.RF, medium.EvictLRU = min(c.nodes, 2), c.lru
			ttl := uint32(cacheDay)
			if c.lru {
				ttl = wire.TTLNever
			}
			r, next := newCacheRun(t, c.nodes, medium, 50, 8), 0
			write := func(count int) {
				r.insert(next, next+count, func(key int) { r.put(key, ttl) })
				next += count
			}
			write(3000)
			r.setClocks(c.off)
			write(c.writes)
			r.setClocks(0)
			if c.restart {
				r.restart()
			}
			write(5000)
			r.run(time.Second)
			live, recent := r.live(), 0
			for key := next - 1; live[key]; key-- {
				recent++
			}
			if recent < len(live)*2/3 || recent < 1000 || len(r.failed) > 0 {
				t.Errorf("the cache holds %d records, with the last %d writes, and writes failed with %v", len(live), recent, r.failed)
			}
			if ahead := r.latestCutoff(); (ahead > 10*time.Second) != c.cutoffsAhead {
				t.Errorf("the latest cutoff is %v ahead", ahead)
			}
		})
	}
}

// The device still holds the evicted version, whose stamp is later than the true time.
func TestARecordReplacesAnEvictedVersionWithAFutureTimestamp(t *testing.T) {
	medium := cacheMedia[1].NamespaceConfig
	medium.RF = 1
	r := newCacheRun(t, 1, medium, 50, 8)
	r.setClocks(8 * time.Hour)
	r.insert(0, 3000, func(key int) { r.put(key, cacheDay) })
	r.setClocks(0)
	if r.live()[99] {
		t.Fatal("the oldest records were not evicted")
	}
	r.insert(0, 100, func(key int) { r.put(key, wire.TTLNever) })
	r.settle()
	r.restart()
	live := r.live()
	for key := range 100 {
		if !live[key] {
			t.Fatalf("key %d is lost", key)
		}
	}
}

// The absence has outlasted its grace period, and seems longer than MaxAbsence by the wrong time.
func TestAWrongClockDoesNotTurnAShortAbsenceIntoALongOne(t *testing.T) {
	for _, coldStart := range []bool{false, true} {
		t.Run(fmt.Sprint("cold-start=", coldStart), func(t *testing.T) {
			onTimeline(t, 2, func(l *timeline, n []*Node) {
				l.isolate(n[1])
				l.run(3 * time.Second)
				l.insert(durableNamespace, 100, 0) // on both sides
				l.idle(time.Hour)
				if coldStart {
					l.coldStart(0, 2*day, 2)
				} else {
					l.restart(0, n...) // a node that has lost its peers would not follow the step
					l.run(3 * time.Second)
					l.setClocks(2*day, n...)
				}
				l.World.Net.HealAll()
				l.settle()
				l.setClocks(0, n...)
			})
		})
	}
}
