package text

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Row is a line of a table.
type Row struct {
	Line  int // the line number in the file, starting at 1
	Cells []string
	Err   error // a misplaced quotation mark, before which Cells ends
}

// maxTitleRows is the maximum number of rows above the header.
const maxTitleRows = 20

// cellSeparators are the cell separators: the comma, the semicolon of locales with a decimal comma, and the tab that
// spreadsheets put on the clipboard.
var cellSeparators = []rune{',', ';', '\t'}

// dialect is one way to read a table.
type dialect struct {
	sep         rune
	hasComments bool // false for a table whose first column has a name such as "#"
}

// failedFormulaPattern matches what a spreadsheet saves for a formula that failed, such as #N/A or #REF!. It is no comment.
var failedFormulaPattern = regexp.MustCompile(`(?m)^#(N/A|NV\b|[A-Z/0]+[!?])`)

// ParseTable parses decoded text as a table that a spreadsheet saved. The header is the first row with a cell named
// column, in any case; title rows may precede it. Empty rows, unnamed trailing columns and lines that start with "#"
// are omitted, unless the only header is such a line. The first row returned is the header, in lower case and with
// "_" for spaces. The caller must check that the other rows have the header's length. Errors are of type *Error, without File.
func ParseTable(b []byte, column string) ([]Row, error) {
	rows, err := ParseRows(b, column)
	if i := slices.IndexFunc(rows, func(r Row) bool { return r.Err != nil }); i >= 0 {
		return nil, &Error{Line: rows[i].Line, Text: rows[i].Err.Error()}
	}
	return rows, err
}

// ParseRows is like ParseTable, but leaves a fault that affects only one line below the header in Row.Err.
func ParseRows(b []byte, column string) ([]Row, error) {
	var dialects []dialect
	for _, hasComments := range []bool{true, false} {
		for _, sep := range cellSeparators {
			dialects = append(dialects, dialect{sep, hasComments})
		}
	}

	b = failedFormulaPattern.ReplaceAll(b, []byte(" $0")) // csv.Reader takes no indented line for a comment
	for _, d := range dialects {
		rows, quoteErrors := splitCells(b, d)
		at := slices.IndexFunc(rows, func(r Row) bool {
			return slices.ContainsFunc(r.Cells, func(c string) bool { return strings.EqualFold(c, column) })
		})
		if at < 0 || at > maxTitleRows {
			continue
		}

		for _, e := range quoteErrors {
			hidesRows := e.StartLine > rows[at].Line && e.Line > e.StartLine
			if e.StartLine == rows[at].Line || hidesRows { // a title may hold any text
				return nil, &Error{Line: e.StartLine, Text: e.Err.Error()}
			}
		}
		return normalizeRows(rows[at:], d.sep), nil
	}
	message := fmt.Sprintf("no header: want a line with the names of the columns, %q among them, and commas between them", column)
	return nil, &Error{Text: message}
}

// splitCells splits b into rows of trimmed cells, and leaves out empty rows and comments. A row with a misplaced
// quotation mark ends before that cell.
func splitCells(b []byte, d dialect) (rows []Row, quoteErrors []*csv.ParseError) {
	in := csv.NewReader(bytes.NewReader(b))
	in.Comma = d.sep
	in.FieldsPerRecord = -1
	in.TrimLeadingSpace = d.sep != '\t'
	if d.hasComments {
		in.Comment = '#'
	}

	for {
		cells, err := in.Read()
		if e := (*csv.ParseError)(nil); errors.As(err, &e) {
			quoteErrors = append(quoteErrors, e)
			rows = append(rows, Row{e.StartLine, cells, e.Err})
			continue
		}
		if len(cells) == 0 {
			return rows, quoteErrors
		}

		line, _ := in.FieldPos(0)
		used := false
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
			used = used || cells[i] != ""
		}
		isComment := d.hasComments && strings.HasPrefix(cells[0], "#") && !failedFormulaPattern.MatchString(cells[0])
		if used && !isComment {
			rows = append(rows, Row{line, cells, nil})
		}
	}
}

// columnNameJoiner writes the name of a column as one word: "RAM GiB" is ram_gib.
var columnNameJoiner = strings.NewReplacer(" ", "_", "-", "_")

// normalizeRows normalizes the header's names and drops empty cells beyond the last named column. In a table with
// semicolons, it also converts decimal commas.
func normalizeRows(rows []Row, sep rune) []Row {
	head := &rows[0]
	for len(head.Cells) > 0 && head.Cells[len(head.Cells)-1] == "" {
		head.Cells = head.Cells[:len(head.Cells)-1]
	}
	for i := range head.Cells {
		head.Cells[i] = columnNameJoiner.Replace(strings.ToLower(head.Cells[i]))
	}
	n := len(head.Cells)
	for i := range rows {
		if r := &rows[i]; len(r.Cells) > n && strings.Join(r.Cells[n:], "") == "" {
			r.Cells = r.Cells[:n]
		}
	}
	if sep == ';' {
		convertDecimalCommas(rows[1:])
	}
	return rows
}

// currencyPattern matches an optional currency sign or code beside a number.
const currencyPattern = `[\s\p{Zs}]*(\p{Sc}|US\$|USD|EUR|GBP|CHF)?[\s\p{Zs}]*`

var decimalCommaPattern = regexp.MustCompile(`^` + currencyPattern + `-?[0-9.]*[0-9],[0-9]+` + currencyPattern + `$`)

// commaBeforeUnitPattern matches a quantity such as "1,5 GB". With three decimals, the comma might separate thousands.
var commaBeforeUnitPattern = regexp.MustCompile(`^([0-9]+),([0-9]{1,2}\p{Zs}*[%a-zA-Z/]+)$`)

// convertDecimalCommas converts numbers from a decimal comma to a decimal point, if any number has such a comma.
// Spreadsheets separate cells with semicolons in locales that use it.
func convertDecimalCommas(rows []Row) {
	for _, r := range rows {
		for i, c := range r.Cells {
			r.Cells[i] = commaBeforeUnitPattern.ReplaceAllString(c, "$1.$2")
		}
	}
	if !slices.ContainsFunc(rows, func(r Row) bool { return slices.ContainsFunc(r.Cells, decimalCommaPattern.MatchString) }) {
		return
	}
	number := regexp.MustCompile(`^` + currencyPattern + `-?([0-9]+|[0-9]{1,3}(\.[0-9]{3})+)(,[0-9]+)?` + currencyPattern + `$`)
	for _, r := range rows {
		for i, c := range r.Cells {
			if number.MatchString(c) {
				r.Cells[i] = strings.Replace(strings.ReplaceAll(c, ".", ""), ",", ".", 1)
			}
		}
	}
}
