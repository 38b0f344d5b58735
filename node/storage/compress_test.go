package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// orderText returns size bytes of fields with random numbers. The field names depend on schema, and occur in no other
// schema, so that only a dictionary for this schema compresses the text well.
func orderText(schema, seed uint64, size int) (b []byte) {
	names, values := rand.New(rand.NewPCG(schema, 1)), rand.New(rand.NewPCG(seed, 2))
	for len(b) < size {
		b = fmt.Appendf(b, `"%016x%08x":%d,`, names.Uint64(), names.Uint32(), values.IntN(1e5))
	}
	return b[:size]
}

// compressedStore is an engine with compression, and the bodies that it must hold.
type compressedStore struct {
	*Engine
	t          *testing.T
	media      *rack // nil without devices
	inMemory   bool
	replicated bool
	wrap       func(*LogConfig) // if set, it wraps the devices or the directory at each start
	now        time.Duration
	stamp      int
	want       map[record.Digest][]byte
}

const compressedRecords = 1200

// onEachStorage runs test on an empty engine in memory, on a device, and on both.
func onEachStorage(t *testing.T, test func(*testing.T, *compressedStore)) {
	t.Run("memory", func(t *testing.T) { test(t, newCompressedStore(t, nil, false)) })
	onDevices(t, test)
}

func onDevices(t *testing.T, test func(*testing.T, *compressedStore)) {
	for name, inMemory := range map[string]bool{"device": false, "data-in-memory": true} {
		t.Run(name, func(t *testing.T) {
			media := &rack{dir: faulty.NewDir(), devs: []*disk.Memory{disk.NewMemory("d0", 12<<20, crashAlign)}}
			test(t, newCompressedStore(t, media, inMemory))
		})
	}
}

func newCompressedStore(t *testing.T, media *rack, inMemory bool) *compressedStore {
	s := &compressedStore{t: t, media: media, inMemory: inMemory, want: map[record.Digest][]byte{}}
	s.open()
	return s
}

func (s *compressedStore) config() Config {
	if s.media == nil {
		return Config{Compression: true}
	}
	c := crashConfig(nil, s.media.dir, s.inMemory)
	c.Compression, c.Log.WriteBlock, c.Log.Replicated, c.Log.Devices = true, 128<<10, s.replicated, nil
	for _, d := range s.media.devs {
		c.Log.Devices = append(c.Log.Devices, d)
	}
	if s.wrap != nil {
		s.wrap(c.Log)
	}
	return c
}

func (s *compressedStore) open() { s.Engine = open(s.t, s.config()) }

// restart ends the engine cleanly or like a crash after a flush, calls whileDown, and opens it again.
func (s *compressedStore) restart(clean bool, whileDown func()) {
	s.t.Helper()
	end := s.Flush
	if clean {
		end = s.shutdown
	}
	if err := end(); err != nil {
		s.t.Fatal(err)
	}
	s.media = s.media.crashed(nil)
	s.Close()
	if whileDown != nil {
		whileDown()
	}
	s.open()
}

func (s *compressedStore) put(k int, body []byte, change func(*record.Meta)) {
	s.t.Helper()
	s.stamp++
	d, m := numbered(k), versioned(s.stamp<<16)
	if change != nil {
		change(&m)
	}
	if err := s.Put(&d, m, body); err != nil {
		s.t.Fatalf("put %d: %v", k, err)
	}
	s.want[d] = body
}

// fill writes the records from the key first on.
func (s *compressedStore) fill(first int, schema uint64) {
	for k := first; k < first+compressedRecords; k++ {
		s.put(k, orderText(schema, uint64(k), 200+k%400), nil)
	}
}

// settle does the background work of the given time.
func (s *compressedStore) settle(d time.Duration) {
	s.t.Helper()
	for end := s.now + d; s.now < end; {
		more, err := s.Compress(s.now)
		if err != nil {
			s.t.Fatal(err)
		}
		if !more {
			work(s.t, s.Engine)
			s.now += 5 * time.Second
		}
	}
}

