package result

import (
	"math"
	"path/filepath"
	"strconv"
)

// The files of a run with --hosts.
const (
	HostsFormat     = "headroom-hosts/1"
	HostsFile       = "hosts.json"
	hostSamplesFile = "hosts.csv"
)

// Hosts is hosts.json: the machines of a run.
type Hosts struct {
	Format string `json:"format"`
	Hosts  []Host `json:"hosts"`
}

// Host describes one machine in one role.
type Host struct {
	Name     string      `json:"name"`
	Role     string      `json:"role"` // node1, …, or generator0, …
	Address  string      `json:"address"`
	Rack     string      `json:"rack,omitempty"`
	Type     string      `json:"type,omitempty"`    // the machine type, as a label
	Machine  string      `json:"machine,omitempty"` // the Kubernetes node of a pod
	Hardware Environment `json:"hardware"`
	// ClockOffsetMS is the host's clock minus the controller's, within ClockErrorMS.
	ClockOffsetMS float64 `json:"clock_offset_ms"`
	ClockErrorMS  float64 `json:"clock_error_ms"`
	// CPUPct is the mean CPU use in the measured phase, in percent of all cores; nil if it was not measured.
	CPUPct *float64 `json:"cpu_pct"`
}

// HostSample is one row of hosts.csv: the usage of a whole machine in one second. A value that was not measured
// is NaN, and is written as an empty cell.
type HostSample struct {
	TSec                           float64
	CPUPct, MemUsedBytes           float64
	NetReceivedBPerS, NetSentBPerS float64
	DiskReadBPerS, DiskWriteBPerS  float64
}

var hostHeader = []string{
	"t_s", "role", "cpu_pct", "mem_used_bytes", "net_received_bytes_per_s", "net_sent_bytes_per_s",
	"disk_read_bytes_per_s", "disk_write_bytes_per_s",
}

// WriteHosts writes hosts.json.
func (w *Writer) WriteHosts(h *Hosts) { w.writeJSONFile(HostsFile, h) }

// WriteHostSample appends a row to hosts.csv.
func (w *Writer) WriteHostSample(role string, s HostSample) {
	cells := []string{formatSeconds(s.TSec), role}
	for _, v := range []float64{s.CPUPct, s.MemUsedBytes, s.NetReceivedBPerS, s.NetSentBPerS, s.DiskReadBPerS, s.DiskWriteBPerS} {
		cell := ""
		if !math.IsNaN(v) {
			cell = strconv.FormatFloat(v, 'f', 1, 64)
		}
		cells = append(cells, cell)
	}
	w.appendRow(hostSamplesFile, hostHeader, cells...)
}

// EachHostSample calls each for the rows of hosts.csv.
func (r *Run) EachHostSample(each func(role string, s HostSample)) error {
	nan := math.NaN()
	return readCSV(filepath.Join(r.Dir, hostSamplesFile), hostHeader, func(c *cellReader) {
		t, role := c.readFloat(nan), c.readText()
		each(role, HostSample{t, c.readFloat(nan), c.readFloat(nan),
			c.readFloat(nan), c.readFloat(nan), c.readFloat(nan), c.readFloat(nan)})
	})
}
