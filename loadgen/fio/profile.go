package fio

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/node/disk/profile"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// quantileStep controls how a histogram is reduced to the points of a profile. Each point covers at least this
// fraction of the requests that are slower than the previous point. About 115 points then reach the 99.999th
// percentile.
const quantileStep = 0.1

// unnamedDrive is the name of a profile whose results did not come from a named file.
const unnamedDrive = "fio-import"

// maxSmallRequestBytes is the size of the largest request that is comparable to the read of a record.
const maxSmallRequestBytes = 32 << 10

// profileBuilder builds a profile from the rows of a fio run.
type profileBuilder struct {
	profile *profile.Profile
	notes   []string
}

// Profile fits a profile to the results. It takes service times from the jobs with the lowest queue depth, and rates and
// bandwidths from the fastest jobs. If no job measured the device's reads or its writes, the profile marks them as assumed.
// It marks the rates that may not be its sustained limits as bounds.
func (r *Run) Profile() (*profile.Profile, error) {
	reads := r.RowsOf(Read)
	writes := r.RowsOf(Write)
	if len(reads)+len(writes) == 0 {
		return nil, errors.New("fio measured neither reads nor writes (--rw=randread or randwrite): a device profile needs one of them")
	}

	// These notes come first, because a long source is truncated.
	p := &profile.Profile{Name: cmp.Or(r.Name, unnamedDrive)}
	f := profileBuilder{profile: p}
	if !slices.ContainsFunc(reads, func(row Row) bool { return row.Flaw == "" && row.IsSmall() }) {
		f.notes = append(f.notes, profile.SourceAssumed(profile.Read))
	}
	if len(writes) == 0 || writes[0].Flaw != "" {
		f.notes = append(f.notes, profile.SourceAssumed(profile.Write))
	}

	if r.isNVMe {
		p.Class = "nvme"
	}

	// A profile needs both directions, so one stands in for the other.
	if len(reads) == 0 {
		reads = writes
	}
	if len(writes) == 0 {
		writes = reads
	}

	for op, rows := range [][]Row{profile.Read: reads, profile.Write: writes, profile.Sync: r.RowsOf(Sync)} {
		if err := f.addServiceTimes(profile.Op(op), rows); err != nil {
			return nil, err
		}
	}
	p.IOPS.Read, p.Bandwidth.Read = highestRates(reads)
	p.IOPS.Write, p.Bandwidth.Write = highestRates(writes)
	p.FitChannels()

	p.Source = text.Truncate(strings.Join(slices.Concat([]string{r.Version}, f.notes, r.Notes), "; "), profile.MaxText)
	for _, rate := range profile.Rates {
		if rows := [][]Row{profile.Read: reads, profile.Write: writes}; !p.IsAssumed(rate.Op()) {
			p.SetBounds(rate, r.evidence(rate, rows[rate.Op()]))
		}
	}
	if err := p.Validate(); err != nil {
		return nil, fmt.Errorf("cannot create a device profile from fio's results: %w", err)
	}
	return p, nil
}

// IsSmall reports whether the row's requests are about as small as records.
func (r *Row) IsSmall() bool { return r.Size <= maxSmallRequestBytes }

// RowsOf returns the rows that describe one request type, with the rates of one drive. It returns rows with a flaw only if
// there are no others.
func (r *Run) RowsOf(op string) []Row {
	var rows []Row
	for _, row := range r.Rows {
		if row.Op == op {
			row.Rate /= float64(row.drives)
			row.Bandwidth /= float64(row.drives)
			rows = append(rows, row)
		}
	}

	if slices.ContainsFunc(rows, func(row Row) bool { return row.Flaw == "" }) {
		rows = slices.DeleteFunc(rows, func(row Row) bool { return row.Flaw != "" })
	}

	// Writes before the end of the preconditioning are those of a fresh drive.
	isFresh := func(row Row) bool { return r.whyFresh(&row) != "" }
	if op == Write && slices.ContainsFunc(rows, func(row Row) bool { return !isFresh(row) }) {
		rows = slices.DeleteFunc(rows, isFresh)
	}

	// A drive slows down as it fills, so the slowest repetition of a job is closest to the steady state.
	return slices.DeleteFunc(slices.Clone(rows), func(row Row) bool {
		return slices.ContainsFunc(rows, func(other Row) bool {
			isRepetition := other.Size == row.Size && other.Depth == row.Depth && other.options == row.options
			return isRepetition && other.Rate < row.Rate && other.hasPercentiles()
		})
	})
}

func (r *Row) hasPercentiles() bool {
	return r.Latency.Count >= MinRequests && len(r.Latency.Quantiles) > 0
}

func (f *profileBuilder) addNote(format string, args ...any) {
	f.notes = append(f.notes, fmt.Sprintf(format, args...))
}