// check reads all records in every way, and compares the engine's ratio and sizes with those of the stored bodies.
func (s *compressedStore) check(minRatio float64) {
	s.t.Helper()
	var original, stored, counted int64
	var digests []record.Digest
	compare := func(how string, d *record.Digest, m *record.Meta, body []byte) {
		if m.Unreadable || !bytes.Equal(body, s.want[*d]) {
			s.t.Fatalf("%s: %+v with %d bytes, want %d other bytes", how, m, len(body), len(s.want[*d]))
		}
	}
	for d, want := range s.want {
		m, body, _ := s.Get(&d, []byte("x"))
		compare("Get", &d, &m, body[1:])
		if size := s.BodySize(&d); math.Abs(float64(size-len(want))) > 1+float64(len(want))/20 {
			s.t.Fatalf("BodySize = %d, want about %d", size, len(want))
		}
		_, body, _ = s.getStored(&d)
		original, stored, digests = original+int64(len(want)), stored+int64(len(body)), append(digests, d)
	}
	if !s.GetMayBlock() {
		s.GetMany(digests, func(i int, m record.Meta, body []byte, _ bool) bool {
			compare("GetMany", &digests[i], &m, body)
			return true
		})
	}
	for p := range cluster.Partitions {
		counted += s.Partition(p).Bytes
		s.Scan(p, 0, 32, func(d *record.Digest, m *record.Meta, body []byte) { compare("Scan", d, m, body) })
	}
	ratio := float64(original) / float64(stored)
	got := s.Compression().Ratio
	if ratio < minRatio || math.Abs(got/ratio-1) > 0.02 || math.Abs(float64(counted)/float64(original)-1) > 0.02 {
		s.t.Fatalf("%d bytes are stored in %d, want a ratio of at least %v; the engine counts %d and %.2f", original, stored, minRatio, counted, got)
	}
}

func (s *compressedStore) usedBytes() int64 {
	if s.GetMayBlock() {
		return s.Devices()[0].UsedBytes
	}
	return s.Stats().DataBytes
}

func (s *compressedStore) writeFile(name string, b []byte) {
	err := disk.ReplaceFile(s.media.dir, name, func(w io.Writer) error { _, err := w.Write(b); return err })
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *compressedStore) readFile(name string) []byte {
	b, err := disk.ReadFile(s.media.dir, name, 1<<20)
	if err != nil {
		s.t.Fatal(err)
	}
	return b
}

var dictionaryFiles = []string{"test.dictionaries", "test.dictionaries-copy"}

func TestLongRecordsWithARandomStartAreCompressed(t *testing.T) {
	s, noise := newCompressedStore(t, nil, false), rand.NewChaCha8([32]byte{})
	for k := range 100 {
		body := make([]byte, 4*maxSampleSize)
		noise.Read(body[:maxSampleSize])
		s.put(k, body, nil)
	}
	s.settle(time.Minute)
	s.check(3)
}

func TestCompressionIsSwitchedWithDataInPlace(t *testing.T) {
	testmark.Slow(t)
	onEachStorage(t, func(t *testing.T, s *compressedStore) {
		s.SetCompression(false)
		s.fill(0, 1)
		for i, size := range []int{0, 1, 31, 32, 9000, 100_000} {
			s.put(-1-i, orderText(1, 1, size), nil)
		}
		s.settle(time.Minute)
		before := s.usedBytes()
		if c := s.Compression(); c != (CompressionStats{Ratio: 1}) {
			t.Fatalf("with compression off: %+v", c)
		}
		s.SetCompression(true)
		s.settle(time.Second)
		s.check(2)
		if after := s.usedBytes(); after > before*6/10 {
			t.Errorf("used bytes fell from %d to only %d", before, after)
		}
		for _, clean := range []bool{true, false} {
			if s.media != nil {
				s.restart(clean, nil)
				if s.Recovery().WarmStart != (clean && !s.inMemory) {
					t.Errorf("after a restart (clean: %v): %+v", clean, s.Recovery())
				}
				s.check(2)
			}
		}
		s.SetCompression(false)
		s.settle(time.Minute)
		s.check(2)
		for k := -6; k < compressedRecords; k++ {
			s.put(k, orderText(1, 7, 300), nil)
		}
		s.settle(time.Minute)
		s.check(1)
		if c := s.Compression(); c != (CompressionStats{Ratio: 1}) {
			t.Errorf("after all records were overwritten with compression off: %+v", c)
		}
	})
}

