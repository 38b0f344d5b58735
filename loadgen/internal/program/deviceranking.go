package program

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/fio"
	"headroom/loadgen/internal/device"
	"headroom/node/disk/profile"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// rankingDocument is the output of --json for several imports.
type rankingDocument struct {
	Format  string              `json:"format"`  // headroom-device-ranking/1
	Limits  []string            `json:"limits"`  // the latency limits; "5%>1ms" lets 5 % of the reads exceed 1 ms
	Ranking []devicefile.Rating `json:"ranking"` // the best first
}

// rankImports prints the ranking of several results of fio and ACT, and saves their profiles in the output folder. As with
// a set of devices, the error reports a device that misses the limits, or else one that could not be rated.
func (o *deviceOptions) rankImports() error {
	doc := rankingDocument{Format: "headroom-device-ranking/1", Limits: limitTexts(o.Limits)}
	isTaken := map[string]bool{}
	for i, file := range slices.Concat(o.fioFiles, o.actFiles) {
		rateFile := o.rateFio
		if i >= len(o.fioFiles) {
			rateFile = o.rateACT
		}
		rating, p, err := rateFile(file)
		if err == nil && p != nil && rating.Bound != devicefile.Unknown {
			// The planner tells devices apart by name.
			p.Name = fio.DriveName(file)
			for isTaken[p.Name] {
				p.Name += fmt.Sprint("-", i+1)
			}
			isTaken[p.Name] = true

			p.About = "imported from " + file
			rating.Profile = filepath.Join(o.Dir, fmt.Sprint("device", i+1, ".yaml"))
			err = errors.Join(os.MkdirAll(o.Dir, 0o755), os.WriteFile(rating.Profile, p.YAML(), 0o644))
		}
		if err != nil {
			return err
		}
		rating.Device = file
		doc.Ranking = append(doc.Ranking, rating)
	}
	devicefile.Rank(doc.Ranking)

	var err error
	if o.json {
		err = command.PrintJSON(o.stdout, &doc)
	} else {
		_, err = fmt.Fprint(o.stdout, formatRanking(doc.Ranking, doc.Limits))
	}
	switch last := doc.Ranking[len(doc.Ranking)-1]; {
	case err == nil && last.Bound == devicefile.Below:
		return fmt.Errorf("%w: %s", errLimitsMissed, last.Device)
	case err == nil && last.Bound == devicefile.Unknown:
		return fmt.Errorf("%s has no rating: %s", last.Device, last.Note)
	}
	return err
}

func (o *deviceOptions) rateFio(file string) (devicefile.Rating, *profile.Profile, error) {
	run, p, err := importFio(file)
	if err != nil {
		return devicefile.Rating{}, nil, err
	}

	r := device.RatingFromFio(run, o.Limits)
	switch notes := assumptionNotes(p); {
	case r.Bound == devicefile.Unknown:
		r.Note = strings.Join(append([]string{r.Note}, notes...), "; ")
	case len(notes) > 0:
		r.Note = notes[0]
	default:
		r.MixedRate, err = o.Load.MixedRate(p)
		r.Note = "estimated from separate reads and writes"
		if p.HasBounds() {
			r.Note += ", whose profile lists some rates as bounds"
		}
	}
	return r, p, err
}

func (o *deviceOptions) rateACT(file string) (devicefile.Rating, *profile.Profile, error) {
	a, err := o.importACT(file)
	if err != nil {
		return devicefile.Rating{}, nil, err
	}
	p, _ := a.Profile() // the rating says why a run has no profile
	return a.Rating(o.Limits), p, nil
}

// formatRanking returns the table of the ratings, and the command that plans a cluster for each profile.
func formatRanking(list []devicefile.Rating, limits []string) string {
	var t display.Table
	var drives, notes []string
	t.AppendHeader(table.Row{"device", "mixed load", "read p99", "origin"})
	for _, r := range list {
		rate := display.Rate(r.Rate) + "/s"
		rate = map[devicefile.Bound]string{devicefile.Exact: rate, devicefile.AtLeast: "at least " + rate,
			devicefile.Below: "below " + rate, devicefile.Unknown: "unknown"}[r.Bound]

		// fio's own rate counts only reads, so it does not belong in the column.
		switch {
		case r.MixedRate > 0:
			r.Note += "; reads within the limits: " + rate
			rate = "about " + display.Rate(r.MixedRate) + "/s"
		case r.Origin == devicefile.OriginFio && r.Rate > 0:
			r.Note = "reads within the limits: " + rate + "; " + r.Note
			rate = "unknown"
		}

		t.AppendRow(table.Row{display.Printable(r.Device), rate, display.Optional(r.ReadP99US, units.FormatMicros, "unknown"), r.Origin})
		if r.Note != "" {
			notes = append(notes, display.Printable(r.Device+": "+r.Note)+"\n")
		}
		if drive := "2x1.92TB " + r.Profile + ", $20/month"; r.Profile != "" && !slices.Contains(drives, drive) {
			drives = append(drives, "--drive", drive)
		}
	}

	text := fmt.Sprintf("Highest rate within %s, the best first:\n%s\n%s", strings.Join(limits, ", "), t.Render(), strings.Join(notes, ""))
	if len(drives) == 0 {
		return text
	}
	return text + "For the servers and the bill with each device, put in your workload, server, capacities and prices:\n" +
		"  headroom-planner plan --data 1TB --reads 100k/s --writes 20k/s --type '16 cores, 128GB, $200/month' " +
		display.ShellQuote(drives...) + "\n"
}

func limitTexts(limits []device.Limit) []string {
	texts := []string{}
	for _, l := range limits {
		texts = append(texts, l.String())
	}
	return texts
}
