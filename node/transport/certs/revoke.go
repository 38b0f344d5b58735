package certs

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
)

// fileRevoked lists the revoked credentials in a node's directory, one per line: `client NAME` or `serial HEX`. Empty
// lines and lines that start with # are ignored.
const fileRevoked = "revoked"

// Revocation names credentials that nodes must reject: all certificates of a client, or one certificate by its serial
// number.
type Revocation string

// revocations is a set of revocations.
type revocations map[Revocation]struct{}

// localRevocationList caches the file of revocations in a node's credentials directory. Operators edit that
// file, and the node only reads it.
type localRevocationList struct {
	dir  string
	list atomic.Pointer[revocations] // points to nil if there is no file
}

// current returns the file's revocations as they were last read, or nil if there is no file.
func (l *localRevocationList) current() revocations {
	if l == nil {
		return nil
	}
	return *l.list.Load()
}

// ClientRevocation revokes every certificate of the client called name, also those that are
// made later.
func ClientRevocation(name string) (Revocation, error) {
	return Revocation("client " + name), validateName(name)
}

// SerialRevocation revokes the certificate with a serial number in hexadecimal, as openssl
// prints it: colons and upper case do not matter.
func SerialRevocation(text string) (Revocation, error) {
	n, ok := new(big.Int).SetString(strings.ReplaceAll(text, ":", ""), 16)
	if !ok || n.Sign() <= 0 {
		return "", fmt.Errorf("serial number %q: expected hexadecimal digits", text)
	}
	return revocationOfSerial(n), nil
}

func revocationOfSerial(n *big.Int) Revocation { return Revocation("serial " + n.Text(16)) }

// Revoke adds r to the list in dir, the credentials directory of a node. It changes
// nothing if r is there already.
func Revoke(dir string, r Revocation) error {
	if _, err := os.Stat(filepath.Join(dir, fileNode)); err != nil {
		return fmt.Errorf("%s is not the credentials directory of a node: %w", dir, err)
	}
	list, err := readRevocationFile(dir)
	if _, there := list[r]; there || err != nil {
		return err
	}
	// The file is only ever appended to, so that two commands at once cannot undo each other. The leading line feed
	// ends the last line, in case an editor left it unterminated.
	f, err := os.OpenFile(filepath.Join(dir, fileRevoked), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	err = f.Chmod(0o644) // override the umask, because the node may run as another user
	if err == nil {
		_, err = f.WriteString("\n" + string(r) + "\n")
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// readRevocationFile reads the list in dir; it is nil if there is no file. If some lines are invalid, it
// returns the others together with an error.
func readRevocationFile(dir string) (revocations, error) {
	b, err := readFile(dir, fileRevoked)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	list, err := parseRevocations(string(b))
	if err != nil {
		return list, fmt.Errorf("%s: %w", filepath.Join(dir, fileRevoked), err)
	}
	return list, nil
}

// parseRevocations returns the revocations in the valid lines of text, and the error of the first
// invalid line. It skips comments.
func parseRevocations(text string) (list revocations, first error) {
	list = revocations{}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if r, err := ParseRevocation(line); err == nil {
			list[r] = struct{}{}
		} else if first == nil {
			first = err
		}
	}
	return list, first
}

// ParseRevocation reads a line of the file: `client NAME` or `serial HEX`.
func ParseRevocation(line string) (Revocation, error) {
	kind, what, _ := strings.Cut(line, " ")
	switch kind {
	case "client":
		return ClientRevocation(strings.TrimSpace(what))
	case "serial":
		return SerialRevocation(strings.TrimSpace(what))
	}
	return "", fmt.Errorf("line %q: expected `client NAME` or `serial HEX`", line)
}

// RereadRevoked rereads the file of revocations in the credentials directory, and enters its
// changes into the cluster's list. It reports whether the file changed. After an error, the
// present revocations stay in effect, and the file's valid lines are added to them.
func (c *Credentials) RereadRevoked() (changed bool, err error) {
	if c.sharedRevocations == nil {
		return false, nil
	}
	if c.localRevocations != nil {
		changed, err = c.localRevocations.reread(c.guard)
	}
	return changed, errors.Join(err, c.publishLocalRevocations())
}

func (l *localRevocationList) reread(g FileGuard) (changed bool, err error) {
	list, err := readGuarded(g, l.dir, readRevocationFile)
	present := l.current()
	switch {
	case err != nil && list == nil:
		return false, err
	case err != nil: // an invalid line may be a mistyped edit of a revocation that was in effect
		maps.Copy(list, present)
	case list == nil && len(present) > 0:
		return false, fmt.Errorf("%s is missing, so its %d revocations stay in effect: restore it, or create an empty file to clear them",
			filepath.Join(l.dir, fileRevoked), len(present))
	}
	l.list.Store(&list)
	return !maps.Equal(list, present), err
}

// revocationSets returns the sets of revocations that are in effect. They must not be changed.
func (c *Credentials) revocationSets() [2]revocations {
	if c.sharedRevocations == nil {
		return [2]revocations{}
	}
	return [2]revocations{c.localRevocations.current(), *c.sharedRevocations.inEffect.Load()}
}

// Revoked reports whether leaf, the certificate of id, is revoked.
func (c *Credentials) Revoked(id Identity, leaf *x509.Certificate) bool {
	for _, list := range c.revocationSets() {
		if len(list) > 0 && list.covers(id, leaf) {
			return true
		}
	}
	return false
}

// covers reports whether the set revokes leaf, the certificate of id.
func (r revocations) covers(id Identity, leaf *x509.Certificate) bool {
	_, bySerial := r[revocationOfSerial(leaf.SerialNumber)]
	_, byName := r[Revocation("client "+id.Name)]
	return bySerial || byName && id.Role == RoleClient
}

// BySerial reports whether r names a serial number rather than a client.
func (r Revocation) BySerial() bool { return strings.HasPrefix(string(r), "serial ") }

// SelfRevoked reports whether the certificate that these credentials present is revoked.
func (c *Credentials) SelfRevoked() bool {
	return c.sharedRevocations != nil && c.Revoked(c.Identity, c.Present().Leaf)
}

// RevokedBy reports whether list revokes the certificate that these credentials present. The list
// is a single Revocation or a result of ExportRevocations.
func (c *Credentials) RevokedBy(list string) bool {
	valid, _ := parseRevocations(list)
	leaf := c.Present().Leaf
	return leaf != nil && valid.covers(c.Identity, leaf)
}

// IgnoringRevocations returns a copy of the credentials that accepts revoked peers. The caller
// must check Revoked before it trusts anything that a peer sends.
func (c *Credentials) IgnoringRevocations() Credentials {
	lenient := *c
	lenient.localRevocations, lenient.sharedRevocations = nil, nil
	return lenient
}

// Revocations returns the revocations that are in effect, in sorted order.
func (c *Credentials) Revocations() []Revocation {
	all := revocations{}
	for _, list := range c.revocationSets() {
		maps.Copy(all, list)
	}
	return slices.Sorted(maps.Keys(all))
}

// RevokedSum returns a fingerprint of Revocations, or "0" if there are none.
func (c *Credentials) RevokedSum() string {
	all := c.Revocations()
	if len(all) == 0 {
		return "0"
	}
	h := sha256.New()
	for _, r := range all {
		fmt.Fprintln(h, r)
	}
	return fmt.Sprintf("%d:%x", len(all), h.Sum(nil)[:8])
}
