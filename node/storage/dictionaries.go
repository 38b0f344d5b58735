package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/disk"
	"headroom/node/record"
)

// With devices, two files hold all dictionaries. A dictionary is in both before a record uses it. It is deleted from
// them only when no index entry refers to it, and the writes that replaced its records are durable.

// compressor holds the dictionaries of an engine.
type compressor struct {
	slots     [lostDictionary + 1]atomic.Pointer[dictionary] // nil for noDictionary and lostDictionary
	forWrites atomic.Pointer[dictionary]                     // nil if writes are not compressed
	stats     atomic.Pointer[CompressionStats]               // the field Ratio is not set
	enabled   atomic.Bool
	busy      atomic.Bool // see CompressionStats.Busy
	// reapedExpiry is compression.File.ReapedExpiry.
	reapedExpiry atomic.Uint32
	changed      chan struct{} // capacity 1: enabled has changed

	mu            sync.Mutex    // guards all below; held during a step of Engine.Compress
	dictionaries  []*dictionary // oldest first; the last one compresses records
	filesStale    bool          // the files may differ from dictionaries
	newestInDoubt bool          // one of the files may lack the newest dictionary
	stopped       bool
	work          compressionWork
}

func (c *compressor) init(cfg Config) {
	c.enabled.Store(cfg.Compression)
	c.changed = make(chan struct{}, 1)
	c.work.schedule.MinRecords = int64(cfg.MinTrainingRecords)
	c.setDictionariesLocked(nil)
}

// stop waits for the current step of Engine.Compress, and prevents further ones.
func (c *compressor) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
}

// SetCompression changes Config.Compression. It takes effect with the next call of Compress. Compressed records stay
// compressed until they are overwritten.
func (e *Engine) SetCompression(on bool) {
	e.compressor.enabled.Store(on)
	signal(e.compressor.changed)
}

// dictionaryAt returns the dictionary of an entry, or nil. The caller holds the lock of the entry's partition.
func (c *compressor) dictionaryAt(slot dictionarySlot) *dictionary {
	if slot == noDictionary {
		return nil
	}
	return c.slots[slot].Load()
}

// slotOf returns the slot of the dictionary with the given ID, or lostDictionary.
func (c *compressor) slotOf(id uint32) dictionarySlot {
	for slot := noDictionary + 1; slot < lostDictionary; slot++ {
		if d := c.slots[slot].Load(); d != nil && d.ID() == id {
			return slot
		}
	}
	return lostDictionary
}

// encodingOf returns the encoding of a record on a device.
func (c *compressor) encodingOf(r *storedRecord) encoding {
	if !r.compressed {
		return encoding{}
	}
	id, size, ok := compression.ParseHeader(r.body)
	if !ok || r.meta.Version.IsDamaged() {
		return encodingFor(lostDictionary, 1, 1)
	}
	return encodingFor(c.slotOf(id), len(r.body), size)
}

// newestLocked returns the dictionary that compresses records, or nil.
func (c *compressor) newestLocked() *dictionary {
	if len(c.dictionaries) == 0 {
		return nil
	}
	return c.dictionaries[len(c.dictionaries)-1]
}

// withDictionaryLocked returns the dictionaries with d as the newest. If the engine has the same dictionary already,
// that one moves to the end. The result is nil if d's ID belongs to another dictionary, or if no slot is free.
func (c *compressor) withDictionaryLocked(d *compression.Dictionary) []*dictionary {
	list := slices.Clone(c.dictionaries)
	if i := slices.IndexFunc(list, func(x *dictionary) bool { return x.ID() == d.ID() }); i >= 0 {
		if !list[i].Equal(d) {
			return nil
		}
		return append(slices.Delete(list, i, i+1), &dictionary{Dictionary: d, slot: c.dictionaries[i].slot})
	}
	for slot := noDictionary + 1; slot < lostDictionary; slot++ {
		if c.slots[slot].Load() == nil {
			return append(list, &dictionary{Dictionary: d, slot: slot})
		}
	}
	return nil
}

// setDictionariesLocked puts a list of dictionaries in force. No entry may refer to any other.
func (c *compressor) setDictionariesLocked(list []*dictionary) {
	var bySlot [len(c.slots)]*dictionary
	stats := CompressionStats{Dictionaries: len(list)}
	for _, d := range list {
		bySlot[d.slot] = d
		if d.retiring {
			stats.Retiring++
		}
	}

	for slot, d := range bySlot {
		c.slots[slot].Store(d)
	}
	c.dictionaries = list
	c.stats.Store(&stats)

	if c.enabled.Load() && !c.newestInDoubt {
		c.forWrites.Store(c.newestLocked())
	} else {
		c.forWrites.Store(nil)
	}
}

// dictionaryFileNames returns the names of the two copies, in the order in which they are written.
func (l *log) dictionaryFileNames() [2]string {
	return [2]string{l.cfg.Name + ".dictionaries", l.cfg.Name + ".dictionaries-copy"}
}

