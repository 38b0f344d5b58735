// Package certs authenticates peers. It creates and loads the cluster's certificate authority,
// the certificates of nodes and clients, and the cluster secret that signs heartbeats. All are
// files in ordinary directories. Package transport uses it to map a certificate to an identity.
//
// Invariant: a certificate has exactly one role URI: headroom://node/ID, headroom://client/NAME,
// or headroom://limited/NAME?LIMITS for a restricted client. That URI, signed by the cluster's
// CA, is the whole identity. Host names and addresses are never checked, so a node can move and
// keep its identity.
//
// A credentials directory can be copied to another machine unchanged:
//
//	CA       ca.crt ca.key secret, and optionally hosts/
//	node     ca.crt node.crt node.key secret, and optionally revoked
//	client   ca.crt client.crt client.key
//
// Start reading at Credentials, then Load. ca.go issues certificates; limits.go and revoke.go
// restrict and revoke them. shared.go is the revocation list that nodes replicate. renew.go
// replaces certificates, and rotate.go the CA.
package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
)

// SecretSize is the length of the cluster secret in bytes. A longer key adds nothing
// to HMAC-SHA-256.
const SecretSize = 32

// File names in a credentials directory.
const (
	fileCA        = "ca.crt"
	fileCAKey     = "ca.key"
	fileNode      = "node.crt"
	fileNodeKey   = "node.key"
	fileClient    = "client.crt"
	fileClientKey = "client.key"
	fileSecret    = "secret"
)

// maxFileSize limits the bytes read from a credentials file. A certificate takes about 1 KB. During a CA rotation, the
// file with the old and the new CA takes a few KB.
const maxFileSize = 1 << 20

// roleURIScheme is the scheme of role URIs.
const roleURIScheme = "headroom"

// ErrNoCredentials is wrapped when a directory holds no credentials at all.
var ErrNoCredentials = errors.New("no credentials")

// ErrIdentity is wrapped when a certificate does not name a headroom node or
// client.
var ErrIdentity = errors.New("certificate does not identify a headroom node or client")

// Role is the kind of process that a certificate identifies.
type Role uint8

// The roles. The zero Role is none.
const (
	RoleNode Role = iota + 1
	RoleClient
)

// String returns "node" or "client".
func (r Role) String() string {
	switch r {
	case RoleNode:
		return "node"
	case RoleClient:
		return "client"
	}
	return "unknown"
}

// Identity is the subject of a certificate: a node's ID or a client's name.
type Identity struct {
	Role Role
	Node cluster.NodeID // set only for a node
	Name string         // set only for a client
	Limits
}

// String returns "node3" or "client/NAME".
func (i Identity) String() string {
	if i.Role == RoleNode {
		return i.Node.String()
	}
	return "client/" + i.Name
}

// Validate returns an error unless i can be put into a certificate.
func (i Identity) Validate() error {
	switch {
	case i.Role == RoleNode && i.Node != 0 && i.Name == "" && i.Limits == Limits{}:
		return nil
	case i.Role == RoleClient && i.Node == 0:
		return errors.Join(validateName(i.Name), i.Limits.validate())
	}
	return fmt.Errorf("identity %+v is neither a node nor a client", i)
}

// maxClientNameLen bounds a client's name; it appears in logs and status output.
const maxClientNameLen = 64

func validateName(s string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	hasOtherCharacters := strings.Trim(s, allowed) != ""
	if s == "" || len(s) > maxClientNameLen || hasOtherCharacters || s == "." || s == ".." {
		return fmt.Errorf("client name %q: must be 1 to %d letters, digits, '-', '_' or '.'", s, maxClientNameLen)
	}
	return nil
}

func (i Identity) uri() *url.URL {
	u := &url.URL{Scheme: roleURIScheme, Host: i.Role.String(), Path: "/" + i.Name}
	if i.Role == RoleNode {
		u.Path = "/" + i.Node.String()
	}
	if i.Limits != (Limits{}) {
		u.Host, u.RawQuery = limitedRoleHost, i.Limits.uriQuery()
	}
	return u
}

