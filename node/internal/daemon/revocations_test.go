package daemon

import (
	"context"
	"headroom/node/status"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/adminconn"
	"headroom/node/cluster"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// securedNode starts a node with certificates from dir, and with a data directory below it.
func securedNode(t *testing.T, dir string, id cluster.NodeID, seeds ...string) *Node {
	t.Helper()
	if _, err := certs.EnsureDevCredentials(dir, id); err != nil {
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
	c, err := adminconn.Dial(ctx, d, n.Addr())
	if err == nil {
		err = c.Call(ctx, command, &o)
	}
	return o, err
}

func TestRevocationsReachPresentAbsentAndFutureNodes(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	rejects := func(n *Node, want ...certs.Revocation) {
		t.Helper()
		waitUntil(t, n.id.String()+" has the list", func() bool { return slices.Equal(n.certs.creds.Revocations(), want) })
	}
	order := func(n *Node, command, line string) {
		t.Helper()
		if o := n.revocations.changeRevocation(command, line); o.Error != "" {
			t.Fatal(o.Error)
		}
	}
	// Revocations pass only within a cluster, and two nodes are in one when both have stored its ID.
	joined := func(a, b *Node) {
		t.Helper()
		waitUntil(t, "one cluster", func() bool {
			x, y := a.Status(), b.Status()
			return len(x.Members) == 2 && x.ViewKey == y.ViewKey && x.Redundant && y.Redundant
		})
	}
	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	joined(n1, n2)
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

	joined(n1, n3)
	n1.Close() // only node3's disk remains to tell node2
	n3.Close()
	n3 = securedNode(t, dir, 3)
	if got := n3.certs.creds.Revocations(); !slices.Equal(got, []certs.Revocation{"client ada"}) {
		t.Errorf("after a restart alone, node3 rejects %v", got)
	}
	n2 = securedNode(t, dir, 2, n3.Addr())
	rejects(n2, "client ada")
	rejects(n3, "client ada")
	waitUntil(t, "node2 admits clients", n2.revocations.admitsClients.Load)
	if o, err := adminAs(t, n2, bob, adminMergeRevocations+" client eve"); err != nil || o.Error == "" || len(n2.certs.creds.Revocations()) != 1 {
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
		if _, err := n.certs.creds.Renew(); err != nil {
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
	if s := n.Status(); s.CertEndsS != n.certs.creds.Present().Leaf.NotAfter.Unix() || s.CertEndsByCA {
		t.Errorf("status reports the expiry %d, by the authority %v", s.CertEndsS, s.CertEndsByCA)
	}
}

func TestARevokedNodeStaysOutOfService(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	serial := "serial " + n2.certs.creds.Present().Leaf.SerialNumber.Text(16)
	order := func(n *Node, command string) {
		t.Helper()
		if o := n.revocations.changeRevocation(command, serial); o.Error != "" {
			t.Fatal(o.Error)
		}
	}
	serves := func(n *Node, members int) bool {
		return n.ready.state() == "serving" && len(n.View().Members) == members
	}
	together := func(when string) {
		t.Helper()
		waitUntil(t, when+", both nodes serve together", func() bool { return serves(n1, 2) && serves(n2, 2) })
	}
	apart := func(when string) {
		t.Helper()
		waitUntil(t, when+", only node1 serves", func() bool {
			now := n2.core.Now()
			return serves(n1, 1) && now.LeaseExpiry <= now.Mono && n2.Status().State == "revoked" &&
				strings.Contains(n2.ready.whyNotReady(checkServing), serial)
		})
	}
	together("at first")
	order(n1, AdminRevoke)
	apart("after the revocation")
	waitUntil(t, "node1 reports node2 to diagnose", func() bool {
		return slices.ContainsFunc(n1.vitals().Links, func(l status.VitalsLink) bool { return l.From == "node2" && l.Withdrawn })
	})
	waitUntil(t, "node2 counts the link to node1 as broken, and node1 as live", func() bool {
		heard := n2.core.PeerSnapshot()
		return heard != nil && len(heard.Peers) == 0 && !n2.revocations.includesAllLiveNodes(heard)
	})
	order(n1, AdminAllow)
	together("after the undoing")

	n2.Close()
	order(n1, AdminRevoke)
	n2 = securedNode(t, dir, 2, n1.Addr())
	apart("after a revocation that node2 missed")
	order(n2, AdminAllow)
	apart("after node2 alone has undone it")
	if !slices.Contains(n1.certs.creds.Revocations(), certs.Revocation(serial)) {
		t.Error("a revoked node has undone its own revocation")
	}

	fresh := filepath.Join(t.TempDir(), "node2")
	if err := certs.IssueNode(filepath.Join(dir, "ca"), fresh, 2, nil); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"node.crt", "node.key"} {
		if err := os.Rename(filepath.Join(fresh, name), filepath.Join(dir, "node2", name)); err != nil {
			t.Fatal(err)
		}
	}
	together("with a new certificate")
}

func TestANodeReportsAnInvalidRevocationAndItsOwnExpiry(t *testing.T) {
	dir := t.TempDir()
	n := securedNode(t, dir, 1)
	if err := os.WriteFile(filepath.Join(dir, "node1", "revoked"), []byte("clinet bob\nclient eve\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	signal(n.revocations.wake)
	waitUntil(t, "status names the line", func() bool { return strings.Contains(n.Status().RevocationError, "clinet bob") })
	o := n.revocations.changeRevocation(AdminRevoke, "client ada")
	if o.Error != "" || !slices.Equal(n.certs.creds.Revocations(), []certs.Revocation{"client ada", "client eve"}) {
		t.Errorf("%+v, and the revocations %v", o, n.certs.creds.Revocations())
	}
	ends := n.certs.creds.Expiry().At
	before, after := n.certs.expiryProblem(ends), n.certs.expiryProblem(ends.Add(time.Second))
	if before != "" || !strings.Contains(after, "expired on") {
		t.Errorf("the problem is %q before the expiry, and %q after it", before, after)
	}
}
