package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"headroom/node/transport/certs"
)

// DialerConfig configures a Dialer. Credentials is required unless Insecure is set.
type DialerConfig struct {
	// Credentials authenticate this client. A node's credentials are accepted too.
	Credentials certs.Credentials
	// Insecure skips the verification of nodes.
	Insecure bool
	// PacketConn replaces the UDP socket; the Dialer closes it.
	PacketConn net.PacketConn
	// Protocol is the protocol to connect with. Empty means Auto, or QUIC with a PacketConn.
	Protocol Protocol
	// Loops, if not nil, may read the Dialer's connections together with those of other Dialers.
	Loops *SharedLoops
	// Log may be nil.
	Log *slog.Logger
}

// insecureClientName is the name of a client in insecure mode.
const insecureClientName = "insecure"

// Dialer opens client connections. All share one UDP socket; one socket for each
// connection was no faster (measured).
type Dialer struct{ *host }

// NewDialer opens the socket. Close the Dialer when done.
func NewDialer(cfg DialerConfig) (*Dialer, error) {
	var err error
	if cfg.Insecure {
		if cfg.Credentials, err = certs.NewInsecure(certs.Identity{Role: certs.RoleClient, Name: insecureClientName}); err != nil {
			return nil, err
		}
	}
	if cfg.Credentials.Identity.Role == 0 {
		return nil, errors.New("transport: a client needs credentials: create them with `headroom-node certs client`, and pass their directory with --credentials")
	}

	pc := cfg.PacketConn
	if pc == nil {
		if pc, err = OpenUDP(":0"); err != nil {
			return nil, fmt.Errorf("open a UDP socket: %w", err)
		}
	}

	log := cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	h := newHost(cfg.Credentials, []net.PacketConn{pc}, log, DefaultMaxPending)
	h.protocol = effectiveProtocol(cfg.PacketConn, cfg.Protocol)
	h.countsFrames = true
	if cfg.Loops != nil {
		h.loops = &cfg.Loops.loops
		h.loopHandler = sharedLoopHandler{cfg.Loops}
	}
	h.watcherWake = make(chan struct{}, 1)
	h.spawn(h.closeStalledLoop)
	h.spawn(func() { h.runWatcher(nil) })
	return &Dialer{host: h}, nil
}

// Dial opens a client connection to the node at addr ("host:port"), whose
// frames go to hd. See Endpoint.Dial; Conn.Peer says which node it is.
func (d *Dialer) Dial(ctx context.Context, addr string, hd Handler) (*Conn, error) {
	return d.dial(ctx, addr, connPurpose{class: ClassClient}, 0, hd)
}

// Stats returns the live counters.
func (d *Dialer) Stats() *Stats { return &d.stats }

// Close closes all connections and returns when no goroutine of the Dialer is
// left. Never call it from a Handler.
func (d *Dialer) Close() error { return d.close(func() {}) }
