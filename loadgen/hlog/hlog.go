// Package hlog writes, reads and sums the HdrHistogram interval logs of a run folder. It decodes only
// non-empty buckets. An hour of twenty operations has 216,000 histograms, which take this
// package two seconds and the library's decoder half a minute.
//
// Logs with other histogram parameters are converted to those of NewHistogram.
package hlog

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"strconv"

	"github.com/klauspost/compress/zlib"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Limits on the memory that a corrupt or hostile log can demand, and constants of the V2 encoding.
const (
	maxLineBytes       = 1 << 20 // bytes of one interval's line; a full histogram takes 60 KB
	maxPayloadBytes    = 1 << 20 // bytes of one decompressed histogram
	headerSize         = 40      // bytes of the header of a decompressed V2 histogram
	cookieV2           = 0x1c849303
	cookieV2Compressed = 0x1c849304
)

// Bin is one non-empty bucket of a histogram.
type Bin struct {
	Index int32 // the number of the bucket; BucketRange returns its range
	Count int64
}

// Interval is one line of a log. Bins are in rising order and valid until the
// reader's next call of Next.
type Interval struct {
	FromMS, ToMS int64 // Unix milliseconds
	Total        int64 // samples
	AboveRange   int64 // samples above the histogram's range, which are not in Bins
	Bins         []Bin
}

// Reader reads one interval log.
type Reader struct {
	f           *os.File
	in          *bufio.Reader
	baseTime    float64 // seconds added to every time stamp
	decodedLine []byte  // base64-decoded line
	payload     bytes.Buffer
	inflater    io.ReadCloser
	interval    Interval
}

// Open opens a log. The caller closes it.
func Open(path string) (*Reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return &Reader{f: f, in: bufio.NewReaderSize(f, 32<<10)}, nil
}

// Close closes the file.
func (r *Reader) Close() error { return r.f.Close() }

// Next returns the next interval, io.EOF after the last. After any other
// error the reader is of no further use.
func (r *Reader) Next() (*Interval, error) {
	for {
		line, err := r.readLine()
		if err != nil {
			return nil, err
		}
		switch {
		case len(line) == 0 || line[0] == '"':
			continue // skip the line of column names
		case line[0] == '#':
			if err := r.parseComment(line); err != nil {
				return nil, err
			}
			continue
		}
		if bytes.HasPrefix(line, []byte("Tag=")) {
			_, line, _ = bytes.Cut(line, []byte(","))
		}
		return r.parseInterval(line)
	}
}

// readLine returns the next line without its line ending, which the last line may lack.
func (r *Reader) readLine() ([]byte, error) {
	line, err := r.in.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		long := append([]byte(nil), line...)
		for errors.Is(err, bufio.ErrBufferFull) && len(long) <= maxLineBytes {
			line, err = r.in.ReadSlice('\n')
			long = append(long, line...)
		}
		if len(long) > maxLineBytes {
			return nil, fmt.Errorf("a line of more than %d bytes", maxLineBytes)
		}
		line = long
	}
	isUnterminatedLine := errors.Is(err, io.EOF) && len(line) > 0
	if err != nil && !isUnterminatedLine {
		return nil, err
	}
	return bytes.TrimRight(line, "\r\n"), nil
}

func (r *Reader) parseComment(line []byte) error {
	const prefix = "#[BaseTime: "
	if !bytes.HasPrefix(line, []byte(prefix)) {
		return nil
	}
	text, _, _ := bytes.Cut(line[len(prefix):], []byte(" "))
	base, err := strconv.ParseFloat(string(text), 64)
	if err != nil {
		return fmt.Errorf("base time %q is not a number", text)
	}
	r.baseTime = base
	return nil
}

// parseInterval parses "start,length,max,histogram".
func (r *Reader) parseInterval(line []byte) (*Interval, error) {
	parts := bytes.SplitN(line, []byte(","), 4)
	if len(parts) != 4 {
		return nil, errors.New("a line is not an interval record")
	}
	from, err1 := strconv.ParseFloat(string(parts[0]), 64)
	length, err2 := strconv.ParseFloat(string(parts[1]), 64)
	if err1 != nil || err2 != nil || !(math.Abs(from) < 1e12) || !(length >= 0 && length < 1e9) {
		return nil, fmt.Errorf("invalid timestamps %q, %q", parts[0], parts[1])
	}
	r.interval = Interval{
		FromMS: int64(math.Round((from + r.baseTime) * 1000)),
		ToMS:   int64(math.Round((from + r.baseTime + length) * 1000)),
		Bins:   r.interval.Bins[:0],
	}
	if err := r.decodeHistogram(parts[3]); err != nil {
		return nil, err
	}
	return &r.interval, nil
}

