package certs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
)

// versionPrefix begins a line with the version of an entry: `#v VERSION ORIGIN STATE REVOCATION`.
// parseRevocations reads it as a comment.
const versionPrefix = "#v "

// maxVersion keeps versions, which are Unix milliseconds, far from overflowing.
const maxVersion = 1 << 62

// entryKey identifies an entry of the cluster's revocation list.
type entryKey struct {
	revocation Revocation
	// origin is the node whose credentials directory lists the revocation, or zero for one made
	// by a command. Each origin has its own entry, so a node can withdraw its revocation without undoing those of other origins.
	origin cluster.NodeID
}

// revocationEntry is the latest known decision to make or undo one revocation.
type revocationEntry struct {
	// version orders the decisions. It is zero for a revocation that was stored as a plain line alone.
	version uint64
	// undone marks a revocation that was undone. Such an entry is kept forever, so that a node
	// which missed the decision cannot bring the revocation back.
	undone bool
}

// supersedes reports whether e wins over other. If the versions are equal, a revocation wins.
func (e revocationEntry) supersedes(other revocationEntry) bool {
	if e.version != other.version {
		return e.version > other.version
	}
	return !e.undone && other.undone
}

// revocationEntries is the cluster's revocation list, a map with last-write-wins per key. Its merge is
// commutative, associative and idempotent, so nodes converge in whatever order they exchange it.
type revocationEntries map[entryKey]revocationEntry

// merge copies each entry of other that es lacks, or that supersedes the entry in es.
func (es revocationEntries) merge(other revocationEntries) {
	for k, e := range other {
		if own, ok := es[k]; !ok || e.supersedes(own) {
			es[k] = e
		}
	}
}

// The decisions that recordDecision takes.
const (
	decisionRevoke = false
	decisionUndo   = true
)

// recordDecision records that a revocation was made or undone. The new entry supersedes the existing entry for k, even
// if the clock is behind.
func (es revocationEntries) recordDecision(k entryKey, undone bool, now time.Time) {
	es[k] = revocationEntry{version: max(es[k].version+1, uint64(max(now.UnixMilli(), 0))), undone: undone}
}

// revoked returns the revocations that are in effect.
func (es revocationEntries) revoked() revocations {
	list := revocations{}
	for k, e := range es {
		if !e.undone {
			list[k.revocation] = struct{}{}
		}
	}
	return list
}

// encode returns the list as it is stored and exchanged. Equal lists have equal text. Each revocation in effect also
// has a plain line, so the text is a valid file for a credentials directory, and equals that of release 0.10.
func (es revocationEntries) encode() string {
	var lines []string
	for k, e := range es {
		state := "revoked"
		if e.undone {
			state = "undone"
		}
		lines = append(lines, fmt.Sprintf("%s%d %d %s %s\n", versionPrefix, e.version, uint64(k.origin), state, k.revocation))
	}
	for r := range es.revoked() {
		lines = append(lines, string(r)+"\n")
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// decodeEntries reverses encode. A plain line that no entry accounts for comes from an older
// release, and becomes an entry in effect.
func decodeEntries(text string) (revocationEntries, error) {
	plain, err := parseRevocations(text)
	if err != nil {
		return nil, err
	}

	es := revocationEntries{}
	for line := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), versionPrefix); ok {
			k, e, err := parseEntry(rest)
			if err != nil {
				return nil, fmt.Errorf("line %q: %w", strings.TrimSpace(line), err)
			}
			es[k] = e
		}
	}

	accounted := es.revoked()
	for r := range plain {
		if _, ok := accounted[r]; !ok {
			k := entryKey{revocation: r}
			es[k] = revocationEntry{version: es[k].version}
		}
	}
	return es, nil
}

func parseEntry(text string) (entryKey, revocationEntry, error) {
	f := strings.SplitN(text, " ", 4)
	if len(f) < 4 || (f[2] != "revoked" && f[2] != "undone") {
		return entryKey{}, revocationEntry{}, errors.New("expected a version, a node, a state and a revocation")
	}

	version, badVersion := strconv.ParseUint(f[0], 10, 64)
	if version > maxVersion {
		badVersion = errors.New("the version is too large")
	}
	origin, badOrigin := strconv.ParseUint(f[1], 10, 64)
	r, err := ParseRevocation(f[3])
	return entryKey{r, cluster.NodeID(origin)}, revocationEntry{version, f[2] == "undone"}, errors.Join(badVersion, badOrigin, err)
}

// sharedRevocationList is a node's replica of the cluster's revocation list.
type sharedRevocationList struct {
	// inEffect caches entries.revoked, so that a TLS handshake never waits for the disk.
	inEffect atomic.Pointer[revocations]
	guard    FileGuard // runs each file operation, to detect a hang; may be nil

	mu         sync.Mutex // guards all below; held while the file is written
	entries    revocationEntries
	text       string // entries, encoded
	dir        string // the directory of the file; empty if the list is only in memory
	storedText string // the text that the file is known to have
}

func newSharedRevocationList() *sharedRevocationList {
	s := &sharedRevocationList{entries: revocationEntries{}}
	s.inEffect.Store(&revocations{})
	return s
}

