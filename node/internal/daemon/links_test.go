package daemon

import (
	"crypto/tls"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// linkedPair starts a cluster 2 that accepts what is said, and a cluster 1 that ships to it
// with credentials that cluster 2 has issued. Each is a node with an authority of its own.
func linkedPair(t *testing.T, accepts ...AcceptConfig) (from, to *Node, credentials string) {
	t.Helper()
	dir := t.TempDir()
	to = startAlone(t, filepath.Join(dir, "two"), Config{Number: 2, Accepts: accepts})
	credentials = filepath.Join(dir, "link")
	if err := certs.IssueLimitedClient(filepath.Join(dir, "two", "ca"), credentials, "cluster1", certs.Limits{Link: 1}); err != nil {
		t.Fatal(err)
	}
	from = startAlone(t, filepath.Join(dir, "one"),
		Config{Number: 1, Links: []LinkConfig{{Name: "two", Seeds: []string{to.Addr()}, Credentials: credentials}}})
	return from, to, credentials
}

// startAlone starts the only node of a cluster whose authority is in dir.
func startAlone(t *testing.T, dir string, cfg Config) *Node {
	t.Helper()
	if _, err := certs.EnsureDevCredentials(dir, 1); err != nil {
		t.Fatal(err)
	}
	cfg.Listen, cfg.HTTP, cfg.Credentials = "127.0.0.1:0", "off", filepath.Join(dir, "node1")
	if cfg.Namespaces == nil {
		cfg.Namespaces = []NamespaceConfig{{Name: "orders", ReplicationFactor: 1}, {Name: "users", ReplicationFactor: 1}}
	}
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// own connects with all rights.
func own(t *testing.T, n *Node) *client.Client {
	t.Helper()
	return connect(t, n, transport.QUIC, n.certs.creds)
}

// eventually waits until ok.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", patience, what)
		}
	}
}

func TestALinkShipsWritesAndDeletes(t *testing.T) {
	from, to, _ := linkedPair(t, AcceptConfig{Cluster: 1, Namespaces: []string{"orders"}})
	here, there := own(t, from), own(t, to)
	orders, users := client.WithNamespace("orders"), client.WithNamespace("users")
	for _, o := range []client.Option{orders, users} {
		if err := here.Put(t.Context(), ada, one, o); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the record is there", func() bool {
		_, err := there.Get(t.Context(), ada, orders)
		return err == nil
	})
	if err := here.Delete(t.Context(), ada, orders); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the record is deleted there", func() bool {
		_, err := there.Get(t.Context(), ada, orders)
		return errors.Is(err, client.ErrNotFound)
	})
	if _, err := there.Get(t.Context(), ada, users); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a namespace that is not accepted has come, too: %v", err)
	}
	eventually(t, "the link is current", func() bool {
		s := from.Status().Links[0]
		return s.State == linkUpToDate && s.Number == 2 && s.LagMS == 0
	})
}

func TestTheCredentialsOfALinkDoNothingElse(t *testing.T) {
	_, to, dir := linkedPair(t, AcceptConfig{Cluster: 1})
	creds, err := certs.Load(dir)
	if err != nil {
		t.Fatal(err)
	}
	c := connect(t, to, transport.QUIC, creds)
	for what, f := range reads {
		if err := f(t.Context(), c, client.WithNamespace("orders")); !errors.Is(err, client.ErrNotAllowed) {
			t.Errorf("%s: %v, want ErrNotAllowed", what, err)
		}
	}
	for what, f := range writes {
		if err := f(t.Context(), c, client.WithNamespace("orders")); !errors.Is(err, client.ErrNotAllowed) {
			t.Errorf("%s: %v, want ErrNotAllowed", what, err)
		}
	}
}

func TestALinkSaysWhyItIsRefused(t *testing.T) {
	from, _, _ := linkedPair(t, AcceptConfig{Cluster: 3})
	eventually(t, "the link is refused", func() bool {
		s := from.Status().Links[0]
		return s.State == linkRejected && strings.Contains(s.Why, "xdr-accept")
	})
}

func TestALinkIsCurrentWhenAllHasBeenCompared(t *testing.T) {
	from, _, _ := linkedPair(t, AcceptConfig{Cluster: 1})
	l := from.links.all[0]
	eventually(t, "the link is current", func() bool { return l.status().State == linkUpToDate })
	st := l.core.State()
	if s := l.describe(&st); s.State != linkUpToDate {
		t.Fatalf("%+v", s)
	}
	leaf := *l.creds.Certificate.Leaf
	leaf.NotAfter = time.Now().Add(time.Hour)
	soon := xdrShipper{node: l.node, nodeState: l.nodeState, cfg: l.cfg}
	soon.creds.Certificate = tls.Certificate{Leaf: &leaf}
	if s := soon.describe(&st); !strings.Contains(s.Why, "certs link") {
		t.Errorf("credentials that end in an hour: %q", s.Why)
	}
	st.Namespaces[0].PartitionsBehind, st.Namespaces[0].Lag = 1, time.Millisecond
	if s := l.describe(&st); s.State != linkBehind {
		t.Errorf("%s while a partition may lack changes", s.State)
	}
}

