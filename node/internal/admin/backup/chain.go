package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"headroom/node/record"
)

// backupChain is the backup of a namespace followed by the earlier backups that it is based on, newest first.
type backupChain []*manifest

// newChain orders the backups of one namespace. It is an error if a base is missing, or if a backup belongs
// to another chain.
func newChain(named []*manifest) (backupChain, error) {
	byID := map[string]*manifest{}
	isBase := map[string]bool{}
	for _, m := range named {
		if byID[m.ID] != nil {
			return nil, fmt.Errorf("%s and %s are the same backup: list it once", byID[m.ID].dir, m.dir)
		}
		byID[m.ID] = m
		isBase[m.BaseID] = true
	}

	// The chain starts at the newest backup, which is the only one that is not a base.
	var c backupChain
	for _, m := range named {
		if m.BaseID != "" && byID[m.BaseID] == nil {
			return nil, fmt.Errorf("%s is an incremental backup, and its base (id %s) is missing: add the base's directory to the command",
				m.dir, m.BaseID)
		}
		if !isBase[m.ID] {
			c = append(c, m)
		}
	}
	if len(c) != 1 {
		return nil, errors.New("these backups do not form one chain: list one full backup and its incremental backups, each made --since the previous one")
	}

	// Follow the bases back to the full backup.
	for m := c[0]; m.BaseID != ""; {
		m = byID[m.BaseID]
		c = append(c, m)
		if len(c) > len(named) {
			return nil, fmt.Errorf("%w: the incremental backup chain contains a cycle", ErrCorrupt)
		}
	}
	return c, nil
}

// verifyChains reads all files of the chains, and prints a line to w for each intact chain.
func verifyChains(ctx context.Context, chains []backupChain, w io.Writer) error {
	ignore := func(*recordEntry) error { return nil }
	for _, c := range chains {
		err := forEachParallel(ctx, slices.Collect(indexesUpTo(sliceCount)), 2, func(_ context.Context, i int) error {
			return c.visitSlice(i, recordVisitor{ignore, ignore, func() error { return nil }})
		})
		if err == nil {
			m := c[0]
			_, err = fmt.Fprintf(w, "%s is intact: %d records of namespace %s%s\n", m.dir, m.Records, m.Namespace, m.describeSkipped())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recordVisitor receives the contents of a chain.
type recordVisitor struct {
	// onRecord is called for each record as the newest backup has it, with its body.
	onRecord func(*recordEntry) error
	// onDeleted is called for each record that an earlier backup has and the newest has not. The
	// entry has the last known stamp and no body.
	onDeleted func(*recordEntry) error
	// flush must finish using the bodies passed to onRecord, which are invalid afterwards. It is called after each
	// block of a file.
	flush func() error
}

// visitSlice visits the records of the i-th range of partitions, and verifies its file in each backup.
func (c backupChain) visitSlice(i int, v recordVisitor) error {
	readers := make([]*sliceReader, len(c))
	for k, m := range c {
		var err error
		if readers[k], err = openSlice(m.dir, m.Files[i]); err != nil {
			return err
		}
		defer readers[k].close()
	}
	for p := i * partitionsPerSlice; p < (i+1)*partitionsPerSlice; p++ {
		if err := visitPartition(readers, p, v); err != nil {
			return err
		}
	}
	for _, r := range readers {
		if err := r.verifySizeAndChecksum(); err != nil {
			return err
		}
	}
	return nil
}

// visitPartition visits partition p, at which all readers are positioned. The newest backup is first.
func visitPartition(readers []*sliceReader, p int, v recordVisitor) error {
	wanted := map[record.Digest]recordVersion{} // records whose bodies are in an earlier backup
	listed := map[record.Digest]bool{}          // records in a later backup than the one being read

	for k, r := range readers {
		isNewest := k == 0
		err := r.readPartition(p, func(e *recordEntry) error {
			// Every backup lists all records that it could read, so one that later backups omit was deleted.
			if !isNewest && !listed[e.Digest] && !readers[0].manifestEntry.mayHaveSkipped(e.Digest) {
				if err := v.onDeleted(&recordEntry{Digest: e.Digest, Stamp: e.Stamp}); err != nil {
					return err
				}
			}
			if k+1 < len(readers) {
				listed[e.Digest] = true
			}

			// The newest backup decides which version is restored. Earlier ones only supply bodies.
			version, isWanted := wanted[e.Digest]
			switch {
			case isNewest && e.BodyInEarlierBackup:
				wanted[e.Digest] = versionOf(e)
			case isNewest, isWanted && !e.BodyInEarlierBackup && version == versionOf(e):
				delete(wanted, e.Digest)
				return v.onRecord(e)
			}
			return nil
		}, v.flush)
		if err != nil {
			return err
		}
	}

	if len(wanted) > 0 {
		return fmt.Errorf("%w: partition %d lacks %d records that an earlier backup should have", ErrCorrupt, p, len(wanted))
	}
	return nil
}

// mayHaveSkipped reports whether the backup may have skipped record d as corrupt. If so, the record's absence from the
// file does not show that it was deleted.
// If the list of skipped digests is incomplete, any record may have been skipped.
func (f *sliceFile) mayHaveSkipped(d record.Digest) bool {
	return f.Unreadable > int64(len(f.UnreadableDigests)) ||
		f.Unreadable > 0 && slices.Contains(f.UnreadableDigests, hex.EncodeToString(d[:]))
}
