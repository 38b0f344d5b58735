package daemon

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/transport/certs"
)

// twoDoors starts a node and connects a client of each protocol.
func twoDoors(t *testing.T, change func(*Config)) (*Node, *client.Client, *as.Client) {
	t.Helper()
	cfg := Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, ClientProtocol: "127.0.0.1:0"}
	if change != nil {
		change(&cfg)
	}
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	own, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: patience, DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { own.Close() })
	a := n.gateways.aerospike.Addr()
	other, err := as.NewClient(a.IP.String(), a.Port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(other.Close)
	patient(other)
	return n, own, other
}

// patient gives each operation of c more than the second that it has, which a busy machine
// may need.
func patient(c *as.Client) {
	for _, p := range []*as.BasePolicy{c.DefaultPolicy, &c.DefaultWritePolicy.BasePolicy, &c.DefaultBatchPolicy.BasePolicy} {
		p.TotalTimeout, p.SocketTimeout = patience, patience
	}
	c.DefaultInfoPolicy.Timeout = patience
}

func TestWhatOneProtocolWritesTheOtherReads(t *testing.T) {
	onEachEngine(t, testWhatOneProtocolWritesTheOtherReads)
}

func testWhatOneProtocolWritesTheOtherReads(t *testing.T, e *engine) {
	own, other := e.own, e.other
	ctx := t.Context()
	theirs, err := as.NewKey("default", "users", "ada")
	if err != nil {
		t.Fatal(err)
	}
	ours := client.Key{Set: "users", Value: record.String("ada")}
	policy := as.NewWritePolicy(0, 1000)
	policy.TotalTimeout = patience
	policy.SendKey = true
	bins := as.BinMap{"i": 42, "f": 1.5, "s": "text", "b": []byte{1, 2}, "t": true, "l": []any{1, "two"}}
	if err := other.Put(policy, theirs, bins); err != nil {
		t.Fatal(err)
	}
	e.flush(t)
	r, gerr := own.Get(ctx, ours)
	if gerr != nil {
		t.Fatal(gerr)
	}
	var got []string
	for b := range r.Bins.All() {
		got = append(got, b.Name+"="+b.Value.String())
	}
	if want := `b=0x0102 f=1.5 i=42 l=list 0x9201a40374776f s="text" t=true`; strings.Join(got, " ") != want {
		t.Errorf("bins = %s, want %s", strings.Join(got, " "), want)
	}
	if left := int64(r.Expiry) - time.Now().Unix(); r.Generation != 1 || left < 940 || left > 1001 {
		t.Errorf("generation %d, expires in %d s, want 1 and 1000", r.Generation, left)
	}
	if err := own.Put(ctx, ours,
		[]record.Bin{{Name: "i", Value: record.Int(7)}, {Name: "t", Value: record.Bool(false)}},
		client.WithTTL(time.Hour)); err != nil {
		t.Fatal(err)
	}
	e.flush(t)
	rec, aerr := other.Get(nil, theirs)
	if aerr != nil {
		t.Fatal(aerr)
	}
	sameBins := maps.EqualFunc(rec.Bins, as.BinMap{"i": 7, "t": false}, func(a, b any) bool { return a == b })
	if !sameBins || rec.Generation != 2 || rec.Expiration < 3540 || rec.Expiration > 3601 {
		t.Errorf("record = %v, generation %d, expires in %d s", rec.Bins, rec.Generation, rec.Expiration)
	}
}

func TestConditionsOfTheOtherProtocolHold(t *testing.T) {
	onEachEngine(t, testConditionsOfTheOtherProtocolHold)
}

