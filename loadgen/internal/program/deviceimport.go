package program

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/fio"
	"headroom/loadgen/internal/device"
	"headroom/node/disk/profile"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// maxACTBytes limits the size of an imported log. ACT writes 80 MB a day with one report per second.
const maxACTBytes = 1 << 28

// importError turns the error for a missing import into a usage error.
func importError(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return command.Usagef("there is no file %s: give the output of fio or ACT", path)
	}
	return err
}

// fioDocument is the output of --import-fio --json.
type fioDocument struct {
	Format  string   `json:"format"` // headroom-fio/1
	Source  string   `json:"source"` // the imported files or folder
	Version string   `json:"fio_version"`
	Rows    []fioRow `json:"rows"`
	Notes   []string `json:"notes"`
	Profile string   `json:"profile"` // the resulting device profile, in YAML
}

type fioRow struct {
	Group      int           `json:"group"`                 // rows of the same group ran concurrently
	Op         string        `json:"op"`                    // read, write, trim or sync
	SizeBytes  int64         `json:"size_bytes"`            // the request size; zero for sync
	MixedSizes bool          `json:"mixed_sizes,omitempty"` // the requests had several sizes, and SizeBytes is their mean
	Jobs       int           `json:"jobs"`                  // the processes that issued the requests
	Depth      int64         `json:"depth"`                 // requests in flight, summed over the jobs
	Rate       float64       `json:"rate_per_s"`
	Bandwidth  float64       `json:"bandwidth_bytes_per_s"`
	Latency    string        `json:"latency"` // the latency that Quantiles describes: completion, total, or empty
	Quantiles  []fioQuantile `json:"quantiles"`
}

// fioQuantile is the range in which a percentile lies. It is exact if both ends are equal.
type fioQuantile struct {
	Percent float64 `json:"percent"` // from 0 to 100
	LowUS   float64 `json:"low_us"`
	HighUS  float64 `json:"high_us"`
}

// importFio reads the results of one drive, and fits a profile to them.
func importFio(paths ...string) (*fio.Run, *profile.Profile, error) {
	run, err := fio.Load(paths...)
	if err != nil {
		return nil, nil, importError(display.List(paths, "or"), err)
	}

	source := strings.Join(paths, ", ")
	p, err := run.Profile()
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", source, err)
	}
	p.About = text.Truncate("imported from "+source, profile.MaxText)
	return run, p, nil
}

// assumptionNotes names the requests whose rates in p are assumed, and the job that measures them.
func assumptionNotes(p *profile.Profile) (notes []string) {
	const format = "%s were not measured, so their rate is assumed; add fio --direct=1 %s, and import the folder with all results"
	if p.IsAssumed(profile.Read) {
		notes = append(notes, fmt.Sprintf(format, "random reads", "--rw=randread --bs=4k"))
	}
	if p.IsAssumed(profile.Write) {
		notes = append(notes, fmt.Sprintf(format, "writes", "--rw=randwrite --bs=128k"))
	}
	return notes
}

// runFioImport prints the results of one drive, and prints or saves its profile.
func (o *deviceOptions) runFioImport() error {
	run, p, err := importFio(o.fioFiles...)
	if err != nil {
		return err
	}

	// One of several files is named after its job, not after the drive.
	if len(o.fioFiles) > 1 {
		p.Name = fio.DriveName(o.profile)
	}
	if err := o.saveProfile(p); err != nil {
		return err
	}

	run.Notes = slices.Concat(run.Notes, assumptionNotes(p), p.BoundNotes())
	figures := formatFioTable(run)
	switch {
	case o.json:
		return command.PrintJSON(o.stdout, &fioDocument{
			Format:  "headroom-fio/1",
			Source:  strings.Join(o.fioFiles, ", "),
			Version: run.Version,
			Rows:    newFioRows(run),
			Notes:   append([]string{}, run.Notes...),
			Profile: string(p.YAML()),
		})
	case o.profile != "":
		_, err = fmt.Fprintf(o.stdout, "%s\nprofile: %s\n", figures, o.profile)
		return err
	}
	_, err = fmt.Fprintf(o.stdout, "# %s\n%s", strings.ReplaceAll(figures, "\n", "\n# "), p.YAML())
	return err
}

// formatFioTable formats fio's measurements as a table.
func formatFioTable(run *fio.Run) string {
	var t display.Table
	t.AppendHeader(table.Row{"group", "request", "size", "jobs", "depth", "rate", "bandwidth", "p50", "p99", "p99.9", "latency"})
	for i := range run.Rows {
		r := &run.Rows[i]
		size, bandwidth := "-", "-"
		if r.Size > 0 {
			size = units.Bytes(r.Size).String()
			bandwidth = units.Bytes(r.Bandwidth).Human() + "/s"
		}
		if r.MixedSizes {
			size = "mean " + units.Bytes(r.Size).Human()
		}
		rate := "-"
		if r.Rate > 0 {
			rate = fmt.Sprintf("%.0f/s", r.Rate)
		}

		t.AppendRow(table.Row{
			r.Group + 1, r.Op, size, r.Jobs, r.Depth, rate, bandwidth,
			r.Latency.FormatQuantile(0.5), r.Latency.FormatQuantile(0.99), r.Latency.FormatQuantile(0.999),
			r.Latency.Kind,
		})
	}

	lines := append(strings.Split(t.Render(), "\n"), run.Notes...)
	for i := range lines {
		lines[i] = strings.TrimRight(strings.TrimPrefix(lines[i], " "), " ")
	}
	return strings.Join(lines, "\n")
}