// saveDictionariesLocked makes a list of dictionaries durable, and then puts it in force.
func (e *Engine) saveDictionariesLocked(list []*dictionary) error {
	c := &e.compressor
	var err error
	if e.log != nil {
		f := compression.File{ReapedExpiry: c.reapedExpiry.Load()}
		for _, d := range list {
			f.Entries = append(f.Entries, compression.Entry{Dictionary: d.Dictionary, Retiring: d.retiring})
		}
		err = e.log.writeDictionaryFiles(f.Encode())
	}

	// After an error, each file may hold either list. The old list stays in force, and Compress writes it again.
	c.filesStale = err != nil
	if c.filesStale {
		c.newestInDoubt = c.newestInDoubt || !slices.Contains(list, c.newestLocked())
		list = c.dictionaries
	} else {
		c.newestInDoubt = false
	}
	c.setDictionariesLocked(list)
	return err
}

// writeDictionaryFiles writes b to both files. It first gives the state file formatCompressed, so that a release
// without compression rejects the devices before they hold a compressed record.
func (l *log) writeDictionaryFiles(b []byte) error {
	l.saveMu.Lock()
	if !l.everCompressed {
		l.everCompressed = true
		l.changeCount.Add(1)
	}
	l.saveMu.Unlock()
	if err := l.saveState(); err != nil {
		return err
	}

	for _, name := range l.dictionaryFileNames() {
		// Unlike RewriteFile, ReplaceFile keeps no spare file with the deleted dictionaries.
		err := disk.ReplaceFile(l.cfg.Dir, name, func(w io.Writer) error {
			_, err := w.Write(b)
			return err
		})
		if err != nil {
			return fmt.Errorf("store %s: %w", name, err)
		}
	}
	return nil
}

// loadDictionaries loads the dictionaries of both files. st is the state file, or nil at the first start. Missing or
// corrupt files only make records unavailable. A read error may pass, so it is returned unless the other file is intact.
func (e *Engine) loadDictionaries(st *stateFile) error {
	l := e.log
	c := &e.compressor

	var intact [][]byte
	var corrupt []string
	var failure, readErr error
	names := l.dictionaryFileNames()
	for _, name := range slices.Backward(names[:]) { // the file that is written first is read last, and takes precedence
		b, err := disk.ReadFile(l.cfg.Dir, name, compression.MaxFileSize)
		switch {
		case st == nil && err == nil:
			_ = l.cfg.Dir.Remove(name) // left from earlier devices; the first dictionary replaces it anyway
			continue
		case err == nil:
			if err = c.loadFile(b); err != nil {
				corrupt = append(corrupt, name)
			}
		case !errors.Is(err, fs.ErrNotExist):
			readErr = err
		}

		if err != nil {
			failure = errors.Join(failure, fmt.Errorf("%s: %w", name, err))
		} else {
			intact = append(intact, b)
		}
	}

	// Missing files are normal if compression has never been used.
	l.everCompressed = len(intact) > 0 || (st != nil && st.mayBeCompressed())
	if !l.everCompressed {
		return nil
	}

	if len(intact) == 0 && readErr != nil {
		return fmt.Errorf("%w: make %s or its copy readable, or remove both to start with the compressed records unavailable", readErr, names[0])
	}
	if len(intact) == 0 { // keep the corrupt files from being overwritten, as they may be the only copies of the dictionaries
		for _, name := range corrupt {
			if err := l.cfg.Dir.Rename(name, name+".corrupt"); err != nil {
				return err
			}
		}
	}

	l.recovery.DictionaryErr = failure
	c.filesStale = len(intact) < 2 || !slices.Equal(intact[0], intact[1])
	c.newestInDoubt = c.filesStale
	c.setDictionariesLocked(c.dictionaries)
	return nil
}

func (c *compressor) loadFile(b []byte) error {
	f, err := compression.DecodeFile(b)
	if err != nil {
		return err
	}
	c.reapedExpiry.Store(max(c.reapedExpiry.Load(), f.ReapedExpiry))
	for _, x := range f.Entries {
		if list := c.withDictionaryLocked(x.Dictionary); list != nil {
			list[len(list)-1].retiring = x.Retiring
			c.setDictionariesLocked(list)
		}
	}
	return nil
}

// recordReaped records the expiry of an expired record that is leaving the index.
func (e *Engine) recordReaped(en *entry) {
	if en.dictionary == noDictionary {
		return
	}
	if m := en.meta(); !e.Cutoffs().Evicts(&m) {
		e.compressor.raiseReapedExpiry(en.expiry)
	}
}

func (c *compressor) raiseReapedExpiry(expiry uint32) {
	for old := c.reapedExpiry.Load(); expiry > old && !c.reapedExpiry.CompareAndSwap(old, expiry); {
		old = c.reapedExpiry.Load()
	}
}

