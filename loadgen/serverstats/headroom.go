package serverstats

import (
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/node/status"
)

// HeadroomServer describes a Headroom node and one of its namespaces, from the node's status.
func HeadroomServer(s *status.Status, namespace string, limits Limits) result.Server {
	r := newReading(result.ProductHeadroom, nil)
	r.Server.Name = s.Node
	r.Server.Addr = s.Addr
	r.Server.Version = s.Process.Version
	r.Server.Cores = min(s.Process.Cores, float64(s.Process.GOMAXPROCS))
	r.Server.CPUModel, r.Server.CPUID = s.Process.CPUModel, s.Process.CPUID
	r.Server.Settings = map[string]string{}
	for _, ns := range s.Namespaces {
		if ns.Name == namespace {
			r.Server.Settings["replication-factor"], r.Server.Settings["commit"] = strconv.Itoa(ns.RF), ns.Commit
			r.Server.Settings["consistency"] = strings.Replace(ns.Mode, "ap", "available", 1)
			if ns.RestartLoses != "" { // release 0.10 does not report it
				r.Server.Settings["commit-to-device"] = strconv.FormatBool(ns.RestartLoses == status.LosesNothing)
			}
		}
	}

	// The status lists the devices of all namespaces. A device in memory is named after its namespace.
	for _, d := range s.Devices {
		switch {
		case d.Path == "memory:"+namespace:
			r.Server.Settings["device"] = "dram"
		case !strings.HasPrefix(d.Path, "memory:") && r.Server.Settings["device"] == "":
			r.Server.Settings["device"] = "file, class " + d.Class
		}
	}

	r.markNotMeasured(limits.LinkBitsPerSec == 0 && s.Network.BitsPerS == 0 && s.Network.Interface != "lo", NoLinkSpeedText)
	return r.Server
}
