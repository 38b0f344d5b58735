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

// maxCSVLines limits the lines that are read from one file. The longest run, of 720 hours, has 18 million lines in
// series.csv with seven kinds of operation.
const maxCSVLines = 20_000_000

// csvFile is a CSV file being written.
type csvFile struct {
	f *os.File
	w *text.CSVWriter

	header         []string
	discardPending bool // the rows so far are to be removed before the next write or flush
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
	return cmp.Or(c.removeDiscardedRows(), c.w.Write(cells))
}

func (c *csvFile) flush() error { return cmp.Or(c.removeDiscardedRows(), c.w.Flush()) }

func (c *csvFile) removeDiscardedRows() error {
	if !c.discardPending {
		return nil
	}
	c.discardPending, c.w = false, text.NewCSVWriter(c.f)
	_, err := c.f.Seek(0, io.SeekStart)
	return cmp.Or(err, c.f.Truncate(0), c.w.Write(c.header), c.w.Flush())
}

// readCSV calls f for each line after the header. The file may have extra columns on the right, which newer writers
// add. A truncated last line is ignored. readCSV reads past any other corrupt line, and returns the error of the first.
func readCSV(path string, header []string, f func(*cellReader)) (firstErr error) {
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

	var lineErr error // an error that counts only if another line follows
	for range maxCSVLines {
		line, err := r.Read()
		if err == io.EOF {
			return firstErr
		}
		firstErr, lineErr = cmp.Or(firstErr, lineErr), nil
		if err != nil {
			lineErr = fmt.Errorf("%s: %w", path, err)
			continue
		}

		c := cellReader{line: line}
		if f(&c); c.err != nil && firstErr == nil {
			l, _ := r.FieldPos(0)
			firstErr = fmt.Errorf("%s:%d: %w", path, l, c.err)
		}
	}
	return cmp.Or(firstErr, fmt.Errorf("%s: more than %d lines", path, maxCSVLines))
}

// readRows returns the intact lines of a CSV file, each converted by parse.
func readRows[T any](path string, header []string, parse func(*cellReader) T) (list []T, err error) {
	err = readCSV(path, header, func(c *cellReader) {
		if row := parse(c); c.err == nil {
			list = append(list, row)
		}
	})
	return list, err
}

// cellReader reads the cells of a line from left to right, and keeps the first error.
type cellReader struct {
	line       []string
	nextColumn int
	err        error
}

// readText reads the next cell. A column that older writers did not have counts as an empty cell.
func (c *cellReader) readText() string {
	if c.nextColumn == len(c.line) {
		return ""
	}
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

func (c *cellReader) readInt(fallback int64) int64 {
	s := c.readText()
	if s == "" {
		return fallback
	}
	v, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		c.err = cmp.Or(c.err, fmt.Errorf("column %d: %q is not a whole number", c.nextColumn, s))
		return fallback
	}
	return v
}
