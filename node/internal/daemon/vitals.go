package daemon

import (
	"encoding/hex"
	"headroom/node/status"

	"headroom/node/linux"
	"headroom/workloads/version"
)

func (n *Node) vitals() status.Vitals {
	v := status.Vitals{
		Node:       n.id.String(),
		Version:    version.String(),
		CPUWaitedS: runQueueTime().Seconds(),
		Links:      n.net.heartbeats.list(),
		Hottest:    []status.VitalsRecord{},
		Revoked:    n.certs.creds.RevokedSum(),
	}
	for _, ns := range n.namespaces {
		if d, requests, samples := ns.Stats.HotKeys.Hottest(); samples > 0 {
			v.Hottest = append(v.Hottest, status.VitalsRecord{
				Namespace: ns.cfg.Name, Digest: hex.EncodeToString(d[:]), Requests: requests, Samples: samples,
			})
		}
		if s, ok := ns.LargestRedisPartition(); ok {
			v.LargestPartitions = append(v.LargestPartitions, status.VitalsPartition{
				Namespace: ns.cfg.Name, Digest: hex.EncodeToString(s.Sample[:]),
				Records: s.Records, TotalRecords: s.TotalRecords, Partitions: s.Partitions,
			})
		}
	}
	v.CPUS = linux.OwnCPUTime().Seconds()
	_, v.UnixNS = n.readClocks()
	return v
}
