package daemon

import (
	"path/filepath"
	"testing"
	"time"

	"headroom/node/transport"
	"headroom/node/transport/certs"
)

func TestRevokedCredentialsAreShutOut(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "dev")
	n := guarded(t, dir, 1)
	overBoth(t, func(t *testing.T, by transport.Protocol) {
		eve, bob := limited(t, dir, "eve-"+string(by), false), limited(t, dir, "bob-"+string(by), true)
		serial, err := certs.SerialRevocation(bob.Certificate.Leaf.SerialNumber.Text(16))
		if err != nil {
			t.Fatal(err)
		}
		name, err := certs.ClientRevocation(eve.Identity.Name)
		if err != nil {
			t.Fatal(err)
		}
		stays := dialRaw(t, n, by, limited(t, dir, "bob-"+string(by), true)) // another certificate of the same name
		f := func(cr certs.Credentials, r certs.Revocation) {
			t.Helper()
			c := dialRaw(t, n, by, cr)
			if err := certs.Revoke(filepath.Join(dir, "node1"), r); err != nil {
				t.Fatal(err)
			}
			if err := n.revocations.enforceRevocations(); err != nil {
				t.Fatal(err)
			}
			select {
			case <-c.Done():
			case <-time.After(patience):
				t.Errorf("the connection of %v stays open", cr.Identity)
			}
			d, err := transport.NewDialer(transport.DialerConfig{Credentials: cr, Protocol: by})
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			if _, err := d.Dial(t.Context(), n.Addr(), raw{}); err == nil {
				t.Errorf("%v may connect again", cr.Identity)
			}
			if who := n.net.endpoint.Stats().Revoked.Swap(nil); who == nil || *who != cr.Identity {
				t.Errorf("%v was refused, and the node tells of %v", cr.Identity, who)
			}
		}
		f(eve, name)
		f(bob, serial)
		if err := stays.Err(); err != nil {
			t.Errorf("a connection with other credentials ended: %v", err)
		}
	})
}

func dialRaw(t *testing.T, n *Node, by transport.Protocol, cr certs.Credentials) *transport.Conn {
	t.Helper()
	d, err := transport.NewDialer(transport.DialerConfig{Credentials: cr, Protocol: by})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	c, err := d.Dial(t.Context(), n.Addr(), raw{})
	if err != nil {
		t.Fatal(err)
	}
	return c
}
