package result

import "headroom/loadgen/hlog"

// PeriodCounts counts the operations of one period to which a limit applies.
type PeriodCounts struct {
	Operations   map[string]Operation // only the counts are set
	Samples      int64
	Unsuccessful int64 // the operations that failed or are in doubt
	OverLimit    int64 // the operations that were unsuccessful or slower than the limit
}

// CountInPeriods returns the counts of a limit for each of r.Summary.Periods, without the excused seconds.
func (r *Run) CountInPeriods(l Limit, excused map[int]bool) ([]PeriodCounts, error) {
	list := make([]PeriodCounts, len(r.Summary.Periods))
	for i := range list {
		list[i].Operations = map[string]Operation{}
	}

	times := hlog.NewCounts()
	return list, r.EachResponse(func(row *SeriesRow, bins []hlog.Bin, _ bool) {
		i := periodIndex(r.Summary.Periods, row.TSec)
		if i == len(list) || excused[row.TSec] || (l.Op != AllOps && l.Op != row.Op) {
			return
		}
		c := &list[i]
		kind := c.Operations[row.Op]
		kind.AddRow(row)
		c.Operations[row.Op] = kind

		times.Reset()
		times.Add(bins)
		count := row.Counts().Count
		c.Samples += count
		c.Unsuccessful += count - row.OK
		c.OverLimit += count - times.Total + times.CountAbove(1000*l.LatencyUS)
	})
}