func TestDictionariesAreRetrainedAndLimitedInNumber(t *testing.T) {
	testmark.Slow(t)
	s := newCompressedStore(t, nil, false)
	most := 0
	for schema := range compression.MaxDictionaries + 2 {
		s.fill(schema*compressedRecords, uint64(schema))
		s.settle(90 * time.Second)
		most = max(most, s.Compression().Dictionaries)
		if schema < 5 {
			s.check(2.5)
		}
	}
	s.check(1.5)
	if most < 5 || most > compression.MaxDictionaries {
		t.Errorf("up to %d dictionaries, want 5 to %d", most, compression.MaxDictionaries)
	}
}

func TestRandomRecordsGetNoDictionary(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		r := rand.NewChaCha8([32]byte{})
		for k := range compressedRecords {
			body := make([]byte, 300)
			r.Read(body)
			s.put(k, body, nil)
		}
		s.settle(time.Minute)
		s.restart(true, nil)
		s.check(1)
		if format := binary.LittleEndian.Uint32(s.readFile("test.volume")[12:]); format != 1 || s.Compression().Dictionaries != 0 {
			t.Errorf("format %d and %+v, want format 1 and no dictionary", format, s.Compression())
		}
		s.fill(0, 1)
		s.settle(time.Minute)
		if format := binary.LittleEndian.Uint32(s.readFile("test.volume")[12:]); format != 2 {
			t.Errorf("format %d with compressed records, want 2", format)
		}
	})
}

func TestRetiredDictionariesLeaveNoTraceOfDeletedRecords(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		for _, on := range []bool{true, false} {
			s.SetCompression(true)
			s.fill(0, 1)
			s.fill(compressedRecords, 2)
			s.settle(2 * time.Minute)
			secret := orderText(2, 0, 20)
			if !bytes.Contains(s.readFile(dictionaryFiles[0]), secret) {
				t.Fatal("proves nothing: no dictionary has the text")
			}
			for k := range compressedRecords {
				s.put(compressedRecords+k, nil, func(m *record.Meta) { m.Tombstone = true })
			}
			if err := s.RetireDictionaries(); err != nil {
				t.Fatal(err)
			}
			s.restart(false, nil)
			s.SetCompression(on)
			s.settle(3 * checkInterval)
			for _, name := range dictionaryFiles {
				if bytes.Contains(s.readFile(name), secret) {
					t.Errorf("compression %v: %s still has text of the deleted records", on, name)
				}
			}
			s.restart(false, nil) // the devices still have copies that need the deleted dictionary
			s.check(2.5)
		}
	})
}

func TestACorruptDictionaryFileIsRepairedFromItsCopy(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		intact := s.readFile(dictionaryFiles[0])
		for _, name := range dictionaryFiles {
			s.restart(true, func() { s.writeFile(name, append(slices.Clone(intact[:100]), 1)) })
			if rec := s.Recovery(); rec.DictionaryErr == nil || rec.RecordsWithoutDictionary != 0 {
				t.Errorf("with %s corrupt: %+v", name, rec)
			}
			s.check(2.5)
			s.settle(time.Second)
			if !bytes.Equal(s.readFile(name), intact) {
				t.Errorf("%s was not repaired", name)
			}
		}
	})
}

