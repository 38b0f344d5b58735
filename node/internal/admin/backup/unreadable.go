package backup

import (
	"context"
	"encoding/hex"
	"fmt"

	"headroom/node/client"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
)

// run writes all record files. If a file skipped a corrupt record that has since been repaired, run writes that file again.
func (j *backupJob) run(ctx context.Context, workers int) error {
	if err := j.writeMissingFiles(ctx, workers); err != nil {
		return err
	}
	repaired, err := j.repairedSlices(ctx)
	if err != nil || len(repaired) == 0 {
		return err
	}
	j.mu.Lock()
	j.manifest.dropSlices(repaired)
	err = j.manifest.save(j.dir, unfinishedManifestName) // the manifest must not list a file that is being replaced
	j.mu.Unlock()
	if err != nil {
		return err
	}
	return j.writeMissingFiles(ctx, workers)
}

// repairedSlices returns the slices whose files skipped a record that has since been repaired.
func (j *backupJob) repairedSlices(ctx context.Context) (repaired map[int]bool, err error) {
	list, err := j.manifest.skippedDigests()
	if err != nil || len(list) == 0 {
		return nil, err
	}
	stillCorrupt := map[record.Digest]bool{}
	err = j.db.Scan(ctx, "", func(client.Record) error { return nil }, client.WithDigests(list), client.WithNamespace(j.namespace),
		client.WithUnreadable(adminclient.RepairTimeout, func(r client.Record) error {
			stillCorrupt[r.Digest] = true
			return nil
		}))
	repaired = map[int]bool{}
	for _, d := range list {
		if !stillCorrupt[d] {
			repaired[d.Partition()/partitionsPerSlice] = true
		}
	}
	return repaired, err
}

// countSkippedRecord counts a corrupt record that the file omits.
func (w *sliceWriter) countSkippedRecord(d record.Digest) {
	w.manifestEntry.Unreadable++
	if len(w.manifestEntry.UnreadableDigests) < maxListedDigests {
		w.manifestEntry.UnreadableDigests = append(w.manifestEntry.UnreadableDigests, hex.EncodeToString(d[:]))
	}
}

func (m *manifest) skippedDigests() (list []record.Digest, err error) {
	for i := range m.Files {
		for _, s := range m.Files[i].UnreadableDigests {
			b, err := hex.DecodeString(s)
			if err != nil || len(b) != len(record.Digest{}) {
				return nil, fmt.Errorf("%w: the manifest lists an invalid digest %q", ErrCorrupt, s)
			}
			list = append(list, record.Digest(b))
		}
	}
	return list, nil
}

// describeSkipped describes the records that the backup skipped, or is empty.
func (m *manifest) describeSkipped() string {
	if m.Unreadable == 0 {
		return ""
	}
	return fmt.Sprintf("; %d more were skipped because they were corrupt on all nodes", m.Unreadable)
}