func (r *Reader) decodeHistogram(text []byte) error {
	if n := base64.StdEncoding.DecodedLen(len(text)); cap(r.decodedLine) < n {
		r.decodedLine = make([]byte, 2*n)
	}
	n, err := base64.StdEncoding.Decode(r.decodedLine[:cap(r.decodedLine)], text)
	if err != nil {
		return err
	}

	// A cookie and a length precede the compressed payload. Bits 4 to 7 of a cookie hold a word size, which is ignored.
	raw := r.decodedLine[:n]
	if n < 8 || binary.BigEndian.Uint32(raw)&^0xf0 != cookieV2Compressed {
		return errors.New("not a compressed V2 histogram")
	}
	if err := r.inflate(raw[8:]); err != nil {
		return err
	}

	p := r.payload.Bytes()
	if len(p) < headerSize || binary.BigEndian.Uint32(p)&^0xf0 != cookieV2 {
		return errors.New("not a V2 histogram")
	}

	// The offsets are those of the header that appendPayload writes.
	sameLayout := int64(binary.BigEndian.Uint32(p[12:])) == significantDigits &&
		int64(binary.BigEndian.Uint64(p[16:])) == lowestValue &&
		int64(binary.BigEndian.Uint64(p[24:])) == highestValue
	if !sameLayout {
		return r.convertLayout(text)
	}

	size := int(binary.BigEndian.Uint32(p[4:]))
	if size < 0 || size > len(p)-headerSize {
		return fmt.Errorf("histogram of %d bytes is truncated to %d", size, len(p)-headerSize)
	}
	return r.decodeCounts(p[headerSize : headerSize+size])
}

func (r *Reader) inflate(data []byte) (err error) {
	src := bytes.NewReader(data)
	if r.inflater == nil {
		r.inflater, err = zlib.NewReader(src)
	} else {
		err = r.inflater.(zlib.Resetter).Reset(src, nil)
	}
	if err != nil {
		return err
	}
	r.payload.Reset()
	n, err := r.payload.ReadFrom(io.LimitReader(r.inflater, maxPayloadBytes+1))
	if err == nil && n > maxPayloadBytes {
		err = fmt.Errorf("a histogram of more than %d bytes", maxPayloadBytes)
	}
	return err
}

// decodeCounts decodes the bucket counts, which are zigzag LEB128. A positive number is a count, and a
// negative one is a run of empty buckets.
func (r *Reader) decodeCounts(p []byte) error {
	at := int64(0) // the index of the next bucket
	for len(p) > 0 {
		u, n := decodeUvarint(p)
		if n <= 0 {
			return errors.New("truncated or overlong varint")
		}
		p = p[n:]
		v := int64(u>>1) ^ -int64(u&1) // undoes the zigzag encoding
		if v < 0 {
			at -= v
			if at > numBuckets || at < 0 {
				return errors.New("too many buckets")
			}
			continue
		}

		if at >= numBuckets {
			return errors.New("too many buckets")
		}
		if v > 0 {
			if v > math.MaxInt64-r.interval.Total {
				return errors.New("sample count overflows")
			}
			r.interval.Bins = append(r.interval.Bins, Bin{int32(at), v})
			r.interval.Total += v
		}
		at++
	}
	return nil
}

// decodeUvarint decodes HdrHistogram's variant of LEB128. Unlike in encoding/binary, the ninth byte holds eight bits.
func decodeUvarint(p []byte) (v uint64, n int) {
	for i := 0; i < len(p) && i < 9; i++ {
		if i == 8 {
			return v | uint64(p[i])<<56, 9
		}
		v |= uint64(p[i]&0x7f) << (7 * i)
		if p[i] < 0x80 {
			return v, i + 1
		}
	}
	return 0, 0
}

// convertLayout converts a histogram with another range or precision to the layout of NewHistogram.
func (r *Reader) convertLayout(text []byte) (err error) {
	defer func() {
		if p := recover(); p != nil { // the library panics on some corrupt input
			err = fmt.Errorf("damaged histogram: %v", p)
		}
	}()
	h, err := hdr.Decode(text)
	if err != nil {
		return err
	}
	sum := CountsOf(h)
	r.interval.AboveRange = sum.Infinite
	r.interval.Bins, r.interval.Total = sum.Sparse(r.interval.Bins), sum.Total
	return nil
}
