package observe

import (
	"fmt"
	"math"
	"strings"
	"time"

	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// commentColumn is the column at which comments begin.
const commentColumn = 34

// Requirements returns the observation as a requirements file for the planner. Each number is
// followed by its source.
func (o *Observation) Requirements(at time.Time) []byte {
	// Format twice, because the today section must state the volume that a plan computes from the rounded numbers.
	parsed, _ := requirements.Parse("observed requirements", o.formatRequirements(at, nil)) // the caller validates the result
	return o.formatRequirements(at, parsed)
}

func (o *Observation) formatRequirements(at time.Time, parsed *requirements.Requirements) []byte {
	w := &requirementsWriter{parsed: parsed}
	w.writeRemarks("", Remarks{Notes: []string{
		fmt.Sprintf("Requirements of %s, observed on %s.", o.Name, at.Format("2006-01-02 at 15:04 MST")),
		`Review the numbers, name the current servers under "today", and run headroom-planner plan.`}})
	w.writeRemarks("", Remarks{Warnings: o.Warnings})
	w.writeRemarks("", Remarks{Notes: o.Notes})
	w.writeLine("version: 1", "")
	w.writeLine(fmt.Sprintf("name: %q", o.Name), "")
	w.writeClients(o.Clients)

	w.writeLine("today:", "")
	w.writeNumber("  servers", o.Servers, "")
	w.writeLine(`  type: ""`, "of the catalog, such as r6gd.2xlarge")
	w.writeLine("  usd-per-hour: 0", "of all servers together, if you do not pay the catalog's price")
	w.writeCurrentCluster(o)
	w.writeApplication(&o.Application)
	w.writeSettings(o)
	w.writeConfig(o.Settings.Config)

	w.writeLine("redundancy:", "")
	switch {
	case o.CannotReplicate:
		w.writeLine("  replication-factor: [1, 2]", "a choice: "+o.Copies.Source+", and other stores need 2 to tolerate a failure")
	case o.Copies.Value == 1:
		w.writeLine("  replication-factor: 2", "a choice: today it is 1 ("+o.Copies.Source+"), so a failure loses records")
	default:
		w.writeNumber("  replication-factor", o.Copies, "")
	}
	if o.Mode != "" {
		w.writeLine("  mode: "+o.Mode, "as configured")
	}
	if o.Witness != "" {
		w.writeLine("  witness: "+o.Witness, "a witness runs today")
	}
	w.writeLine("  fail-servers: 1", "a choice: the number of servers that may fail at once")

	w.writeLine("namespaces:", "")
	for i := range o.Namespaces {
		w.writeNamespace(&o.Namespaces[i])
	}
	return []byte(w.String())
}

type requirementsWriter struct {
	strings.Builder
	parsed *requirements.Requirements // the output of a first pass, parsed; may be nil
}

func (w *requirementsWriter) writeRemarks(indent string, r Remarks) {
	for _, text := range r.Notes {
		w.writeLine(indent+"# "+display.Printable(text), "")
	}
	for _, text := range r.Warnings {
		w.writeLine(indent+"# Warning: "+display.Printable(text), "")
	}
}

func (w *requirementsWriter) writeLine(text, comment string) {
	if comment != "" {
		text = fmt.Sprintf("%-*s # %s", commentColumn, text, display.Printable(comment))
	}
	w.WriteString(text + "\n")
}

// writeNumber writes a key with a whole number, unless that is unknown.
func (w *requirementsWriter) writeNumber(key string, n SourcedValue, unit string) {
	if n.Value > 0 {
		w.writeLine(fmt.Sprintf("%s: %.0f%s", key, max(n.Value, 1), unit), n.Source)
	}
}

// writeRate writes a key with a rate, unless that is zero.
func (w *requirementsWriter) writeRate(key string, v float64, from string) {
	if v > 0 {
		w.writeLine(key+": "+formatRate(v)+"/s", from)
	}
}

// writeShare writes a key with a percentage, unless that is zero.
func (w *requirementsWriter) writeShare(key string, v float64, from string) {
	if v > 0 {
		w.writeLine(key+": "+requirements.FormatSignificant(100*v, 3)+"%", from)
	}
}

// writeList writes a key with a list, unless that is empty.
func (w *requirementsWriter) writeList(key, words, comment string) {
	if words != "" {
		w.writeLine(key+": ["+words+"]", comment)
	}
}

// writeConfig completes the store section with today's directives.
func (w *requirementsWriter) writeConfig(config []requirements.Directive) {
	if len(config) > 0 {
		w.writeLine("  config:", "today's directives; a plan keeps them, or shows the difference")
	}
	for _, d := range config {
		w.writeLine("    - "+d.String(), "")
	}
}

func (w *requirementsWriter) writeNamespace(ns *Namespace) {
	w.writeLine(fmt.Sprintf("  - name: %q", ns.Name), "")
	if ns.Flash {
		w.writeLine("    storage: flash", "the records must survive a restart")
	}
	if ns.Storage.FlashIndex {
		w.writeLine("    index: flash", "")
	}
	if ns.Storage.Compression != "" {
		w.writeLine("    compression: "+ns.Storage.Compression, "")
	}
	if ratio := ns.CompressionRatio; ratio.Value > 0 {
		w.writeLine(fmt.Sprintf("    dictionary-ratio: %.2f", ratio.Value), ratio.Source)
	}
	if ratio := ns.Storage.CompressionRatio.P50; ratio > 0 {
		w.writeLine(fmt.Sprintf("    compression-ratio: %.3g", ratio), "data_compression_ratio of one node")
	}
	if ns.SyncWrite {
		w.writeLine("    commit-to-device: true", "a write waits for the device")
	} else if ns.Buffered {
		w.writeLine("    commit-to-device: false", "as configured")
	}
	if ns.MemoryOnly {
		w.writeLine("    memory-only: true", "as configured")
	}

	w.writeNumber("    records", ns.Records, "")
	switch len(ns.Sizes) {
	case 0:
	case 1:
		w.writeNumber("    value-size", SourcedValue{ns.Sizes[0].Bytes, ns.SizesSource}, "B")
	default:
		w.writeLine("    value-sizes:", ns.SizesSource)
		for _, c := range ns.Sizes {
			w.writeLine(fmt.Sprintf("      %.0fB: %s", c.Bytes, requirements.FormatSignificant(c.Share*100, 4)), "")
		}
	}
	w.writeNumber("    bins", ns.Bins, "")
	w.writeNumber("    bin-name-bytes", ns.BinNameBytes, "")
	w.writeNumber("    set-bytes", ns.SetBytes, "")
	w.writeNumber("    key-bytes", ns.KeyBytes, "")
	w.writeNumber("    ttl", SourcedValue{math.Ceil(ns.TTL.Value), ns.TTL.Source}, "s")
	w.writeNumber("    default-ttl", SourcedValue{ns.DefaultTTL, "as configured"}, "s")

	w.writeRate("    reads", ns.Load.Reads, ns.Load.Source)
	w.writeRate("    writes", ns.Load.Writes, ns.Load.Source)
	w.writeRate("    updates", ns.Load.Updates, ns.Load.Source)
	w.writeRate("    deletes", ns.Load.Deletes, ns.Load.Source)
	if ns.Load.PeakSource != "" {
		w.writeLine(fmt.Sprintf("    peak-factor: %.2f", ns.Load.PeakFactor), ns.Load.PeakSource)
	}

	w.writeCosts(ns)
	w.writeRemarks("    ", ns.Remarks)
}

// formatRate formats a positive rate. It has at most two decimals, because 1.234/s could be read as
// more than a thousand.
func formatRate(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.2f", max(v, 0.01))
}
