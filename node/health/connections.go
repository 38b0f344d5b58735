package health

import (
	"fmt"
	"slices"
	"strings"
)

// isLinkBlocked reports whether one of two running nodes has cut its link to the other for lack of connections.
func (r *PollRound) isLinkBlocked(a, b string) bool {
	x, y := r.responseOf(a), r.responseOf(b)
	return x != nil && y != nil && (slices.Contains(x.Status.BlockedPeers, b) || slices.Contains(y.Status.BlockedPeers, a))
}

// findBlockedLinks finds the pairs of nodes that exchange heartbeats but cannot connect.
func findBlockedLinks(_, now *PollRound) (list []Finding) {
	for a := range now.respondingNodes() {
		for b := range now.respondingNodes() {
			if a.Node >= b.Node || !now.isLinkBlocked(a.Node, b.Node) { // each pair is reported once
				continue
			}
			list = append(list, Finding{
				urgencyWeight: 91,
				layer:         layerLink,
				nodes:         []string{a.Node, b.Node},
				Cause:         "blocked-link",
				Text:          fmt.Sprintf("%s and %s cannot connect, although their heartbeats pass", a.Node, b.Node),
				Remedy:        "check that the path MTU between the two is at least 1280 bytes, and that no firewall drops large UDP packets",
			})
		}
	}
	return list
}

// findHungConnections finds the nodes that have recently closed a hung connection.
func findHungConnections(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) []Finding {
		var hangs []string
		for _, h := range resp.Status.Hangs {
			hangs = append(hangs, fmt.Sprintf("%d with %s (%s), last %.0f s ago", h.Count, h.Peer, h.Class, h.AgoS))
		}
		if len(hangs) == 0 {
			return nil
		}
		return []Finding{{
			urgencyWeight: 40,
			Cause:         "hung-connection",
			Node:          resp.Node,
			Evidence:      strings.Join(hangs, "; "),
			Text:          fmt.Sprintf("connections of %s hung and were closed; probably the path MTU fell, or a firewall or NAT dropped them", resp.Node),
			Remedy:        "they are replaced automatically; if this repeats, check the tunnels, firewalls and routes to those peers",
		}}
	})
}

// findTransportFallbacks finds the nodes that replicate over QUIC, although they are configured for TCP.
func findTransportFallbacks(before, now *PollRound) []Finding {
	return forEachNode(before, now, func(_, resp *Response) []Finding {
		var failures []string
		for _, m := range resp.Status.Members {
			if m.TCPError != "" {
				failures = append(failures, m.Node+": "+m.TCPError)
			}
		}
		if len(failures) == 0 {
			return nil
		}
		return []Finding{{
			urgencyWeight: 30,
			Cause:         "transport-fallback",
			Node:          resp.Node,
			Evidence:      strings.Join(failures, "; "),
			Text:          fmt.Sprintf("%s replicates over QUIC despite node-transport: tcp, which costs more CPU time", resp.Node),
			Remedy:        "set node-transport: tcp on all nodes, and let them reach each other's listen port over TCP; they retry automatically",
		}}
	})
}
