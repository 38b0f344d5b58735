package wire

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// message is what every data-plane message can do.
type message interface {
	Append(b []byte) []byte
	Parse(b []byte) error
}

// batchPut and batchGet give Batch the shape of the others.
type (
	batchPut struct{ Batch }
	batchGet struct{ Batch }
)

func (p *batchPut) Append(b []byte) []byte { return p.Batch.Append(b, true) }
func (p *batchPut) Parse(b []byte) error   { return p.Batch.Parse(b, true) }
func (g *batchGet) Append(b []byte) []byte { return g.Batch.Append(b, false) }
func (g *batchGet) Parse(b []byte) error   { return g.Batch.Parse(b, false) }

func digestOf(n byte) (d record.Digest) {
	for i := range d {
		d[i] = n + byte(i)
	}
	return d
}

var (
	testKey  = cluster.ViewKey{Counter: 12, Proposer: 4, Inc: 3}
	testMeta = record.Meta{Version: record.Version{Regime: 12, Stamp: hlc.Stamp(5 << 16), Node: 4}, Generation: 7,
		Expiry: 99, Tombstone: true}
	testShort = record.Meta{Version: record.Version{Regime: 12, Stamp: hlc.Stamp(5 << 16), Node: 4}, Generation: 7,
		Expiry: 99, Shortens: true}
)

func globalOf(m record.Meta) record.Meta {
	m.Version = m.Version.Global(7)
	return m
}

func samples() []message {
	m := &Map{View: testKey, Generation: 5, Cluster: "c", Members: []MapMember{{4, 1, "10.0.0.4:4300"}, {2, 0, "10.0.0.2:4300"}},
		Namespaces: []MapNamespace{{Name: "default", RF: 2}}}
	for i := range m.Namespaces[0].Masters {
		m.Namespaces[0].Masters[i] = uint16(i % 2)
	}
	m.Namespaces[0].Masters[9] = NoMaster
	return []message{
		&Request{Namespace: 1, Digest: digestOf(1), View: testKey.Tag(), SentMS: 1 << 31, DeadlineMS: 2000, TTL: TTLKeep,
			CheckGen: true, Generation: 3, Body: []byte("body")},
		&Reply{Status: StatusGeneration, Generation: 4, Expiry: 5, Bins: []byte{1, 2, 3}},
		&batchPut{Batch{Namespace: 1, View: 7, SentMS: 8, DeadlineMS: 9, TTL: 1,
			Items: []BatchItem{{digestOf(2), []byte("x")}, {digestOf(3), []byte{}}}}},
		&batchGet{Batch{Items: []BatchItem{{Digest: digestOf(2)}}}},
		&Scan{Namespace: 2, Partition: 4095, Cursor: 1 << 60, Max: 10, Set: "users"},
		&ScanReply{Status: StatusOK, Next: 4, Done: true,
			Items: []ScanItem{{Digest: digestOf(5), Generation: 1, Expiry: 2, Body: []byte("b")}}},
		&Hello{Protocol: ProtocolV1, Name: "loadgen"},
		m,
		&Replicate{View: testKey, Namespace: 1, Digest: digestOf(6), Meta: testMeta, Body: []byte("r")},
		&ResolveRequest{View: testKey, Namespace: 1, Digest: digestOf(7)},
		&Change{View: testKey, Namespace: 1, Digest: digestOf(6), Meta: testMeta, Base: testMeta.Version, Body: []byte("d")},
		&Replicate{View: testKey, Namespace: 1, Digest: digestOf(6), Meta: testShort, Body: []byte("r")},
		&ResolveReply{Status: StatusNotFound, Meta: testMeta, Body: []byte("z")},
		&Progress{View: testKey, Partitions: 3, Unavailable: 1, Bytes: 1 << 40},
		&Migrate{View: testKey, Namespace: 1, Partition: 7, Step: StepHashesRequest, Seq: 9},
		&Migrate{View: testKey, Partition: 7, Step: StepHashes, Seq: 9, BucketHashes: [SubBuckets]uint64{1, 2, 3}},
		&Migrate{View: testKey, Step: StepCompare, Ranges: []HashedRange{{Range{3, 9}, 0, 7}, {Range{900, PositionEnd}, 4, 1 << 63}}},
		&Migrate{View: testKey, Step: StepCompared, ComparedTo: PositionEnd, Ranges: []HashedRange{{Range: Range{3, 9}}},
			Versions: []DigestVersion{{Digest: digestOf(8), Version: testMeta.Version}}},
		&Migrate{View: testKey, Partition: 7, Step: StepFetch, Digests: []record.Digest{digestOf(9), digestOf(10)}},
		&Migrate{View: testKey, Partition: 7, Step: StepRecords, Seq: 2, More: true,
			Records: []MigrateRecord{{digestOf(11), testMeta, []byte("m")}}},
		&Migrate{View: testKey, Partition: 7, Step: StepAck, AckedStep: StepFilled},
		&Migrate{View: testKey, Partition: 7, Step: StepHandoff},
		&LinkHello{Protocol: ProtocolV1, ClusterNumber: 2, WallMS: 1 << 40, Cluster: "london"},
		&LinkWelcome{Status: StatusNotAllowed, ClusterNumber: 1, WallMS: 1 << 40, Namespaces: []string{"orders", "users"}},
		&ShipRequest{Namespace: 1, Records: []Shipment{{digestOf(12), globalOf(testMeta), []byte{}},
			{digestOf(13), globalOf(testShort), []byte("s")}}},
		&BucketHashes{Namespace: 1, Partition: 4095, Second: 9, OldestMS: 1 << 40, Sums: [LinkBuckets]uint64{1, 2, 3}, Range: Range{0, 9}},
		&BucketHashes{Partition: 7, Range: Range{5, PositionEnd}},
		&Voters{Namespace: 1, View: testKey, Nodes: []cluster.NodeID{2, 3}},
		&VersionOffer{Namespace: 1, Versions: []DigestVersion{{Digest: digestOf(8), Version: testMeta.Version.Global(7)}}},
	}
}

