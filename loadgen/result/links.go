package result

import (
	"strconv"
)

// LinksFormat is the format number of links.json.
const LinksFormat = "headroom-links/1"

const (
	linksFile   = "links.json"
	markersFile = "markers.csv"
)

var markersHeader = []string{"t_s", "link", "lag_ms", "cut"}

// Links is links.json: the XDR results of a run with two clusters. The results of the load on the
// first cluster are in run.json.
type Links struct {
	Format string `json:"format"`
	// ConvergedAfterSec is the time from the end of the load until the clusters had nothing left to
	// ship. It is nil if they did not converge, and NotConvergedReason then describes the backlog.
	ConvergedAfterSec  *float64 `json:"equal_after_s"`
	NotConvergedReason string   `json:"why,omitempty"`
	// WrittenToBoth covers the records that were written to both clusters. Workload covers the workload's
	// records, as read from the second cluster.
	WrittenToBoth ClusterComparison `json:"written"`
	Workload      ClusterComparison `json:"workload"`
	Lag           []LinkLag         `json:"lag"` // one entry for each direction
	Faults        []LinkFault       `json:"faults"`
}

// ClusterComparison holds the results of comparing two clusters after the writes have stopped.
type ClusterComparison struct {
	Keys               int64 `json:"keys"` // the keys that were written and compared
	AcknowledgedWrites int64 `json:"acknowledged_writes"`
	InDoubtWrites      int64 `json:"in_doubt_writes"`
	Diverged           int64 `json:"differ"`      // the clusters returned different results
	Lost               int64 `json:"lost"`        // the record was missing, or older than the last acknowledged version
	Resurrected        int64 `json:"resurrected"` // the record existed although the last operation was a delete
	Unreadable         int64 `json:"unread"`      // the record could not be read, so it was not checked
}

// Bad counts the records that differ, were lost or were resurrected.
func (c *ClusterComparison) Bad() int64 { return c.Diverged + c.Lost + c.Resurrected }

// LinkLag is the replication lag in one direction. It is measured with marker records, which are
// written to one cluster ten times a second and read from the other. The percentiles omit markers
// that were in flight while the link was cut, and are nil if there are too few markers.
type LinkLag struct {
	Link             string   `json:"link"`    // the direction; "1-2" means from the first cluster to the second
	Markers          int64    `json:"markers"` // the markers that the percentiles cover
	P50MS            *float64 `json:"p50_ms"`
	P99MS            *float64 `json:"p99_ms"`
	MaxMS            *float64 `json:"max_ms"`
	MarkersDuringCut int64    `json:"markers_cut"`     // the markers in flight while the link was cut
	MarkersMissing   int64    `json:"markers_missing"` // the markers that never arrived
}

// LinkFault is a fault of the link or of a node of the second cluster.
type LinkFault struct {
	AtSec  float64 `json:"at_s"` // seconds since the start of the measured phase
	Action string  `json:"what"` // cut, heal, or an action on a node, as in run.json
	Node   string  `json:"node"`
	// CaughtUpSec is the time from a heal until all markers written before it had arrived.
	CaughtUpSec *float64 `json:"caught_up_s,omitempty"`
}

// MarkerSample is a line of markers.csv.
type MarkerSample struct {
	TSec  float64 // when the marker's write was acknowledged
	Link  string
	LagMS float64 // negative if the marker never arrived
	Cut   bool    // the link was cut while the marker was in flight
}

// WriteLinks writes links.json.
func (w *Writer) WriteLinks(l *Links) { w.writeJSONFile(linksFile, l) }

// WriteMarker appends a line to markers.csv.
func (w *Writer) WriteMarker(m MarkerSample) {
	lag, cut := "", "0"
	if m.LagMS >= 0 {
		lag = strconv.FormatFloat(m.LagMS, 'f', 3, 64)
	}
	if m.Cut {
		cut = "1"
	}
	w.appendRow(markersFile, markersHeader, formatSeconds(m.TSec), m.Link, lag, cut)
}
