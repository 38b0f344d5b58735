package observe

import (
	"cmp"

	"headroom/planner/model"
	"headroom/planner/requirements"
)

// Readings returns the input of the checks. It describes the same system as the file of Requirements, but without rounding.
func (o *Observation) Readings() *requirements.Requirements {
	defaults := requirements.Defaults()
	r := defaults.Clone()
	r.Sources = map[string]requirements.Source{} // only the observed modes count as stated
	r.Name = o.Name
	r.Application = o.Application
	setIfMeasured(&r.Connections, o.Clients.Connections.Value)
	setIfMeasured(&r.PipelineDepth, o.Clients.Pipeline.Value)

	r.CurrentCluster = o.CurrentCluster
	r.CurrentCluster.Servers = int(o.Servers.Value)
	r.CurrentCluster.Copies = int(o.Copies.Value)
	r.CurrentCluster.SinglePointOfFailure = o.SinglePointOfFailure != ""

	r.Store = o.Settings
	r.Store.MaxShardSize = defaults.Store.MaxShardSize
	r.Store.NodeTimeout = cmp.Or(o.Settings.NodeTimeout, defaults.Store.NodeTimeout)
	r.Redundancy.Copies = []int{max(r.CurrentCluster.Copies, 2)}
	r.Redundancy.StrongConsistency = o.Mode == "sc"
	r.Redundancy.Witness = o.Witness

	markStated := func(isObserved bool, key string) {
		if isObserved {
			r.MarkStated(key)
		}
	}
	for i := range o.Namespaces {
		ns := &o.Namespaces[i]
		r.Namespaces = append(r.Namespaces, ns.readings())
		markStated(ns.SyncWrite || ns.Buffered, ns.Name+"."+requirements.KeyCommitToDevice)
		markStated(ns.MemoryOnly, ns.Name+"."+requirements.KeyMemoryOnly)
	}
	markStated(o.Mode != "", requirements.KeyMode)
	r.ApplyDefaultModes(true)
	return r
}

// readings returns the namespace, with defaults for the values that were not measured.
func (ns *Namespace) readings() requirements.Namespace {
	n := requirements.NamespaceDefaults()
	n.Name = ns.Name
	n.Flash = ns.Flash
	n.SyncWrite = ns.SyncWrite
	n.MemoryOnly = ns.MemoryOnly
	n.StorageOptions = ns.Storage
	n.DictionaryRatio = model.Exact(ns.CompressionRatio.Value)

	setIfMeasured(&n.Records, ns.Records.Value)
	setIfMeasured(&n.Bins, ns.Bins.Value)
	setIfMeasured(&n.BinNameBytes, ns.BinNameBytes.Value)
	setIfMeasured(&n.SetNameBytes, ns.SetBytes.Value)
	setIfMeasured(&n.StoredKeyBytes, ns.KeyBytes.Value)
	n.ValueSizes = ns.Sizes

	setIfMeasured(&n.TTL, ns.TTL.Value)
	n.DefaultTTL = ns.DefaultTTL
	if ns.TTL.Value == 0 {
		n.StatedExpiringShare = ns.ExpiringShare
	}

	n.Reads = model.Exact(ns.Load.Reads)
	n.Writes = model.Exact(ns.Load.Writes)
	n.Updates = model.Exact(ns.Load.Updates)
	n.Deletes = model.Exact(ns.Load.Deletes)
	setIfMeasured(&n.PeakFactor, ns.Load.PeakFactor)

	c := &ns.Costs
	n.Observed = requirements.ObservedCosts{
		CollectionShare: c.CollectionShare, HashShare: c.HashShare, HotShardShare: c.HotShardShare,
		MemoryPerKey: c.MemoryPerKey.Value, SizeFactor: c.SizeFactor, IndexBytes: c.IndexBytes,
		ReadCPU: c.ReadCPU / 1e6, WriteCPU: c.WriteCPU / 1e6,
		ReadBytes: c.ReadBytes, WriteBytes: c.WriteBytes,
		DataPeakFactor: ns.DataPeakFactor.Value,
	}
	return n
}

// setIfMeasured sets a count or a factor, which is at least 1. A value of zero was not measured.
func setIfMeasured(to *model.Estimate, value float64) {
	if value > 0 {
		*to = model.Exact(max(value, 1))
	}
}