func TestALinkNamesNodesThatItDoesNotReach(t *testing.T) {
	from, to, _ := linkedPair(t, AcceptConfig{Cluster: 1})
	l := from.links.all[0]
	eventually(t, "the link is current", func() bool { return l.status().State == linkUpToDate })
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	l.Connect(map[cluster.NodeID]string{to.id: to.Addr(), 2: silent.LocalAddr().String()})
	if s := l.status(); s.State != linkBehind || !strings.Contains(s.Why, "unreachable") {
		t.Errorf("with a node that does not answer: %s, %q", s.State, s.Why)
	}
}

// TestALinkReadsARecordOnce fills a cluster from a device, with records of which three fit
// into a frame.
func TestALinkReadsARecordOnce(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	cfg := Config{Number: 1, DataDir: filepath.Join(dir, "data"),
		Namespaces: []NamespaceConfig{{Name: "orders", ReplicationFactor: 1, Devices: []string{filepath.Join(dir, "device") + ":128MiB"}}}}
	from := startAlone(t, filepath.Join(dir, "one"), cfg)
	const records = 400
	c := own(t, from)
	for i := range records {
		if err := c.Put(t.Context(), client.Key{Value: record.Int(int64(i))},
			[]record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 20_000))}},
			client.WithNamespace("orders")); err != nil {
			t.Fatal(err)
		}
	}
	if err := from.Close(); err != nil {
		t.Fatal(err)
	}
	_, to, creds := linkedPair(t, AcceptConfig{Cluster: 1, Namespaces: []string{"orders"}})
	cfg.Links = []LinkConfig{{Name: "two", Seeds: []string{to.Addr()}, Credentials: creds}}
	from = startAlone(t, filepath.Join(dir, "one"), cfg)
	eventually(t, "the other cluster is filled", func() bool { return to.Status().Namespaces[0].Records == records })
	if reads := from.Status().Devices[0].Load.Reads; reads > 3*records {
		t.Errorf("%d reads to ship %d records", reads, records)
	} else {
		t.Logf("%d reads to ship %d records", reads, records)
	}
}

func TestALinkLeavesAConnectionThatIsSilent(t *testing.T) {
	from, to, _ := linkedPair(t, AcceptConfig{Cluster: 1})
	l := from.links.all[0]
	present := func() *transport.Conn {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.conns[to.id]
	}
	eventually(t, "the link is current", func() bool { return l.status().State == linkUpToDate })
	first := present()
	eventually(t, "there is another connection", func() bool {
		lastReceived(first).Store(int64(l.node.monotonicNow().Add(-2 * linkSilenceTimeout)))
		c := present()
		return c != nil && c != first
	})
	eventually(t, "the link is current again", func() bool { return l.status().State == linkUpToDate })
}

// TestALinkOutlivesALateEnd tells the end of a connection after the next one has opened.
func TestALinkOutlivesALateEnd(t *testing.T) {
	from, to, _ := linkedPair(t, AcceptConfig{Cluster: 1})
	l := from.links.all[0]
	eventually(t, "the link is current", func() bool { return l.status().State == linkUpToDate })
	l.core.ConnOpened(to.id)
	l.core.ConnClosed(to.id)
	eventually(t, "the link is current again", func() bool { return l.status().State == linkUpToDate })
}

func TestLinksThatCannotWorkAreRefused(t *testing.T) {
	dir := t.TempDir()
	if _, err := certs.EnsureDevCredentials(dir, 1); err != nil {
		t.Fatal(err)
	}
	link := LinkConfig{Name: "a", Seeds: []string{"127.0.0.1:1"}}
	with := func(f func(l *LinkConfig)) []LinkConfig {
		l := link
		f(&l)
		return []LinkConfig{l}
	}
	for words, cfg := range map[string]Config{
		"require a cluster-number":                   {Links: []LinkConfig{link}},
		"a unique name":                              {Number: 1, Links: []LinkConfig{link, link}},
		"has no seeds":                               {Number: 1, Links: with(func(l *LinkConfig) { l.Seeds = nil })},
		"is not HOST:PORT":                           {Number: 1, Links: with(func(l *LinkConfig) { l.Seeds = []string{"a"} })},
		`no namespace "x"`:                           {Number: 1, Links: with(func(l *LinkConfig) { l.Namespaces = []string{"x"} })},
		"has no credentials":                         {Number: 1, Links: with(func(l *LinkConfig) { l.Seeds = []string{"10.88.0.1:4300"} })},
		"certs link":                                 {Number: 1, Links: with(func(l *LinkConfig) { l.Credentials = certs.DevClientDir(dir) })},
		"a different remote cluster":                 {Number: 1, Accepts: []AcceptConfig{{Cluster: 1}}},
		"would delete records in the remote cluster": {Number: 1, Links: []LinkConfig{link}, Namespaces: []NamespaceConfig{{Name: "c", EvictUsed: 50, MemoryLimit: 1 << 30}}},
		"cannot be shipped": {Number: 1, DataDir: dir,
			Links:      with(func(l *LinkConfig) { l.Namespaces = []string{"c"} }),
			Namespaces: []NamespaceConfig{{Name: "c", Strong: true}}},
		"must be 24h to 90d":                 {Namespaces: []NamespaceConfig{{Name: "c", KeepDeletes: time.Hour}}},
		"IDs must be below 8000000000000000": {Number: 1, Node: 1 << 63},
	} {
		says(t, words, cfg, words)
	}
}
