package daemon

import (
	"cmp"
	"fmt"
	"headroom/node/status"
	"time"

	"headroom/node/internal/xdrlink"
)

// The states of a link.
const (
	linkUpToDate     = "current"
	linkBehind       = "behind"
	linkDisconnected = "cut"
	linkRejected     = "refused"
)

const (
	// maxCurrentLinkLag is the highest lag at which a link still counts as current.
	maxCurrentLinkLag = time.Second
	// clockWarningOffset is the clock difference above which a link's status mentions it.
	clockWarningOffset = 100 * time.Millisecond
)

func (ls *xdrLinks) status() []status.XDRLink {
	list := []status.XDRLink{}
	for _, l := range ls.all {
		list = append(list, l.status())
	}
	return list
}

func (xs *xdrShipper) status() status.XDRLink {
	st := xs.core.State()
	return xs.describe(&st)
}

func (xs *xdrShipper) describe(st *xdrlink.State) status.XDRLink {
	s := status.XDRLink{
		Namespaces: []status.XDRNamespace{},
		Name:       xs.cfg.Name,
		Number:     st.ClusterNumber,
		State:      linkUpToDate,
		Connected:  st.ConnectedNodes,
		ClockMS:    st.MaxClockOffset.Milliseconds(),
	}

	accepted, behind := false, 0
	for _, x := range st.Namespaces {
		s.LagMS = max(s.LagMS, x.Lag.Milliseconds())
		accepted = accepted || x.Accepted
		behind += x.PartitionsBehind
		s.Namespaces = append(s.Namespaces, status.XDRNamespace{
			Name:         x.Name,
			Accepted:     x.Accepted,
			LagMS:        x.Lag.Milliseconds(),
			Waiting:      x.Queued + x.InFlight,
			Behind:       x.PartitionsBehind,
			Shipped:      x.Shipped,
			ShippedBytes: x.Bytes,
			Confirmed:    x.Acknowledged,
			OlderThere:   x.AlreadyPresent,
			Refused:      x.Rejected,
			RefusedFull:  x.RejectedNoSpace,
			RefusedAhead: x.RejectedClockAhead,
			Bad:          x.RejectedPermanently,
			Compared:     x.PartitionsCompared,
			Differed:     x.PartitionsDiffering,
		})
	}

	missing, why := xs.countUnconnected()
	switch {
	case st.ClusterNumber == 0:
		s.State = linkDisconnected
		s.Why = cmp.Or(why, "no node of the remote cluster has responded yet")
	case st.RejectsLink:
		s.State = linkRejected
		s.Why = fmt.Sprintf("the remote cluster rejects cluster number %d: add it to xdr-accept there, and use credentials created for that number",
			xs.node.cfg.Number)
	case !accepted:
		s.State = linkRejected
		s.Why = "the remote cluster accepts no namespace of this link: compare namespaces in xdr here with xdr-accept there"
	case missing > 0:
		s.State = linkBehind
		s.Why = fmt.Sprintf("%d nodes of the remote cluster are unreachable at their advertised addresses and receive no changes: %s",
			missing, why)
	case xs.nodeState() != "serving":
		s.State = linkBehind
		s.Why = "this node is " + xs.nodeState()
	case behind > 0 || s.LagMS > maxCurrentLinkLag.Milliseconds():
		s.State = linkBehind
	}

	// Why holds one reason, so a warning never replaces a present fault.
	if c := xs.creds.Present(); s.Why == "" && c.Leaf != nil && time.Until(c.Leaf.NotAfter) < status.CertificateWarning {
		s.Why = fmt.Sprintf("the credentials in %s expire on %s: create new ones in the remote cluster with `headroom-node certs link`",
			xs.cfg.Credentials, c.Leaf.NotAfter.Format(time.DateOnly))
	}
	if st.MaxClockOffset.Abs() > clockWarningOffset && s.Why == "" {
		s.Why = fmt.Sprintf("the clocks differ by %v: if two writes to a record are closer together than that, the earlier one may win",
			st.MaxClockOffset.Abs())
	}
	return s
}
