package backup

import (
	"context"
	"encoding/hex"
	"fmt"

	"headroom/node/client"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
)

// run writes all files, and once more those that lack records that can be read by then.
func (j *job) run(ctx context.Context, workers int) error {
	if err := j.write(ctx, workers); err != nil {
		return err
	}
	repaired, err := j.repaired(ctx)
	if err != nil || len(repaired) == 0 {
		return err
	}
	j.mu.Lock()
	j.m.drop(repaired)
	err = j.m.save(j.dir, partName) // before a file becomes another than it lists
	j.mu.Unlock()
	if err != nil {
		return err
	}
	return j.write(ctx, workers)
}

// repaired lists the slices whose files lack a record that is not damaged any more.
func (j *job) repaired(ctx context.Context) (slices map[int]bool, err error) {
	list, err := j.m.digests()
	if err != nil || len(list) == 0 {
		return nil, err
	}
	damaged := map[record.Digest]bool{}
	err = j.db.Scan(ctx, "", func(client.Record) error { return nil }, client.WithDigests(list),
		client.WithUnreadable(adminclient.RepairWait, func(r client.Record) error { damaged[r.Digest] = true; return nil }))
	slices = map[int]bool{}
	for _, d := range list {
		if !damaged[d] {
			slices[d.Partition()/perSlice] = true
		}
	}
	return slices, err
}

// miss notes a record that is left out.
func (w *writer) miss(d record.Digest) {
	if w.of.Unreadable++; len(w.of.Digests) < digestsMost {
		w.of.Digests = append(w.of.Digests, hex.EncodeToString(d[:]))
	}
}

// digests are those of records that are left out, as far as the files' lists go.
func (m *manifest) digests() (list []record.Digest, err error) {
	for i := range m.Files {
		for _, s := range m.Files[i].Digests {
			var d record.Digest
			b, err := hex.DecodeString(s)
			if err != nil || copy(d[:], b) != len(b) || len(b) != len(d) {
				return nil, fmt.Errorf("%w: the manifest lists an invalid digest %q", ErrDamaged, s)
			}
			list = append(list, d)
		}
	}
	return list, nil
}

// without says in words what is not in the backup.
func (m *manifest) without() string {
	if m.Unreadable == 0 {
		return ""
	}
	return fmt.Sprintf("; %d more were skipped because they were corrupt on all nodes", m.Unreadable)
}
