package member

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// The file NAME.provenance holds the namespace's partition.Provenance. It is stored before the
// replica states, so that a revived replica is never found without it.
const provenanceMagic = "HDRMPRV1"

// provenance is this node's partition.Provenance of a namespace.
type provenance struct {
	shared  atomic.Pointer[partition.Provenance] // as of the last commit or the start; may be nil
	deleted atomic.Uint32                        // partition.Provenance.Deleted by this node's own writes

	mu     sync.Mutex // guards stored, and serializes writes of the file
	stored partition.Provenance
}

func (s *Space) provenanceName() string { return s.cfg.Name + ".provenance" }

// noteDelete records that a record was deleted, truncated or given a TTL in the given regime.
func (p *provenance) noteDelete(regime uint32) {
	for old := p.deleted.Load(); old < regime && !p.deleted.CompareAndSwap(old, regime); {
		old = p.deleted.Load()
	}
}

// current returns a copy of the Provenance.
func (p *provenance) current() *partition.Provenance {
	x := &partition.Provenance{Deleted: uint64(p.deleted.Load())}
	if shared := p.shared.Load(); shared != nil {
		x.Add(shared)
	}
	return x
}

// add extends the Provenance by o.
func (p *provenance) add(o *partition.Provenance) {
	x := p.current()
	x.Add(o)
	p.shared.Store(x)
}

// commit continues with the Provenance of a new view.
func (p *provenance) commit(c *viewplan.Namespace) {
	p.add(c.Provenance)
	for _, m := range c.Truncation.Marks.List() {
		p.noteDelete(m.Regime)
	}
}

// storeProvenance writes the file if its contents have changed.
func (s *Space) storeProvenance() error {
	p := &s.provenance
	p.mu.Lock()
	defer p.mu.Unlock()
	x := p.current()
	if s.votes != nil || *x == p.stored {
		return nil
	}
	if err := writeChecked(s.cfg.Dir, s.provenanceName(), provenanceMagic, x.Append(nil)); err != nil {
		return err
	}
	p.stored = *x
	return nil
}

// loadProvenance reads what the last process stored. r are the replica states of that process.
func (s *Space) loadProvenance(r *partition.Report) error {
	p := &s.provenance
	b, err := readChecked(s.cfg.Dir, s.provenanceName(), provenanceMagic)
	if errors.Is(err, fs.ErrNotExist) {
		var last uint64
		for _, k := range &r.Copies {
			last = max(last, k.Key.Counter)
		}
		p.add(partition.UnknownProvenance(last))
		return nil
	}
	var x *partition.Provenance
	if err == nil {
		x, err = partition.ParseProvenance(b)
	}
	if err != nil {
		return fmt.Errorf("%w: remove %s from the data directory, and start this node after the others", err, s.provenanceName())
	}
	p.stored = *x
	p.shared.Store(x)
	return nil
}