func newFioRows(run *fio.Run) []fioRow {
	var out []fioRow
	for _, r := range run.Rows {
		row := fioRow{r.Group, r.Op, r.Size, r.MixedSizes, r.Jobs, r.Depth, r.Rate, r.Bandwidth, r.Latency.Kind, []fioQuantile{}}
		for _, q := range r.Latency.Quantiles {
			row.Quantiles = append(row.Quantiles, fioQuantile{100 * q.Q, toMicros(q.Low), toMicros(q.High)})
		}
		out = append(out, row)
	}
	return out
}

func toMicros(d time.Duration) float64 { return float64(d) / 1e3 }

// actDocument is the output of --import-act --json.
type actDocument struct {
	Format       string        `json:"format"` // headroom-act/1
	Source       string        `json:"source"` // the imported file
	Limits       []string      `json:"limits"` // the latency limits; "5%>1ms" lets 5 % of the reads exceed 1 ms
	Passed       bool          `json:"passed"`
	AbortMessage string        `json:"stopped,omitempty"` // the message with which ACT aborted, which fails the run
	Slices       []actSliceRow `json:"slices"`
	Notes        []string      `json:"notes"`
}

type actSliceRow struct {
	FromSec         int64     `json:"from_sec"`
	ToSec           int64     `json:"to_sec"`
	Reads           *int64    `json:"reads"`             // null if the input was a table, which has only percentages
	OverLimitShares []float64 `json:"over"`              // share of the reads beyond each limit
	Partial         bool      `json:"partial,omitempty"` // shorter than a full slice, so it neither passes nor fails
	Passed          bool      `json:"passed"`
}

// importACT reads ACT's output, and evaluates it against the limits.
func (o *deviceOptions) importACT(file string) (*device.ACT, error) {
	output, err := text.Read(file, maxACTBytes)
	if err != nil {
		return nil, importError(file, err)
	}
	a, err := device.ImportACT(output, o.SliceDuration, o.Limits)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return a, nil
}

func (o *deviceOptions) runACTImport(file string) error {
	limits := o.Limits
	a, err := o.importACT(file)
	if err != nil {
		return err
	}

	if o.json {
		err = command.PrintJSON(o.stdout, newACTDocument(file, a, limits))
	} else {
		_, err = fmt.Fprint(o.stdout, formatACTTable(a, limits))
	}

	worst := a.WorstSlice(limits)
	switch {
	case err != nil:
		return err
	case a.AbortMessage != "":
		return command.TargetMissedf("%s: the run failed: ACT could not keep up (%s)%s", file, a.AbortMessage, actAdvice(a))
	case worst < 0:
		have := a.Slices[len(a.Slices)-1]
		return fmt.Errorf("%s: the log holds %d s, less than one slice of %v, so there is no verdict: give a longer run, or --slice %ds",
			file, have.ToSec-have.FromSec, o.SliceDuration, have.ToSec-have.FromSec)
	case !a.Passed():
		return fmt.Errorf("%w: seconds %d to %d of %s", errLimitsMissed, a.Slices[worst].FromSec, a.Slices[worst].ToSec, file)
	case o.profile == "":
		return nil
	}

	p, err := a.Profile()
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	p.About = "imported from " + file
	if !o.json {
		fmt.Fprintln(o.stdout, strings.Join(p.BoundNotes(), "\n"))
	}
	return o.saveProfile(p)
}

// actAdvice returns a remedy if ACT itself, and not the device, was too slow.
func actAdvice(a *device.ACT) string {
	if a.TooFewThreads() {
		return "; ACT had too few threads, so this says nothing about the device; raise service-threads and run it again"
	}
	return ""
}

func formatACTTable(a *device.ACT, limits []device.Limit) string {
	var t display.Table
	header := table.Row{"seconds", "reads"}
	for _, l := range limits {
		header = append(header, "> "+l.Threshold.String())
	}
	t.AppendHeader(append(header, ""))
	worst := a.WorstSlice(limits)
	for i, s := range a.Slices {
		row := table.Row{fmt.Sprintf("%d to %d", s.FromSec, s.ToSec), s.Reads}
		if s.Reads == 0 {
			row[1] = "-"
		}
		for _, v := range s.OverLimitShares {
			row = append(row, formatPercent(v))
		}
		word := sliceNote(s.Passed, i == worst)
		if s.Partial {
			word = "incomplete slice, not evaluated"
		}
		t.AppendRow(append(row, word))
	}
	return strings.Join(append([]string{t.Render()}, a.Notes...), "\n") + "\n"
}

func newACTDocument(file string, a *device.ACT, limits []device.Limit) *actDocument {
	d := &actDocument{
		Format:       "headroom-act/1",
		Source:       file,
		Limits:       limitTexts(limits),
		Passed:       a.Passed(),
		AbortMessage: a.AbortMessage,
		Slices:       []actSliceRow{},
		Notes:        append([]string{}, a.Notes...),
	}
	for i := range a.Slices {
		s := &a.Slices[i]
		row := actSliceRow{FromSec: s.FromSec, ToSec: s.ToSec, OverLimitShares: s.OverLimitShares, Partial: s.Partial, Passed: s.Passed}
		if s.Reads > 0 {
			row.Reads = &s.Reads
		}
		d.Slices = append(d.Slices, row)
	}
	return d
}
