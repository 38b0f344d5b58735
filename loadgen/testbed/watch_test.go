package testbed

import (
	"context"
	"fmt"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/status"
)

type ignore struct{}

func (ignore) OnSample(Sample) {}
func (ignore) OnEvent(Event)   {}

func TestARestartDoesNotHideRedundancyThatWasJustRestored(t *testing.T) {
	// f kills node2, and restarts it after node1 has reported the given numbers of partitions left,
	// at intervals of a second.
	f := func(want time.Duration, left ...int) {
		t.Helper()
		survivor, victim := &node{name: "node1", host: &hostedNode{}, exited: make(chan struct{})}, &node{name: "node2"}
		w := &Watcher{
			cluster:    &Cluster{nodes: []*node{survivor, victim}},
			observer:   ignore{},
			nodeStates: map[string]*nodeState{"node1": {}, "node2": {}},
		}
		killed := time.Now()
		w.RecordFault(Kill, []string{"node2"}, killed)
		for i, n := range left {
			s, err := parseStatus(fmt.Appendf(nil, `{"format":"headroom-status/1","view_key":"2","view_committed_unix_ms":%d,"state":"serving",
				"process":{"version":"0.10.0"},"members":[{"node":"node1"}],"namespaces":[{"rf":1,"migrations":{"partitions_left":%d}}]}`, killed.UnixMilli()+500, n))
			if err != nil {
				t.Fatal(err)
			}
			w.recordPoll(survivor, killed.Add(time.Duration(i+1)*time.Second), s, minUseInterval)
		}
		victim.exited = make(chan struct{}) // it runs, and has not responded yet
		w.RecordFault(Restart, []string{"node2"}, killed.Add(time.Minute))
		if got := w.Faults()[0].RestoredAfter; got != want {
			t.Errorf("with %v partitions left: restored after %v, want %v", left, got, want)
		}
	}
	f(3*time.Second, 9, 4, 0)
	f(2*time.Second, 9, 0, 0, 0)
	f(0, 9, 4)
	f(0, 0) // it may not have planned its migrations yet
}

// readingStore is a store whose device has served 100 more reads at each poll.
type readingStore struct {
	storeCluster
	reads float64
}

func (s *readingStore) status(context.Context, *node) (*Status, error) {
	s.reads += 100
	return &Status{Status: status.Status{Devices: []status.Device{{Path: "/d", Load: &status.DeviceLoad{Reads: uint64(s.reads)}}}}}, nil
}

type sampleList []Sample

func (l *sampleList) OnSample(s Sample) { *l = append(*l, s) }
func (*sampleList) OnEvent(Event)       {}

func TestTwoPollsMeasureTheDevicesHoweverShortTheSlice(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var samples sampleList
		n := &node{name: "node1", host: &hostedNode{}, exited: make(chan struct{})}
		w := &Watcher{
			cluster:    &Cluster{nodes: []*node{n}, store: &readingStore{}},
			observer:   &samples,
			nodeStates: map[string]*nodeState{"node1": {}},
		}
		w.Poll(t.Context())
		time.Sleep(100 * time.Millisecond)
		w.Poll(t.Context())

		if d := samples[1].Devices; len(d) != 1 || d[0].ReadsPerS != 1000 {
			t.Errorf("100 reads in 0.1 s gave %+v", d)
		}
	})
}
