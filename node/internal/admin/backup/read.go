package backup

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
)

// reader reads the records of one slice, partition by partition.
type reader struct {
	path string
	of   file
	f    *os.File
	in   *bufio.Reader
	crc  uint32
	read int64
	b    []byte // the present block
}

func openSlice(dir string, of file) (*reader, error) {
	r := &reader{path: filepath.Join(dir, of.Name), of: of}
	var err error
	if r.f, err = os.Open(r.path); err != nil {
		return nil, err
	}
	r.in = bufio.NewReaderSize(r.f, 64<<10)
	r.b = make([]byte, len(magic))
	if err := r.fill(r.b); err != nil || string(r.b) != magic {
		r.f.Close()
		if err != nil {
			return nil, fmt.Errorf("%w: read the header of %s: %v", ErrDamaged, r.path, err)
		}
		return nil, fmt.Errorf("%w: %s is not a version 1 record file", ErrDamaged, r.path)
	}
	return r, nil
}

func (r *reader) close() { r.f.Close() }

// fill reads len(b) bytes.
func (r *reader) fill(b []byte) error {
	n, err := io.ReadFull(r.in, b)
	r.crc = crc32.Update(r.crc, castagnoli, b[:n])
	r.read += int64(n)
	return err
}

// partition calls f for the records of the next partition, which must be p. Bodies
// are valid during the call; after all of a block, done is called, unless nil.
func (r *reader) partition(p int, f func(*entry) error, done func() error) error {
	for {
		if cap(r.b) < headerSize {
			r.b = make([]byte, headerSize)
		}
		r.b = r.b[:headerSize]
		if err := r.fill(r.b); err != nil {
			return r.damaged(err)
		}
		h, err := parseHeader(r.b)
		if err != nil {
			return r.damaged(err)
		}
		if int(h.Partition) != p {
			return r.damaged(fmt.Errorf("found partition %d, expected %d", h.Partition, p))
		}
		if size := headerSize + int(h.Length); cap(r.b) < size {
			r.b = append(make([]byte, 0, size), r.b...)
		}
		r.b = r.b[:headerSize+int(h.Length)]
		if err := r.fill(r.b[headerSize:]); err != nil {
			return r.damaged(err)
		}
		if err := parseBlock(r.b, f); err != nil {
			return fmt.Errorf("%s: %w", r.path, err)
		}
		if done != nil {
			if err := done(); err != nil {
				return err
			}
		}
		if h.Last {
			return nil
		}
	}
}

func (r *reader) damaged(err error) error {
	return fmt.Errorf("%w: %s at byte %d: %w", ErrDamaged, r.path, r.read, err)
}

// end checks that the file is the one that was written.
func (r *reader) end() error {
	if r.read != r.of.Bytes || r.crc != r.of.CRC32C {
		return fmt.Errorf("%w: %s does not match its entry in %s", ErrDamaged, r.path, wholeName)
	}
	return nil
}
