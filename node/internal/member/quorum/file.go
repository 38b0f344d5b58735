package quorum

import (
	"errors"
	"fmt"
	"io/fs"

	"headroom/node/disk"
	"headroom/node/internal/protocol/roster"
	"headroom/node/partition"
)

// fileName returns the name of the votes file.
func (v *Votes) fileName() string { return v.cfg.Name + ".votes" }

// Load reads the votes file, and returns the replica states in it, of which only EstablishedViews is set.
// If there is no file, Load returns nil, and the caller must call Create or CommitAP.
func (v *Votes) Load() (*partition.Report, error) {
	b, err := disk.ReadFile(v.cfg.Dir, v.fileName(), roster.MaxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	st, copies, err := roster.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; if you remove the file, this node cannot vote until the other voters readmit it", v.fileName(), err)
	}
	m, err := partition.ParseMemberReport(copies)
	if err != nil || len(m.Namespaces) != 1 {
		return nil, fmt.Errorf("%s: %w", v.fileName(), errors.Join(roster.ErrCorrupt, err))
	}
	v.voterState = *st
	return m.Namespaces[0].Report, nil
}

// Create writes the first votes file, with a new roster.VoterState.DataDirID.
func (v *Votes) Create() error {
	v.voterState.DataDirID = v.newRandomID()
	return v.store(v.encode())
}

// WritesForAP returns the blocking operations that must succeed before this node adopts the origin of an AP View. They remove
// the votes file, with which the next process would take the AP replicas for strong ones.
func (v *Votes) WritesForAP() []func() bool {
	if v.hasServedAP {
		return nil
	}
	return []func() bool{func() bool {
		err := v.cfg.Dir.Remove(v.fileName())
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			err = v.cfg.Dir.Sync()
		}
		if err != nil {
			v.cfg.Log.Error("cannot remove the votes file, so this node cannot join; repair data-dir and restart it", "err", err)
		}
		return err == nil
	}}
}

// RecordServedUntil records that the last process served at least until the given Unix time in milliseconds.
// After a crash, the file may show an earlier time.
func (v *Votes) RecordServedUntil(ms int64) {
	v.voterState.ServedUntilMS = max(v.voterState.ServedUntilMS, ms)
}

// newRandomID returns a random ID. The low bit is set, because an ID of zero means none.
func (v *Votes) newRandomID() uint64 { return v.cfg.Rand().Uint64() | 1 }

// encode returns the contents of the votes file for the current state.
func (v *Votes) encode() []byte {
	r := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: v.cfg.Name, RF: v.cfg.RF}}}
	var copies []byte
	v.cfg.Namespace.WithReplicaStates(func(now *partition.Report) {
		r.Namespaces[0].Report = &partition.Report{EstablishedViews: now.EstablishedViews}
		copies = r.Append(nil)
	})
	return roster.Encode(&v.voterState, copies)
}

// store replaces the votes file. It is on the device when store returns.
func (v *Votes) store(file []byte) error { return disk.RewriteFile(v.cfg.Dir, v.fileName(), file) }
