package server

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// securedNode starts a node with certificates from dir, and with a data directory below it.
func securedNode(t *testing.T, dir string, id cluster.NodeID, seeds ...string) *Node {
	t.Helper()
	if _, err := certs.EnsureDev(dir, id); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), Config{Node: id, Listen: "127.0.0.1:0", HTTP: "off", Seeds: seeds,
		Credentials: filepath.Join(dir, id.String()), DataDir: filepath.Join(dir, "data", id.String())})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

// adminAs sends an admin command with a client's credentials.
func adminAs(t *testing.T, n *Node, cr certs.Credentials, command string) (o Outcome, err error) {
	t.Helper()
	d, err := transport.NewDialer(transport.DialerConfig{Credentials: cr})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := &adminConn{replies: make(chan []byte, 1)}
	if c.conn, err = d.Dial(ctx, n.Addr(), c); err == nil {
		err = c.call(ctx, command, &o)
	}
	return o, err
}

func TestRevocationsReachPresentAbsentAndFutureNodes(t *testing.T) {
	dir := t.TempDir()
	rejects := func(n *Node, want ...certs.Revocation) {
		t.Helper()
		waitUntil(t, n.id.String()+" has the list", func() bool { return slices.Equal(n.creds.Revocations(), want) })
	}
	order := func(n *Node, command, line string) {
		t.Helper()
		if o := n.revocation(command, line); o.Error != "" {
			t.Fatal(o.Error)
		}
	}
	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	ada, bob := limited(t, dir, "ada", false), limited(t, dir, "bob", false)
	order(n1, AdminRevoke, "client bob")
	rejects(n2, "client bob")

	n2.Close() // it misses a revocation and an undoing
	order(n1, AdminRevoke, "client ada")
	order(n1, AdminAllow, "client bob")
	n3 := securedNode(t, dir, 3, n1.Addr())
	rejects(n3, "client ada")
	if _, err := adminAs(t, n3, ada, AdminClock); err == nil {
		t.Error("the revoked client gets in through the new node")
	}

	n1.Close() // only node3's disk remains to tell node2
	n3.Close()
	n3 = securedNode(t, dir, 3)
	if got := n3.creds.Revocations(); !slices.Equal(got, []certs.Revocation{"client ada"}) {
		t.Errorf("after a restart alone, node3 rejects %v", got)
	}
	n2 = securedNode(t, dir, 2, n3.Addr())
	rejects(n2, "client ada")
	rejects(n3, "client ada")
	waitUntil(t, "node2 admits clients", n2.revocations.admitting.Load)
	if o, err := adminAs(t, n2, bob, adminMergeRevocations+" client eve"); err != nil || o.Error == "" || len(n2.creds.Revocations()) != 1 {
		t.Errorf("a client sends a list: %+v, %v; want it connected, and its list rejected", o, err)
	}
}

func TestNewConnectionsUseTheAuthoritiesOfARotation(t *testing.T) {
	dir, next := t.TempDir(), t.TempDir()
	n := securedNode(t, dir, 1)
	old := limited(t, dir, "old", false)
	ca := filepath.Join(next, "ca")
	if err := certs.RotateCA(filepath.Join(dir, "ca"), ca); err != nil {
		t.Fatal(err)
	}
	fresh := limited(t, next, "fresh", false)
	install := func(from string, files ...string) {
		t.Helper()
		for _, name := range files {
			b, err := os.ReadFile(filepath.Join(from, name))
			if err == nil {
				err = os.WriteFile(filepath.Join(dir, "node1", name), b, 0o600)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.creds.Renew(); err != nil {
			t.Fatal(err)
		}
	}
	accepts := func(when string, cr certs.Credentials, want bool) {
		t.Helper()
		if _, err := adminAs(t, n, cr, AdminClock); (err == nil) != want {
			t.Errorf("%s: %v connects with the error %v; want success %v", when, cr.Identity, err, want)
		}
	}
	old.Roots = fresh.Roots // step 1 on the client
	accepts("before", fresh, false)
	install(ca, "ca.crt")
	accepts("with both authorities", fresh, true)
	if err := certs.IssueNode(ca, filepath.Join(next, "node1"), 1, nil); err != nil {
		t.Fatal(err)
	}
	install(filepath.Join(next, "node1"), "node.crt", "node.key")
	accepts("with the new certificate", old, true)
	if _, err := certs.RetireCAs(ca); err != nil {
		t.Fatal(err)
	}
	install(ca, "ca.crt")
	accepts("afterwards", fresh, true)
	accepts("afterwards", old, false)
	if s := n.Status(); s.CertEndsS != n.creds.Present().Leaf.NotAfter.Unix() || s.CertEndsByCA {
		t.Errorf("status reports the expiry %d, by the authority %v", s.CertEndsS, s.CertEndsByCA)
	}
}
