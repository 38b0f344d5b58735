package probe

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestKeysAreKnownOnlyFromExactCounts(t *testing.T) {
	f := func(info string, want Count) {
		t.Helper()
		if got := ParseRedisServer("a:1", info).Keys(); got != want {
			t.Errorf("%q has %+v keys, want %+v", info, got, want)
		}
	}
	f("", Count{})
	f("redis_version:7.0.0\n", Count{})
	f("redis_version:7.0.0\n# Keyspace\n", Count{0, true})
	f("redis_version:7.0.0\n# Keyspace\ndb0:keys=2,expires=0\ndb5:keys=3,expires=1\n", Count{5, true})
	f("# Keyspace\ndb0:keys=2\ndb5:expires=1\n", Count{})
	f("redis_version:4.0.0\nkvrocks_version:2.14.0\n# Keyspace\ndb0:keys=0,expires=0\n", Count{})
	f("redis_version:7.2.0\nheadroom_version:0.11.0\n# Keyspace\ndb0:keys=7,expires=0\n", Count{})
}

func TestUsedMemoryExcludesWhatDoesNotCountForEviction(t *testing.T) {
	got := ParseRedisServer("a:1", "used_memory:1000\nmem_not_counted_for_evict:300\n").UsedMemory
	if want := (Count{700, true}); got != want {
		t.Errorf("UsedMemory = %+v, want %+v", got, want)
	}
}

func TestAnUnknownOrResetCounterHasNoGrowth(t *testing.T) {
	f := func(before, after, want Count) {
		t.Helper()
		if got := after.Since(before); got != want {
			t.Errorf("from %+v to %+v: got %+v, want %+v", before, after, got, want)
		}
	}
	f(Count{3, true}, Count{5, true}, Count{2, true})
	f(Count{3, true}, Count{3, true}, Count{0, true})
	f(Count{}, Count{5, true}, Count{})
	f(Count{0, true}, Count{}, Count{})
	f(Count{5, true}, Count{3, true}, Count{})
}

func TestClusterNodesAreParsed(t *testing.T) {
	got := ParseClusterNodes(`a ::1:7000@17000,host myself,master - 0 0 3 connected 0-5 [6->-b]
b 10.0.0.2:7000@17000 slave,fail?,nofailover a 0 0 3 connected
c :0@0 master,fail,noaddr - 0 0 1 disconnected
`)
	want := []ClusterNode{
		{ID: "a", Addr: "[::1]:7000", Epoch: 3, HasSlots: true, HasOpenSlot: true, IsSelf: true},
		{ID: "b", Addr: "10.0.0.2:7000", PrimaryID: "a", Epoch: 3, IsReplica: true, IsSuspected: true, RefusesFailover: true},
		{ID: "c", Epoch: 1, HasFailed: true, IsJoining: true},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}