func testConditionsOfTheOtherProtocolHold(t *testing.T, e *engine) {
	other := e.other
	key, _ := as.NewKey("default", "", 1)
	put := func(want types.ResultCode, change func(*as.WritePolicy)) {
		t.Helper()
		p := as.NewWritePolicy(0, 0)
		change(p)
		p.TotalTimeout = patience
		e.flush(t)
		err := other.PutBins(p, key, as.NewBin("a", 1))
		if want == types.OK && err != nil || want != types.OK && (err == nil || !err.Matches(want)) {
			t.Errorf("put ends with %v, want %v", err, want)
		}
	}
	action := func(a as.RecordExistsAction) func(*as.WritePolicy) {
		return func(p *as.WritePolicy) { p.RecordExistsAction = a }
	}
	generation := func(how as.GenerationPolicy, g uint32) func(*as.WritePolicy) {
		return func(p *as.WritePolicy) { p.GenerationPolicy, p.Generation = how, g }
	}
	put(types.KEY_NOT_FOUND_ERROR, action(as.UPDATE_ONLY))
	put(types.KEY_NOT_FOUND_ERROR, action(as.REPLACE_ONLY))
	put(types.OK, action(as.CREATE_ONLY)) // generation 1
	put(types.KEY_EXISTS_ERROR, action(as.CREATE_ONLY))
	put(types.OK, action(as.REPLACE)) // 2
	put(types.GENERATION_ERROR, generation(as.EXPECT_GEN_EQUAL, 1))
	put(types.OK, generation(as.EXPECT_GEN_EQUAL, 2)) // 3
	put(types.GENERATION_ERROR, generation(as.EXPECT_GEN_GT, 3))
	put(types.OK, generation(as.EXPECT_GEN_GT, 4)) // 4
	// Removing the last bin removes the record.
	if err := other.PutBins(nil, key, as.NewBin("a", nil)); err != nil {
		t.Error(err)
	}
	if there, err := other.Exists(nil, key); there || err != nil {
		t.Errorf("a record without bins is there: %v, %v", there, err)
	}
	if _, err := other.Operate(nil, key, as.ListAppendOp("l", 1)); err == nil || !err.Matches(types.UNSUPPORTED_FEATURE) {
		t.Errorf("an operation inside a list ends with %v, want unsupported", err)
	}
}

func TestAScanGoesOnWhereItStopped(t *testing.T) {
	testmark.Slow(t)
	onEachEngine(t, testAScanGoesOnWhereItStopped)
}

func testAScanGoesOnWhereItStopped(t *testing.T, e *engine) {
	own, other := e.own, e.other
	const records = 3000
	for i := range int64(records) {
		if err := own.Put(t.Context(), client.Key{Set: "s", Value: record.Int(i)},
			[]record.Bin{{Name: "i", Value: record.Int(i)}}); err != nil {
			t.Fatal(err)
		}
	}
	e.flush(t)
	seen, pages := map[int]bool{}, 0
	policy, filter := as.NewScanPolicy(), as.NewPartitionFilterAll()
	policy.MaxRecords = 700
	for ; !filter.IsDone() && pages < 20; pages++ {
		set, err := other.ScanPartitions(policy, filter, "default", "s")
		if err != nil {
			t.Fatal(err)
		}
		for r := range set.Results() {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
			i := r.Record.Bins["i"].(int)
			if seen[i] {
				t.Errorf("record %d comes twice", i)
			}
			seen[i] = true
		}
	}
	if len(seen) != records || pages < 5 {
		t.Errorf("%d records on %d pages, want %d on 5", len(seen), pages, records)
	}
	if err := other.Truncate(nil, "default", "s", nil); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the set is truncated", func() bool {
		_, err := own.Get(t.Context(), client.Key{Set: "s", Value: record.Int(records - 1)})
		return errors.Is(err, client.ErrNotFound)
	})
}