// resolveLostDictionaries handles the records whose dictionary was missing when the devices were scanned. Expired
// and evicted records can remain on a device after their dictionary was deleted, so they are removed again. With
// LogConfig.Replicated, the other records are marked corrupt, so that a replica repairs them. Otherwise they keep
// their version, and are unreadable until the dictionary files are restored.
func (e *Engine) resolveLostDictionaries() {
	l := e.log

	// The variable reaped is the Unix second up to which expired records are removed. An old copy that recompression
	// replaced may have expired only after its dictionary was deleted.
	reaped := uint32(e.newestStampMS.Load() / 1000)
	if l.cfg.WatermarkAt != nil && e.corruptCount.Load() > 0 {
		reaped = l.cfg.WatermarkAt(e.NextStamp() - 1).Expiry
	}
	reaped = max(reaped, e.compressor.reapedExpiry.Load())

	for p := 0; p < cluster.Partitions && e.corruptCount.Load() > 0; p++ {
		var lost []entry
		e.visitAll(p, func(en *entry) {
			if en.dictionary == lostDictionary && !en.isCorrupt() {
				lost = append(lost, *en)
			}
		})

		for i := range lost {
			l.everCompressed = true // the state file may be older than the devices
			d := &lost[i].digest
			m := lost[i].meta()
			isDead := m.Expired(reaped) || e.Cutoffs().Evicts(&m)
			if isDead && (e.Remove(d, m.Version) || e.WriteTombstone(d, m.Version)) {
				continue
			}

			l.recovery.RecordsWithoutDictionary++
			if l.cfg.Replicated {
				e.markLostRecordCorrupt(d)
			}
		}
	}

	// This scan skipped the expired records below each watermark. A later scan may index them if the watermark is
	// lowered, so record that they were removed.
	for p := 0; p < cluster.Partitions && l.everCompressed; p++ {
		e.compressor.raiseReapedExpiry(l.reapState.watermarks[p].expiry.Load())
	}
}

func (e *Engine) markLostRecordCorrupt(d *record.Digest) {
	var en entry
	sh, _ := e.lockAndLookup(d, &en)
	defer sh.mu.Unlock()
	e.markCorruptLocked(&en, en.encoding)
}

// RetireDictionaries makes Compress replace all present dictionaries, because they may contain pieces of records that
// were deleted. Once it has returned nil, a restart does not cancel that.
func (e *Engine) RetireDictionaries() error {
	c := &e.compressor
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return ErrClosed
	}
	if len(c.dictionaries) == 0 && !c.filesStale {
		return nil
	}
	for _, d := range c.dictionaries {
		d.retiring = true
	}
	c.work.nextCheckAt = 0
	return e.saveDictionariesLocked(c.dictionaries)
}

// countUses returns the number of entries for each dictionary slot.
func (e *Engine) countUses() (uses [lostDictionary + 1]int64) {
	for p := range e.shards {
		e.shards[p].mu.Lock()
		e.eachRowLocked(p, func(s sharedFields, entries uint32) { uses[s.dictionary] += int64(entries) })
		e.shards[p].mu.Unlock()
	}
	return uses
}

// deleteUnusedDictionariesLocked deletes the dictionaries that no record uses, and retires the least used one if
// there are too many. It keeps the newest dictionary for as long as new writes may use it.
func (e *Engine) deleteUnusedDictionariesLocked() error {
	c := &e.compressor
	newest := c.newestLocked()
	if newest == nil {
		return nil
	}

	uses := e.countUses()
	if e.log != nil && e.log.hasAbsentPartitions() { // their records are not counted, and may need any dictionary
		return nil
	}
	older := slices.DeleteFunc(slices.Clone(c.dictionaries[:len(c.dictionaries)-1]), func(d *dictionary) bool { return uses[d.slot] == 0 })

	servesWrites := c.enabled.Load() && !newest.retiring
	keepsNewest := len(older) > 0 || uses[newest.slot] > 0 || (servesWrites && e.Stats().Records > 0)
	if !keepsNewest {
		c.forWrites.Store(nil) // keeps writes that have not locked their partition yet from using the dictionary
		keepsNewest = e.countUses()[newest.slot] > 0
	}

	// A pass recompresses the records of a retiring dictionary, so that a later call can delete it.
	if len(older) >= compression.MaxDictionaries-2 && !slices.ContainsFunc(older, isRetiring) {
		leastUsed := slices.MinFunc(older, func(a, b *dictionary) int { return cmp.Compare(uses[a.slot], uses[b.slot]) })
		leastUsed.retiring = true
	}

	kept := older
	if keepsNewest {
		kept = append(kept, newest)
	}
	if len(kept) == len(c.dictionaries) {
		c.setDictionariesLocked(kept)
		return nil
	}

	// A crash must not restore a record whose dictionary has been deleted.
	if err := e.makeIndexDurable(); err != nil {
		return err
	}
	return e.saveDictionariesLocked(kept)
}

func isRetiring(d *dictionary) bool { return d.retiring }

// makeIndexDurable ensures that a crash restores no record that has been replaced or dropped so far.
func (e *Engine) makeIndexDurable() error {
	if e.log == nil {
		return nil
	}
	return cmp.Or(e.Flush(), e.log.saveState())
}
