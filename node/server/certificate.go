package server

import (
	"context"
	"time"
)

const (
	// renewEvery is the interval at which the credentials directory is reread.
	renewEvery = time.Minute
	// CertificateWarning is how long before its certificate expires a node starts to warn.
	CertificateWarning = 30 * 24 * time.Hour
)

// renew loads replaced certificates and authorities for new connections, and logs peers that present
// revoked credentials. It runs until ctx ends. Open connections are not affected by a renewal.
func (n *Node) renew(ctx context.Context) {
	said := ""
	every(ctx, renewEvery, func() {
		if who := n.ep.Stats().Revoked.Swap(nil); who != nil {
			n.log.Warn("rejecting connections that use revoked credentials", "peer", who.String())
		}
		changed, err := n.creds.Renew()
		switch {
		case err != nil && err.Error() != said: // half copied files are whole at the next look
			said = err.Error()
			n.log.Warn("cannot load the new certificate from the credentials directory; keeping the old one", "err", err)
		case changed:
			said = ""
			n.log.Info("certificate renewed", "ends", n.creds.Expiry().At)
		}
		for _, l := range n.links {
			if _, err := l.creds.Renew(); err != nil {
				l.failed(err) // said when the old one does not do any more
			}
		}
	})
}

// statusCertificate reports the earliest expiry in the chains of this node and of its XDR links.
func (n *Node) statusCertificate(s *Status) {
	first := n.creds.Expiry()
	for _, l := range n.links {
		if e := l.creds.Expiry(); !e.At.IsZero() && (first.At.IsZero() || e.At.Before(first.At)) {
			first, s.CertOfLink = e, l.cfg.Name
		}
	}
	if !first.At.IsZero() {
		s.CertEndsS, s.CertEndsByCA = first.At.Unix(), first.ByCA
	}
}

// CertificateAdvice names the certificate that expires at CertEndsS, and says how to replace it.
func (s *Status) CertificateAdvice() (what, remedy string) {
	switch {
	case s.CertOfLink != "" && s.CertEndsByCA:
		return "the certificate authority of XDR link " + s.CertOfLink, "rotate the other cluster's authority with headroom-node certs rotate, and issue the link's credentials again"
	case s.CertOfLink != "":
		return "the certificate of XDR link " + s.CertOfLink, "create a new one with headroom-node certs link, and copy its files over the old ones; the node loads them within a minute"
	case s.CertEndsByCA:
		return "the certificate authority", "replace it with headroom-node certs rotate; new certificates from the same authority would expire with it"
	}
	return "the certificate", "create a new one with headroom-node certs node, and copy its files into the node's credentials directory; the node loads them within a minute"
}