// addServiceTimes adds to the profile the service times of op, one entry per request size.
func (f *profileBuilder) addServiceTimes(op profile.Op, rows []Row) error {
	// The lowest queue depth has the least queueing in its latency.
	shallowest := map[int64]*Row{}
	maxRequests := 0.0
	for _, row := range rows {
		maxRequests = max(maxRequests, row.Latency.Count)
		isShallowest := shallowest[row.Size] == nil || row.Depth < shallowest[row.Size].Depth
		if row.hasPercentiles() && isShallowest {
			shallowest[row.Size] = &row
		}
	}

	switch {
	case len(rows) == 0 || len(shallowest) > 0: // no percentiles are missing
	case op == profile.Sync:
		f.addNote("only %.0f syncs measured: too few for percentiles", maxRequests)
	case maxRequests > 0 && maxRequests < MinRequests:
		return fmt.Errorf("fio measured %.0f %ss, too few for percentiles: run it for longer (--runtime, --time_based)", maxRequests, rows[0].Op)
	default:
		return fmt.Errorf("fio recorded no percentiles of the latency of %ss, and a device profile needs them: "+
			"run it with --output-format=json+, without gtod_reduce, disable_clat and clat_percentiles=0, and for longer than its ramp time",
			rows[0].Op)
	}

	for _, size := range slices.Sorted(maps.Keys(shallowest)) {
		times := profile.ServiceTimes{Op: op, Size: units.Bytes(size), Points: profilePoints(&shallowest[size].Latency)}
		f.profile.Service = append(f.profile.Service, times)
		if shallowest[size].Op == op.String() { // a stand-in would repeat the notes
			f.addApproximationNotes(op, shallowest[size])
		}
	}
	return nil
}

// addApproximationNotes adds a note for each reason why the service times from row are approximate.
func (f *profileBuilder) addApproximationNotes(op profile.Op, row *Row) {
	what := op.String()
	if row.Size > 0 {
		what += " of " + units.Bytes(row.Size).String()
	}
	if row.MixedSizes {
		f.addNote("%s: the mean of several sizes", what)
	}
	if row.Latency.Kind == TotalLatency && op != profile.Sync {
		f.addNote("%s: total latency, which includes the submission", what)
	}
	if slices.ContainsFunc(row.Latency.Quantiles, func(q Quantile) bool { return !q.Exact() }) {
		f.addNote("%s: percentiles of the slowest of %d jobs, because the combined percentiles need json+ output", what, row.Jobs)
	}
	if row.Depth > 1 {
		f.addNote("%s only at queue depth %d: queueing time counts as service time", what, row.Depth)
	}
}

// highestRates returns the highest requests per second of a row, and the highest bytes per second of concurrent rows.
func highestRates(rows []Row) (iops, bandwidth float64) {
	groupBandwidth := map[int]float64{}
	for _, row := range rows {
		groupBandwidth[row.Group] += row.Bandwidth
		bandwidth = max(bandwidth, groupBandwidth[row.Group])
		iops = max(iops, row.Rate)
	}

	// The few requests per second of a job with huge blocks must not limit the bandwidth of smaller blocks.
	iops = max(iops, bandwidth/profile.LargeRequestBytes)
	return math.Round(iops), math.Round(bandwidth)
}

// profilePoints converts l to the quantiles of a profile, in ascending order. For a quantile that is known only
// as a range, it uses the upper bound.
func profilePoints(l *Latency) []profile.Point {
	list := []profile.Point{{Q: 0, Time: l.Min}, {Q: 1, Time: l.Max}}
	for _, q := range l.Quantiles {
		list = append(list, profile.Point{Q: q.Q, Time: q.High})
	}

	total, sum := 0.0, 0.0
	for _, b := range l.Bins {
		total += b.Count
	}

	// last is the quantile of the previous point from the histogram; see quantileStep.
	last := 0.0
	for _, b := range l.Bins {
		sum += b.Count
		if q := sum / total; q-last >= quantileStep*(1-last) {
			list = append(list, profile.Point{Q: q, Time: b.Latency})
			last = q
		}
	}

	// Percentiles and bins overlap. Keep the slowest point of each quantile, and drop those that would make the time fall.
	slices.SortStableFunc(list, func(a, b profile.Point) int { return cmp.Or(cmp.Compare(a.Q, b.Q), cmp.Compare(b.Time, a.Time)) })
	var out []profile.Point
	for _, x := range list {
		x.Time = min(x.Time, profile.MaxServiceTime)
		if k := len(out); k > 0 && (x.Q-out[k-1].Q < 1e-9 || x.Time < out[k-1].Time) {
			continue
		}
		out = append(out, x)
	}
	return out
}

// FormatQuantile formats the quantile q of l for display: as a duration, as a range, or as "-" if it is unknown.
func (l *Latency) FormatQuantile(q float64) string {
	i := slices.IndexFunc(l.Quantiles, func(x Quantile) bool { return math.Abs(x.Q-q) < 1e-9 })
	switch {
	case i < 0:
		return "-"
	case l.Quantiles[i].Exact():
		return l.Quantiles[i].Low.Round(time.Microsecond / 10).String()
	}
	return fmt.Sprintf("%v to %v", l.Quantiles[i].Low.Round(time.Microsecond), l.Quantiles[i].High.Round(time.Microsecond))
}
