package page

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"headroom/reports/internal/chart"
)

//go:embed page.html
var pageHTML string

//go:embed style.css
var styleCSS string

//go:embed script.js
var scriptJS string

// Windows holds the histograms embedded in a page: the groups of stats.Windows in base64.
type Windows struct {
	Groups []WindowGroup `json:"groups"`
}

// WindowGroup is one operation's histograms.
type WindowGroup struct {
	Name string `json:"name"`
	Step int    `json:"step"`
	Data string `json:"data"`
}

// AddWindows embeds the histograms of one operation.
func (d *Document) AddWindows(name string, step int, data []byte) {
	if d.Windows == nil {
		d.Windows = &Windows{}
	}
	d.Windows.Groups = append(d.Windows.Groups, WindowGroup{name, step, base64.StdEncoding.EncodeToString(data)})
}

// templateData is the input of the template.
type templateData struct {
	Doc    *Document
	Sheets [][]Section // the sections, split at the ends of printed pages
	Style  template.CSS
	Script template.JS
	Policy string
}

// WriteHTML writes a document as one file.
func WriteHTML(w io.Writer, d *Document) error {
	t := template.New("page")
	t.Funcs(template.FuncMap{
		"nb":          keepUnitsTogether,
		"level":       levelLabel,
		"check":       CheckTitle,
		"dataURL":     dataURL,
		"whole":       keepNamesTogether,
		"crowded":     needsFullWidth,
		"hasLongWord": hasLongWord,
		"half":        func(f chart.Figure) bool { return f.Width <= chart.HalfWidth },
		"svg":         func(f chart.Figure) template.HTML { return template.HTML(f.SVG) }, //nolint:gosec // escaped by chart
		"block_": func(b Block) (template.HTML, error) {
			var out bytes.Buffer
			err := t.ExecuteTemplate(&out, b.TemplateName(), b)
			return template.HTML(out.String()), err //nolint:gosec // a template's own output
		},
	})
	if _, err := t.Parse(pageHTML); err != nil {
		return fmt.Errorf("page template: %w", err)
	}

	v := templateData{
		Doc:    d,
		Sheets: splitIntoSheets(d.Sections),
		Style:  template.CSS(Style()), //nolint:gosec // the style sheet is our own text
		Policy: contentSecurityPolicy(""),
	}
	if d.needsScript() {
		v.Script = template.JS(scriptJS) //nolint:gosec // our own text
		v.Policy = contentSecurityPolicy(scriptJS)
	}
	return t.Execute(w, v)
}

// splitIntoSheets splits the sections after each one that ends a printed page. A Half section without
// a neighbor becomes Full, so that the grid has no holes.
func splitIntoSheets(sections []Section) (out [][]Section) {
	var sheet []Section
	for i := 0; i < len(sections); i++ {
		s := sections[i]
		hasNeighbor := !s.EndsPage && i+1 < len(sections) && sections[i+1].Layout == Half
		if s.Layout == Half && hasNeighbor {
			i++
			sheet = append(sheet, s)
			s = sections[i]
		} else if s.Layout == Half {
			s.Layout = Full
		}

		sheet = append(sheet, s)
		if s.EndsPage || i == len(sections)-1 {
			out = append(out, sheet)
			sheet = nil
		}
	}
	return out
}

// needsScript reports whether the page needs its script.
func (d *Document) needsScript() bool {
	needed := d.Windows != nil
	d.eachBlock(func(b Block) {
		switch x := b.(type) {
		case *Figure:
			needed = needed || x.Hover != nil
		case *Selector:
			needed = true
		case *Table:
			needed = needed || x.Details != nil
		}
	})
	return needed
}

const (
	// maxHalfRowChars is the number of characters of a header and a value that fit in half a phone screen.
	maxHalfRowChars = 21
	// maxUnbrokenWordLen is the longest word that is never broken. Longer ones are paths or addresses.
	maxUnbrokenWordLen = 20
)

// needsFullWidth reports whether a cell and its header need the full width of a phone screen.
func needsFullWidth(header string, c Cell) bool {
	return max(utf8.RuneCountInString(header+c.Text), utf8.RuneCountInString(c.Note)) > maxHalfRowChars
}

// hasLongWord reports whether a cell has a word that may not fit its column.
func hasLongWord(c Cell) bool {
	return slices.ContainsFunc(strings.Fields(c.Text+" "+c.Note),
		func(w string) bool { return utf8.RuneCountInString(w) > maxUnbrokenWordLen })
}

// dataURL embeds a file in a link. Its media type keeps a browser from displaying it.
func dataURL(data []byte) template.URL {
	return template.URL("data:application/octet-stream;base64," + base64.StdEncoding.EncodeToString(data)) //nolint:gosec // base64 only
}

// contentSecurityPolicy returns a content security policy that allows only inline styles and the given script.
func contentSecurityPolicy(script string) string {
	p := "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"
	if script == "" {
		return p
	}
	sum := sha256.Sum256([]byte(script))
	return p + "; script-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func levelLabel(l string) string {
	switch l {
	case "fail", "undecided", "pass":
		return l
	case "warn":
		return "warning"
	default:
		return "note"
	}
}

// CheckTitle converts the name of a check, such as STEADY-STATE, to sentence case. It keeps
// abbreviations of up to three letters, and names that are not in upper case.
func CheckTitle(name string) string {
	isAbbreviation := len(name) <= len("SLO") && name != "MAX"
	if isAbbreviation || name != strings.ToUpper(name) || name[0] >= utf8.RuneSelf {
		return name
	}
	return name[:1] + strings.ToLower(strings.ReplaceAll(name[1:], "-", " "))
}

// unitPattern matches a number and the unit after it.
var unitPattern = regexp.MustCompile(`([0-9∞]) (%|µs|ms|s|min|h|B|[KMGTP]iB|ops/s)([^\pL]|$)`)

// keepUnitsTogether keeps numbers and their units on one line.
func keepUnitsTogether(v any) string {
	return unitPattern.ReplaceAllString(fmt.Sprint(v), "$1\u00a0$2$3")
}

// hyphenatedPattern matches a name with hyphens, such as a region or a machine type.
var hyphenatedPattern = regexp.MustCompile(`\w+(-\w+)+`)

// keepNamesTogether is like keepUnitsTogether, and also keeps a line from breaking inside a short hyphenated name.
func keepNamesTogether(text string) template.HTML {
	escaped := hyphenatedPattern.ReplaceAllStringFunc(template.HTMLEscapeString(keepUnitsTogether(text)), func(name string) string {
		if len(name) > maxUnbrokenWordLen {
			return name
		}
		return `<span class="whole">` + name + "</span>"
	})
	return template.HTML(escaped) //nolint:gosec // escaped above
}

// Style returns the style sheet of every page.
func Style() string { return chart.CSS() + styleCSS }