func TestRecordsWithoutTheirDictionaryAreUnavailableAndRepairable(t *testing.T) {
	testmark.Slow(t)
	for _, replicated := range []bool{false, true} {
		onDevices(t, func(t *testing.T, s *compressedStore) {
			s.replicated = replicated
			s.fill(0, 1)
			s.settle(time.Second)
			// This record had expired by the time of the last write, so it does not count as damaged.
			s.put(-1, orderText(1, 1, 300), func(m *record.Meta) { m.Expiry = 2 })
			delete(s.want, numbered(-1))
			s.fill(0, 1) // otherwise the scan falls back on the uncompressed copies
			intact := s.readFile(dictionaryFiles[0])
			first := numbered(0)
			before, _ := s.Meta(&first)
			for _, clean := range []bool{true, false} {
				s.restart(clean, func() {
					s.writeFile(dictionaryFiles[0], intact[1:])
					_ = s.media.dir.Remove(dictionaryFiles[1]) // it is gone already in the second round
				})
				for d := range s.want {
					if m, body, ok := s.Get(&d, nil); !ok || !m.Unreadable || len(body) > 0 || m.Version.IsDamaged() != replicated {
						t.Fatalf("replicated %v: Get = %+v, %d bytes, %v", replicated, m, len(body), ok)
					}
				}
				if s.Stats().Corrupt != compressedRecords {
					t.Errorf("%d records count as damaged, want all", s.Stats().Corrupt)
				}
				s.settle(time.Minute)
				if !bytes.Equal(s.readFile(dictionaryFiles[0]+".corrupt"), intact[1:]) {
					t.Error("the corrupt file was not kept")
				}
			}
			if replicated {
				if applied, _, _, err := s.PutNewer(&first, before, s.want[first]); !applied || err != nil {
					t.Fatalf("the repair from a replica: %v, %v", applied, err)
				}
				s.restart(false, nil)
				if _, body, _ := s.Get(&first, nil); !bytes.Equal(body, s.want[first]) {
					t.Error("a restart undid the repair")
				}
			}
			s.restart(true, func() { s.writeFile(dictionaryFiles[1], intact) })
			s.want[numbered(-1)] = orderText(1, 1, 300) // it is still on the device, as any expired record may be
			s.check(2.5)
		})
	}
}

type unreadableDictionaries struct{ disk.Dir }

func (d unreadableDictionaries) Open(name string) (disk.File, error) {
	if slices.Contains(dictionaryFiles, name) {
		return nil, faulty.ErrInjected
	}
	return d.Dir.Open(name)
}

func TestUnreadableDictionaryFilesAreNotOverwritten(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		s.restart(true, func() {
			c := s.config()
			c.Log.Devices = []disk.Device{s.media.devs[0].CloneAfterCrash(nil)}
			c.Log.Dir = unreadableDictionaries{s.media.dir}
			if _, err := Open(c); !errors.Is(err, faulty.ErrInjected) {
				t.Errorf("Open = %v, want the read error", err)
			}
		})
		s.check(2.5)
	})
}

// An expired record leaves the index without a tombstone, and stays on the device after its dictionary is deleted.
func TestExpiredRecordsThatOutlastTheirDictionaryStayGone(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		for k := range 100 {
			d := numbered(-1 - k)
			s.put(-1-k, orderText(1, 1, 300), func(m *record.Meta) { m.Expiry = uint32(1000 + k) })
			if m, _ := s.Meta(&d); !s.Remove(&d, m.Version) {
				t.Fatal("the record was not removed")
			}
			delete(s.want, d)
		}
		s.SetCompression(false)
		s.settle(time.Second)
		s.fill(0, 1)
		for s.Compression().Dictionaries > 0 { // without defragmentation, so that the records stay
			s.now += checkInterval
			s.Compress(s.now)
		}
		s.restart(false, nil)
		if st := s.Stats(); st.Records != compressedRecords || st.Corrupt != 0 || s.Recovery().Records < 2*compressedRecords+100 {
			t.Errorf("after a crash: %+v, %+v", st, s.Recovery())
		}
	})
}

func TestCompressedRecordsMoveToANewDevice(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		s.restart(true, func() { s.media.devs = append(s.media.devs, disk.NewMemory("d1", 12<<20, crashAlign)) })
		if s.Devices()[1].UsedBytes == 0 {
			t.Fatal("the new device got no record")
		}
		s.restart(false, nil)
		s.check(2.5)
	})
}