// update applies change to a copy of the entries, puts the result into effect and stores it. If
// only storing fails, the result stays in effect, and the next update tries again.
func (s *sharedRevocationList) update(change func(revocationEntries)) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	next := maps.Clone(s.entries)
	change(next)
	if !maps.Equal(next, s.entries) {
		text := next.encode()
		if len(text) > maxFileSize {
			return fmt.Errorf("the revocation list would exceed %d bytes: revoke by name instead of by serial number", maxFileSize)
		}
		revoked := next.revoked()
		s.entries, s.text = next, text
		s.inEffect.Store(&revoked)
	}

	if s.dir == "" || s.storedText == s.text {
		return nil
	}
	dir := s.dir
	b := []byte(s.text)
	if err := s.guard.run(filepath.Join(dir, fileRevoked), func() error { return replaceFile(dir, fileRevoked, b) }); err != nil {
		return fmt.Errorf("store the revocation list: %w", err)
	}
	s.storedText = s.text
	return nil
}

// replaceFile replaces a file durably. A crash or a full disk leaves the old contents.
func replaceFile(dir, name string, b []byte) error {
	tmp := name + ".tmp"
	if err := os.Remove(filepath.Join(dir, tmp)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeFile(dir, tmp, 0o644, b); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(dir, tmp), filepath.Join(dir, name)); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ErrNoRevocationList is returned when the credentials have no revocation list. Only a node with a certificate has such a list.
var ErrNoRevocationList = errors.New("this node cannot keep revocations, because it has no certificates")

// KeepRevoked loads the cluster's revocation list from dir, a node's data directory, and stores
// all later changes there. Unless KeepRevoked is called, the list is kept only in memory.
func (c *Credentials) KeepRevoked(dir string) error {
	if c.sharedRevocations == nil {
		return nil
	}
	b, stored, err := readKeptRevocations(dir)
	if err != nil {
		return err
	}
	if isSameDir(dir, c.dir) {
		c.localRevocations = nil // there is only one file, and this process writes it
	}
	return c.sharedRevocations.update(func(es revocationEntries) {
		c.sharedRevocations.dir, c.sharedRevocations.storedText = dir, string(b)
		es.merge(stored)
	})
}

// CheckKeptRevocations returns an error if KeepRevoked could not read the list in dir.
func CheckKeptRevocations(dir string) error {
	_, _, err := readKeptRevocations(dir)
	return err
}

func readKeptRevocations(dir string) ([]byte, revocationEntries, error) {
	b, err := readFile(dir, fileRevoked)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	stored, err := decodeEntries(string(b))
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", filepath.Join(dir, fileRevoked), err)
	}
	return b, stored, nil
}

func isSameDir(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// Revoke adds r to the cluster's revocation list, with immediate effect on this node.
func (c *Credentials) Revoke(r Revocation) error {
	if c.sharedRevocations == nil {
		return ErrNoRevocationList
	}
	return c.sharedRevocations.update(func(es revocationEntries) { es.recordDecision(entryKey{revocation: r}, decisionRevoke, time.Now()) })
}

// Allow undoes r in the cluster's revocation list. It fails if this node's credentials directory
// lists r. Any other running node whose directory lists r revokes it again.
func (c *Credentials) Allow(r Revocation) error {
	if c.sharedRevocations == nil {
		return ErrNoRevocationList
	}
	if _, listed := c.localRevocations.current()[r]; listed {
		return fmt.Errorf("%s is revoked in %s: delete that line", r, filepath.Join(c.dir, fileRevoked))
	}
	return c.sharedRevocations.update(func(es revocationEntries) {
		now := time.Now()
		es.recordDecision(entryKey{revocation: r}, decisionUndo, now)
		for k := range es {
			if k.revocation == r && k.origin != 0 {
				es.recordDecision(k, decisionUndo, now)
			}
		}
	})
}

// publishLocalRevocations makes this node's entries in the cluster's list agree with the file in its
// credentials directory. A missing file withdraws nothing, because the directory may be new.
func (c *Credentials) publishLocalRevocations() error {
	listed := c.localRevocations.current()
	now := time.Now()
	return c.sharedRevocations.update(func(es revocationEntries) {
		for r := range listed {
			k := entryKey{r, c.Identity.Node}
			if e, ok := es[k]; !ok || e.undone {
				es.recordDecision(k, decisionRevoke, now)
			}
		}
		for k, e := range es {
			if _, ok := listed[k.revocation]; !ok && listed != nil && k.origin == c.Identity.Node && !e.undone {
				es.recordDecision(k, decisionUndo, now)
			}
		}
	})
}

// ExportRevocations returns the cluster's revocation list for MergeRevocations on another node.
// The text is equal on nodes whose lists are equal, and empty if nothing was ever revoked.
func (c *Credentials) ExportRevocations() string {
	if c.sharedRevocations == nil {
		return ""
	}
	c.sharedRevocations.mu.Lock()
	defer c.sharedRevocations.mu.Unlock()
	return c.sharedRevocations.text
}

// MergeRevocations merges the result of ExportRevocations on another node into this node's list.
func (c *Credentials) MergeRevocations(text string) error {
	if c.sharedRevocations == nil {
		return ErrNoRevocationList
	}
	other, err := decodeEntries(text)
	if err != nil {
		return err
	}
	return c.sharedRevocations.update(func(es revocationEntries) { es.merge(other) })
}
