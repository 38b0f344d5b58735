package daemon

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"headroom/node/cluster"
	"headroom/node/status"
	"headroom/node/transport/certs"
	"headroom/workloads/loopback"
)

// certReloadInterval is the interval at which the credentials directory is reread.
const certReloadInterval = time.Minute

// certStore holds a node's credentials, and renews them and those of the XDR links.
type certStore struct {
	*environment
	net         *nodeNetwork
	links       *xdrLinks
	revocations *revocationSync

	creds certs.Credentials // set by Node.listen
}

// renewCertificates loads replaced certificates and authorities for new connections, and logs expiries and peers
// that present revoked credentials. It runs until ctx ends. Open connections are not affected by a
// renewal. While the certificate is expired or revoked, it looks for a new one more often.
func (cs *certStore) renewCertificates(ctx context.Context) {
	var loggedErr, loggedExpiry string
	ticks := 0
	runEvery(ctx, revocationSyncInterval, func() {
		ticks++
		reloadIsDue := ticks%int(certReloadInterval/revocationSyncInterval) == 0
		if reloadIsDue || cs.core.IsWithdrawn() || cs.expiryProblem(time.Now()) != "" {
			cs.reloadCertificates(&loggedErr)
		}

		var s status.Status
		cs.addStatus(&s)
		what, remedy := s.CertificateAdvice()
		when, expired := s.CertificateExpiry(time.Now())
		problem := what + " " + when
		if when == "" || problem == loggedExpiry {
			return
		}

		loggedExpiry = problem
		if expired {
			cs.log.Error("certificate expired: new connections fail", "problem", problem, "next", remedy)
		} else {
			cs.log.Warn("certificate expires soon", "problem", problem, "next", remedy)
		}
	})
}

// reloadCertificates rereads the credentials of the node and its links. logged holds the last error that was logged, so
// that the same error is not logged again.
func (cs *certStore) reloadCertificates(logged *string) {
	if who := cs.net.endpoint.Stats().Revoked.Swap(nil); who != nil {
		cs.log.Warn("rejecting connections that use revoked credentials", "peer", who.String())
	}
	err := cs.reloadOwn()
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && cs.expiryProblem(time.Now()) != "":
		// Log nothing here, because renewCertificates logs the expiry once.
	case err != nil && err.Error() != *logged: // files that are being copied will be complete at the next attempt
		*logged = err.Error()
		cs.log.Warn("cannot load the new certificate from the credentials directory; keeping the old one", "err", err)
	case err == nil:
		*logged = ""
	}
	for _, l := range cs.links.all {
		switch changed, err := l.creds.Renew(); {
		case err != nil:
			l.log.Warn("cannot load the new certificate of an XDR link; keeping the old one", "err", err)
			l.recordError(err) // the status shows this error when the old certificate stops working
		case changed:
			l.log.Info("certificate renewed", "ends", l.creds.Expiry().At)
		}
	}
}

// reloadOwn implements Node.ReloadCertificate.
func (cs *certStore) reloadOwn() error {
	changed, err := cs.creds.RenewIf(cs.checkHostNames)
	if changed {
		cs.log.Info("certificate renewed", "ends", cs.creds.Expiry().At)
		signal(cs.revocations.wake)
	}
	return err
}

// checkHostNames rejects a certificate without host names while clients may be verifying those of the present one.
// An expired or revoked certificate is replaced in any case.
func (cs *certStore) checkHostNames(next *x509.Certificate) error {
	present := certs.HostsOf(cs.creds.Present().Leaf)
	dropsNames := len(present) > 0 && len(certs.HostsOf(next)) == 0
	isUsable := !cs.core.IsWithdrawn() && cs.expiryProblem(time.Now()) == ""
	if cs.cfg.ClientProtocolTLS == "true" && dropsNames && isUsable {
		return fmt.Errorf("the new certificate names no host, which would lock out clients that verify names: issue it with --hosts %s",
			strings.Join(present, ","))
	}
	return nil
}

// HostNamesWarning returns a warning if the node would serve Redis or Aerospike clients with a certificate that names
// no host, and otherwise "".
func HostNamesWarning(cfg Config) string {
	if cfg.ClientProtocolTLS != "true" || cfg.Credentials == "" {
		return ""
	}
	creds, err := certs.Load(cfg.Credentials)
	if err != nil || len(certs.HostsOf(creds.Certificate.Leaf)) > 0 {
		return ""
	}
	return "the certificate names no host, so Redis and Aerospike clients that verify names cannot connect: issue it with certs node --hosts"
}

// expiryProblem returns a message if the node's own certificate chain has expired at the time now, and otherwise "".
func (cs *certStore) expiryProblem(now time.Time) string {
	e := cs.creds.Expiry()
	if e.At.IsZero() || !now.After(e.At) {
		return ""
	}
	s := status.Status{CertEndsS: e.At.Unix(), CertEndsByCA: e.ByCA}
	what, remedy := s.CertificateAdvice()
	when, _ := s.CertificateExpiry(now)
	return fmt.Sprintf("%s %s, so new connections fail: %s", what, when, remedy)
}

// addStatus reports the earliest expiry in the chains of this node and of its XDR links.
func (cs *certStore) addStatus(s *status.Status) {
	first := cs.creds.Expiry()
	for _, l := range cs.links.all {
		if e := l.creds.Expiry(); !e.At.IsZero() && (first.At.IsZero() || e.At.Before(first.At)) {
			first, s.CertOfLink = e, l.cfg.Name
		}
	}
	if !first.At.IsZero() {
		s.CertEndsS, s.CertEndsByCA = first.At.Unix(), first.ByCA
	}
}

// loadCredentials loads the node's certificates. If they are missing, a node on loopback creates
// development certificates, in the configured directory or else in the default one.
func (c *Config) loadCredentials(id cluster.NodeID) (certs.Credentials, error) {
	if c.Insecure {
		return certs.Credentials{}, nil
	}
	dir := c.Credentials
	if dir != "" && hasNodeCertificate(dir) {
		return certs.Load(dir)
	}
	if host, _, _ := net.SplitHostPort(c.Listen); !loopback.Is(host) {
		return certs.Load(dir) // the error names the missing file and how to create it
	}
	switch {
	case dir == "" && c.DataDir != "":
		dir = filepath.Join(c.DataDir, "certs")
	case dir == "":
		dir = filepath.Join(os.TempDir(), fmt.Sprintf("headroom-certs-%d", os.Getuid()))
	}
	return certs.EnsureDevCredentials(dir, id)
}

// hasNodeCertificate reports whether dir itself holds a node's certificate.
func hasNodeCertificate(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "node.crt"))
	return err == nil
}

// clusterID returns a short hash that the nodes of a cluster share. It keeps alerting rules from
// comparing the views of different clusters, even if both have the default name.
func (cs *certStore) clusterID() string {
	var ca []byte
	if leaf := cs.creds.Present().Leaf; leaf != nil && !cs.cfg.Insecure {
		ca = leaf.AuthorityKeyId
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %d %x", cs.cfg.ClusterName, cs.cfg.Number, ca))
	return hex.EncodeToString(sum[:4])
}