func TestACompressedBodyIsStoredInPieces(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		d := numbered(1 << 30)
		var want []byte
		for i := uint64(0); len(want) < record.MaxSize-500; i++ {
			want = append(want, orderText(0, i, 500)...)
		}
		putting(t, s.Engine, 1<<30, 1<<40, want)
		for _, clean := range []bool{true, false} {
			var en entry
			sh, _ := s.lockAndLookup(&d, &en)
			sh.mu.Unlock()
			if en.dictionary == noDictionary || !s.volumes()[0].isInPieces(en.size) {
				t.Fatalf("the body is stored with %d bytes and %+v, want compressed pieces", en.size, en.encoding)
			}

			work(t, s.Engine)
			s.restart(clean, nil)
			if _, got, _ := s.Get(&d, []byte("x")); string(got) != "x"+string(want) {
				t.Errorf("after a restart (clean: %v), the body has %d bytes, want the %d that were written", clean, len(got)-1, len(want))
			}
		}
	})
}

func TestEveryCompressedSizeSurvivesPacking(t *testing.T) {
	s := newCompressedStore(t, nil, false)
	s.fill(0, 1)
	s.settle(time.Second)
	for size := 64; size <= record.MaxSize; size *= 2 {
		body := make([]byte, size)
		rand.NewChaCha8([32]byte{}).Read(body[size/4:])
		s.put(-size, body, nil)
	}
	s.check(1.3)
}

func TestAReaderDecompressesRecords(t *testing.T) {
	testmark.Slow(t)
	e, r, _ := readerEngine(t)
	defer e.Close()
	defer r.Close()
	e.SetCompression(true)
	s := &compressedStore{Engine: e, t: t}
	s.settle(time.Second)
	for k := range 3 { // pushes most of the rewritten records out of the write buffers
		noise := make([]byte, 900<<10)
		rand.NewChaCha8([32]byte{}).Read(noise)
		putting(t, e, readerRecords+k, 1, noise)
	}
	work(t, e)
	before := e.Devices()[0].DeviceReads
	readAll(t, r, readerRecords, func(k int, a *GetResult) {
		if !bytes.Equal(a.Body, readerBody(k, 1)) {
			t.Fatalf("record %d has %d other bytes", k, len(a.Body))
		}
	})
	if reads := e.Devices()[0].DeviceReads - before; reads < readerRecords/2 || reads > readerRecords || e.Compression().Ratio < 1.3 {
		t.Errorf("%d device reads for %d records, with %+v", reads, readerRecords, e.Compression())
	}
}

func TestRecordsStayReadableWhileTheyAreRewritten(t *testing.T) {
	onEachStorage(t, func(t *testing.T, s *compressedStore) {
		const keys = 100
		s.compressor.work.schedule.MinRecords = keys / 2
		for k := range keys {
			s.put(k, orderText(1, 0, 300), nil)
		}
		for round := range 6 {
			var wg sync.WaitGroup
			for w := range 2 {
				wg.Go(func() {
					for i := range 500 {
						d, body := numbered((2*i+w)%(keys/2)), orderText(1, uint64(i), 300)
						err := s.Put(&d, versioned((keys+500*round+i+1)<<16), body)
						if m, got, _ := s.Get(&d, nil); err != nil || m.Unreadable || !bytes.Equal(got, body) {
							t.Errorf("%+v with other bytes than were written, error %v", m, err)
							return
						}
						runtime.Gosched()
					}
				})
			}
			s.SetCompression(round != 3)
			if err := s.RetireDictionaries(); err != nil {
				t.Error(err)
			}
			s.settle(2 * checkInterval)
			wg.Wait()
		}
		for k := range keys / 2 {
			d := numbered(k)
			_, s.want[d], _ = s.Get(&d, nil)
		}
		s.check(1.5)
	})
}

