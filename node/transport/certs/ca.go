package certs

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"time"

	"headroom/node/cluster"
)

const (
	// caValidity and leafValidity are the validity periods of certificates. They are long, because renewal is manual, and a
	// node whose certificate expires is cut off from the cluster.
	caValidity   = 10 * 365 * 24 * time.Hour
	leafValidity = 5 * 365 * 24 * time.Hour
	// clockSlack back-dates certificates for machines whose clocks are behind.
	clockSlack = time.Hour

	dirCA         = "ca"     // the CA's subdirectory in a development cluster
	dirClient     = "client" // the client's subdirectory in a development cluster
	devClientName = "dev"    // name of the development client
)

// InitCA makes a certificate authority and a cluster secret in dir (ca.crt, ca.key, secret). It does not replace an
// existing authority, because that would invalidate all certificates that it has issued.
func InitCA(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, fileCA)); err == nil {
		return fmt.Errorf("%s already has a certificate authority: use it, or choose another directory", dir)
	}
	return createDirAtomically(dir, writeCA)
}

// IssueNode writes the credentials of node id, signed by the CA in dir, to
// the new directory out. hosts are put into the certificate for other tools; headroom
// does not check them.
func IssueNode(dir, out string, id cluster.NodeID, hosts []string) error {
	return issueCredentials(dir, out, Identity{Role: RoleNode, Node: id}, hosts)
}

// IssueClient writes the credentials of a client called name, signed by the
// CA in dir, to the new directory out. They hold no cluster secret, and give all rights.
func IssueClient(dir, out, name string) error { return IssueLimitedClient(dir, out, name, Limits{}) }

// IssueLimitedClient is like IssueClient, but restricts the client to the limits l.
func IssueLimitedClient(dir, out, name string, l Limits) error {
	return issueCredentials(dir, out, Identity{Role: RoleClient, Name: name, Limits: l}, nil)
}

// EnsureDevCredentials returns the credentials of node id of a development cluster in dir. It creates whichever of these is
// missing: the CA in dir/ca, the node's credentials in dir/nodeN, and a client's in dir/client. Several nodes may start
// at the same moment on the same dir. Each directory is renamed into place atomically, so all nodes use the one that
// was created first.
func EnsureDevCredentials(dir string, id cluster.NodeID) (Credentials, error) {
	ca, node := filepath.Join(dir, dirCA), filepath.Join(dir, id.String())
	if err := InitDevCA(dir); err != nil {
		return Credentials{}, err
	}
	issueNode := func() error { return IssueNode(ca, node, id, []string{"localhost", "127.0.0.1", "::1"}) }
	if err := createIfMissing(node, fileNode, issueNode); err != nil {
		return Credentials{}, err
	}
	client := DevClientDir(dir)
	if err := createIfMissing(client, fileClient, func() error { return IssueClient(ca, client, devClientName) }); err != nil {
		return Credentials{}, err
	}
	return Load(node)
}

// InitDevCA makes the certificate authority of a development cluster in dir, unless
// there is one.
func InitDevCA(dir string) error {
	ca := filepath.Join(dir, dirCA)
	return createIfMissing(ca, fileCA, func() error { return InitCA(ca) })
}

// IsDevDir reports whether dir is the directory of a development cluster.
func IsDevDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, dirCA, fileCA))
	return err == nil
}

// DevClientDir returns the directory in which EnsureDevCredentials leaves a client's credentials.
func DevClientDir(dir string) string { return filepath.Join(dir, dirClient) }

// createIfMissing calls create unless dir/name exists. It ignores create's error if another
// process has made dir/name meanwhile.
func createIfMissing(dir, name string, create func() error) error {
	exists := func() bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	if exists() {
		return nil
	}
	if err := create(); err != nil && !exists() {
		return err
	}
	return nil
}

// NewInsecure returns credentials that authenticate nothing: a self-signed certificate for a new key, and a publicly
// known secret. They are for trusted networks, where reaching the port grants full access.
func NewInsecure(id Identity) (Credentials, error) {
	if err := id.Validate(); err != nil {
		return Credentials{}, err
	}

	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return Credentials{}, err
	}
	tmpl, err := leafTemplate(id, nil)
	if err != nil {
		return Credentials{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, pub, key)
	if err != nil {
		return Credentials{}, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return Credentials{}, err
	}

	secret := sha256.Sum256([]byte("headroom insecure mode: anybody knows this"))
	return Credentials{
		Identity:    id,
		Certificate: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf},
		Secret:      secret[:],
		Insecure:    true,
	}, nil
}