// IdentityOf reads the role URI of a certificate. It checks no signature. The
// error wraps ErrIdentity.
func IdentityOf(cert *x509.Certificate) (Identity, error) {
	var found []*url.URL
	for _, u := range cert.URIs {
		if u.Scheme == roleURIScheme {
			found = append(found, u)
		}
	}
	if len(found) != 1 {
		return Identity{}, fmt.Errorf("%w: %d role URIs", ErrIdentity, len(found))
	}
	id, err := parseURI(found[0])
	if err != nil {
		return Identity{}, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return id, nil
}

func parseURI(u *url.URL) (Identity, error) {
	rest := strings.TrimPrefix(u.Path, "/")
	switch u.Host {
	case "node":
		n, err := cluster.ParseNodeID(rest)
		return Identity{Role: RoleNode, Node: n}, err
	case "client":
		return Identity{Role: RoleClient, Name: rest}, validateName(rest)
	case limitedRoleHost:
		return parseLimitedURI(u, rest)
	}
	return Identity{}, fmt.Errorf("role %q is unknown", u.Host)
}

// Credentials are the certificate that a process presents and the authority that it trusts. The zero value has
// neither. They may be shared, and are read-only except through Renew.
type Credentials struct {
	Identity    Identity
	Certificate tls.Certificate
	Roots       *x509.CertPool
	// Secret is the cluster secret, SecretSize bytes; nil for a client.
	Secret []byte
	// Insecure is set by NewInsecure: peers are not verified, and Secret is public.
	Insecure bool

	dir               string                          // the directory that the credentials were loaded from, if any
	loaded            *atomic.Pointer[renewableFiles] // the latest contents of dir, shared by all copies; nil without dir
	localRevocations  *localRevocationList            // the revocations in dir; nil unless these are a node's credentials
	guard             FileGuard                       // runs each file operation, to detect a hang; may be nil
	sharedRevocations *sharedRevocationList           // the cluster's revocations; nil unless these are a node's credentials
}

// renewableFiles holds the parts of a credentials directory that Renew can replace. Until the first
// renewal only expiry is set, and the exported fields of Credentials apply.
type renewableFiles struct {
	certificate tls.Certificate
	roots       *x509.CertPool
	expiry      Expiry
}

func (c *Credentials) isRenewed() bool { return c.loaded != nil && c.loaded.Load().roots != nil }

// Present returns the certificate to show to peers: the one that Load or Renew read last.
func (c *Credentials) Present() *tls.Certificate {
	if !c.isRenewed() {
		return &c.Certificate
	}
	return &c.loaded.Load().certificate
}

// Trusted returns the authorities to accept: Roots, unless Renew has read others.
func (c *Credentials) Trusted() *x509.CertPool {
	if !c.isRenewed() {
		return c.Roots
	}
	return c.loaded.Load().roots
}

// Expiry returns when peers will stop accepting the certificate that Present returns.
func (c *Credentials) Expiry() Expiry {
	if c.loaded == nil {
		return Expiry{}
	}
	return c.loaded.Load().expiry
}

// Renew rereads the certificate and the trusted authorities, for use by all new connections. The
// identity must not change. After an error, the previous certificate and authorities stay in use.
func (c *Credentials) Renew() (changed bool, err error) {
	return c.RenewIf(func(*x509.Certificate) error { return nil })
}

// RenewIf is like Renew, but fails if accept returns an error for the certificate that it has read.
func (c *Credentials) RenewIf(accept func(next *x509.Certificate) error) (changed bool, err error) {
	if c.loaded == nil {
		return false, nil
	}
	n, err := readGuarded(c.guard, c.dir, loadKeys) // a mistake in the file of revocations must not prevent a renewal
	if err != nil {
		return false, err
	}
	if n.Identity != c.Identity {
		return false, fmt.Errorf("the certificate in %s belongs to %v, but this process runs as %v: restart it to change its identity",
			c.dir, n.Identity, c.Identity)
	}

	if bytes.Equal(n.Certificate.Certificate[0], c.Present().Certificate[0]) && n.Roots.Equal(c.Trusted()) {
		return false, nil
	}
	if err := accept(n.Certificate.Leaf); err != nil {
		return false, err
	}
	c.loaded.Store(&renewableFiles{n.Certificate, n.Roots, n.Expiry()})
	return true, nil
}

// Load reads the credentials of a node (node.crt) or a client (client.crt)
// from dir. The error wraps ErrNoCredentials if neither file exists.
func Load(dir string) (Credentials, error) {
	c, err := loadKeys(dir)
	if err != nil || c.Identity.Role != RoleNode {
		return c, err
	}
	list, err := readRevocationFile(dir)
	if err != nil {
		return Credentials{}, err
	}
	c.localRevocations = &localRevocationList{dir: dir}
	c.sharedRevocations = newSharedRevocationList()
	c.localRevocations.list.Store(&list)
	return c, nil
}

// loadKeys is like Load, but does not read the revocations.
func loadKeys(dir string) (Credentials, error) {
	crt, key := fileNode, fileNodeKey
	if _, err := os.Stat(filepath.Join(dir, fileNode)); errors.Is(err, fs.ErrNotExist) {
		crt, key = fileClient, fileClientKey
	}
	crtPEM, err := readFile(dir, crt)
	if errors.Is(err, fs.ErrNotExist) {
		return Credentials{}, fmt.Errorf("%w in %s: pass the right directory with --credentials, or run `headroom-node certs node` (or `client`); %s",
			ErrNoCredentials, dir, adviseOnCA(dir))
	}
	if err != nil {
		return Credentials{}, err
	}
	pair, err := loadKeyPair(dir, crt, key, crtPEM)
	if err != nil {
		return Credentials{}, err
	}
	return completeCredentials(dir, pair)
}

// loadKeyPair reads the private key of a certificate and returns the pair. If either file is corrupt, the error names it.
func loadKeyPair(dir, crt, key string, crtPEM []byte) (tls.Certificate, error) {
	crt = filepath.Join(dir, crt)
	block, rest := pem.Decode(crtPEM)
	for block != nil && block.Type != "CERTIFICATE" {
		block, rest = pem.Decode(rest)
	}
	if block == nil {
		return tls.Certificate{}, fmt.Errorf("%s holds no certificate: copy it again", crt)
	}
	if _, err := x509.ParseCertificate(block.Bytes); err != nil {
		return tls.Certificate{}, fmt.Errorf("%s is corrupt: copy it again (%w)", crt, err)
	}

	keyPEM, err := readFile(dir, key)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(crtPEM, keyPEM)
	if err != nil { // the key is at fault, because the certificate parses
		return pair, fmt.Errorf("%s is corrupt, or is not the key of %s: copy both again (%w)",
			filepath.Join(dir, key), filepath.Base(crt), err)
	}
	return pair, nil
}

// completeCredentials adds identity, roots and secret to a key pair read from dir, and
// checks that they belong together.
func completeCredentials(dir string, pair tls.Certificate) (Credentials, error) {
	id, err := IdentityOf(pair.Leaf)
	if err != nil {
		return Credentials{}, fmt.Errorf("credentials in %s: %w", dir, err)
	}

	caPEM, err := readFile(dir, fileCA)
	if err != nil {
		return Credentials{}, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(caPEM) {
		return Credentials{}, fmt.Errorf("%s holds no certificate", filepath.Join(dir, fileCA))
	}

	c := Credentials{Identity: id, Certificate: pair, Roots: roots, dir: dir, loaded: new(atomic.Pointer[renewableFiles])}
	chains, err := verifiedChains(pair.Leaf, nil, roots, x509.ExtKeyUsageClientAuth)
	if err != nil {
		if ends := issuerExpiry(pair.Leaf, caPEM); !ends.IsZero() && time.Now().After(ends) {
			return Credentials{}, fmt.Errorf("credentials of %v in %s: their certificate authority expired on %s; replace it with `headroom-node certs rotate`, and issue all credentials from the new one",
				id, dir, ends.Format(time.DateOnly))
		}
		return Credentials{}, fmt.Errorf("credentials of %v in %s: %w; issue them again with `headroom-node certs`", id, dir, err)
	}
	c.loaded.Store(&renewableFiles{expiry: chainExpiry(chains)})

	if id.Role != RoleNode {
		return c, nil
	}
	if c.Secret, err = readSecret(dir); err != nil {
		return Credentials{}, err
	}
	return c, nil
}

// Verify checks that leaf was signed by one of roots, is valid now and may be
// used as usage says. A node's certificate serves both as server and client.
func Verify(leaf *x509.Certificate, rest []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage) error {
	_, err := verifiedChains(leaf, rest, roots, usage)
	return err
}

func verifiedChains(
	leaf *x509.Certificate, rest []*x509.Certificate, roots *x509.CertPool, usage x509.ExtKeyUsage,
) ([][]*x509.Certificate, error) {
	inter := x509.NewCertPool()
	for _, c := range rest {
		inter.AddCert(c)
	}
	return leaf.Verify(x509.VerifyOptions{
		Roots:         roots,
		Intermediates: inter,
		CurrentTime:   time.Now(),
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
}

func readSecret(dir string) ([]byte, error) {
	b, err := readFile(dir, fileSecret)
	if err == nil && len(b) != SecretSize {
		err = fmt.Errorf("%s has %d bytes, expected %d: copy it again from the CA directory",
			filepath.Join(dir, fileSecret), len(b), SecretSize)
	}
	return b, err
}

func readFile(dir, name string) ([]byte, error) {
	path := filepath.Join(dir, name)
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if st.Size() > maxFileSize {
		return nil, fmt.Errorf("%s has %d bytes, limit %d", path, st.Size(), maxFileSize)
	}
	return os.ReadFile(path)
}
