package result

import (
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"headroom/loadgen/hlog"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// SitesFormat is the format number of sites.json.
const SitesFormat = "headroom-sites/1"

const (
	sitesFile       = "sites.json"
	siteSecondsFile = "sites.csv"
	siteLogFile     = "sites.hlog"
)

var siteSecondsHeader = []string{"t_s", "site", "ok", "failed", "in_doubt", "worst_us", "slowest_us"}

// Sites is sites.json: the placement of a run's nodes and clients, and its effect on latency and
// availability. Sites are numbered from 1, and all have the same number of clients.
type Sites struct {
	Format string      `json:"format"`
	Sites  []SiteNodes `json:"sites"`
	Pairs  []SitePair  `json:"pairs"`
	// Latency covers the operations that were due to start before UntilSec, which is the end of the run or
	// shortly before its first fault.
	Latency  []SiteLatency `json:"latency"`
	UntilSec float64       `json:"until_s"`
	Cuts     []SiteCut     `json:"cuts"`
}

// SiteNodes names the nodes of a site.
type SiteNodes struct {
	Site  int      `json:"site"`
	Nodes []string `json:"nodes"`
}

// SitePair describes the traffic between two sites, in both directions together, or within one
// site. It covers the warm-up and the measured phase.
type SitePair struct {
	A         int     `json:"a"`          // a site
	B         int     `json:"b"`          // the other site; equal to A for the traffic within a site
	LatencyMS float64 `json:"latency_ms"` // the configured one-way latency
	Datagrams int64   `json:"datagrams"`
	Bytes     int64   `json:"bytes"`
	Dropped   int64   `json:"dropped"` // datagrams that the relay dropped because its queue was full
	// AddedDelayP50US and AddedDelayP99US are percentiles of the delay that the relay added beyond LatencyMS; nil with too few
	// datagrams.
	AddedDelayP50US *float64 `json:"added_p50_us"`
	AddedDelayP99US *float64 `json:"added_p99_us"`
}

// SiteLatency holds the response times of the operations that one site's clients sent to one site's nodes.
type SiteLatency struct {
	ClientSite int         `json:"client"` // the site of the clients
	NodeSite   int         `json:"node"`   // site of the node that responded: the master, or a replica with --read-from
	Op         string      `json:"op"`
	Response   Percentiles `json:"response_us"`
}

// SiteCut is a site that was cut off from all others.
type SiteCut struct {
	Site      int         `json:"site"`
	AtSec     float64     `json:"at_s"`     // seconds since the start of the measured phase
	HealedSec float64     `json:"healed_s"` // when the cut ended, or else the end of the run
	Cost      []CutImpact `json:"cost"`     // the effect of the cut on the clients of each site
}

// CutImpact is the outcome of the operations that one site's clients were due to start during a cut. Some of the
// operations may have completed after the cut ended.
type CutImpact struct {
	ClientSite int   `json:"client"` // the site of the clients
	OK         int64 `json:"ok"`
	Failed     int64 `json:"failed"`
	InDoubt    int64 `json:"in_doubt"`
	// MaxResponseMS is the longest response time. A failed operation counts as taking until its deadline.
	MaxResponseMS float64 `json:"worst_ms"`
	// MaxOKResponseMS is the longest wait that ended with a response.
	MaxOKResponseMS float64 `json:"slowest_ms"`
}

// SiteSecond is a line of sites.csv: the outcome of the operations that one site's clients were due to start in
// one second.
type SiteSecond struct {
	TSec                int
	Site                int
	OK, Failed, InDoubt int64
	MaxResponseUS       int64 // the longest response time; a failed operation counts with its deadline
	MaxOKResponseUS     int64 // the longest wait that ended with a response
}

// minCutOverlap is how long, in seconds, a cut must overlap a SiteSecond for that row to count. A fault that is
// scheduled on a second boundary happens a few milliseconds early or late, which must not add the neighboring
// row.
const minCutOverlap = 0.05

// CutImpactOf sums the outcomes of each site's operations during the cut from atSec to healedSec.
func CutImpactOf(seconds []SiteSecond, atSec, healedSec float64) []CutImpact {
	list := []CutImpact{}
	for _, s := range seconds {
		overlap := min(float64(s.TSec+1), healedSec) - max(float64(s.TSec), atSec)
		if overlap < minCutOverlap {
			continue
		}
		i, found := slices.BinarySearchFunc(list, s.Site, func(c CutImpact, site int) int { return c.ClientSite - site })
		if !found {
			list = slices.Insert(list, i, CutImpact{ClientSite: s.Site})
		}
		c := &list[i]
		c.OK += s.OK
		c.Failed += s.Failed
		c.InDoubt += s.InDoubt
		c.MaxResponseMS = max(c.MaxResponseMS, float64(s.MaxResponseUS)/1e3)
		c.MaxOKResponseMS = max(c.MaxOKResponseMS, float64(s.MaxOKResponseUS)/1e3)
	}
	return list
}

// WriteSites writes sites.json, sites.csv and sites.hlog. logs holds one histogram for each row of
// s.Latency, covering the interval [from, to).
func (w *Writer) WriteSites(s *Sites, seconds []SiteSecond, logs []*hdr.Histogram, from, to time.Time) {
	w.writeJSONFile(sitesFile, s)
	for _, x := range seconds {
		w.appendRow(siteSecondsFile, siteSecondsHeader, strconv.Itoa(x.TSec), strconv.Itoa(x.Site),
			formatIntCell(x.OK), formatIntCell(x.Failed), formatIntCell(x.InDoubt), formatIntCell(x.MaxResponseUS),
			formatIntCell(x.MaxOKResponseUS))
	}

	var counts []*hlog.Counts
	for _, h := range logs {
		counts = append(counts, hlog.CountsOf(h))
	}
	w.writeHistograms(siteLogFile, counts, from, to)
}

// SiteSeconds reads sites.csv.
func (r *Run) SiteSeconds() ([]SiteSecond, error) {
	return readRows(filepath.Join(r.Dir, siteSecondsFile), siteSecondsHeader, func(c *cellReader) SiteSecond {
		return SiteSecond{
			TSec:            int(c.readInt(0)),
			Site:            int(c.readInt(0)),
			OK:              c.readInt(0),
			Failed:          c.readInt(0),
			InDoubt:         c.readInt(0),
			MaxResponseUS:   c.readInt(0),
			MaxOKResponseUS: c.readInt(0),
		}
	})
}
