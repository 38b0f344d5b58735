package recompute

import (
	"fmt"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// checkSites recomputes sites.json: the latencies from sites.hlog, and the client impact of each network
// partition from sites.csv.
func (c *checker) checkSites() {
	s := c.run.Sites
	if s == nil {
		return
	}

	seconds, err := c.run.SiteSeconds()
	c.reportReadError(err)
	for i, cut := range s.Cuts {
		got := result.CutImpactOf(seconds, cut.AtSec, cut.HealedSec)
		name := fmt.Sprintf("sites.json: cuts[%d].cost", i)
		c.compareInt(name, int64(len(cut.Cost)), int64(len(got)), "sites.csv")
		for j := range min(len(got), len(cut.Cost)) {
			a, b := cut.Cost[j], got[j]
			field := fmt.Sprintf("%s[%d].", name, j)
			c.compareInt(field+"client", int64(a.ClientSite), int64(b.ClientSite), "sites.csv")
			c.compareInt(field+"ok", a.OK, b.OK, "sites.csv")
			c.compareInt(field+"failed", a.Failed, b.Failed, "sites.csv")
			c.compareInt(field+"in_doubt", a.InDoubt, b.InDoubt, "sites.csv")
			c.compareFloat(field+"worst_ms", a.MaxResponseMS, b.MaxResponseMS, "sites.csv")
			c.compareFloat(field+"slowest_ms", a.MaxOKResponseMS, b.MaxOKResponseMS, "sites.csv")
		}
	}

	log, err := hlog.Open(result.SitesLogPath(c.dir))
	if err != nil {
		c.reportReadError(err)
		return
	}
	defer log.Close()
	for i, x := range s.Latency {
		iv, err := log.Next()
		if err != nil {
			c.report.Problems = append(c.report.Problems, "sites.hlog: "+err.Error()+".")
			return
		}
		one := hlog.NewCounts()
		one.Add(iv.Bins)
		c.comparePercentiles(fmt.Sprintf("sites.json: latency[%d].response_us", i), x.Response,
			result.Summarize(one.Histogram(), 0), nil, "sites.hlog")
	}
}
