// Package trace reads, records and indexes request traces: captures of this tool, the output of Redis MONITOR, and the
// Twitter and Meta cache traces. It opens no connection and sends no load; package drive replays a Trace.
//
// A capture is a trace that this package records from MONITOR. MONITOR shows no responses, so the capture sends its own
// queries, called lookups, for the size and TTL of keys. Keys that existed when a trace began are preloaded before a
// replay. A collection is a list, set, sorted set or stream.
//
// Invariant: requests and per-key state are kept in temporary files and are never all in memory at once, and
// no key or value of the source is ever written anywhere.
//
// # What a replay sends
//
//   - Commands that get, set, delete, increment or expire a string are replayed on every store. A command with several
//     keys becomes several requests.
//   - Reads, writes and increments of hashes are replayed everywhere but on memcached, for up to 1,000 fields of a key.
//   - Common commands on lists, sets, sorted sets and streams need Redis or Valkey. Collections of similar length are
//     loaded with their mean length. They never expire, and DEL does not remove them.
//   - Other commands, such as ranges by score or stream ID, are skipped. The run warns if they exceed 1 % of the data
//     commands.
//
// # The backlog of a capture
//
// A capture limits the server's backlog to 5 s, and to half of the free memory, or on a full cache to 1 % of maxmemory.
//
// Start reading at Open, then Capture.
package trace

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"regexp"
	"strconv"
	"time"

	"github.com/klauspost/compress/zstd"

	"headroom/workloads/text"
)

// The formats of a trace file.
const (
	FormatCapture = "capture"
	FormatMonitor = "monitor"
	FormatTwitter = "twitter"
	FormatMeta    = "meta"
)

const (
	// maxMonitorLineBytes bounds a line of MONITOR output, which contains whole values.
	maxMonitorLineBytes = 64 << 20
	// maxRowBytes bounds a line of the CSV formats.
	maxRowBytes = 64 << 10
	// maxPreambleLines bounds the lines that are searched for a header or a first row. Other text, such as the
	// OK of redis-cli, may come first.
	maxPreambleLines = 20
	// maxZstdWindowBytes is the largest window that the zstd tool decodes by default.
	maxZstdWindowBytes = 128 << 20
	// unknownSize is the size of a read whose response the trace does not record.
	unknownSize = -1
)

// ErrUnknownFormat is returned for a file that is in none of the formats.
var ErrUnknownFormat = errors.New("not a trace: want a file of 'headroom-loadgen capture', the output of Redis MONITOR, " +
	"a Twitter cache trace, or a Meta trace with the columns key, op and size; plain, or compressed with gzip or zstd")

// row is one parsed line. A command without events or a collection is not replayed.
type row struct {
	at      time.Duration // on the source's clock
	command string        // the command's name in the source
	db      int64
	events  []event
	// collection is set instead of events for a list, set, sorted set or stream.
	collection *collectionEvent
	// statName is set if the line holds a statistic of the whole capture. It names the statistic, whose value is statValue.
	statName  string
	statValue int64
}

// parser parses one line into r. The caller must pass a row that has no events yet.
type parser func(line []byte, r *row) error

// reader yields the rows of a trace file.
type reader struct {
	name           string
	lines          *bufio.Scanner
	lineNumber     int
	pushedBackLine []byte // the line that revealed the format, if it holds data
	format         string
	hasTimestamps  bool
	parse          parser
	close          func()
}

// newReader decompresses the input and detects its format.
func newReader(name string, in io.Reader) (*reader, error) {
	r := &reader{name: name, hasTimestamps: true, close: func() {}}
	buffered := bufio.NewReaderSize(in, 64<<10)
	in = buffered
	switch magic, _ := buffered.Peek(4); { // the first read reports any error
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(buffered)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		in = z
	case string(magic) == "\x28\xb5\x2f\xfd" || bytes.HasSuffix(magic, []byte("\x2a\x4d\x18")): // pzstd starts with a skippable frame
		z, err := zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindowBytes))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		in = z
		r.close = z.Close
	case string(magic) == "\xfd7zX":
		return nil, fmt.Errorf("%s: xz is not supported, only gzip and zstd; decompress the file with 'xz -d' first", name)
	}

	source := &errorTrackingReader{Reader: in}
	r.lines = text.NewLongLineScanner(source, maxMonitorLineBytes)
	if err := r.detectFormat(); err != nil {
		r.close()
		return nil, err
	}

	parse := r.parse
	r.parse = func(line []byte, to *row) error {
		err := parse(line, to)
		if err != nil && source.err != nil { // the last line of a truncated archive is incomplete
			return fmt.Errorf("%w, and the file is truncated or corrupt: %w", err, source.err)
		}
		return err
	}
	return r, nil
}

// errorTrackingReader remembers the error that ended a reader.
type errorTrackingReader struct {
	io.Reader
	err error
}