func TestDataMessagesSurviveTheWire(t *testing.T) {
	for _, want := range samples() {
		b := want.Append(nil)
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface().(message)
		if err := got.Parse(b); err != nil {
			t.Errorf("%T: %v", want, err)
			continue
		}
		if d := cmp.Diff(want, got); d != "" && !bytes.Equal(got.Append(nil), b) {
			t.Errorf("%T (-sent +received):\n%s", want, d)
		}
	}
}

func TestADamagedRecordArrivesAsSuch(t *testing.T) {
	m := testShort
	m.Version, m.Unreadable = m.Version.Damaged(), true
	var got ResolveReply
	if err := got.Parse((&ResolveReply{Meta: m}).Append(nil)); err != nil || got.Meta != m {
		t.Errorf("%+v, %v; want %+v", got.Meta, err, m)
	}
}

func TestAScanReplyTellsWhatWasAskedFor(t *testing.T) {
	f := func(got ScanReply, items ...ScanItem) {
		t.Helper()
		want := got
		want.Next, want.Items = 4, items
		if err := got.Parse(want.Append(nil)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
	f(ScanReply{Stamped: true}, ScanItem{digestOf(5), 1, 2, 1 << 60, false, []byte("b")})
	f(ScanReply{HasUnreadableFlags: true}, ScanItem{digestOf(5), 1, 2, 0, true, []byte{}},
		ScanItem{digestOf(6), 1, 2, 0, false, []byte("b")})
	f(ScanReply{Stamped: true, HasUnreadableFlags: true}, ScanItem{digestOf(5), 1, 2, 1 << 60, true, []byte{}})
}

func TestDamagedDataMessagesAreRefusedOrReadBackAlike(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, m := range samples() {
		b := m.Append(nil)
		for i := range min(len(b), 300) {
			reread(t, m, b[:i])
			bad := bytes.Clone(b)
			bad[i] ^= byte(1 + r.IntN(255))
			reread(t, m, bad)
		}
		reread(t, m, append(bytes.Clone(b), 0))
	}
}

// reread parses b as a message of m's type: what is accepted must encode back
// to the same bytes, or, of a message with a version, which has an unused byte, to
// some that mean the same.
func reread(t *testing.T, m message, b []byte) {
	t.Helper()
	read := func(b []byte) (message, error) {
		got := reflect.New(reflect.TypeOf(m).Elem()).Interface().(message)
		return got, got.Parse(b)
	}
	got, err := read(b)
	if err != nil || bytes.Equal(got.Append(nil), b) {
		return
	}
	again, err := read(got.Append(nil))
	switch m.(type) {
	case *Replicate, *Change, *ResolveReply, *Migrate:
	case *Hello, *BucketHashes: // these have optional bytes at their end
	default:
		err = errors.New("it has no version")
	}
	if err != nil || !reflect.DeepEqual(got, again) {
		t.Errorf("%T: accepted % x and encodes it as % x", m, b, got.Append(nil))
	}
}

func FuzzDataMessages(f *testing.F) {
	all := samples()
	for i, m := range all {
		if b := m.Append(nil); len(b) < 1000 {
			f.Add(uint8(i), b)
		}
	}
	f.Fuzz(func(t *testing.T, which uint8, b []byte) { reread(t, all[int(which)%len(all)], b) })
}

func TestHeaderBoundsThePayload(t *testing.T) {
	h := Header{Length: MaxPayload, Kind: KindGet, Flags: FlagForwarded, ID: 1 << 63}
	got, err := ParseHeader(AppendHeader(nil, h))
	if err != nil || got != h {
		t.Errorf("header %+v, %v; want %+v", got, err, h)
	}
	h.Length++
	if _, err := ParseHeader(AppendHeader(nil, h)); err == nil {
		t.Error("a payload beyond the limit is accepted")
	}
	b := AppendHeader(nil, Header{})
	b[6] = 1
	if _, err := ParseHeader(b); err == nil {
		t.Error("reserved bytes that are not zero are accepted")
	}
}

func TestOpsSurviveTheWire(t *testing.T) {
	ops := []record.Op{{Kind: record.OpAdd, Bin: "n", Value: record.Int(4)}, {Kind: record.OpRead}, {Kind: record.OpWrite, Bin: "gone"}}
	b, err := AppendOps(nil, "users", record.String("k"), ops)
	if err != nil {
		t.Fatal(err)
	}
	got, set, key, err := ParseOps(b)
	if err != nil || set != "users" || !key.Equal(record.String("k")) || !reflect.DeepEqual(got, ops) {
		t.Errorf("ops %v, set %q, key %v, %v", got, set, key, err)
	}
	for i := range b {
		if _, _, _, err := ParseOps(b[:i]); err == nil && i > 0 {
			if back, _, _, _ := ParseOps(b[:i]); len(back) == len(ops) {
				t.Errorf("truncation to %d of %d bytes goes unnoticed", i, len(b))
			}
		}
	}
	bins := []record.Bin{{Name: "n", Value: record.Int(4)}, {Name: "absent"}}
	rb, err := AppendResults(nil, bins)
	if err != nil {
		t.Fatal(err)
	}
	if back, err := ParseResults(rb); err != nil || !reflect.DeepEqual(back, bins) {
		t.Errorf("results %v, %v; want %v", back, err, bins)
	}
}

func FuzzOps(f *testing.F) {
	b, err := AppendOps(nil, "s", record.Int(1), []record.Op{{Kind: record.OpAppend, Bin: "b", Value: record.String("x")}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		ops, set, key, err := ParseOps(b)
		if err != nil {
			return
		}
		if back, err := AppendOps(nil, set, key, ops); err == nil && !bytes.Equal(back, b) {
			t.Errorf("% x encodes back as % x", b, back)
		}
	})
}

// The bytes of a request and of a frame header are what other clients are
// written against.
func TestGoldenRequestBytes(t *testing.T) {
	q := Request{Namespace: 1, Digest: digestOf(0x10), View: 0x0C00000001, SentMS: 3, DeadlineMS: 2000, TTL: TTLNever,
		CheckGen: true, Generation: 2, Body: []byte{0xAA}}
	b := AppendHeader(nil, Header{Kind: KindPut, ID: 9})
	b = q.Append(b)
	PutLength(b, 0)
	want := "2d0000004600000009000000000000000110111213141516171819" +
		"1a1b1c1d1e1f20212223010000000c00000003000000d0070000ffffffff010200aa"
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
