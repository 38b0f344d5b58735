package workloads

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"

	"headroom/workloads/template"
	"headroom/workloads/units"
)

const (
	// MaxValueFileBytes and maxFileValues limit a file of values, which every generator holds in memory.
	MaxValueFileBytes = 64 << 20
	maxFileValues     = 1_000_000
	// maxSizeGroups is the number of sizes by which a workload describes those of a file, besides the two extremes.
	maxSizeGroups = 6
	// A file for memtier_benchmark's --data-import begins with this header, and has the value in its last column.
	memtierHeader  = "dumpflags, time, exptime, nbytes, nsuffix, it_flags, clsid, nkey, key, data"
	memtierColumns = 10
)

// ErrValueHeader rejects a table of values that does not have the columns of memtier_benchmark.
var ErrValueHeader = errors.New("a CSV file must begin with the header of memtier_benchmark's --data-import: " + memtierHeader)

var (
	// columnNamesPattern matches a line that consists of several names, as the header of a table does.
	columnNamesPattern = regexp.MustCompile(`^ *"?\pL[\w .-]*"?( *[,;\t] *"?\pL[\w .-]*"?)+[,;\t ]*$`)
	// valueColumnPattern matches the usual names of the columns of keys and values.
	valueColumnPattern = regexp.MustCompile(`(?i)(^|[,;\t]) *"?(id|keys?|values?|data|payload)"? *([,;\t]|$)`)
)

// ValueFile holds the values from a user's file.
type ValueFile struct {
	Content []byte   // the whole file
	Values  [][]byte // at least one, and none is empty
	IsTable bool     // the file has the format of memtier_benchmark's --data-import

	sorted func() [][]byte // returns the values in ascending order
}

// UseValues makes the workload write the values in a file with the given content. The file has one value per line, or
// the format of memtier_benchmark's --data-import. Empty values are skipped.
func (w *Workload) UseValues(content []byte) error {
	f := &ValueFile{Content: content}
	cutValue := cutLine
	switch header, rows, _ := cutLine(bytes.TrimLeft(content, "\r\n")); {
	case normalizeHeader(string(header)) == normalizeHeader(memtierHeader):
		f.IsTable = true
		content = rows
		cutValue = cutMemtierRecord
	case looksLikeTable(header, rows):
		return fmt.Errorf("%w; if each whole line is a value, remove the header", ErrValueHeader)
	}

	for len(content) > 0 {
		value, rest, err := cutValue(content)
		if len(value) > MaxValueSize {
			err = fmt.Errorf("a value of %d bytes, want at most %d", len(value), MaxValueSize)
		}
		if len(value) > 0 && len(f.Values) == maxFileValues {
			err = fmt.Errorf("more than %d values; use a sample of them", maxFileValues)
		}
		if err != nil {
			before := f.Content[:len(f.Content)-len(content)]
			return fmt.Errorf("line %d: %w", 1+bytes.Count(before, []byte("\n")), err)
		}

		if len(value) > 0 {
			f.Values = append(f.Values, value)
		}
		content = rest
	}
	if len(f.Values) == 0 {
		return errors.New("no values; want one on each line")
	}

	f.sorted = sync.OnceValue(func() [][]byte { return slices.SortedFunc(slices.Values(f.Values), bytes.Compare) })
	sum := sha256.Sum256(f.Content)
	w.ValueFile, w.ValuesSHA256 = f, hex.EncodeToString(sum[:])
	w.ValueSize = f.describeSizes()
	w.CompressionRatio, w.DictionaryRatio = 1, 0 // they describe generated values
	return nil
}

func normalizeHeader(line string) string {
	return strings.NewReplacer(" ", "", `"`, "").Replace(strings.ToLower(line))
}

// looksLikeTable reports whether the start of a file is a table with a header, and not a list of values.
func looksLikeTable(first, rest []byte) bool {
	const maxTitleBytes = 1000 // the lines that a spreadsheet may put above the header
	if bytes.Contains(bytes.ToLower(slices.Concat(first, rest[:min(len(rest), maxTitleBytes)])), []byte("dumpflags")) {
		return true
	}
	second, _, _ := cutLine(rest)
	secondIsRow := bytes.ContainsAny(second, ",;\t") && !columnNamesPattern.Match(second)
	return columnNamesPattern.Match(first) && (secondIsRow || valueColumnPattern.Match(first))
}

