package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"
	"time"

	"headroom/node/client"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
	"headroom/node/wire"
)

// backupJob is the backup of one namespace, in progress.
type backupJob struct {
	db           *client.Client
	dir          string
	namespace    string
	baseManifest *manifest // the earlier backup of the namespace, or nil
	throttle     *adminclient.Throttle

	mu              sync.Mutex // guards all below
	manifest        *manifest
	manifestSavedAt time.Time // when manifest was saved last
}

// manifestSaveInterval is the interval at which a running backup saves its manifest. A resumed backup rewrites
// the files that were completed after the last save.
const manifestSaveInterval = time.Second

// maxRescans limits how often the scan of a partition restarts because its master changed.
const maxRescans = 100

// errDuplicateRecord ends a scan that returns a record a second time. That happens when a new master starts
// the partition from its beginning.
var errDuplicateRecord = errors.New("a record was visited twice")

// writeMissingFiles writes the missing files, with the given number of workers.
func (j *backupJob) writeMissingFiles(ctx context.Context, workers int) error {
	var todo []int
	for i := range sliceCount {
		if !j.manifest.hasSlice(i) {
			todo = append(todo, i)
		}
	}
	err := forEachParallel(ctx, todo, workers, j.writeSlice)
	j.mu.Lock()
	defer j.mu.Unlock()
	if saveErr := j.saveManifestLocked(); err == nil {
		err = saveErr
	}
	return err
}

// saveManifestLocked saves the manifest with the files that are complete.
func (j *backupJob) saveManifestLocked() error {
	if err := syncDir(j.dir); err != nil { // files must be durable before the manifest lists them
		return err
	}
	j.manifestSavedAt = time.Now()
	return j.manifest.save(j.dir, unfinishedManifestName)
}

// forEachParallel calls f for each element of list, in up to workers goroutines, until a call fails.
func forEachParallel[T any](ctx context.Context, list []T, workers int, f func(context.Context, T) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	next := make(chan T)
	var wg sync.WaitGroup
	for range min(workers, len(list)) {
		wg.Go(func() {
			for x := range next {
				if err := f(ctx, x); err != nil {
					stop(err)
				}
			}
		})
	}
	for _, x := range list {
		if ctx.Err() != nil {
			break
		}
		select {
		case next <- x:
		case <-ctx.Done():
		}
	}
	close(next)
	wg.Wait()
	return context.Cause(ctx)
}

// writeSlice writes the file of one slice and adds it to the manifest.
func (j *backupJob) writeSlice(ctx context.Context, i int) (err error) {
	path := filepath.Join(j.dir, sliceFileName(i))
	f, err := createNewFile(path + ".tmp")
	if err != nil {
		return err
	}
	w := &sliceWriter{f: f, manifestEntry: sliceFile{Name: sliceFileName(i), Slice: i}}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(path + ".tmp")
		}
	}()
	if err := w.write([]byte(magic)); err != nil {
		return err
	}

	// An incremental backup reads the same slice of its base alongside, to omit the bodies of unchanged records.
	var old *sliceReader
	if j.baseManifest != nil {
		if old, err = openSlice(j.baseManifest.dir, j.baseManifest.Files[i]); err != nil {
			return err
		}
		defer old.close()
	}
	for p := i * partitionsPerSlice; p < (i+1)*partitionsPerSlice; p++ {
		if err := j.writePartition(ctx, w, p, old); err != nil {
			return err
		}
	}
	if old != nil {
		if err := old.verifySizeAndChecksum(); err != nil {
			return err
		}
	}

	// A resumed backup relies on the manifest, so the file is listed only when it is durable.
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return err
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	j.manifest.addFile(w.manifestEntry)
	if time.Since(j.manifestSavedAt) < manifestSaveInterval {
		return nil
	}
	return j.saveManifestLocked()
}

// writePartition writes the records of partition p. In an incremental backup, old reads the base backup and must be
// positioned at p. Otherwise old is nil.
func (j *backupJob) writePartition(ctx context.Context, w *sliceWriter, p int, old *sliceReader) error {
	known := map[record.Digest]recordVersion{}
	if old != nil {
		err := old.readPartition(p, func(e *recordEntry) error {
			known[e.Digest] = versionOf(e)
			return nil
		}, nil)
		if err != nil {
			return err
		}
	}
	start := w.manifestEntry
	for range maxRescans {
		if err := j.scanPartition(ctx, w, p, known); !errors.Is(err, errDuplicateRecord) {
			return err
		}
		if err := w.rewind(start); err != nil {
			return err
		}
	}
	return fmt.Errorf("partition %d: its master changed %d times", p, maxRescans)
}

// recordVersion identifies one version of a record.
type recordVersion struct {
	stamp      uint64
	expiry     uint32
	generation uint16
}

func versionOf(e *recordEntry) recordVersion { return recordVersion{e.Stamp, e.Expiry, e.Generation} }

