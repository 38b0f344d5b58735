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
	info file // the file's entry in the manifest
	f    *os.File
	in   *bufio.Reader
	crc  uint32 // the checksum of the bytes read so far
	read int64  // their number
	b    []byte // the current block
}

func openSlice(dir string, of file) (*reader, error) {
	r := &reader{path: filepath.Join(dir, of.Name), info: of}
	var err error
	if r.f, err = os.Open(r.path); err != nil {
		return nil, err
	}
	r.in = bufio.NewReaderSize(r.f, 64<<10)
	r.b = make([]byte, len(magic))
	if err := r.fill(r.b); err != nil || string(r.b) != magic {
		r.f.Close()
		if err != nil {
			return nil, fmt.Errorf("%w: read the header of %s: %v", ErrCorrupt, r.path, err)
		}
		return nil, fmt.Errorf("%w: %s is not a version 1 record file", ErrCorrupt, r.path)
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

// partition calls f for each record of the next partition, which must be p. If done is not nil, it
// is called after each block. Bodies stay valid until the end of their block.
func (r *reader) partition(p int, f func(*entry) error, done func() error) error {
	for {
		if cap(r.b) < headerSize {
			r.b = make([]byte, headerSize)
		}
		r.b = r.b[:headerSize]
		if err := r.fill(r.b); err != nil {
			return r.corruptError(err)
		}
		h, err := parseHeader(r.b)
		if err != nil {
			return r.corruptError(err)
		}
		if int(h.Partition) != p {
			return r.corruptError(fmt.Errorf("found partition %d, expected %d", h.Partition, p))
		}
		if size := headerSize + int(h.Length); cap(r.b) < size {
			r.b = append(make([]byte, 0, size), r.b...)
		}
		r.b = r.b[:headerSize+int(h.Length)]
		if err := r.fill(r.b[headerSize:]); err != nil {
			return r.corruptError(err)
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

func (r *reader) corruptError(err error) error {
	return fmt.Errorf("%w: %s at byte %d: %w", ErrCorrupt, r.path, r.read, err)
}

// end checks the file's size and checksum against the manifest.
func (r *reader) end() error {
	if r.read != r.info.Bytes || r.crc != r.info.CRC32C {
		return fmt.Errorf("%w: %s does not match its entry in %s", ErrCorrupt, r.path, manifestName)
	}
	return nil
}
