package server

import (
	"encoding/hex"

	"headroom/node/linux"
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
		CPUWaitedS: runQueueTime().Seconds(),
		Links:      n.heartbeats.list(),
		Hottest:    []VitalsRecord{},
		Revoked:    n.creds.RevokedSum(),
	}
	for _, ns := range n.namespaces {
		if d, of, samples := ns.Stats.HotKeys.Hottest(); samples > 0 {
			v.Hottest = append(v.Hottest, VitalsRecord{ns.cfg.Name, hex.EncodeToString(d[:]), of, samples})
		}
	}
	v.CPUS = linux.OwnCPUTime().Seconds()
	_, v.UnixNS = memberHost{n}.Clocks()
	return v
}
