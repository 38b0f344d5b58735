package sim

import (
	"cmp"
	"strconv"

	"headroom/node/internal/member"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/storage"
)

// namespace is one namespace of one process, with its engine and devices.
type namespace struct {
	*member.Namespace
	p      *process
	id     int
	store  *storage.Engine
	volume *volume // nil if the namespace has no devices
}

func namespaceName(i int) string { return "space" + strconv.Itoa(i) }

// openNamespaces opens the namespaces of a process.
func (d *DataPlane) openNamespaces(p *process) {
	for i, cfg := range d.cfg.Namespaces {
		if d.removedNamespaces[nodeNamespace{p.n.ID, i}] {
			p.namespaces = append(p.namespaces, placeholderNamespace(p, i))
			continue
		}

		s := &namespace{p: p, id: i}
		s.openStore()
		p.namespaces = append(p.namespaces, s)
		p.openedNamespaces = append(p.openedNamespaces, s)

		c := member.NamespaceConfig{
			MinZoneReadBytes:     minZoneReadBytes,
			Name:                 namespaceName(i),
			RF:                   cmp.Or(d.rfOverrides[nodeNamespace{p.n.ID, i}], cfg.RF),
			CommitMaster:         cfg.CommitMaster,
			EvictLRU:             cfg.EvictLRU,
			AutoRevive:           d.cfg.AutoRevive,
			Store:                watchedStore{s.store, s},
			CommitToDevice:       s.commitsToDevice(),
			Shards:               d.cfg.Shards,
			ParallelMigration:    d.cfg.ParallelMigration,
			MigrationRate:        d.cfg.MigrationRate * typicalRecordBytes,
			MaxActiveMigrations:  d.cfg.MaxActiveMigrations,
			MigrationWindowBytes: d.cfg.MigrationWindowBytes,
			EntriesPerComparison: d.cfg.EntriesPerComparison,
			OnDiscard:            s.onDiscarded,
		}
		if s.volume != nil {
			c.Dir = s.volume.metadataDir()
		}
		if !cfg.Available && s.volume != nil {
			c.VotesDir = c.Dir
		} else if !cfg.Available {
			c.VotesDir = d.reopenStateDir(p.n, i)
		}
		if d.editNamespace != nil {
			d.editNamespace(p.n, &c)
		}

		var err error
		if s.Namespace, err = p.core.OpenNamespace(c); err != nil {
			d.World.fail("node%d: %v", p.n.ID, err)
			return
		}
		s.checkRecovery()
	}
}

// onDiscarded passes a version that the node counts as discarded to the ledger.
func (ns *namespace) onDiscarded(digest record.Digest, v record.Version, _ lineage.DiscardCause) {
	d := ns.p.d
	if d.ledger != nil {
		d.ledger.recordConflict(ns, &digest, v)
	}
}

// conflictCount returns the number of versions that the node has counted as discarded.
func (ns *namespace) conflictCount() uint64 {
	return ns.DiscardedVersions(lineage.CauseMerge) + ns.DiscardedVersions(lineage.CauseAccess)
}

// watchedStore is a member.Store that reports its changes to the ledger. Its reads
// may be interrupted; see coroutines.go.
type watchedStore struct {
	*storage.Engine
	s *namespace
}

func (w watchedStore) Get(d *record.Digest, dst []byte) (record.Meta, []byte, bool) {
	m, body, ok := w.Engine.Get(d, dst)
	w.s.p.maybeInterruptRead()
	return m, body, ok
}

func (w watchedStore) GetCached(d *record.Digest, dst []byte) (record.Meta, []byte, bool) {
	m, body, ok := w.Engine.GetCached(d, dst)
	w.s.p.maybeInterruptRead()
	return m, body, ok
}

func (w watchedStore) Put(d *record.Digest, m record.Meta, body []byte) error {
	was := w.previousVersion(d)
	err := w.Engine.Put(d, m, body)
	if l := w.s.p.d.ledger; l != nil && err == nil {
		l.recordStoredVersion(w.s, d, true, was, storedVersion{m, body, true})
	}
	return err
}

func (w watchedStore) PutNewer(d *record.Digest, m record.Meta, body []byte) (bool, record.Meta, bool, error) {
	was := w.previousVersion(d)
	applied, old, existed, err := w.Engine.PutNewer(d, m, body)
	if l := w.s.p.d.ledger; l != nil {
		l.recordStoredVersion(w.s, d, false, was, storedVersion{m, body, true})
	}
	return applied, old, existed, err
}

// previousVersion returns the stored version of a record, if the ledger needs it.
func (w watchedStore) previousVersion(d *record.Digest) (v storedVersion) {
	if w.s.p.d.ledger != nil {
		v.meta, v.exists = w.Engine.Meta(d)
	}
	return v
}
