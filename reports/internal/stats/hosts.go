package stats

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"

	"headroom/loadgen/result"
)

const hostSamplesFile = "hosts.csv"

// Host is a machine of a run with its usage during the measured phase. A value that was not
// measured is NaN.
type Host struct {
	result.Host
	MemoryPeak float64 // bytes
	// The means, in bytes per second.
	NetReceived, NetSent, DiskRead, DiskWritten float64
}

// readHosts fills in Hosts from hosts.json and hosts.csv.
func (f *Facts) readHosts() {
	if _, err := os.Stat(filepath.Join(f.Run.Dir, result.HostsFile)); errors.Is(err, fs.ErrNotExist) {
		return
	}
	var doc result.Hosts
	if err := result.ReadStudy(f.Run.Dir, result.HostsFile, result.HostsFormat, &doc); err != nil {
		f.Problems = append(f.Problems, result.HostsFile+" is corrupt and left out: "+err.Error()+".")
		return
	}
	type key struct{ role, column string }
	type total struct{ n, sum, peak float64 }
	const memory, received, sent = "mem_used_bytes", "net_received_bytes_per_s", "net_sent_bytes_per_s"
	const read, written = "disk_read_bytes_per_s", "disk_write_bytes_per_s"
	totals := map[key]total{}
	bad := readRows(filepath.Join(f.Run.Dir, hostSamplesFile), func(r csvRow) {
		// A sample covers the second before its time.
		if t := r.number("t_s"); !(t >= 1 && t <= f.Run.Summary.DurationSec+1) {
			return
		}
		for _, column := range []string{memory, received, sent, read, written} {
			if v, k := r.number(column), (key{r.text("role"), column}); v >= 0 && !math.IsInf(v, 0) {
				totals[k] = total{totals[k].n + 1, totals[k].sum + v, max(totals[k].peak, v)}
			}
		}
	})
	if bad != "" {
		f.Problems = append(f.Problems, hostSamplesFile+" "+bad)
	}
	for _, h := range doc.Hosts {
		mean := func(column string) float64 {
			t := totals[key{h.Role, column}]
			return t.sum / t.n
		}
		peak := math.NaN()
		if t := totals[key{h.Role, memory}]; t.n > 0 {
			peak = t.peak
		}
		f.Hosts = append(f.Hosts, Host{
			Host:        h,
			MemoryPeak:  peak,
			NetReceived: mean(received),
			NetSent:     mean(sent),
			DiskRead:    mean(read),
			DiskWritten: mean(written),
		})
	}
}
