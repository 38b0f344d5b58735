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
	"headroom/loadgen/internal/device"
	"headroom/node/disk/profile"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// maxSizedDevices is the most device types that the planner's size command compares.
const maxSizedDevices = 6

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
	for i, file := range slices.Concat(o.fioFiles, o.actFiles) {
		rate := o.rateFio
		if i >= len(o.fioFiles) {
			rate = o.rateACT
		}
		rating, p, err := rate(file)
		if err == nil && p != nil && rating.Bound != devicefile.Unknown {
			p.Name = fmt.Sprint("device", i+1) // the planner tells devices apart by name
			p.About = "imported from " + file
			rating.Profile = filepath.Join(o.Dir, p.Name+".yaml")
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
	return device.RatingFromFio(run, o.Limits), p, nil
}

func (o *deviceOptions) rateACT(file string) (devicefile.Rating, *profile.Profile, error) {
	a, err := o.importACT(file)
	if err != nil {
		return devicefile.Rating{}, nil, err
	}
	p, _ := a.Profile() // the rating says why a run has no profile
	return a.Rating(o.Limits), p, nil
}

// formatRanking returns the table of the ratings, and the command that sizes a cluster for each profile.
func formatRanking(list []devicefile.Rating, limits []string) string {
	var t display.Table
	var profiles, notes []string
	t.AppendHeader(table.Row{"device", "highest rate", "read p99", "origin"})
	for _, r := range list {
		rate := display.Rate(r.Rate) + "/s"
		rate = map[devicefile.Bound]string{devicefile.Exact: rate, devicefile.AtLeast: "at least " + rate,
			devicefile.Below: "below " + rate, devicefile.Unknown: "unknown"}[r.Bound]
		t.AppendRow(table.Row{display.Printable(r.Device), rate, display.Optional(r.ReadP99US, units.FormatMicros, "unknown"), r.Origin})
		if r.Note != "" {
			notes = append(notes, display.Printable(r.Device+": "+r.Note)+"\n")
		}
		if r.Profile != "" && !slices.Contains(profiles, "emulated:"+r.Profile) && len(profiles) < maxSizedDevices {
			profiles = append(profiles, "emulated:"+r.Profile)
		}
	}

	text := fmt.Sprintf("Highest rate within %s, the best first:\n%s\n%s", strings.Join(limits, ", "), t.Render(), strings.Join(notes, ""))
	if len(profiles) == 0 {
		return text
	}
	size := strings.Fields("headroom-planner size --data 1TB --reads 100k/s --writes 20k/s --type i4i.2xlarge --quick --device")
	return text + "For the servers and the bill with each device, put in your workload and server type:\n  " +
		display.ShellQuote(append(size, strings.Join(profiles, ","))...) + "\n"
}

func limitTexts(limits []device.Limit) []string {
	texts := []string{}
	for _, l := range limits {
		texts = append(texts, l.String())
	}
	return texts
}
