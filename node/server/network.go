package server

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"headroom/node/transport"
)

// StatusNetwork describes the node's socket and network interface. The counters are cumulative.
// Unknown values are zero.
type StatusNetwork struct {
	Interface     string `json:"interface"`      // such as "lo" or "eth0"; empty if unknown
	BitsPerS      int64  `json:"bits_per_s"`     // link speed; 0 for loopback, for virtual links, or if unknown
	SentBytes     uint64 `json:"sent_bytes"`     // sent by the whole interface
	ReceivedBytes uint64 `json:"received_bytes"` // received by the whole interface
	Dropped       uint64 `json:"dropped"`        // datagrams dropped because the receive buffer was full
	ReceiveUsed   int64  `json:"receive_used"`   // bytes currently in the receive buffer
	ReceiveBuffer int64  `json:"receive_buffer"` // size of the receive buffer in bytes
	SendUsed      int64  `json:"send_used"`      // bytes currently in the send buffer
	SendBuffer    int64  `json:"send_buffer"`    // bytes
	Refused       uint64 `json:"sends_refused"`  // sends rejected because a peer's queue was full
	// The traffic of this node's own connections to clients and peers, with packet headers.
	OwnSentBytes     uint64 `json:"own_sent_bytes"`
	OwnReceivedBytes uint64 `json:"own_received_bytes"`
	// RejectedConns counts the connections beyond the limit on clients or on open files.
	RejectedConns uint64 `json:"connections_rejected"`
	// ExhaustedFileLimit is the limit on open files if it has caused a rejection in the last minute.
	ExhaustedFileLimit uint64 `json:"exhausted_file_limit,omitempty"`
}

// StatusHang summarizes the hung connections of one class with one peer.
type StatusHang struct {
	Peer  string  `json:"peer"`  // a node, "clients", or "link NAME" for an XDR link
	Addr  string  `json:"addr"`  // remote address of the last hung connection
	Class string  `json:"class"` // control, replication, bulk or client
	Count int     `json:"count"`
	AgoS  float64 `json:"ago_s"` // seconds since the last connection was closed
}

// link is the interface of the node's port, found once at the start.
type link struct {
	name     string
	bitsPerS int64
}

// netDir is where Linux describes network interfaces.
const netDir = "/sys/class/net"

// findLink returns the interface that has the IP address of host:port, or the zero value.
func findLink(addr string) link {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return link{}
	}
	ip := net.ParseIP(host)
	list, err := net.Interfaces()
	if err != nil || ip == nil {
		return link{}
	}
	for _, i := range list {
		own, _ := i.Addrs() // an interface that has disappeared has no addresses
		for _, a := range own {
			n, ok := a.(*net.IPNet)
			if ok && (n.IP.Equal(ip) || ip.IsLoopback() && n.IP.IsLoopback()) {
				return link{i.Name, linkSpeed(netDir, i.Name)}
			}
		}
	}
	return link{}
}

// madeUp lists the drivers of virtual interfaces. They report a nominal speed that is unrelated
// to the hardware.
var madeUp = []string{"virtio_net", "vmxnet3", "xen_netfront", "vif", "hv_netvsc", "e1000", "8139cp", "ena", "gve"}

// maxStacked limits the depth of stacked interfaces. A VLAN on a bond of cards has depth three.
const maxStacked = 8

// linkSpeed returns the bits per second of a link that has a network card, else 0.
// A veth pair reports 10 Gbit/s and a tunnel 10 Mbit/s, but neither has a speed.
// dir is netDir, or another one in tests.
func linkSpeed(dir, name string) int64 {
	if !hasCard(dir, name, maxStacked) {
		return 0
	}
	return max(0, figure(dir, name, "speed")) * 1e6
}

// hasCard reports whether an interface is a network card, or is built only on cards, like a bond
// or a VLAN.
func hasCard(dir, name string, depth int) bool {
	if driver, err := filepath.EvalSymlinks(filepath.Join(dir, name, "device", "driver")); err == nil {
		return !slices.Contains(madeUp, filepath.Base(driver))
	}
	below, _ := filepath.Glob(filepath.Join(dir, name, "lower_*")) // fails for a malformed pattern only
	for _, l := range below {
		if depth == 0 || !hasCard(dir, strings.TrimPrefix(filepath.Base(l), "lower_"), depth-1) {
			return false
		}
	}
	return len(below) > 0
}

// figure reads a numeric attribute of an interface. It returns 0 if there is none.
func figure(dir, name, file string) int64 {
	text, err := os.ReadFile(filepath.Join(dir, name, file))
	if err != nil {
		return 0
	}
	v, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return v
}

func (n *Node) statusNetwork() StatusNetwork {
	s := StatusNetwork{Interface: n.link.name, BitsPerS: n.link.bitsPerS, Refused: n.ep.Stats().Backpressure.Load()}
	if s.Interface != "" {
		s.SentBytes = uint64(figure(netDir, s.Interface, "statistics/tx_bytes"))
		s.ReceivedBytes = uint64(figure(netDir, s.Interface, "statistics/rx_bytes"))
	}
	s.RejectedConns = n.shortage.rejected.Load() + n.ep.Stats().OverLimit.Load()
	if n.shortage.isRecent() {
		s.ExhaustedFileLimit = fileLimit()
	}
	own := n.ep.Traffic()
	s.OwnSentBytes, s.OwnReceivedBytes = own.Sent, own.Received
	if k, ok := n.ep.Socket(); ok {
		s.Dropped = k.Drops
		s.ReceiveUsed, s.ReceiveBuffer = k.ReceiveUsed, k.ReceiveBuffer
		s.SendUsed, s.SendBuffer = k.SendUsed, k.SendBuffer
	}
	return s
}

func (n *Node) statusHangs() (list []StatusHang) {
	add := func(peer string, h transport.Hang) {
		list = append(list, StatusHang{Peer: peer, Addr: h.Addr, Class: h.Class.String(), Count: h.Count, AgoS: h.Ago.Seconds()})
	}
	for _, h := range n.ep.Hangs() {
		if h.Node == 0 {
			add("clients", h)
		} else {
			add(h.Node.String(), h)
		}
	}
	for _, l := range n.links {
		for _, h := range l.dialer.Hangs() {
			add("link "+l.cfg.Name, h)
		}
	}
	return list
}
