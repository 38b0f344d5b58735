package device

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/internal/device/fio"
	"headroom/node/disk/profile"
	"headroom/workloads/units"
)

// quantileStep controls how a histogram is reduced to the points of a profile. Each point covers at least this
// fraction of the requests that are slower than the previous point. About 115 points then reach the 99.999th
// percentile.
const quantileStep = 0.1

// fioProfileBuilder builds a profile from the rows of a fio run.
type fioProfileBuilder struct {
	profile  *profile.Profile
	run      *fio.Run
	usedRows map[profile.Op][]*fio.Row // the rows from which the service times were taken
	notes    []string
}

// fioOps maps fio's request types to those of a profile.
var fioOps = map[string]profile.Op{fio.Read: profile.Read, fio.Write: profile.Write, fio.Sync: profile.Sync}

// ProfileFromFio fits a profile to the results of fio. It takes service times from the jobs with the lowest queue
// depth, and rates and bandwidths from the fastest jobs. Rates are those of the smallest request size. The
// number of channels is rate x service time.
func ProfileFromFio(run *fio.Run) (*profile.Profile, error) {
	f := fioProfileBuilder{profile: &profile.Profile{Name: "fio-import", Channels: 1}, run: run, usedRows: map[profile.Op][]*fio.Row{}}
	for _, op := range []profile.Op{profile.Read, profile.Write, profile.Sync} {
		if err := f.addServiceTimes(op); err != nil {
			return nil, err
		}
	}
	if len(f.usedRows[profile.Read])+len(f.usedRows[profile.Write]) == 0 {
		return nil, errors.New("fio measured neither reads nor writes (--rw=randread or randwrite): a device profile needs one of them")
	}
	f.copyIfUnmeasured(profile.Read, profile.Write)
	f.copyIfUnmeasured(profile.Write, profile.Read)
	f.setRates()
	p := f.profile
	p.Source = truncate(strings.Join(append([]string{run.Version}, append(f.notes, run.Notes...)...), "; "), profile.MaxText)
	if err := p.Validate(); err != nil {
		return nil, fmt.Errorf("cannot create a device profile from fio's results: %w", err)
	}
	return p, nil
}

func (f *fioProfileBuilder) addNote(format string, args ...any) {
	f.notes = append(f.notes, fmt.Sprintf(format, args...))
}

// addServiceTimes adds to the profile the service times of op, one entry per request size.
func (f *fioProfileBuilder) addServiceTimes(op profile.Op) error {
	best := map[int64]*fio.Row{}
	measured, count := false, 0.0
	for i := range f.run.Rows {
		row := &f.run.Rows[i]
		if of, ok := fioOps[row.Op]; !ok || of != op {
			continue
		}
		measured, count = true, max(count, row.Latency.Count)
		if have := best[row.Size]; row.Latency.Count >= fio.MinRequests && len(row.Latency.Quantiles) > 0 &&
			(have == nil || row.Depth < have.Depth) {
			best[row.Size] = row
		}
	}
	switch {
	case !measured || len(best) > 0:
	case op == profile.Sync:
		f.addNote("only %.0f syncs measured: too few for percentiles", count)
	case count > 0 && count < fio.MinRequests:
		return fmt.Errorf("fio measured %.0f %vs, too few for percentiles: run it for longer (--runtime, --time_based)", count, op)
	default:
		return fmt.Errorf("fio recorded no percentiles of the latency of %vs, and a device profile needs them: "+
			"run it with --output-format=json+, without gtod_reduce, disable_clat and clat_percentiles=0, and for longer than its ramp time", op)
	}
	for _, row := range best {
		f.usedRows[op] = append(f.usedRows[op], row)
	}
	slices.SortFunc(f.usedRows[op], func(a, b *fio.Row) int { return cmp.Compare(a.Size, b.Size) })
	for _, row := range f.usedRows[op] {
		f.profile.Service = append(f.profile.Service, profile.ServiceTimes{
			Op:     op,
			Size:   units.Bytes(row.Size),
			Points: fioQuantiles(&row.Latency),
		})
		f.noteApproximations(op, row)
	}
	return nil
}