func (r *errorTrackingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// detectFormat reads up to the first line that identifies a format.
func (r *reader) detectFormat() error {
	var preambleErr error // for the first skipped line that looks like a malformed row
	for range maxPreambleLines {
		line, err := r.nextLine()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}

		r.format, r.parse, r.hasTimestamps = detectHeader(line)
		if r.parse != nil {
			return nil
		}

		// The other formats have no header, so the line that identifies them must be read again as a row.
		r.hasTimestamps = true
		r.pushedBackLine = line
		if monitorLinePrefix.Match(line[:min(len(line), 200)]) {
			r.format, r.parse = FormatMonitor, (&monitorParser{}).parse
			return preambleErr
		}
		r.format, r.parse = FormatTwitter, detectTwitter(line)
		if r.parse != nil {
			return preambleErr
		}

		r.pushedBackLine = nil
		if preambleErr == nil {
			preambleErr = r.checkPreambleLine(line)
		}
	}
	return fmt.Errorf("%s: %w", r.name, ErrUnknownFormat)
}

// checkPreambleLine returns an error if a line before the first valid row looks like a row itself.
func (r *reader) checkPreambleLine(line []byte) error {
	last := line[len(line)-1]
	endsWithDigit := last >= '0' && last <= '9'
	for i := range len(fieldSeparators) {
		if endsWithDigit && bytes.Count(line, []byte{fieldSeparators[i]}) >= twitterFields-1 {
			return r.errorAtLine((&fieldSplitter{separator: fieldSeparators[i]}).parseTwitter(line, &row{}))
		}
	}

	if rowStartPattern.Match(line[:min(len(line), 200)]) || bytes.Contains(line, []byte(`] "`)) {
		return r.errorAtLine(errors.New(`malformed line: want the fields time, key, key size, value size, client, operation, TTL; ` +
			`or MONITOR output, such as 1700000000.5 [0 10.0.0.1:5000] "GET" "key"`))
	}
	return nil
}

var (
	// rowStartPattern matches a line that starts with a timestamp.
	rowStartPattern = regexp.MustCompile(`^\+?[\d.]+([,;\t]| \[|$)`)
	// errorCellPattern matches a row that starts with a spreadsheet error such as #REF!, which is not a comment.
	errorCellPattern = regexp.MustCompile(`^#[A-Z/0]+[!?]?[,;\t]`)
)

// nextLine returns the next line that is neither empty nor a comment.
func (r *reader) nextLine() ([]byte, error) {
	if line := r.pushedBackLine; line != nil {
		r.pushedBackLine = nil
		return line, nil
	}
	for r.lines.Scan() {
		r.lineNumber++
		line := bytes.TrimSpace(bytes.TrimPrefix(r.lines.Bytes(), []byte("\ufeff")))
		if len(bytes.TrimLeft(line, ",;\t \"\x1a`")) == 0 { // an empty row may still have separators and quotes
			continue
		}
		if line[0] != '#' || errorCellPattern.Match(line) {
			return line, nil
		}
	}

	r.lineNumber++
	switch err := r.lines.Err(); {
	case err == nil:
		return nil, io.EOF
	case errors.Is(err, bufio.ErrTooLong):
		return nil, r.errorAtLine(fmt.Errorf("line is longer than %d MiB", maxMonitorLineBytes>>20))
	default:
		return nil, r.errorAtLine(fmt.Errorf("cannot read further: %w", err))
	}
}

// next reads the next row. It returns io.EOF after the last one.
func (r *reader) next(to *row) error {
	for {
		line, err := r.nextLine()
		if err != nil {
			return err
		}
		*to = row{events: to.events[:0]}
		if err = r.parse(line, to); err == nil {
			return nil
		} else if err != errNoRow {
			return r.errorAtLine(err)
		}
	}
}

// errNoRow is returned by a parser for a valid line without data, such as a repeated header.
var errNoRow = errors.New("no row")

// errorAtLine adds the file name and line number to an error.
func (r *reader) errorAtLine(err error) error {
	return &text.Error{File: r.name, Line: r.lineNumber, Text: err.Error()}
}

// hashKey returns the hash that identifies a key in a database. The hash is deterministic, so a key gets the
// same record number in every run.
func hashKey(db int64, key []byte) uint64 {
	h := fnv.New64a()
	h.Write(key)
	x := h.Sum64() + uint64(db)*0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9 // the finalizer of SplitMix64
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// maxSeconds bounds timestamps and TTLs, so that sums of them fit into a time.Duration.
const maxSeconds = 1 << 32

// parseCount reads a whole number from 0 to limit.
func parseCount(name string, field []byte, limit int64) (int64, error) {
	n, err := strconv.ParseInt(string(bytes.TrimSuffix(field, []byte(".0"))), 10, 64)
	if err != nil || n < 0 || n > limit {
		return 0, fmt.Errorf("%s %s: want a whole number from 0 to %d", name, text.Quote(string(field)), limit)
	}
	return n, nil
}

// parseSeconds reads a decimal number of seconds, to the microsecond.
func parseSeconds(name string, field []byte) (time.Duration, error) {
	s, err := strconv.ParseFloat(string(field), 64)
	if err != nil || !(s >= 0 && s <= maxSeconds) {
		return 0, fmt.Errorf("%s %s: want seconds from 0 to %d, such as 12 or 12.5", name, text.Quote(string(field)), int64(maxSeconds))
	}
	return time.Duration(math.Round(s*1e6)) * time.Microsecond, nil
}