func (j *backupJob) scanPartition(ctx context.Context, w *sliceWriter, p int, earlier map[record.Digest]recordVersion) error {
	w.steps = j.throttle.NewStepper()
	restarts := newRestartDetector()
	var e recordEntry
	visit := func(r client.Record, readable bool) error {
		if restarts.hasRestarted(r.Digest) {
			return errDuplicateRecord
		}

		e = recordEntry{Digest: r.Digest, Stamp: r.Stamp, Expiry: r.Expiry, Generation: r.Generation, Body: e.Body[:0]}
		if was, ok := earlier[r.Digest]; ok && was == versionOf(&e) {
			e.BodyInEarlierBackup = true // the base backup's body is valid even if the record has become unreadable
			return w.add(ctx, p, &e)
		}
		if !readable {
			w.countSkippedRecord(r.Digest)
			return nil
		}
		var err error
		if e.Body, err = record.AppendBody(e.Body, r.Set, r.Key, binsOf(&r)); err != nil {
			return err
		}
		return w.add(ctx, p, &e)
	}
	err := j.db.Scan(ctx, "", func(r client.Record) error { return visit(r, true) }, client.WithPartitions(p, 1), client.WithStamps(),
		client.WithNamespace(j.namespace), client.WithUnreadable(0, func(r client.Record) error { return visit(r, false) }))
	if err != nil {
		return err
	}

	if err := w.flush(p, true); err != nil {
		return err
	}
	return w.steps.EndStep(ctx)
}

// restartDetector detects, in constant memory, that the scan of a partition has gone back to records that it has
// passed. Pages ascend by Digest.Place, but the records within a page may come in any order.
type restartDetector struct {
	recent, older map[record.Digest]bool // the latest records; older is empty or has restartWindow of them
	minPlace      uint64                 // the places of all earlier records are below this
}

// restartWindow is more records than a page can have.
const restartWindow = 2 * wire.MaxScan

func newRestartDetector() *restartDetector {
	return &restartDetector{recent: map[record.Digest]bool{}, older: map[record.Digest]bool{}}
}

// hasRestarted takes the next record of the scan. It returns true at the latest when a record comes a second time.
func (r *restartDetector) hasRestarted(d record.Digest) bool {
	if uint64(d.Place()) < r.minPlace || r.recent[d] || r.older[d] {
		return true
	}

	r.recent[d] = true

	// More than a page has followed the older records, so no later record can have a place among theirs. One bound
	// therefore replaces them.
	if len(r.recent) == restartWindow {
		for forgotten := range r.older {
			r.minPlace = max(r.minPlace, uint64(forgotten.Place())+1)
		}
		clear(r.older)
		r.recent, r.older = r.older, r.recent
	}
	return false
}

func binsOf(r *client.Record) (list []record.Bin) {
	for b := range r.Bins.All() {
		list = append(list, b)
	}
	return list
}

// sliceWriter writes one record file, which holds a slice (a range of consecutive partitions).
type sliceWriter struct {
	f             *os.File
	steps         *adminclient.Stepper // throttles the scan of the current partition
	manifestEntry sliceFile            // the manifest entry for the bytes written so far
	block         []byte               // the current block, including the space for its header
	blockEntries  uint32               // the number of entries in block
}

// rewind truncates the file to an earlier state, which must be at a partition boundary.
func (w *sliceWriter) rewind(to sliceFile) error {
	w.block = w.block[:0]
	w.blockEntries = 0
	w.manifestEntry = to

	if err := w.f.Truncate(to.Bytes); err != nil {
		return err
	}
	_, err := w.f.Seek(to.Bytes, 0)
	return err
}

func (w *sliceWriter) write(b []byte) error {
	_, err := w.f.Write(b)
	w.manifestEntry.CRC32C = crc32.Update(w.manifestEntry.CRC32C, castagnoli, b)
	w.manifestEntry.Bytes += int64(len(b))
	return err
}

func (w *sliceWriter) add(ctx context.Context, p int, e *recordEntry) error {
	if len(w.block) == 0 {
		w.block = append(w.block, make([]byte, blockHeaderSize)...)
	}

	start := len(w.block)
	w.block = appendEntry(w.block, e)
	w.blockEntries++
	w.manifestEntry.Records++
	if e.BodyInEarlierBackup {
		w.manifestEntry.Unchanged++
	}

	if err := w.steps.Add(ctx, len(w.block)-start); err != nil {
		return err
	}
	if len(w.block) < blockSize {
		return nil
	}
	return w.flush(p, false)
}

// flush writes the current block. The block is empty if it only marks the end of a partition.
func (w *sliceWriter) flush(p int, last bool) error {
	if len(w.block) == 0 {
		w.block = append(w.block, make([]byte, blockHeaderSize)...)
	}
	finishBlock(w.block, blockHeader{Partition: uint16(p), Last: last, Count: w.blockEntries})
	err := w.write(w.block)
	w.block, w.blockEntries = w.block[:0], 0
	return err
}

// finish saves the manifest under its final name.
func (j *backupJob) finish() error {
	now := time.Now().UTC()
	j.manifest.Ended = &now
	if err := j.manifest.save(j.dir, manifestName); err != nil {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(j.dir, unfinishedManifestName)), syncDir(j.dir))
}
