package truncation

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"headroom/node/disk"
	"headroom/node/internal/protocol/truncate"
)

// fileState is the state of the truncations file (NAME.truncations), apart from the marks.
type fileState struct {
	mu            sync.Mutex // guards all below and changes of the marks; held while the file is written
	sweepComplete bool       // the file says that the devices hold no truncated record
	writeFailed   bool       // the last write failed
}

func (t *State) fileName() string { return t.cfg.Name + ".truncations" }

func (t *State) storeLocked(swept bool) error {
	if t.cfg.Dir == nil {
		return nil
	}
	err := disk.RewriteFile(t.cfg.Dir, t.fileName(), truncate.EncodeFile(t.marks.Load(), swept))
	t.file.sweepComplete = swept
	t.file.writeFailed = err != nil
	return err
}

// storeSweepStatus records in the truncations file whether the sweep is complete. After an error the next call tries
// again.
func (t *State) storeSweepStatus() {
	t.file.mu.Lock()
	marks, swept := t.marks.Load(), !t.IsSweepPending() && !t.schedule.retirementDue.Load()
	current := swept == t.file.sweepComplete && !t.file.writeFailed
	t.file.mu.Unlock()
	if t.cfg.Dir == nil || current || swept && t.cfg.Store.Flush() != nil {
		return
	}
	t.file.mu.Lock()
	defer t.file.mu.Unlock()
	if marks == t.marks.Load() {
		_ = t.storeLocked(swept) // a failure is recorded in writeFailed
	}
}

// Load restores the marks that the previous process stored.
func (t *State) Load() error {
	if t.cfg.Dir == nil {
		return nil
	}
	b, err := disk.ReadFile(t.cfg.Dir, t.fileName(), truncate.MaxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	marks, swept, ok := truncate.DecodeFile(b)
	if !ok {
		return fmt.Errorf("%s is corrupt: restore the file, or remove it while other nodes are running, which then supply its contents",
			t.fileName())
	}
	t.marks.Store(marks)
	t.file.sweepComplete = swept
	if !swept {
		t.schedule.requestAll()
	}
	return nil
}
