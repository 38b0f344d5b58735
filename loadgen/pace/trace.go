package pace

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"headroom/workloads/text"
)

// MaxTraceArrivals limits the arrivals of a trace. 20 million arrivals take 160 MB.
const MaxTraceArrivals = 20_000_000

// These patterns decide whether the first column of a header holds seconds.
var (
	timeColumnPattern = regexp.MustCompile(`(?i)time|start|sec|arriv|offset|intended|elapsed|^"?(t|ts|at|s)(\b|_)|_s\b`)
	otherUnitPattern  = regexp.MustCompile(`(?i)(^|[^a-z])([mun]s|[µμ]s|[mun]sec|min|minutes|hours)($|[^a-z])|milli|micro|nano|(?-i:[a-z][MUN][sS]$)`)
)

// firstName returns the name of a header's first column, which may contain spaces.
func firstName(header string) string {
	if i := strings.IndexAny(header, ",;\t"); i >= 0 {
		return header[:i]
	}
	return header
}

// ReadTrace reads intended start times, one per line, in ascending order. Each is a decimal number of seconds
// since the start of the trace. Only the first column is used; columns are separated by commas, semicolons or
// white space. Empty lines and lines that begin with '#' are ignored. A header must name a time in its first column.
// name is used in errors.
func ReadTrace(name string, r io.Reader) ([]time.Duration, error) {
	var starts []time.Duration
	lines := text.NewLineScanner(r)
	lineNumber := 0
	var headerErr error // the parse error of the line that is assumed to be the header
	for lines.Scan() {
		lineNumber++
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}

		cell, err := firstCell(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", name, lineNumber, err)
		}
		seconds, err := strconv.ParseFloat(cell, 64)
		if err != nil || !(seconds >= 0 && seconds < math.MaxInt64/1e9) {
			err = fmt.Errorf("%s:%d: %s: want the seconds of an intended start, such as 12.000345", name, lineNumber, text.Quote(cell))
			mayBeHeader := len(starts) == 0 && headerErr == nil && strings.IndexByte("+-.0123456789", cell[0]) < 0
			if !mayBeHeader {
				return nil, err
			}
			if !timeColumnPattern.MatchString(firstName(line)) || otherUnitPattern.MatchString(firstName(line)) {
				return nil, fmt.Errorf("%s:%d: the header %s does not begin with a time in seconds, such as start_s; "+
					"--replay takes a trace of requests", name, lineNumber, text.Quote(line))
			}
			headerErr = err
			continue
		}

		at := time.Duration(math.Round(seconds * 1e9))
		if len(starts) > 0 && at < starts[len(starts)-1] {
			return nil, fmt.Errorf("%s:%d: %s is earlier than the previous line: sort the trace", name, lineNumber, cell)
		}
		if len(starts) == MaxTraceArrivals {
			return nil, fmt.Errorf("%s: more than %d arrivals: split the trace over shards", name, MaxTraceArrivals)
		}
		starts = append(starts, at)
	}

	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return nil, fmt.Errorf("%s:%d: the line is longer than 64 KiB; is this a file of start times?", name, lineNumber+1)
	case err != nil:
		return nil, fmt.Errorf("%s:%d: %w", name, lineNumber+1, err)
	case len(starts) == 0 && headerErr != nil:
		return nil, headerErr
	case len(starts) == 0:
		return nil, fmt.Errorf("%s: contains no start times", name)
	}
	return starts, nil
}

// firstCell returns the first column of a line. In a semicolon-separated line, a comma is the decimal mark.
func firstCell(line string) (string, error) {
	if first, _, ok := strings.Cut(line, ";"); ok && first != "" {
		return strings.Replace(strings.TrimSpace(first), ",", ".", 1), nil
	}
	i := strings.IndexAny(line, ", \t")
	if i < 0 {
		return line, nil
	}

	first, rest := line[:i], line[i+1:]
	areBothIntegers := first != "" && rest != "" && strings.Trim(first+rest, "0123456789") == ""
	if line[i] == ',' && areBothIntegers {
		return "", fmt.Errorf("%s may be %s.%s seconds or %s and another column: write a point, or a space after the comma",
			text.Quote(line), first, rest, first)
	}
	return line[:max(i, 1)], nil // never empty, because the caller examines the first character
}
