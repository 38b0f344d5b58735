package observe

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"headroom/planner/requirements"
)

// commentColumn is the column at which comments begin.
const commentColumn = 34

// Requirements returns the observation as a requirements file for the planner. Each number is
// followed by its source.
func (s *Seen) Requirements(at time.Time) []byte {
	// The today section states the volume of the namespaces as a plan reads them, after rounding.
	parsed, _ := requirements.Parse("observed requirements", s.write(at, nil)) // the caller validates the result
	return s.write(at, parsed)
}

func (s *Seen) write(at time.Time, parsed *requirements.Requirements) []byte {
	w := &writer{parsed: parsed}
	w.remarks("", Remarks{Notes: []string{
		fmt.Sprintf("Requirements of %s, observed on %s.", s.Name, at.Format("2006-01-02 at 15:04 MST")),
		`Review the numbers, name the current machines under "today", and run headroom-planner plan.`}})
	w.remarks("", Remarks{Warnings: s.Warnings})
	w.remarks("", Remarks{Notes: s.Notes})
	w.line("version: 1", "")
	w.line(fmt.Sprintf("name: %q", s.Name), "")
	w.clients(s.Clients)
	w.line("today:", "")
	w.number("  servers", s.Servers, "")
	w.line(`  type: ""`, "of the catalog, such as r6gd.2xlarge")
	w.line("  usd-per-hour: 0", "of all servers together, if you do not pay the catalog's price")
	w.today(s)
	w.application(&s.Application)
	w.settings(s)
	w.line("redundancy:", "")
	if s.Copies.Value == 1 {
		w.line("  replication-factor: 2", "a choice: today it is 1 ("+s.Copies.From+"), so a failure loses records")
	} else {
		w.number("  replication-factor", s.Copies, "")
	}
	if s.Strong {
		w.line("  mode: sc", "as configured")
	}
	w.line("  fail-nodes: 1", "a choice: the number of nodes that may fail at once")
	w.line("namespaces:", "")
	for i := range s.Spaces {
		w.space(&s.Spaces[i])
	}
	return []byte(w.String())
}

type writer struct {
	strings.Builder
	parsed *requirements.Requirements // from a first pass; may be nil
}

// oneLine makes text from a server safe for a comment or a terminal.
func oneLine(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}

func (w *writer) remarks(indent string, r Remarks) {
	for _, text := range r.Notes {
		w.line(indent+"# "+oneLine(text), "")
	}
	for _, text := range r.Warnings {
		w.line(indent+"# Warning: "+oneLine(text), "")
	}
}

// line writes a line with an optional comment.
func (w *writer) line(text, comment string) {
	if comment != "" {
		text = fmt.Sprintf("%-*s # %s", commentColumn, text, oneLine(comment))
	}
	w.WriteString(text + "\n")
}

// number writes a key with a whole number, unless that is unknown.
func (w *writer) number(key string, n Number, unit string) {
	if n.Value > 0 {
		w.line(fmt.Sprintf("%s: %.0f%s", key, max(n.Value, 1), unit), n.From)
	}
}

// rate writes a key with a rate, unless that is zero.
func (w *writer) rate(key string, v float64, from string) {
	if v > 0 {
		w.line(key+": "+rate(v)+"/s", from)
	}
}

// share writes a key with a percentage, unless that is zero.
func (w *writer) share(key string, v float64, from string) {
	if v > 0 {
		w.line(key+": "+significant(100*v, 3)+"%", from)
	}
}

// list writes a key with a list, unless that is empty.
func (w *writer) list(key, words, comment string) {
	if words != "" {
		w.line(key+": ["+words+"]", comment)
	}
}

func (w *writer) space(s *Space) {
	w.line(fmt.Sprintf("  - name: %q", s.Name), "")
	if s.Flash {
		w.line("    storage: flash", "the records must survive a restart")
	}
	if s.SyncWrite {
		w.line("    commit-to-device: true", "a write waits for the device")
	}
	w.number("    records", s.Records, "")
	switch len(s.Sizes) {
	case 0:
	case 1:
		w.number("    value-size", Number{s.Sizes[0].Bytes, s.From}, "B")
	default:
		w.line("    value-sizes:", s.From)
		for _, c := range s.Sizes {
			w.line(fmt.Sprintf("      %.0fB: %s", c.Bytes, significant(c.Share*100, 4)), "")
		}
	}
	w.number("    bins", s.Bins, "")
	w.number("    bin-name-bytes", s.BinNameBytes, "")
	w.number("    set-bytes", s.SetBytes, "")
	w.number("    key-bytes", s.KeyBytes, "")
	w.number("    ttl", Number{math.Ceil(s.TTL.Value), s.TTL.From}, "s")
	w.rate("    reads", s.Load.Reads, s.Load.From)
	w.rate("    writes", s.Load.Writes, s.Load.From)
	w.rate("    updates", s.Load.Updates, s.Load.From)
	w.rate("    deletes", s.Load.Deletes, s.Load.From)
	if s.Load.PeakBy != "" {
		w.line(fmt.Sprintf("    peak-factor: %.2f", s.Load.Peak), s.Load.PeakBy)
	}
	w.costs(s)
	w.remarks("    ", s.Remarks)
}

// rate formats a positive rate. It has at most two decimals, because 1.234/s could be read as
// more than a thousand.
func rate(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.2f", max(v, 0.01))
}

// significant formats v with about the given number of significant digits. The result has no exponent and never has
// three decimals; see rate.
func significant(v float64, digits int) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64)
	text := strconv.FormatFloat(rounded, 'f', -1, 64)
	if _, decimals, _ := strings.Cut(text, "."); len(decimals) == 3 {
		text += "0"
	}
	return text
}