// FuzzCompressedRecord stores arbitrary bytes as a compressed body with a valid checksum. A restart must then read the
// record as unavailable or within the bound of expansion, and the others unchanged.
func FuzzCompressedRecord(f *testing.F) {
	f.Add([]byte{0x40, 0, 'a', 62<<2 | 2, 1, 0}, false)
	f.Add([]byte{0xff, 0xff, 0xff, 0xff, 0x0f, 0}, true)
	f.Add([]byte{40, 39<<2 | 2, 0xff, 0xff}, false)
	f.Fuzz(func(t *testing.T, block []byte, inMemory bool) {
		r, err := newRig(1, inMemory, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer r.e.Close()
		r.compresses = true
		r.e.SetCompression(true)
		for k := range 16 {
			r.put(k, 200, false)
		}
		r.e.Compress(0)
		d, m := numbered(1), versioned(1)
		body := append(binary.LittleEndian.AppendUint32(nil, r.e.compressor.forWrites.Load().ID()), block...)
		if _, err := r.e.log.append(&d, &m, storedBody{body, encoding{dictionary: 1}}); err != nil || r.flush() != nil {
			t.Skip("does not apply: larger than a write block")
		}
		e := open(t, crashConfig(r.mem.CloneAfterCrash(nil), r.dir.CloneAfterCrash(nil), inMemory))
		if m, got, ok := e.Get(&d, nil); !ok || m.Unreadable != (len(got) == 0) || len(got) > compression.MaxRatio*len(body) {
			t.Errorf("Get = %+v, %d bytes, %v", m, len(got), ok)
		}
		if err := r.ledger.check(e); err != nil {
			t.Error(err)
		}
	})
}

func TestAWriteThatFindsNoMemoryLeavesNothingOnTheDevice(t *testing.T) {
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.SetMemoryLimit(1)
		d := numbered(0)
		if _, _, _, err := s.PutNewer(&d, versioned(1), []byte("body")); err == nil {
			t.Fatal("the write succeeded")
		}
		s.restart(false, nil)
		if _, ok := s.Meta(&d); ok {
			t.Error("the rejected record appeared after a crash")
		}
	})
}

func TestAWriteChecksItsEncodingUnderTheLock(t *testing.T) {
	s := newCompressedStore(t, nil, false)
	s.fill(0, 1)
	s.settle(time.Second)
	d := numbered(0)
	sh := &s.shards[d.Partition()]
	sh.mu.Lock()
	var wg sync.WaitGroup
	wg.Go(func() { s.Put(&d, versioned(1), s.want[d]) })
	for range 10_000 { // lets the write reach the lock; if it is later, it finds no dictionary
		runtime.Gosched()
	}
	s.compressor.forWrites.Store(nil)
	sh.mu.Unlock()
	wg.Wait()
	if _, body, _ := s.getStored(&d); !bytes.Equal(body, s.want[d]) {
		t.Error("the record is compressed with a dictionary that may have been deleted")
	}
}

// hookedDevice calls afterRead after each read.
type hookedDevice struct {
	disk.Device
	afterRead func()
}

func (d *hookedDevice) ReadAt(p []byte, off int64) error {
	defer d.afterRead()
	return d.Device.ReadAt(p, off)
}

// Recompression reads a record from its device without a lock. Here a client changes the record meanwhile.
func TestRecompressionKeepsAConcurrentWrite(t *testing.T) {
	testmark.Slow(t)
	for name, change := range map[string]func(s *compressedStore, d *record.Digest, old record.Version){
		"put": func(s *compressedStore, d *record.Digest, _ record.Version) {
			s.put(0, orderText(1, 99, 300), nil)
		},
		"delete": func(s *compressedStore, d *record.Digest, _ record.Version) {
			s.put(0, nil, func(m *record.Meta) { m.Tombstone = true })
		},
		"expiry": func(s *compressedStore, d *record.Digest, old record.Version) {
			s.WriteTombstone(d, old)
			s.want[*d] = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newCompressedStore(t, &rack{dir: faulty.NewDir(), devs: []*disk.Memory{disk.NewMemory("d0", 12<<20, crashAlign)}}, false)
			s.fill(0, 1)
			s.settle(time.Second)
			s.SetCompression(false)
			s.settle(time.Second)
			s.put(0, orderText(1, 0, 300), nil)
			dev := &hookedDevice{afterRead: func() {}}
			s.wrap = func(c *LogConfig) { dev.Device, c.Devices[0] = c.Devices[0], dev }
			s.restart(true, nil) // empties the cache

			d, changed := numbered(0), false
			var en entry
			sh, _ := s.lockAndLookup(&d, &en)
			sh.mu.Unlock()
			dev.afterRead = func() {
				if !changed {
					changed = true
					change(s, &d, en.version())
				}
			}
			if err := s.recompressLocked(&en, s.compressor.newestLocked(), [2]*[]byte{new([]byte), new([]byte)}); err != nil || !changed {
				t.Fatalf("recompression returned %v; it read the device: %v", err, changed)
			}
			s.check(2)
		})
	}
}

