package main

import (
	"log/slog"
	"slices"

	"headroom/node/gateway"
	"headroom/node/record"
	"headroom/node/wire"
)

// stubNode stores no records and responds to every request with the same status.
type stubNode struct{ status wire.Status }

// Lookup implements gateway.Node.
func (n stubNode) Lookup(_ int, _ *record.Digest, dst []byte) (wire.Reply, []byte, bool) {
	return wire.Reply{Status: n.status, Generation: 1}, dst, true
}

// Submit implements gateway.Node.
func (n stubNode) Submit(_ wire.Kind, _ *wire.Request, c gateway.Caller, id uint64) {
	c.Replied(id, &wire.Reply{Status: n.status, Generation: 1})
}

// Scan implements gateway.Node.
func (stubNode) Scan(wire.Scan) *wire.ScanReply { return &wire.ScanReply{Done: true} }

// Cluster implements gateway.Node.
func (stubNode) Cluster() *gateway.Cluster {
	s := gateway.Namespace{Name: "test", PartitionBitmaps: make([][512]byte, 1)}
	for i := range s.PartitionBitmaps[0] {
		s.PartitionBitmaps[0][i] = 0xFF
	}
	return &gateway.Cluster{Node: "000000000000001", IsMember: true, Size: 1, Namespaces: []gateway.Namespace{s}}
}

// NamespaceStats implements gateway.Node.
func (stubNode) NamespaceStats(int) gateway.NamespaceStats { return gateway.NamespaceStats{} }

// Truncate implements gateway.Node.
func (stubNode) Truncate(int, string, int64) error { return nil }

// runControl writes to control.txt the specs that pass against either of two stub nodes: one that always
// responds OK, and one that always responds "not found".
func runControl(dir string) error {
	var list []string
	for _, status := range []wire.Status{wire.StatusOK, wire.StatusNotFound} {
		g, err := gateway.Start(gateway.Config{Listen: "127.0.0.1:0", Node: stubNode{status}, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			return err
		}
		passed, _, err := runSuite(dir, g.Addr().String(), "control")
		g.Close()
		if err != nil {
			return err
		}
		list = append(list, passed...)
	}
	slices.Sort(list)
	return writeList("control.txt", slices.Compact(list))
}
