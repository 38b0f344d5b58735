package testbed

import (
	"fmt"
	"testing"
	"time"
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
				"members":[{"node":"node1"}],"namespaces":[{"rf":1,"migrations":{"partitions_left":%d}}]}`, killed.UnixMilli()+500, n))
			if err != nil {
				t.Fatal(err)
			}
			w.recordPoll(survivor, killed.Add(time.Duration(i+1)*time.Second), s)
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
