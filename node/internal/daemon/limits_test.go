package daemon

import (
	"context"
	"errors"
	"path/filepath"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// patience bounds every wait; none is expected to come near it.
const patience = time.Minute

// guarded starts node id of a cluster with certificates in dir and the namespaces orders
// and users.
func guarded(t *testing.T, dir string, id cluster.NodeID, seeds ...string) *Node {
	t.Helper()
	if _, err := certs.EnsureDevCredentials(dir, id); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", HTTP: "off", Seeds: seeds, Credentials: filepath.Join(dir, id.String()),
		Namespaces: []NamespaceConfig{{Name: "orders", ReplicationFactor: 1}, {Name: "users", ReplicationFactor: 1}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

// limited makes the credentials of a client.
func limited(t *testing.T, dir, name string, readOnly bool, namespaces ...string) certs.Credentials {
	t.Helper()
	out := filepath.Join(t.TempDir(), name)
	l, err := certs.NewLimits(readOnly, namespaces)
	if err == nil {
		err = certs.IssueLimitedClient(filepath.Join(dir, "ca"), out, name, l)
	}
	if err != nil {
		t.Fatal(err)
	}
	c, err := certs.Load(out)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func connect(t *testing.T, n *Node, by transport.Protocol, cr certs.Credentials) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Identity: cr, Transport: by,
		Timeout: patience, DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func overBoth(t *testing.T, test func(*testing.T, transport.Protocol)) {
	for _, p := range []transport.Protocol{transport.QUIC, transport.TCP} {
		t.Run(string(p), func(t *testing.T) { test(t, p) })
	}
}

var (
	ada  = client.Key{Set: "s", Value: record.String("ada")}
	one  = []record.Bin{{Name: "v", Value: record.Int(1)}}
	look = []record.Op{{Kind: record.OpRead, Bin: "v"}}
	add  = []record.Op{{Kind: record.OpRead, Bin: "v"}, {Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}}
)

// reads and writes are all that a client can ask for.
var reads = map[string]func(context.Context, *client.Client, client.Option) error{
	"get": func(ctx context.Context, c *client.Client, o client.Option) error {
		_, err := c.Get(ctx, ada, o)
		return err
	},
	"get header": func(ctx context.Context, c *client.Client, o client.Option) error {
		_, err := c.GetHeader(ctx, ada, o)
		return err
	},
	"operate": func(ctx context.Context, c *client.Client, o client.Option) error {
		_, err := c.Operate(ctx, ada, look, o)
		return err
	},
	"batch get": func(ctx context.Context, c *client.Client, o client.Option) error {
		r, err := c.BatchGet(ctx, []client.Key{ada}, o)
		return errors.Join(err, r[0].Err)
	},
	"scan": func(ctx context.Context, c *client.Client, o client.Option) error {
		return c.Scan(ctx, "", func(client.Record) error { return nil }, o, client.WithPartitions(0, 9))
	},
}

var writes = map[string]func(context.Context, *client.Client, client.Option) error{
	"put": func(ctx context.Context, c *client.Client, o client.Option) error { return c.Put(ctx, ada, one, o) },
	"touch": func(ctx context.Context, c *client.Client, o client.Option) error {
		return c.Touch(ctx, ada, time.Hour, o)
	},
	"operate that adds": func(ctx context.Context, c *client.Client, o client.Option) error {
		_, err := c.Operate(ctx, ada, add, o)
		return err
	},
	"batch put": func(ctx context.Context, c *client.Client, o client.Option) error {
		r, err := c.BatchPut(ctx, []client.KeyBins{{Key: ada, Bins: one}}, o)
		return errors.Join(err, r[0].Err)
	},
	"delete": func(ctx context.Context, c *client.Client, o client.Option) error { return c.Delete(ctx, ada, o) },
}

func TestCredentialsAllowWhatTheySay(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "dev")
	n := guarded(t, dir, 1)
	full, err := certs.Load(certs.DevClientDir(dir))
	if err != nil {
		t.Fatal(err)
	}
	reader, clerk, guest := limited(t, dir, "reader", true), limited(t, dir, "clerk", false, "orders"), limited(t, dir, "guest", true, "orders")
	overBoth(t, func(t *testing.T, by transport.Protocol) {
		owner := connect(t, n, by, full)
		f := func(cr certs.Credentials, namespace string, mayRead, mayWrite bool) {
			t.Helper()
			c := connect(t, n, by, cr)
			check := func(list map[string]func(context.Context, *client.Client, client.Option) error, may bool) {
				t.Helper()
				for name, do := range list {
					if err := owner.Put(t.Context(), ada, one, client.WithNamespace(namespace)); err != nil {
						t.Fatal(err)
					}
					before := n.core.DeniedRequests()
					err := do(t.Context(), c, client.WithNamespace(namespace))
					if may && err != nil || !may && !errors.Is(err, client.ErrNotAllowed) {
						t.Errorf("%v: %s in %s: %v, allowed: %v", cr.Identity, name, namespace, err, may)
					}
					if counted := n.core.DeniedRequests() > before; counted == may {
						t.Errorf("%v: %s in %s: counted as refused: %v", cr.Identity, name, namespace, counted)
					}
					r, err := owner.Get(t.Context(), ada, client.WithNamespace(namespace))
					if v, _ := r.Bins.Get("v"); !may && (err != nil || v != record.Int(1) || r.Expiry != 0) {
						t.Errorf("%v: %s in %s changed the record: %v, %v", cr.Identity, name, namespace, r, err)
					}
				}
			}
			check(reads, mayRead)
			check(writes, mayWrite)
		}
		f(full, "orders", true, true)
		f(reader, "orders", true, false)
		f(reader, "users", true, false)
		f(clerk, "orders", true, true)
		f(clerk, "users", false, false)
		f(guest, "orders", true, false)
		f(guest, "users", false, false)
	})
}

// raw is a connection on which a test sends one frame at a time.
type raw struct {
	*transport.Conn
	answers chan wire.Reply
}

func (r raw) Opened(*transport.Conn)        {}
func (r raw) Drained(*transport.Conn)       {}
func (r raw) Closed(*transport.Conn, error) {}
func (r raw) Frames(_ *transport.Conn, h wire.Header, payload []byte) {
	var a wire.Reply
	if h.Kind == wire.KindReply && a.Parse(payload) == nil {
		r.answers <- a
	}
}

func TestLimitsHoldForRequestsThatAreForwarded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "dev")
	first := guarded(t, dir, 1)
	guarded(t, dir, 2, first.Addr())
	full, err := certs.Load(certs.DevClientDir(dir))
	if err != nil {
		t.Fatal(err)
	}
	q := wire.Request{Digest: mastered(t, connect(t, first, transport.QUIC, full), 2), DeadlineMS: uint32(patience.Milliseconds())}
	if q.Body, err = record.AppendBody(nil, "s", record.Value{}, one); err != nil {
		t.Fatal(err)
	}
	overBoth(t, func(t *testing.T, by transport.Protocol) {
		f := func(cr certs.Credentials, want wire.Status) {
			t.Helper()
			d, err := transport.NewDialer(transport.DialerConfig{Credentials: cr, Protocol: by})
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			r := raw{answers: make(chan wire.Reply, 1)}
			if r.Conn, err = d.Dial(t.Context(), first.Addr(), r); err != nil {
				t.Fatal(err)
			}
			_ = r.Append(func(b []byte) []byte { // a lost frame is a missing answer
				return appendFrame(b, wire.Header{Kind: wire.KindPut, Flags: wire.FlagForwarded, ID: 7}, &q)
			})
			select {
			case a := <-r.answers:
				if a.Status != want {
					t.Errorf("%v: put by way of another node: %v, want %v", cr.Identity, a.Status, want)
				}
			case <-time.After(patience):
				t.Errorf("%v: no answer", cr.Identity)
			}
		}
		f(full, wire.StatusOK)
		f(limited(t, dir, "reader", true), wire.StatusNotAllowed)
		f(limited(t, dir, "clerk", false, "users"), wire.StatusNotAllowed)
	})
}

// mastered waits until node masters a partition of the first namespace, and returns a
// digest in it.
func mastered(t *testing.T, c *client.Client, node cluster.NodeID) (d record.Digest) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(patience); time.Now().Before(end); <-tick.C {
		m := c.Map()
		for pid, i := range m.Namespaces[0].Masters {
			if int(i) < len(m.Members) && m.Members[i].Node == node {
				d[0], d[1] = byte(pid), byte(pid>>8)
				if d.Partition() != pid {
					t.Fatalf("digest of partition %d, want %d", d.Partition(), pid)
				}
				return d
			}
		}
	}
	t.Fatalf("%v masters nothing", node)
	return d
}