func TestTheOtherProtocolWantsALogin(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	users := filepath.Join(dir, "users")
	if err := os.WriteFile(users, []byte("ada:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir, ClientProtocol: "127.0.0.1:0", ClientProtocolUsers: users})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	awaitServing(t, n)
	login := func(user, password string) error {
		p := as.NewClientPolicy()
		p.User, p.Password, p.Timeout, p.LoginTimeout = user, password, time.Minute, time.Minute // both sides hash the password
		c, err := as.NewClientWithPolicy(p, "127.0.0.1", n.gateways.aerospike.Addr().Port)
		if err != nil {
			return err
		}
		defer c.Close()
		patient(c)
		key, _ := as.NewKey("default", "", 1)
		if err := c.PutBins(nil, key, as.NewBin("a", 1)); err != nil {
			return err
		}
		return nil
	}
	if err := login("ada", "secret"); err != nil {
		t.Errorf("the right password: %v", err)
	}
	if login("ada", "wrong") == nil || login("eve", "secret") == nil {
		t.Error("somebody got in without the right password")
	}
	if err := login("", ""); !errors.Is(err, as.ErrNotAuthenticated) {
		t.Errorf("a client without a user is told %v, want that it must log in", err)
	}
	if got := exchange(t, n, "\x02\x01\x00\x00\x00\x00\x00\x05node\n"); got != "\x02\x01\x00\x00\x00\x00\x00\x1bERROR:80:not authenticated\n" {
		t.Errorf("a stranger who asks is told %q", got)
	}
	if got := exchange(t, n, "\x02\x03\x00\x00\x00\x10\x00\x00"); got != "" {
		t.Errorf("a stranger who announces a megabyte is answered with %q, want an end", got)
	}
}

func TestTheOtherProtocolSpeaksTLS(t *testing.T) {
	dir := t.TempDir()
	ca, own := filepath.Join(dir, "ca"), filepath.Join(dir, "own")
	if err := errors.Join(certs.InitCA(ca), certs.IssueNode(ca, own, 1, []string{"127.0.0.1"})); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", HTTP: "off", Credentials: own, ClientProtocol: "127.0.0.1:0", ClientProtocolTLS: "true"})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	awaitServing(t, n)
	pem, err := os.ReadFile(filepath.Join(own, "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	p := as.NewClientPolicy()
	p.TlsConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	p.TlsConfig.RootCAs.AppendCertsFromPEM(pem)
	host := as.NewHost("127.0.0.1", n.gateways.aerospike.Addr().Port)
	host.TLSName = "127.0.0.1"
	c, aerr := as.NewClientWithPolicyAndHost(p, host)
	if aerr != nil {
		t.Fatal(aerr)
	}
	defer c.Close()
	patient(c)
	key, _ := as.NewKey("default", "", 1)
	large := make([]byte, 900_000)
	if err := c.PutBins(nil, key, as.NewBin("a", large)); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Get(nil, key); err != nil || len(r.Bins["a"].([]byte)) != len(large) {
		t.Errorf("get = %v", err)
	}
}

// A client keeps its first partition map for a second, and its operations fail meanwhile if that map is empty.
func TestAStartingNodeIsAMemberOnlyWithItsPartitions(t *testing.T) {
	n, err := Start(t.Context(), Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()

	// The loop does not sleep, because the node installs a view within milliseconds.
	c := (*gatewayNode)(&n.environment).Cluster()
	for deadline := time.Now().Add(patience); !c.IsMember && time.Now().Before(deadline); runtime.Gosched() {
		c = (*gatewayNode)(&n.environment).Cluster()
	}

	masters := c.Namespaces[0].PartitionBitmaps[0][:]
	if full := bytes.Count(masters, []byte{0xff}); !c.IsMember || full != len(masters) {
		t.Errorf("member %v, with %d of the %d bytes of the masters' bitmap set; want a member with all", c.IsMember, full, len(masters))
	}
}

// awaitServing waits until the node is a cluster of its own.
func awaitServing(t *testing.T, n *Node) {
	t.Helper()
	eventually(t, "the node serves", func() bool { return n.Status().State == "serving" })
}

// exchange sends a message and returns the one that comes back, or nothing if the node
// ends the connection instead.
func exchange(t *testing.T, n *Node, message string) string {
	t.Helper()
	c, err := net.Dial("tcp", n.GatewayAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, message)
	c.SetReadDeadline(time.Now().Add(patience))
	head := make([]byte, 8)
	if _, err := io.ReadFull(c, head); errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return ""
	} else if err != nil {
		t.Fatalf("%q is not answered: %v", message, err)
	}
	body := make([]byte, binary.BigEndian.Uint64(head)&(1<<48-1))
	if _, err := io.ReadFull(c, body); err != nil {
		t.Fatalf("the answer to %q ends early: %v", message, err)
	}
	return string(head) + string(body)
}

func TestAGatewayBeyondLoopbackWantsGuards(t *testing.T) {
	f := func(want string, change func(*Config)) {
		t.Helper()
		c := Config{ClientProtocol: "0.0.0.0:3000", Credentials: "x"}
		change(&c)
		c = c.withDefaults()
		if err := c.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Validate() = %v, want %q", err, want)
		}
	}
	f("client-protocol-tls: true, or false", func(*Config) {})
	f("client-protocol-users: FILE", func(c *Config) { c.ClientProtocolTLS = "false" })
	f("client-protocol-users: FILE", func(c *Config) { c.ClientProtocolTLS = "true" })
	f("has no certificate", func(c *Config) { c.ClientProtocolTLS, c.Insecure = "true", true })
	f("require client-protocol", func(c *Config) { c.ClientProtocol, c.ClientProtocolTLS = "", "true" })
}

func TestBadMessagesEndTheirConnectionOnly(t *testing.T) {
	n, _, other := twoDoors(t, nil)
	for _, bad := range []string{"GET / HTTP/1.1\r\n\r\n", "\x02\x03\xff\xff\xff\xff\xff\xff", "\x02\x03\x00\x00\x00\x00\x00\x03abc", "\x02\x04\x00\x00\x00\x00\x00\x09abcdefghi"} {
		c, err := net.Dial("tcp", n.GatewayAddr())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(c, bad)
		c.SetReadDeadline(time.Now().Add(patience))
		if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
			t.Errorf("%q is answered with %q, %v, want an end", bad, b, err)
		}
		c.Close()
	}
	if s := n.Status().ClientProtocol; s.Malformed != 4 {
		t.Errorf("%d malformed messages counted, want 4", s.Malformed)
	}
	key, _ := as.NewKey("default", "", 1)
	if err := other.PutBins(nil, key, as.NewBin("a", 1)); err != nil {
		t.Error(err)
	}
}

// A node that closes must not wait for its clients.
func TestClosingEndsConnections(t *testing.T) {
	n, _, _ := twoDoors(t, nil)
	c, err := net.Dial("tcp", n.GatewayAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	done := make(chan struct{})
	go func() { n.Close(); close(done) }()
	select {
	case <-done:
	case <-time.After(patience):
		t.Fatalf("still closing after %v", patience)
	}
}

func TestTheOtherProtocolOnAStrongNamespace(t *testing.T) {
	n, own, other := twoDoors(t, func(c *Config) {
		c.DataDir, c.Namespaces = t.TempDir(), []NamespaceConfig{{Name: "default", Strong: true}}
	})
	key, _ := as.NewKey("default", "users", 7)
	if err := own.Put(t.Context(), client.Key{Set: "users", Value: record.Int(7)},
		[]record.Bin{{Name: "a", Value: record.Int(1)}}); err != nil { // waits until the namespace is open
		t.Fatal(err)
	}
	// The client looks for new masters once a second.
	for before := time.Now(); time.Since(before) < patience; time.Sleep(50 * time.Millisecond) {
		if _, err := other.Get(nil, key); err == nil {
			break
		}
	}
	if err := other.Add(nil, key, as.BinMap{"a": 2}); err != nil {
		t.Fatal(err)
	}
	if r, err := other.Get(nil, key); err != nil || r.Bins["a"] != 3 {
		t.Errorf("get: %v, %v", r, err)
	}
	if list, err := other.BatchGet(nil, []*as.Key{key}); err != nil || list[0] == nil || list[0].Bins["a"] != 3 {
		t.Errorf("batch: %v, %v", list, err)
	}
	d, err := record.NewDigest("users", record.Int(7))
	if err != nil {
		t.Fatal(err)
	}
	if _, _, ok := (*gatewayNode)(&n.environment).Lookup(0, &d, nil); !ok {
		t.Error("a read waits for a confirmation, although the node is its own majority")
	}
	if there, err := other.Delete(nil, key); err != nil || !there {
		t.Errorf("delete: %v, %v", there, err)
	}
	node := other.GetNodes()[0]
	info, aerr := node.RequestInfo(other.DefaultInfoPolicy, "namespace/default")
	if aerr != nil || !strings.Contains(info["namespace/default"], "strong-consistency=true") {
		t.Errorf("info: %v, %v", info, aerr)
	}
}
