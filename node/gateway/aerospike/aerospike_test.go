package aerospike

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"headroom/node/gateway"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
	"headroom/node/wire"
)

// shelf is a Node with some records. Asked for one, it answers later and elsewhere, as a
// master on another machine does.
type shelf struct {
	records map[record.Digest][]byte // in memory
	far     sync.Map                 // record.Digest to []byte: elsewhere
	refuse  int                      // so many questions with StatusNotMaster first
	mu      sync.Mutex               // guards refuse
}

func (s *shelf) Lookup(_ int, d *record.Digest, dst []byte) (wire.Reply, []byte, bool) {
	b, ok := s.records[*d]
	if !ok {
		return wire.Reply{}, dst, false
	}
	dst = append(dst, b...)
	return wire.Reply{Generation: 3, Bins: record.Body(dst).RawBins()}, dst, true
}

func (s *shelf) Submit(_ wire.Kind, q *wire.Request, c gateway.Caller, id uint64) {
	s.mu.Lock()
	refuse := s.refuse > 0
	s.refuse--
	s.mu.Unlock()
	d := q.Digest
	go func() {
		r := wire.Reply{Status: wire.StatusNotFound}
		if b, ok := s.far.Load(d); ok {
			r = wire.Reply{Bins: record.Body(b.([]byte)).RawBins()}
		}
		if refuse {
			r = wire.Reply{Status: wire.StatusNotMaster}
		}
		c.Replied(id, &r)
	}()
}

// Scan has one record in each partition.
func (s *shelf) Scan(q wire.Scan) *wire.ScanReply {
	return &wire.ScanReply{Done: true, Items: []wire.ScanItem{{Digest: record.Digest{byte(q.Partition)}}}}
}

func (s *shelf) NamespaceStats(int) gateway.NamespaceStats { return gateway.NamespaceStats{} }
func (s *shelf) Truncate(int, string, int64) error         { return errors.New("not here") }
func (s *shelf) Cluster() *Cluster {
	return &Cluster{Node: "A", IsMember: true, Size: 1, Namespaces: []Namespace{{Name: "test", PartitionBitmaps: make([][512]byte, 1)}}}
}

func body(t testing.TB, value string) []byte {
	t.Helper()
	b, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "v", Value: record.String(value)}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func start(t testing.TB, s *shelf) *Gateway {
	t.Helper()
	g, err := Start(Config{Config: gateway.Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), MaxConns: 4}, Node: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	return g
}

// get appends a request for the record with that digest.
func get(b []byte, d record.Digest) []byte {
	at, h := len(b), message.Head{Info1: message.Read | message.AllBins, Fields: 2}
	b = message.AppendField(message.AppendField(h.Append(message.BeginFrame(b)), message.FieldNamespace, "test"), message.FieldDigest, d[:])
	message.EndFrame(b, at, message.TypeRecord)
	return b
}

// value reads an answer and returns its result, and the value of its only bin.
func value(t *testing.T, r io.Reader) string {
	t.Helper()
	b := make([]byte, message.FrameHeaderSize)
	if _, err := io.ReadFull(r, b); err != nil {
		t.Fatal(err)
	}
	b = make([]byte, binary.BigEndian.Uint32(b[4:]))
	if _, err := io.ReadFull(r, b); err != nil {
		t.Fatal(err)
	}
	if len(b) > message.HeadSize+9 {
		return string(b[message.HeadSize+9:])
	}
	return fmt.Sprint("result ", b[5])
}

func dial(t *testing.T, g *Gateway) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", g.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

// joiningNode is a Node that is a member only when the test says so.
type joiningNode struct {
	shelf
	isMember bool
}

func (n *joiningNode) Cluster() *Cluster {
	c := n.shelf.Cluster()
	c.IsMember = n.isMember
	return c
}

func TestClientsCanConnectAsSoonAsTheNodeIsAMember(t *testing.T) {
	n := &joiningNode{}
	g := &Gateway{node: n} // without a listener, nothing refreshes it periodically
	g.Refresh()

	f := func(want string) {
		t.Helper()
		if got := string(g.appendInfo(nil, nil, "partition-generation")); got != want {
			t.Errorf("member %v: partition-generation = %s, want %s", n.isMember, got, want)
		}
	}
	f("-1")
	n.isMember = true
	f("1")
}

// Answers have no ids: one that comes late must not be overtaken.
func TestResponsesKeepTheOrderOfRequests(t *testing.T) {
	near, far, none := record.Digest{1}, record.Digest{2}, record.Digest{3}
	s := &shelf{records: map[record.Digest][]byte{near: body(t, "near")}, refuse: 2}
	s.far.Store(far, body(t, "far"))
	c := dial(t, start(t, s))
	var b []byte
	want := []string{"near", "far", "near", "result 2", "far", "near"}
	for _, d := range []record.Digest{near, far, near, none, far, near} {
		b = get(b, d)
	}
	for cut := range len(b) { // in two parts, wherever they are cut
		if cut%17 != 0 {
			continue
		}
		c.Write(b[:cut])
		if cut%2 == 0 {
			time.Sleep(time.Millisecond) // so that the first part is read alone
		}
		c.Write(b[cut:])
		for i, w := range want {
			if got := value(t, c); got != w {
				t.Fatalf("cut at %d: answer %d is %q, want %q", cut, i, got, w)
			}
		}
	}
}

