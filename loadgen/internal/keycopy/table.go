package keycopy

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
)

const (
	tableMagic = "Headroom copy ledger, version 1\n"

	pageBytes = 4096
	idBytes   = 16
	rowBytes  = idBytes + 8*len(row{})

	// Each level has four times the pages of the one before. Ten levels hold more than ten billion rows.
	firstLevelPages = 4096
	maxLevels       = 10
)

// rowID is a salted hash of the name of a row.
type rowID [idBytes]byte

// row is the value under a rowID. The zero row is the same as none.
type row [7]uint64

// table is a hash table in a sparse file. Its memory is one page, whatever its size.
//
//	| magic, salt | level 0: 4,096 pages | level 1: 16,384 pages | ...
//
// An ID selects one page of each level, and is stored in the first of them that has space. No row ever moves, and a
// change is one write within a page, so the file is valid whenever a process is killed. Processes can share the file.
// It is never synced, which would lengthen the pause of a switch. A power failure may lose the latest changes.
type table struct {
	file *os.File
	salt []byte
	err  error // the first failure, after which all rows read as zero and no row is written
	page [pageBytes]byte
	text []byte // the buffer of hash
}

// newTable uses a file that is empty or holds a table.
func newTable(f *os.File) (*table, error) {
	t := &table{file: f}
	header := []byte(tableMagic + rand.Text())
	err := t.update(func() {
		if n, err := f.ReadAt(header, 0); n == 0 && err == io.EOF {
			_, t.err = f.WriteAt(header, 0)
		} else if err != nil || !bytes.HasPrefix(header, []byte(tableMagic)) {
			t.err = fmt.Errorf("%s is not the ledger of a copy", f.Name())
		}
	})
	if err != nil {
		f.Close()
		return nil, err
	}

	t.salt = header
	return t, nil
}

// hash returns the ID for a list of texts.
func (t *table) hash(parts ...string) rowID {
	t.text = append(t.text[:0], t.salt...)
	for _, part := range parts {
		t.text = append(binary.AppendUvarint(t.text, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(t.text)
	return rowID(sum[:idBytes])
}

func (id rowID) number() uint64 { return binary.LittleEndian.Uint64(id[:]) }

// update calls f while no other process changes the file, which put needs if the file is shared.
func (t *table) update(f func()) error {
	t.err = cmp.Or(t.err, syscall.Flock(int(t.file.Fd()), syscall.LOCK_EX))
	f()
	t.err = cmp.Or(t.err, syscall.Flock(int(t.file.Fd()), syscall.LOCK_UN))
	return t.failure()
}

// failure returns the first failure of the table, which ends a copy.
func (t *table) failure() error {
	if t.err != nil {
		return refuse("the ledger: %v", t.err)
	}
	return nil
}

func (t *table) get(id rowID) row {
	r, _ := t.find(id)
	return r
}

func (t *table) put(id rowID, r row) {
	old, offset := t.find(id)
	if old == r || t.err != nil {
		return
	}

	b := append(make([]byte, 0, rowBytes), id[:]...)
	for _, word := range r {
		b = binary.LittleEndian.AppendUint64(b, word)
	}
	_, t.err = t.file.WriteAt(b, offset)
}

// find returns a row and its offset. If there is none, the offset is that of the first free place.
func (t *table) find(id rowID) (r row, offset int64) {
	var zeros [rowBytes - idBytes]byte

	firstPage, pages := uint64(1), uint64(firstLevelPages)
	for level := 0; level < maxLevels && t.err == nil; level++ {
		start := int64(firstPage+id.number()%pages) * pageBytes
		n, err := t.file.ReadAt(t.page[:], start)
		if err != io.EOF {
			t.err = err
		}
		clear(t.page[n:])

		for at := 0; at+rowBytes <= pageBytes; at += rowBytes {
			storedID, value := rowID(t.page[at:]), t.page[at+idBytes:at+rowBytes]
			if storedID == id {
				for i := range r {
					r[i] = binary.LittleEndian.Uint64(value[8*i:])
				}
				return r, start + int64(at)
			}

			// A deleted row frees its place but keeps its ID, because later rows may have passed over it.
			if offset == 0 && bytes.Equal(value, zeros[:]) {
				offset = start + int64(at)
			}
			if storedID == (rowID{}) && offset != 0 {
				return r, offset
			}
		}
		firstPage += pages
		pages *= 4
	}

	t.err = cmp.Or(t.err, errors.New("it is full"))
	return r, 0
}
