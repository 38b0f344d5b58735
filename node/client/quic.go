package client

import (
	"context"
	"fmt"

	"headroom/node/cluster"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// transportDialer opens links over TCP or QUIC, with package transport.
type transportDialer struct{ dialer *transport.Dialer }

func newTransportDialer(ctx context.Context, cfg *Config) (dialer, error) {
	tc := transport.DialerConfig{Insecure: cfg.Insecure, Credentials: cfg.Identity, PacketConn: cfg.PacketConn, Protocol: cfg.Transport}
	tc.Loops = transport.SharedLoopsFrom(ctx)
	if !cfg.Insecure && cfg.Identity.Roots == nil && cfg.Credentials != "" {
		var err error
		if tc.Credentials, err = certs.Load(cfg.Credentials); err != nil {
			return nil, err
		}
	}
	d, err := transport.NewDialer(tc)
	if err != nil {
		return nil, err
	}
	return transportDialer{d}, nil
}

func (d transportDialer) dial(ctx context.Context, addr string, node cluster.NodeID, in receiver) (link, cluster.NodeID, error) {
	conn, err := d.dialer.Dial(ctx, addr, handler{in})
	if err != nil {
		return nil, 0, err
	}
	peer := conn.Peer().Node
	if node != 0 && peer != node {
		err := fmt.Errorf("%w: found %v at %s, but the partition map lists %v there", transport.ErrPeerRejected, peer, addr, node)
		conn.Close(err)
		return nil, 0, err
	}
	return conn, peer, nil
}

func (d transportDialer) awaitReplacement(ctx context.Context, l link, in receiver) link {
	select {
	case overTCP := <-d.dialer.ReplaceWithTCP(l.(*transport.Conn), handler{in}):
		return overTCP
	case <-l.Done():
	case <-ctx.Done():
	}
	return nil
}

func (d transportDialer) close() error { return d.dialer.Close() }

// handler gives the frames of one connection to its receiver.
type handler struct{ receiver receiver }

func (h handler) Opened(*transport.Conn) {}
func (h handler) Frames(_ *transport.Conn, head wire.Header, payload []byte) {
	h.receiver.handleFrame(head, payload)
}
func (h handler) Drained(*transport.Conn)       { h.receiver.handleDrained() }
func (h handler) Closed(*transport.Conn, error) {}