// A record must survive the loss of either dictionary file, so no write may use a dictionary that only one file has.
func TestWritesUseOnlyDictionariesThatBothFilesHave(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		failing, duringSave := false, func() {}
		dir := faulty.New(func(op faulty.Op) faulty.Fault {
			if op.Kind == faulty.OpWrite && strings.Contains(op.Path, dictionaryFiles[0]) {
				duringSave()
			}
			if failing && strings.Contains(op.Path, dictionaryFiles[1]) {
				return faulty.Error
			}
			return faulty.None
		})
		s.wrap = func(c *LogConfig) { c.Dir = dir.WrapDir(s.media.dir) }
		s.restart(true, nil)
		// write stores a record, and requires each file to have its dictionary.
		write := func(when string, schema uint64) (compressed bool) {
			t.Helper()
			d := numbered(0)
			s.put(0, orderText(schema, 0, 400), nil)
			_, stored, _ := s.getStored(&d)
			if bytes.Equal(stored, s.want[d]) {
				return false
			}
			id, _, _ := compression.ParseHeader(stored)
			for _, name := range dictionaryFiles {
				b, _ := disk.ReadFile(s.media.dir, name, 1<<20)
				f, err := compression.DecodeFile(b)
				if err != nil || !slices.ContainsFunc(f.Entries, func(x compression.Entry) bool { return x.ID() == id }) {
					t.Fatalf("%s: a write used a dictionary that %s lacks", when, name)
				}
			}
			return true
		}
		failToSave := func() {
			t.Helper()
			failing = true
			for range 20 {
				s.now += checkInterval
				if _, err := s.Compress(s.now); err != nil {
					return
				}
			}
			t.Fatal("no dictionary was saved")
		}
		for schema := range uint64(2) { // the first dictionary, and a further one
			duringSave = func() { write("during a save", schema) }
			s.fill(0, schema)
			failToSave()
			write("after a failed save", schema)
			failing = false
			s.restart(false, nil)
			write("after a restart with different files", schema)
			failToSave()
			write("after a failed repair", schema)
			failing = false
			s.settle(time.Second)
			if !write("after the repair", schema) {
				t.Error("writes are not compressed after the repair")
			}
		}
	})
}

// The newest dictionary is deleted from the first file only, and so must not be used again.
func TestWritesDoNotUseAHalfDeletedDictionary(t *testing.T) {
	testmark.Slow(t)
	onDevices(t, func(t *testing.T, s *compressedStore) {
		s.fill(0, 1)
		s.settle(time.Second)
		for p := range cluster.Partitions {
			s.dropAndFree(p)
		}
		s.log.cfg.Dir = faulty.New(func(op faulty.Op) faulty.Fault {
			if strings.Contains(op.Path, dictionaryFiles[1]) {
				return faulty.Error
			}
			return faulty.None
		}).WrapDir(s.media.dir)
		if _, err := s.Compress(s.now + checkInterval); err == nil {
			t.Fatal("the dictionary was not deleted")
		}
		d := numbered(0)
		s.put(0, s.want[d], nil)
		if _, stored, _ := s.getStored(&d); !bytes.Equal(stored, s.want[d]) {
			t.Error("a write used the dictionary")
		}
	})
}

func TestTheEngineIsBusyUntilTheRecordsAreCompressed(t *testing.T) {
	s := newCompressedStore(t, nil, false)
	s.fill(0, 1)
	for more := true; more; {
		var err error
		if more, err = s.Compress(0); err != nil || s.Compression().Busy != more {
			t.Fatalf("Compress = %v, %v with %+v", more, err, s.Compression())
		}
	}
	s.check(2)
}
