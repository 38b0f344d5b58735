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
	// LargestPartitions has an entry for each namespace whose largest partition on this master holds Redis keys.
	LargestPartitions []VitalsPartition `json:"largest_partitions,omitempty"`
}

// VitalsPartition compares a partition with all that the node masters.
type VitalsPartition struct {
	Namespace    string `json:"namespace"`
	Digest       string `json:"digest"` // one of its records; the key itself is user data
	Records      int64  `json:"records"`
	TotalRecords int64  `json:"total_records"` // the records of all the Partitions
	Partitions   int    `json:"partitions"`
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
		if s, ok := ns.LargestRedisPartition(); ok {
			v.LargestPartitions = append(v.LargestPartitions, VitalsPartition{
				Namespace: ns.cfg.Name, Digest: hex.EncodeToString(s.Sample[:]),
				Records: s.Records, TotalRecords: s.TotalRecords, Partitions: s.Partitions,
			})
		}
	}
	v.CPUS = linux.OwnCPUTime().Seconds()
	_, v.UnixNS = memberHost{n}.Clocks()
	return v
}