// noteApproximations adds a note for each reason why the service times from row are approximate.
func (f *fioProfileBuilder) noteApproximations(op profile.Op, row *fio.Row) {
	what := op.String()
	if row.Size > 0 {
		what += " of " + units.Bytes(row.Size).String()
	}
	if row.MixedSizes {
		f.addNote("%s: the mean of several sizes", what)
	}
	if row.Latency.Kind == fio.TotalLatency && op != profile.Sync {
		f.addNote("%s: total latency, which includes the submission", what)
	}
	if slices.ContainsFunc(row.Latency.Quantiles, func(q fio.Quantile) bool { return !q.Exact() }) {
		f.addNote("%s: percentiles of the slowest of %d jobs, because the combined percentiles need json+ output", what, row.Jobs)
	}
	if row.Depth > 1 {
		f.addNote("%s only at queue depth %d: queueing time counts as service time", what, row.Depth)
	}
}

// copyIfUnmeasured gives op the service times of source if fio did not measure op, and records the assumption
// in a note.
func (f *fioProfileBuilder) copyIfUnmeasured(op, source profile.Op) {
	if len(f.usedRows[op]) > 0 {
		return
	}
	f.addNote("no %vs measured: assumed to equal the %vs", op, source)
	for _, s := range slices.Clone(f.profile.Service) {
		if s.Op == source {
			s.Op = op
			f.profile.Service = append(f.profile.Service, s)
		}
	}
	slices.SortFunc(f.profile.Service, func(a, b profile.ServiceTimes) int {
		return cmp.Or(cmp.Compare(a.Op, b.Op), cmp.Compare(a.Size, b.Size))
	})
}

// setRates sets the profile's IOPS, bandwidth and channels. IOPS is the highest rate of the smallest requests.
// Bandwidth is the highest total of concurrent jobs. Channels is the concurrency needed to reach the IOPS.
func (f *fioProfileBuilder) setRates() {
	p := f.profile
	iops := map[profile.Op]*float64{profile.Read: &p.IOPS.Read, profile.Write: &p.IOPS.Write}
	bandwidth := map[profile.Op]*float64{profile.Read: &p.Bandwidth.Read, profile.Write: &p.Bandwidth.Write}
	for op, to := range iops {
		together := map[int]float64{}
		small := int64(0)
		for i := range f.run.Rows {
			row := &f.run.Rows[i]
			if of, ok := fioOps[row.Op]; !ok || of != op {
				continue
			}
			if small == 0 || row.Size < small {
				small, *to = row.Size, 0
			}
			if row.Size == small {
				*to = max(*to, math.Round(row.Rate))
			}
			together[row.Group] += row.Bandwidth
			*bandwidth[op] = max(*bandwidth[op], math.Round(together[row.Group]))
		}
		if *to > 0 {
			p.Channels = max(p.Channels, concurrencyAt(*to, p.Mean(op, small).Seconds()))
		}
	}
}

// fioQuantiles converts l to the quantiles of a profile, in ascending order. For a quantile that is known only
// as a range, it uses the upper bound.
func fioQuantiles(l *fio.Latency) []profile.Point {
	list := []profile.Point{{Q: 0, Time: l.Min}, {Q: 1, Time: l.Max}}
	for _, q := range l.Quantiles {
		list = append(list, profile.Point{Q: q.Q, Time: q.High})
	}
	total, sum := 0.0, 0.0
	for _, b := range l.Bins {
		total += b.Count
	}
	last := 0.0
	for _, b := range l.Bins {
		sum += b.Count
		if q := sum / total; q-last >= quantileStep*(1-last) {
			list = append(list, profile.Point{Q: q, Time: b.Latency})
			last = q
		}
	}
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

func truncate(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most-3], "") + "..."
}

// FormatFioLatency formats the quantile q of l for display: as a duration, as a range, or as "-" if it is unknown.
func FormatFioLatency(l *fio.Latency, q float64) string {
	i := slices.IndexFunc(l.Quantiles, func(x fio.Quantile) bool { return math.Abs(x.Q-q) < 1e-9 })
	switch {
	case i < 0:
		return "-"
	case l.Quantiles[i].Exact():
		return l.Quantiles[i].Low.Round(time.Microsecond / 10).String()
	}
	return fmt.Sprintf("%v to %v", l.Quantiles[i].Low.Round(time.Microsecond), l.Quantiles[i].High.Round(time.Microsecond))
}
