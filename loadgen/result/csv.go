package result

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"headroom/workloads/text"
)

// maxCSVLines limits the lines that are read from one file. A run of one day with seven kinds of
// operation has 600,000 lines in series.csv.
const maxCSVLines = 10_000_000

// csvFile is a CSV file being written.
type csvFile struct {
	f *os.File
	w *text.CSVWriter

	header  []string
	rewound bool // the rows so far are to be removed before the next write or flush
}

func createCSV(path string, header []string) (*csvFile, error) {
	f, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	c := &csvFile{f: f, w: text.NewCSVWriter(f), header: header}
	_ = c.w.Write(header) // the write is buffered; flush returns its error
	return c, c.flush()
}

func (c *csvFile) writeRow(cells ...string) error {
	return cmp.Or(c.removeRewoundRows(), c.w.Write(cells))
}

func (c *csvFile) flush() error { return cmp.Or(c.removeRewoundRows(), c.w.Flush()) }

func (c *csvFile) removeRewoundRows() error {
	if !c.rewound {
		return nil
	}
	c.rewound, c.w = false, text.NewCSVWriter(c.f)
	_, err := c.f.Seek(0, io.SeekStart)
	return cmp.Or(err, c.f.Truncate(0), c.w.Write(c.header), c.w.Flush())
}

// readCSV calls f for each line after the header. The file may have extra columns on the right,
// which newer writers add. A truncated last line is ignored.
func readCSV(path string, header []string, f func(*cellReader)) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	r := csv.NewReader(file)
	r.ReuseRecord = true
	first, err := r.Read()
	if err != nil {
		return fmt.Errorf("%s: header: %w", path, err)
	}
	if len(first) < len(header) || !slices.Equal(first[:len(header)], header) {
		return fmt.Errorf("%s: header is %.120q, want %q", path, strings.Join(first, ","), strings.Join(header, ","))
	}
	for n := 0; n < maxCSVLines; n++ {
		line, err := r.Read()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			if _, next := r.Read(); next == io.EOF {
				return nil // the last line was cut short: a crash, or a full disk
			}
			return fmt.Errorf("%s: %w", path, err)
		}
		c := cellReader{line: line}
		f(&c)
		if c.err != nil {
			l, _ := r.FieldPos(0)
			return fmt.Errorf("%s:%d: %w", path, l, c.err)
		}
	}
	return fmt.Errorf("%s: more than %d lines", path, maxCSVLines)
}

// cellReader reads the cells of a line from left to right, and keeps the first error.
type cellReader struct {
	line       []string
	nextColumn int
	err        error
}

func (c *cellReader) readText() string {
	c.nextColumn++
	return text.UnescapeCell(c.line[c.nextColumn-1])
}

// readFloat reads the next cell as a float. It returns fallback for an empty cell, and infinity for "inf".
func (c *cellReader) readFloat(fallback float64) float64 {
	s := c.readText()
	switch s {
	case "":
		return fallback
	case "inf":
		return math.Inf(1)
	}
	v, err := strconv.ParseFloat(s, 64)
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("column %d: %q is not a number", c.nextColumn, s)
	}
	return v
}

// readOptionalInt reads an integer column that older writers did not have. It returns fallback if the column is
// missing or the cell is empty.
func (c *cellReader) readOptionalInt(fallback int64) int64 {
	if c.nextColumn == len(c.line) {
		return fallback
	}
	return c.readInt(fallback)
}

// readOptionalFloat is like readOptionalInt, but reads a float.
func (c *cellReader) readOptionalFloat(fallback float64) float64 {
	if c.nextColumn == len(c.line) {
		return fallback
	}
	return c.readFloat(fallback)
}

func (c *cellReader) readInt(fallback int64) int64 {
	s := c.readText()
	if s == "" {
		return fallback
	}
	v, err := strconv.ParseInt(s, 10, 64)
	if err != nil && c.err == nil {
		c.err = fmt.Errorf("column %d: %q is not a whole number", c.nextColumn, s)
	}
	return v
}