func issueCredentials(dir, out string, id Identity, hosts []string) error {
	if err := id.Validate(); err != nil {
		return err
	}
	a, err := loadCA(dir)
	if err != nil {
		return err
	}
	crt, key := keyPairFiles(id.Role)
	if _, err := os.Stat(filepath.Join(out, crt)); err == nil {
		return fmt.Errorf("%s already has credentials: choose another directory", out)
	}

	tmpl, err := leafTemplate(id, hosts)
	if err != nil {
		return err
	}
	if err := a.checkExpiry(dir); err != nil {
		return err
	}
	if ends := a.cert.NotAfter; tmpl.NotAfter.After(ends) {
		tmpl.NotAfter = ends // a certificate never outlives its authority
	}

	return createDirAtomically(out, func(tmp string) error {
		if err := writeKeyPair(tmp, crt, key, tmpl, a.cert, a.key); err != nil {
			return err
		}
		if err := writeFile(tmp, fileCA, 0o644, a.pem); err != nil {
			return err
		}
		if id.Role == RoleClient { // the secret signs heartbeats, so only nodes get it
			return nil
		}
		return writeFile(tmp, fileSecret, 0o600, a.secret)
	})
}

// keyPairFiles returns the names of the files with the certificate and the key of a role.
func keyPairFiles(r Role) (crt, key string) {
	if r == RoleClient {
		return fileClient, fileClientKey
	}
	return fileNode, fileNodeKey
}

// authority is a CA as read from its directory.
type authority struct {
	cert   *x509.Certificate
	key    crypto.Signer
	pem    []byte
	secret []byte
}

func loadCA(dir string) (authority, error) {
	caPEM, err := readFile(dir, fileCA)
	if errors.Is(err, fs.ErrNotExist) {
		return authority{}, fmt.Errorf("%w in %s: no certificate authority there; %s", ErrNoCredentials, dir, adviseOnCA(dir))
	}
	if err != nil {
		return authority{}, err
	}
	secret, err := readSecret(dir)
	if err != nil {
		return authority{}, err
	}
	cert, key, err := loadSigner(dir, caPEM)
	return authority{cert: cert, key: key, pem: caPEM, secret: secret}, err
}

func (a *authority) checkExpiry(dir string) error {
	if time.Now().Before(a.cert.NotAfter) {
		return nil
	}
	return fmt.Errorf("the certificate authority in %s expired on %s: replace it with `headroom-node certs rotate`",
		dir, a.cert.NotAfter.Format(time.DateOnly))
}

func caTemplate() *x509.Certificate {
	return &x509.Certificate{
		SerialNumber:          newSerialNumber(),
		Subject:               pkix.Name{CommonName: "headroom cluster CA"},
		NotBefore:             time.Now().Add(-clockSlack),
		NotAfter:              time.Now().Add(caValidity),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
}

func writeCA(tmp string) error {
	if err := writeKeyPair(tmp, fileCA, fileCAKey, caTemplate(), nil, nil); err != nil {
		return err
	}
	secret := make([]byte, SecretSize)
	rand.Read(secret) // never fails (crypto/rand, Go 1.24)
	return writeFile(tmp, fileSecret, 0o600, secret)
}

func leafTemplate(id Identity, hosts []string) (*x509.Certificate, error) {
	t := &x509.Certificate{
		SerialNumber: newSerialNumber(),
		Subject:      pkix.Name{CommonName: "headroom " + id.String()},
		NotBefore:    time.Now().Add(-clockSlack),
		NotAfter:     time.Now().Add(leafValidity),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	t.URIs = append(t.URIs, id.uri())
	if id.Role == RoleNode {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, h := range hosts {
		if h == "" {
			return nil, errors.New("empty host name for the certificate")
		}
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	return t, nil
}

func newSerialNumber() *big.Int {
	b := make([]byte, 16)
	rand.Read(b) // never fails (crypto/rand, Go 1.24)
	b[0] &= 0x7f // a serial number must be positive (RFC 5280 §4.1.2.2)
	return new(big.Int).SetBytes(b)
}

// writeKeyPair makes a key and its certificate, signed by parent, or self-signed if
// parent is nil.
func writeKeyPair(dir, crt, key string, tmpl, parent *x509.Certificate, signer crypto.Signer) error {
	pub, priv, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	if parent == nil {
		parent, signer = tmpl, priv
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, parent, pub, signer)
	if err != nil {
		return err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(priv)
	if err != nil {
		return err
	}
	if err := writeFile(dir, key, 0o600, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8})); err != nil {
		return err
	}
	return writeFile(dir, crt, 0o644, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func writeFile(dir, name string, perm fs.FileMode, b []byte) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// createDirAtomically lets fill write a temporary directory beside dir and renames it to dir. So
// dir is either absent or complete, also after a crash or when other processes do the
// same. An empty dir is replaced.
func createDirAtomically(dir string, fill func(tmp string) error) error {
	parent := filepath.Dir(dir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	tmp, err := os.MkdirTemp(parent, ".certs-*") // mode 0700
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp) // does nothing after the rename
	if err := fill(tmp); err != nil {
		return err
	}
	os.Remove(dir) // only succeeds on an empty directory
	if err := os.Rename(tmp, dir); err != nil {
		return fmt.Errorf("put credentials into %s (it must not exist, or be empty): %w", dir, err)
	}
	return nil
}
