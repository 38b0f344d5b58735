package server

import (
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"headroom/workloads/version"
)

// Vitals holds the measurements that diagnose needs in addition to Status. Rates are computed
// from two responses.
type Vitals struct {
	Node    string  `json:"node"`
	Version string  `json:"version"` // release number and commit of the program
	UnixNS  int64   `json:"unix_ns"` // the node's wall clock at the time of the response
	CPUS    float64 `json:"cpu_s"`   // CPU time used since startup
	// CPUWaitedS is the total time that runnable threads have waited for a CPU.
	CPUWaitedS float64        `json:"cpu_waited_s"`
	Links      []VitalsLink   `json:"links"`
	Hottest    []VitalsRecord `json:"hottest"` // the most requested record of each namespace
	Revoked    string         `json:"revoked"` // fingerprint of the revocation list, which should be equal on all nodes
}

// VitalsRecord describes the record that received the most sampled requests.
type VitalsRecord struct {
	Namespace string `json:"namespace"`
	Digest    string `json:"digest"`
	Requests  int    `json:"requests"` // how many of the Samples were for this record
	Samples   int    `json:"samples"`
}

func (n *Node) vitals() Vitals {
	v := Vitals{
		Node:       n.id.String(),
		Version:    version.String(),
		CPUWaitedS: waited().Seconds(),
		Links:      n.heartbeats.list(),
		Hottest:    []VitalsRecord{},
		Revoked:    n.creds.RevokedSum(),
	}
	for _, ns := range n.namespaces {
		if d, of, samples := ns.Hottest(); samples > 0 {
			v.Hottest = append(v.Hottest, VitalsRecord{ns.cfg.Name, hex.EncodeToString(d[:]), of, samples})
		}
	}
	v.CPUS = cpuTime().Seconds()
	_, v.UnixNS = host{n}.Clocks()
	return v
}

// cpuTime returns the user and system CPU time of this process; 0 if it is unknown.
func cpuTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// residentBytes returns the resident memory of this process; 0 if it is unknown.
func residentBytes() int64 {
	var size, resident int64
	statm, _ := os.ReadFile("/proc/self/statm")
	_, _ = fmt.Sscan(string(statm), &size, &resident) // an error leaves 0
	return resident * int64(os.Getpagesize())
}

// cpuModel returns the processor's name; it is empty if the kernel reports none.
var cpuModel = sync.OnceValue(func() string {
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return ""
})

// waited returns the total time that this process's threads have spent on a run queue. It
// undercounts when threads exit, which is rare.
func waited() (sum time.Duration) {
	self, _ := procfs.Self() // in a container, /proc may be the host's, with other numbers than os.Getpid
	threads, _ := procfs.AllThreads(self.PID)
	for _, t := range threads {
		s, _ := t.Schedstat() // zero if the thread has ended
		sum += time.Duration(s.WaitingNanoseconds)
	}
	return sum
}