// A client that sends many requests at once must not make the node keep all answers.
func TestUnreadResponsesAreBounded(t *testing.T) {
	const size, requests = gateway.FlushThreshold / 2, 50
	g := start(t, &shelf{records: map[record.Digest][]byte{{1}: body(t, string(make([]byte, size)))}})
	var in []byte
	for range requests {
		in = get(in, record.Digest{1})
	}
	gone, _ := net.Pipe()
	gone.Close()
	w := newWorker(g, g.NewWorker(g.NewConn(gone)))
	if rest, err := w.HandleInput(in); err != io.ErrClosedPipe || len(rest) == 0 || cap(w.Out) > gateway.FlushThreshold+2*size {
		t.Errorf("%d bytes of answers are kept, %d of requests are left, %v", cap(w.Out), len(rest), err)
	}
	c := dial(t, g)
	c.Write(in)
	for i := range requests {
		if got := value(t, c); len(got) != size {
			t.Fatalf("answer %d has %d bytes, want %d", i, len(got), size)
		}
	}
}

func TestAScanObeysItsRateLimit(t *testing.T) {
	const partitions, rate = 20, 100
	c := dial(t, start(t, &shelf{}))
	h := message.Head{Info1: message.Read | message.AllBins, Fields: 3}
	b := message.AppendField(h.Append(message.BeginFrame(nil)), message.FieldNamespace, "test")
	b = message.AppendField(b, message.FieldRate, []byte{0, 0, 0, rate})
	b = message.AppendField(b, message.FieldPartitions, make([]byte, 2*partitions))
	message.EndFrame(b, 0, message.TypeRecord)
	began := time.Now()
	c.Write(b)
	frames := 0
	for last := false; !last; frames++ {
		b := make([]byte, message.FrameHeaderSize)
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatal(err)
		}
		b = make([]byte, binary.BigEndian.Uint32(b[4:]))
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatal(err)
		}
		last = b[len(b)-message.HeadSize+3] == message.LastMessage
	}
	if took, want := time.Since(began), partitions*time.Second/rate; took < want || frames < 2 {
		t.Errorf("%d records came in %v and %d frames, want %v", partitions, took, frames, want)
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	g := start(t, &shelf{records: map[record.Digest][]byte{{1}: body(t, "x")}})
	var open []net.Conn
	for range 4 {
		c := dial(t, g)
		c.Write(get(nil, record.Digest{1}))
		value(t, c)
		open = append(open, c)
	}
	if got := value(t, dial(t, g)); got != "result 18" {
		t.Errorf("a fifth connection gets %s, want an overload", got)
	}
	open[0].Close()
	for end := time.Now().Add(time.Minute); g.Conns() > 3 && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	c := dial(t, g)
	c.Write(get(nil, record.Digest{1}))
	if got := value(t, c); got != "x" || g.Stats().Rejected.Load() != 1 {
		t.Errorf("after one has gone: %q, %d refused", got, g.Stats().Rejected.Load())
	}
}

func getter(t testing.TB) (*worker, []byte) {
	g := start(t, &shelf{records: map[record.Digest][]byte{{1}: body(t, string(make([]byte, 100)))}})
	w := newWorker(g, g.NewWorker(g.NewConn(nil)))
	return w, get(nil, record.Digest{1})
}

func TestAGetDoesNotAllocate(t *testing.T) {
	w, in := getter(t)
	n := testing.AllocsPerRun(1000, func() {
		w.Out = w.Out[:0]
		if _, err := w.HandleInput(in); err != nil || len(w.Out) < 100 {
			t.Error(err)
		}
	})
	if n > 0.05 { // one request of many is timed
		t.Errorf("a get allocates %v times, want 0", n)
	}
}

func BenchmarkGet(b *testing.B) {
	w, in := getter(b)
	b.ReportAllocs()
	for b.Loop() {
		w.Out = w.Out[:0]
		if _, err := w.HandleInput(in); err != nil {
			b.Fatal(err)
		}
	}
}

func TestAScanThatIsCutShortByAShutdownFails(t *testing.T) {
	w, _ := getter(t)
	w.gateway.Close()
	q := message.Request{Fields: message.Fields{Namespace: []byte("test"), Partitions: []byte{0, 0}}}
	if err := w.handleScan(&q); !errors.Is(err, net.ErrClosed) {
		t.Errorf("handleScan() = %v, want an error that ends the connection", err)
	}
}

func TestAStaleRequestClosesItsConnection(t *testing.T) {
	w, in := getter(t)
	w.Conn.Stale = true
	if _, err := w.HandleInput(in); err != gateway.ErrStale || len(w.Out) > 0 {
		t.Errorf("got %v and %d bytes, want ErrStale and no response", err, len(w.Out))
	}
}
