package daemon

import (
	"log/slog"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/wire"
)

// A node that comes back is asked for its word before its endpoint is there.
func TestADatagramFrameThatComesTooEarlyIsDropped(t *testing.T) {
	n := newNode(Config{})
	n.log = slog.New(slog.DiscardHandler)
	n.core = member.New(member.Config{Node: 1, Inc: 1, Host: &n.host, Rand: newRand, Log: n.log})
	n.net.receiveDatagram(2, appendFrame(nil, wire.Header{Kind: wire.KindConfirm, ID: 1 << 8}, someView{}))
	if bad := n.net.badHeartbeats.Load(); bad != 0 {
		t.Errorf("%d frames were bad, want none", bad)
	}
}

// someView is the key of some View.
type someView struct{}

func (someView) Append(b []byte) []byte {
	return wire.AppendViewKey(b, cluster.ViewKey{Counter: 3, Proposer: 2, Inc: 1})
}