// TakesValues reports whether the workload writes the values of a ValueFile, if it has one.
func (w *Workload) TakesValues() bool {
	hasValue := func(t *template.Template) bool {
		return slices.ContainsFunc(t.Parts(), func(p template.Part) bool { return p.Kind == template.Value && p.Text == "" })
	}
	return w.UsesRecords() || slices.ContainsFunc(w.Commands, func(c Command) bool { return hasValue(c.Template) }) ||
		slices.ContainsFunc(w.LoadSteps, func(s LoadStep) bool { return hasValue(s.Template) })
}

func cutLine(b []byte) (line, rest []byte, _ error) {
	line, rest, _ = bytes.Cut(b, []byte("\n"))
	return bytes.TrimSuffix(line, []byte("\r")), rest, nil
}

// cutMemtierRecord returns the value of the first record of b. Package csv would change the line endings in binary data.
func cutMemtierRecord(b []byte) (value, rest []byte, err error) {
	if line, rest, _ := cutLine(b); len(line) == 0 {
		return nil, rest, nil
	}

	for column := 1; column <= memtierColumns; column++ {
		if value, b, err = cutField(b); err != nil {
			return nil, nil, err
		}
		var hasMore bool
		b, hasMore = bytes.CutPrefix(b, []byte(","))
		if hasMore != (column < memtierColumns) {
			return nil, nil, fmt.Errorf("want the %d columns of memtier_benchmark's --data-import", memtierColumns)
		}
	}

	extra, rest, _ := cutLine(b)
	if len(extra) > 0 {
		return nil, nil, errors.New(`text after the closing quote; write a quote within a value as ""`)
	}
	return value, rest, nil
}

// cutField returns the first CSV field of b, without its quotes.
func cutField(b []byte) (field, rest []byte, _ error) {
	quote := []byte(`"`)
	b, isQuoted := bytes.CutPrefix(bytes.TrimLeft(b, " "), quote)
	if !isQuoted {
		end := bytes.IndexAny(b, ",\r\n")
		if end < 0 {
			end = len(b)
		}
		return b[:end], b[end:], nil
	}

	for {
		part, after, found := bytes.Cut(b, quote)
		if !found {
			return nil, nil, errors.New("a quote is not closed")
		}
		field = append(field, part...)
		if b, found = bytes.CutPrefix(after, quote); !found {
			return field, after, nil
		}
		field = append(field, quote...) // two quotes stand for one
	}
}

// describeSizes returns a short histogram with the minimum, the maximum and nearly the mean of the values' sizes.
func (f *ValueFile) describeSizes() Size {
	sizes := make([]int, len(f.Values))
	for i, v := range f.Values {
		sizes[i] = len(v)
	}
	slices.Sort(sizes)
	last := len(sizes) - 1
	if sizes[0] == sizes[last] {
		return FixedSize(units.Bytes(sizes[0]))
	}

	// The sizes between the extremes form groups of equal counts, each of which is replaced by its mean.
	counts := map[int]float64{sizes[0]: 1, sizes[last]: 1}
	for group := range slices.Chunk(sizes[1:last], 1+last/maxSizeGroups) {
		sum := 0
		for _, size := range group {
			sum += size
		}
		n := float64(len(group))
		counts[int(math.Round(float64(sum)/n))] += n
	}

	s := Size{Kind: sizeHistogram, Min: units.Bytes(sizes[0]), Max: units.Bytes(sizes[last])}
	for _, size := range slices.Sorted(maps.Keys(counts)) {
		s.Bars = append(s.Bars, SizeBucket{Size: units.Bytes(size), Weight: counts[size]})
	}
	return s
}

// At returns value number i. The values repeat after the last one.
func (f *ValueFile) At(i uint64) []byte { return f.Values[i%uint64(len(f.Values))] }

// Contains reports whether value is one of the file's values.
func (f *ValueFile) Contains(value []byte) bool {
	_, found := slices.BinarySearchFunc(f.sorted(), value, bytes.Compare)
	return found
}

func parseSHA256(s string) (string, error) {
	if sum, err := hex.DecodeString(s); err != nil || len(sum) != sha256.Size {
		return "", errors.New("want 64 hexadecimal digits")
	}
	return s, nil
}
