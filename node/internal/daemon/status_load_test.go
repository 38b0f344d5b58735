package daemon

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/status"
	"headroom/node/wire"
)

// quietUsage is the usage of a node that has much CPU time to spare.
func quietUsage() *usage { return &usage{cores: 4, used: 0.4, waited: 0.1, isCPUMeasured: true} }

func (u *usage) reject(q wire.Queue, n uint64) {
	u.Rejections[q] += n
	u.rejected += n
}

func TestTheBottleneckFollowsFromTheMeasurements(t *testing.T) {
	const long = 50 * time.Millisecond
	f := func(name, want string, change func(*usage)) {
		t.Helper()
		u := quietUsage()
		change(u)
		if got, _ := u.bottleneck(); got != want {
			t.Errorf("%s: the bottleneck is %s, want %s", name, got, want)
		}
	}
	f("spare CPU", "network", func(*usage) {})
	f("busy cores", "cpu", func(u *usage) { u.used = 3.7 })
	f("exhausted quota", "cpu", func(u *usage) { u.cores, u.used = 0.25, 0.24 })
	f("throttled by a parent group", "cpu", func(u *usage) { u.waited = 1.5 })
	f("half of the cores", "unknown", func(u *usage) { u.used = 2.4 })
	f("no measurement", "unknown", func(u *usage) { u.isCPUMeasured = false })
	f("read queue", "device_reads", func(u *usage) { u.Delays[wire.QueueDeviceReads] = long })
	f("short read queue", "network", func(u *usage) { u.Delays[wire.QueueDeviceReads] = 5 * time.Millisecond })
	f("read queue for lack of CPU", "cpu", func(u *usage) { u.used, u.Delays[wire.QueueDeviceReads] = 3.9, long })
	f("rejected writes", "device_writes", func(u *usage) { u.reject(wire.QueueDeviceWrites, 9) })
	f("replica queue", "peer", func(u *usage) { u.Delays[wire.QueueReplica] = long })
	f("master queue", "peer", func(u *usage) { u.reject(wire.QueueMaster, 9) })
	f("replica queue for lack of CPU", "cpu", func(u *usage) { u.used, u.Delays[wire.QueueReplica] = 3.9, long })
	f("record queue", "hot_key", func(u *usage) { u.reject(wire.QueueRecord, 9) })
	f("one record takes the CPU", "hot_key", func(u *usage) { u.used, u.hotKeyShare = 3.9, 0.8 })
	f("few rejections for a record", "peer", func(u *usage) {
		u.reject(wire.QueueRecord, 1)
		u.reject(wire.QueueReplica, 9)
	})
}

// monitorScript feeds a loadMonitor with one usage each second.
type monitorScript struct {
	loadMonitor
	now cluster.Instant
	log strings.Builder
}

func (s *monitorScript) run(seconds int, usedCores float64, refusing uint64) *status.Load {
	for range seconds {
		u := quietUsage()
		u.used, u.Refusing = usedCores, refusing
		s.now = s.now.Add(time.Second)
		s.update(slog.New(slog.NewTextHandler(&s.log, nil)), s.now, u)
	}
	return s.statusAt(s.now)
}

func TestAnOverloadKeepsItsCauseAfterItsEnd(t *testing.T) {
	var s monitorScript
	if got := s.run(3, 3.9, 100).Overload; !got.IsCurrent() {
		t.Fatalf("while clients refuse calls, the overload is %+v", got)
	}

	s.run(2, 0.1, 5) // the clients still refuse calls
	got := s.run(30, 0.1, 0).Overload
	if got == nil || got.Resource != status.ResourceCPU {
		t.Fatalf("half a minute later, the overload is %+v, want the CPU", got)
	}
	if got.AgoS != 30 {
		t.Errorf("its age is %v s, want 30", got.AgoS)
	}
	if got := s.run(5*60, 0.1, 0); *got != (status.Load{}) {
		t.Errorf("five minutes later, the load is %+v", got)
	}
}

func TestABusyNodeThatServesAllCallsIsNotOverloaded(t *testing.T) {
	var s monitorScript
	s.run(1, 3.9, 1) // a single second does not count
	got := s.run(10, 3.9, 0)
	if got.Overload != nil {
		t.Errorf("the overload is %+v", got.Overload)
	}
	if !got.Saturation.IsCurrent() {
		t.Errorf("the saturation is %+v, want a current one", got.Saturation)
	}
}

func TestRepeatedBurstsAreLoggedAsOneOverload(t *testing.T) {
	var s monitorScript
	for range 20 {
		s.run(3, 3.9, 100)
		s.run(10, 0.1, 0)
	}
	s.run(60, 0.1, 0)

	for _, message := range []string{"overloaded;", "overload has ended"} {
		if got := strings.Count(s.log.String(), message); got != 1 {
			t.Errorf("the log has %q %d times, want once", message, got)
		}
	}
}
