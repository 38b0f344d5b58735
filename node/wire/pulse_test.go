package wire

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"

	"github.com/google/go-cmp/cmp"
)

func fullPulse() *Heartbeat {
	return &Heartbeat{ClusterHash: 9, To: 2, Node: 3, Inc: 4, Rack: 5, Leaving: true, WantReply: true, Addr: "10.0.0.3:3000",
		SeedAddr: "seed:1", Seq: 7, SentAt: 8, EchoInc: 1, EchoSentAt: 2, View: cluster.ViewKey{Counter: 1, Proposer: 4, Inc: 1},
		SameView: true, HeardBits: []byte{15}, SuspectBits: []byte{2}, HeardNodes: []cluster.NodeID{9}, Suspects: []cluster.NodeID{9},
		Endpoints: []Endpoint{{Node: 9, Addr: "10.0.0.9:3000"}}, Clock: Clock{ClockConfirmed, 1_800_000_000_000, -5, 1_800_000_000_000, 0}}
}

func TestPulseRoundTrips(t *testing.T) {
	young := &Heartbeat{Node: 1, Inc: 1, Clock: Clock{Status: ClockConfirmed, SinceEmptyStartMS: 7}}
	flagged := &Heartbeat{Node: 1, Inc: 1, Quiesced: true, Goodbye: true, Frozen: true, HeardListPartial: true}
	healthy := &Heartbeat{Node: 1, Inc: 1, Liveness: Liveness{Present: true}}
	voting := fullPulse()
	voting.Origin, voting.Revision = "origin", 3
	voting.Liveness = Liveness{Present: true, Excluded: true, Needed: true, Lossy: true, NoLease: true, DiskDelay: time.Second,
		Pause: 2 * time.Second, AckDelay: 3 * time.Second, ExtraLease: time.Millisecond,
		Votes: slices.Repeat([]Process{{7, 8}}, MaxSlowVotes)}
	for _, p := range []*Heartbeat{{Node: 1, Inc: 1}, fullPulse(), young, flagged, healthy, voting} {
		got, err := ParseHeartbeat(p.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(p, got); d != "" {
			t.Errorf("pulse differs (-want +got):\n%s", d)
		}
	}
}

func TestPulseSizes(t *testing.T) {
	if n := len((&Heartbeat{Node: 1, Inc: 1}).Append(nil)); n < MinHeartbeatBytes {
		t.Errorf("smallest pulse has %d bytes, want ≥ %d", n, MinHeartbeatBytes)
	}
	// Without gossip, for which the sender keeps what room is left.
	p := fullPulse()
	p.Addr, p.SeedAddr, p.Endpoints = strings.Repeat("a", MaxAddr), strings.Repeat("b", MaxAddr), nil
	p.HeardBits, p.SuspectBits = make([]byte, maxBitmapBytes), make([]byte, maxBitmapBytes)
	p.HeardNodes, p.Suspects = make([]cluster.NodeID, MaxHeardNodes), make([]cluster.NodeID, MaxSuspects)
	if n := len(p.Append(nil)); n > MaxHeartbeatBytes {
		t.Errorf("largest pulse has %d bytes, want ≤ %d", n, MaxHeartbeatBytes)
	}
}

func FuzzPulse(f *testing.F) {
	f.Add(fullPulse().Append(nil))
	f.Add((&Heartbeat{Node: 1, Inc: 1, Liveness: Liveness{Present: true, Votes: []Process{{2, 1}}}}).Append(nil))
	f.Add((&Heartbeat{Node: 1, Inc: 1}).Append(nil))
	f.Add([]byte("garbage"))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := ParseHeartbeat(b)
		if err == nil && !bytes.HasPrefix(b, p.Append(nil)) {
			t.Errorf("%x decodes and encodes to %x", b, p.Append(nil))
		}
	})
}

func TestAnOriginTravelsAsAnEndpointOfTheSender(t *testing.T) {
	p := fullPulse()
	p.SameView, p.HeardBits, p.SuspectBits, p.Origin = false, nil, nil, strings.Repeat("o", MaxOriginBytes)
	if got, err := ParseHeartbeat(p.Append(nil)); err != nil || !cmp.Equal(p, got) {
		t.Errorf("ParseHeartbeat = %+v, %v; want %+v", got, err, p)
	}
	older := *p
	older.Origin, older.Endpoints = "", append([]Endpoint{{Node: p.Node, Addr: originTag + p.Origin}}, p.Endpoints...)
	if string(older.Append(nil)) != string(p.Append(nil)) {
		t.Error("release 0.10 would not find the origin as an endpoint")
	}
	p.Addr, p.SeedAddr, p.Endpoints = strings.Repeat("a", MaxAddr), strings.Repeat("b", MaxAddr), nil
	p.HeardNodes, p.Suspects = make([]cluster.NodeID, MaxHeardNodes), make([]cluster.NodeID, MaxSuspects)
	if n := len(p.Append(nil)); n > MaxHeartbeatBytes {
		t.Errorf("largest pulse with an origin has %d bytes, want at most %d", n, MaxHeartbeatBytes)
	}
}

func TestAStandingTravelsAsAnEndpointOfTheSender(t *testing.T) {
	p := fullPulse()
	p.SameView, p.HeardBits, p.SuspectBits, p.Origin, p.Revision = false, nil, nil, "o", 3
	older := *p
	p.Standing = Standing{Present: true, Directory: 1, Overruled: 2, ToDirectory: 3, ToForced: 4, ToReplaced: true}
	p.LimitEndpoints()
	if got, err := ParseHeartbeat(p.Append(nil)); err != nil || !cmp.Equal(p, got) {
		t.Errorf("ParseHeartbeat = %+v, %v; want %+v", got, err, p)
	}

	older.Endpoints = append([]Endpoint{{Node: p.Node, Addr: string(p.Standing.append(nil))}}, p.Endpoints...)
	if string(older.Append(nil)) != string(p.Append(nil)) {
		t.Error("release 0.10 would not find the standing as an endpoint")
	}
}

func TestRevisionsTravelAsAnEndpointOfTheSender(t *testing.T) {
	p := fullPulse()
	p.SameView, p.HeardBits, p.SuspectBits, p.Origin = false, nil, nil, strings.Repeat("o", MaxOriginBytes)
	older := *p
	p.Revision, p.ToRevision = 3, 2
	p.LimitEndpoints()
	if got, err := ParseHeartbeat(p.Append(nil)); err != nil || !cmp.Equal(p, got) {
		t.Errorf("ParseHeartbeat = %+v, %v; want %+v", got, err, p)
	}

	const encoded = "\xfd\x03\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00"
	older.Endpoints = append([]Endpoint{{Node: p.Node, Addr: encoded}}, p.Endpoints...)
	if string(older.Append(nil)) != string(p.Append(nil)) {
		t.Error("release 0.10 would not find the revisions as an endpoint")
	}

	p.Addr, p.SeedAddr, p.Endpoints, p.Clock = strings.Repeat("a", MaxAddr), strings.Repeat("b", MaxAddr), nil, Clock{}
	p.HeardNodes, p.Suspects = make([]cluster.NodeID, MaxHeardNodes), make([]cluster.NodeID, MaxSuspects)
	if n := len(p.Append(nil)) + MaxClockBytes; n > MaxHeartbeatBytes {
		t.Errorf("the largest heartbeat has %d bytes, want at most %d", n, MaxHeartbeatBytes)
	}
}
