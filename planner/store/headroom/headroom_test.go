package headroom

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

var approximately = cmpopts.EquateApprox(1e-12, 0)

func TestRecordSize(t *testing.T) {
	// The body has 2 bytes of header, 1 + 2 for the bin's name and 2 for the value's length. Memory
	// rounds it up to 16 bytes. On a device it takes 64 + 1,008, and 978 of those fit a block of 1 MiB.
	want := store.RecordSize{Body: 1002, Memory: 1008, Flash: (1 << 20) / 978.0, Pages: (1072 + 4080) / 4096.0}
	if got := New("").RecordSize(model.RecordShape{ValueBytes: 995, BinNameBytes: 2}, 0); !cmp.Equal(got, want, approximately) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := New("").RecordSize(model.RecordShape{ValueBytes: 9 << 20}, 0).Body; got != 9<<20 {
		t.Errorf("a value beyond the limit has a body of %d bytes, want its own size", got)
	}
	// Each partition has two segments for 20 records, 32 bytes for each of the others, and a row of 24.
	if got, want := New("").IndexBytes(4096*1500), 4096.0*(1024+1480*32+24); !cmp.Equal(got, want, approximately) {
		t.Errorf("IndexBytes = %g, want %g", got, want)
	}
	if !New("").Traits().Limits.DefragsOnDemand {
		t.Error("the plan assumes a fixed low-water mark")
	}
}

func TestBodiesBelow32BytesAreNotCompressed(t *testing.T) {
	s := New("").(store.Compressor)
	for body, want := range map[int]float64{31: 32, 32: 8} {
		if got := s.Compress(storedSize(body, body), 0.25).Memory; got != want {
			t.Errorf("a body of %d bytes takes %g bytes of memory, want %g", body, got, want)
		}
	}
}

func TestCheckAcceptsUpToTheLimits(t *testing.T) {
	f := func(name int, value float64, valid bool) {
		t.Helper()
		if err := New("").Check(&requirements.Namespace{Name: strings.Repeat("n", name),
			ValueBytes: model.Exact(value)}); (err == nil) != valid {
			t.Errorf("a name of %d bytes and a value of %g: %v", name, value, err)
		}
	}
	f(31, 8<<20+64<<10-8, true)
	f(32, 100, false)
	f(1, 8<<20+64<<10-7, false)
}

// The retention times are those of package retention. The reaper needs 30 s on average.
func TestDeadRecords(t *testing.T) {
	var r requirements.Requirements
	var n requirements.Namespace
	f := func(turnover store.RecordChurn, tombstones, expired float64, waits ...store.DelayedRemoval) {
		t.Helper()
		want := store.DeadRecords{Tombstones: tombstones, Expired: expired, DelayedRemovals: waits, TombstoneBytes: 64,
			Scan: store.DeviceScan{BlockBytes: 1 << 20, StepSeconds: 0.1, PauseSeconds: 3600}}
		if r.Redundancy.StrongConsistency { // a delete follows each expiry after 30 s
			want.ExpiryDeletes = expired / 30
		}
		if diff := cmp.Diff(want, New("").DeadRecords(&r, &n, turnover), approximately); diff != "" {
			t.Errorf("%+v (-want +got):\n%s", turnover, diff)
		}
	}
	// A deleted record was last written 6,000 / 20 seconds earlier, or 6,000 / 5 without other writes.
	deletes := func(kept float64) {
		t.Helper()
		f(store.RecordChurn{Records: 6000, Puts: 20, Deletes: 5}, 5*kept, 0,
			store.DelayedRemoval{Rate: 5, OlderVersionAge: 300 + kept, Tombstone: true})
		f(store.RecordChurn{Records: 6000, TTL: 9, Deletes: 5}, 5*kept, 0,
			store.DelayedRemoval{Rate: 5, OlderVersionAge: 1200 + kept, Tombstone: true})
	}
	f(store.RecordChurn{Records: 6000, Puts: 20}, 0, 0)
	deletes(25*3600 + 30)
	r.XDR.Targets = 1
	deletes((7*24+1)*3600 + 30)
	n.TombstoneRetention = model.Exact(48 * 3600)
	deletes(49*3600 + 30)
	r.XDR.Targets = 0
	deletes(49*3600 + 30)

	// Five records expire each second. With 20 writes, each is rewritten three times on average.
	never := math.Inf(1)
	f(store.RecordChurn{Records: 6000, TTL: 1200, Puts: 20}, 0, 150,
		store.DelayedRemoval{Rate: 5 * math.Exp(-3), OlderVersionAge: never, OnlyIfDefragmented: true},
		store.DelayedRemoval{Rate: 5 * (1 - math.Exp(-3)), OlderVersionAge: 2*1200/4 + 30})
	f(store.RecordChurn{Records: 6000, TTL: 1200, Puts: 2}, 0, 60,
		store.DelayedRemoval{Rate: 2, OlderVersionAge: never, OnlyIfDefragmented: true},
		store.DelayedRemoval{OlderVersionAge: 1200 + 30})

	r.Redundancy.StrongConsistency = true
	deletes(90)
	f(store.RecordChurn{Records: 6000, TTL: 1200, Puts: 20, Deletes: 3}, 3*90+5*120, 150,
		store.DelayedRemoval{Rate: 3, OlderVersionAge: 300 + 90, Tombstone: true},
		store.DelayedRemoval{Rate: 5, OlderVersionAge: 1200/4 + 90 + 60, Tombstone: true})
}

func TestCaveatsStateHowDeadRecordsAreCounted(t *testing.T) {
	f := func(strong bool, n requirements.Namespace, want ...string) {
		t.Helper()
		r := &requirements.Requirements{Namespaces: []requirements.Namespace{n},
			Redundancy: requirements.Redundancy{StrongConsistency: strong}}
		var got []string
		for _, a := range New("").Caveats(r).Assumptions {
			got = append(got, a.Fact.String())
		}
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	p := model.Exact
	f(false, requirements.Namespace{Writes: p(5)})
	f(false, requirements.Namespace{InsertRate: p(5)})
	f(false, requirements.Namespace{Deletes: p(1)}, "leaves a tombstone")
	f(true, requirements.Namespace{Deletes: p(1)})
	f(false, requirements.Namespace{InsertRate: p(5), Writes: p(30), Updates: p(15)}, "about 3.9 times") // 9 / ln 10
}

// The expected values are those in the comment of serialSections.
func TestSerialSections(t *testing.T) {
	type row struct {
		Path      store.RequestPath
		Cost      float64
		PerPeer   bool
		Instances [3]float64
	}
	want := []row{
		{store.ReplicatedWrites, 0.02, false, [3]float64{1, 1, 1}},
		{store.ReplicatedWrites, 0.26, true, [3]float64{2, 3, 32}},
		{store.ReplicaBytes, 1, false, [3]float64{1, 1, 1}},
		{store.AllRequests, 0.08, false, [3]float64{1, 12, 32}},
		{store.DeviceReads, 0.92, false, [3]float64{2 * 2, 4 * 6, 3 * 8}},
		{store.DeviceWrites, 1.45, false, [3]float64{2, 4, 3}},
		{store.HotKeyWrites, 1, false, [3]float64{20, 20, 20}},
	}
	var got []row
	for _, s := range New("").Traits().Limits.SerialSections {
		got = append(got, row{s.Path, s.Cost, s.PerPeer, [3]float64{s.Instances(store.Node{VCPUs: 8, Peers: 1, Devices: 2}),
			s.Instances(store.Node{VCPUs: 48, Peers: 5, Devices: 4}), s.Instances(store.Node{VCPUs: 192, Peers: 2, Devices: 3})}})
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
