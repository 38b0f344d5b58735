// Package headroom observes a Headroom cluster through the status of its nodes and scans. It has no rules of its own
// for the cluster's health: those are the findings of package health, as in headroom-node diagnose.
//
// Start reading at Observe.
package headroom

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"headroom/node/client"
	"headroom/node/health"
	"headroom/node/record"
	"headroom/node/status"
	"headroom/node/transport/certs"
	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/requirements"
)

// Observe observes a Headroom cluster through the status of its nodes.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	poller, err := NewPoller(cfg)
	if err != nil {
		return nil, err
	}
	defer poller.Close()
	first := poller.PollAll(ctx)
	if !first.AnyResponded() {
		return nil, cfg.Headroom.ExplainRejection(poller.SeedError())
	}
	if err := first.CheckReleases(); err != nil {
		return nil, err
	}

	seen := &observe.Observation{Name: "headroom " + cfg.Target.Addrs[0]}
	seen.CurrentCluster.Store.Name = model.DefaultStore
	nodeAt := recordServers(seen, &first)
	addrs := slices.Sorted(maps.Keys(nodeAt))
	nodes := slices.DeleteFunc(Statuses(&first), IsWitness)
	if len(nodes) == 0 {
		return nil, errors.New("only a witness responds, and it has no records: start the other nodes")
	}
	if err := sampleNamespaces(ctx, cfg, seen, addrs, nodes); err != nil {
		return nil, err
	}
	fullest := recordNodes(seen, nodes)

	w := observe.Watcher{ListServers: func() []string { return addrs }, ReadServer: func(addr string) (observe.Snapshot, error) {
		s, err := poller.PollOne(ctx, nodeAt[addr])
		if err != nil {
			return observe.Snapshot{}, err
		}
		return snapshotOf(s, fullest.Name), nil
	}}

	// The findings that compare two rounds must not include the load of the sampling.
	before := poller.PollAll(ctx)
	if err := w.Watch(ctx, cfg.WatchDuration, seen); err != nil {
		return nil, err
	}
	seen.CurrentCluster.Findings = Findings(before, poller.PollAll(ctx))

	processes := w.Processes()

	// A node has no counter of rejected writes, and a missing rate counts as unknown. The rate is taken to be zero if
	// the node never stopped its writes.
	for i := range processes {
		if p := &processes[i]; !slices.Contains(p.Faults, requirements.WritesStopped) {
			p.Rates[observe.Rejections] = 0
		}
	}
	seen.RecordProcesses(processes, fullest)
	return seen, nil
}

// recordServers counts the servers of the cluster, including those that are down. It returns the IDs of the nodes
// that responded, by their addresses.
func recordServers(seen *observe.Observation, round *health.PollRound) map[string]string {
	nodeAt := map[string]string{}
	seen.Servers.Source = "members of the cluster"
	for _, r := range round.Responses {
		switch {
		case r.Status != nil && IsWitness(r.Status):
			seen.Witness = requirements.AlwaysWitness
			continue
		case r.Status != nil:
			nodeAt[r.Addr] = r.Node
		case r.AnnouncedShutdown:
			continue // it may have been removed for good; the findings say whether the cluster needs it
		case IsMember(round, r.Node):
			seen.Warn("Node %s does not respond. Its records are estimated from the others, and its load is missing.", r.Addr)
			seen.AddFault(requirements.ServerDown, r.Addr)
			seen.MarkUnknown(requirements.UnknownTopology)
		default: // the others have taken over its partitions and its load
			seen.Servers.Source = "members of the cluster, and nodes that are down"
		}
		seen.Servers.Value++
	}
	return nodeAt
}

// sampleNamespaces adds the namespaces that have records.
func sampleNamespaces(ctx context.Context, cfg *observe.Config, seen *observe.Observation, addrs []string, nodes []*status.Status) error {
	if slices.ContainsFunc(nodes, func(s *status.Status) bool { return s.PartsLeft > 0 }) {
		seen.Warn("The cluster is rebalancing, so the number of records may be too low.")
	}

	c, err := client.Dial(ctx, client.Config{
		Seeds:       addrs,
		Credentials: certs.ClientDir(cfg.Headroom.Credentials),
		Insecure:    cfg.Headroom.Insecure,
		Name:        "observe",
	})
	if err != nil {
		return err
	}
	defer c.Close()

	for _, ns := range nodes[0].Namespaces {
		addHeadroomNamespace(seen, ctx, c, ns, onFlash(nodes[0], ns.Name), nodes)
	}
	if len(seen.Namespaces) == 0 {
		return errors.New("there are no records: nothing to plan for")
	}
	return nil
}

// recordNodes records the size and settings of the nodes, and returns their fullest namespace.
func recordNodes(seen *observe.Observation, nodes []*status.Status) *observe.Namespace {
	fullest, highestFillPct := &seen.Namespaces[0], 0.0
	allLRU := true
	for _, node := range nodes {
		// The smallest node stands for all.
		today := &seen.CurrentCluster
		cores, memory := node.Process.Cores, float64(node.Process.MemoryBytes)
		today.VCPU = min(cmp.Or(today.VCPU, cores), cores)
		today.Memory = min(cmp.Or(today.Memory, memory), memory)

		for _, ns := range node.Namespaces {
			i := slices.IndexFunc(seen.Namespaces, func(x observe.Namespace) bool { return x.Name == ns.Name })
			if i < 0 {
				continue
			}
			if ns.FilledPct > highestFillPct {
				fullest, highestFillPct = &seen.Namespaces[i], ns.FilledPct
			}
			if !IsWitness(node) {
				recordPersistence(seen, &seen.Namespaces[i], ns.RestartLoses)
			}
			if ns.Limits.EvictUsedPct > 0 {
				seen.Settings.EvictionPolicy = requirements.TTLPolicy
			}
			allLRU = allLRU && ns.Limits.EvictPolicy == "lru"
		}
	}

	// The requirements have one policy for all namespaces, which must not evict records that one of them keeps today.
	if allLRU && seen.Settings.EvictionPolicy != "" {
		seen.Settings.EvictionPolicy = requirements.LRUPolicy
	}
	if slices.ContainsFunc(seen.Namespaces, func(n observe.Namespace) bool { return n.Flash && !n.SyncWrite && !n.Buffered }) {
		seen.Note("The nodes do not report commit-to-device. Set it to false in each namespace that does not use it.")
	}
	return fullest
}

// recordPersistence records what a restart of a node loses. If the nodes differ, the weakest mode counts. Releases up to
// 0.10 do not report that, and have no log.
func recordPersistence(seen *observe.Observation, ns *observe.Namespace, loses string) {
	ns.MemoryOnly = ns.MemoryOnly || !ns.Flash && cmp.Or(loses, status.LosesAllRecords) == status.LosesAllRecords
	ns.Buffered = ns.Buffered || loses == status.LosesLastWrites
	ns.SyncWrite = loses == status.LosesNothing && !ns.Buffered && !ns.MemoryOnly
	if !ns.MemoryOnly {
		seen.SetDurable(ns.SyncWrite)
	}
}

// addHeadroomNamespace samples a namespace, unless it is empty.
func addHeadroomNamespace(seen *observe.Observation, ctx context.Context, c *client.Client, ns status.Namespace,
	flash bool, nodes []*status.Status) {
	var replicas, bytes, expandedBytes float64
	for _, node := range nodes {
		for _, onNode := range node.Namespaces {
			if onNode.Name != ns.Name {
				continue
			}
			replicas += float64(onNode.Records)
			bytes += float64(onNode.RecordBytes)
			expandedBytes += float64(onNode.RecordBytes) * max(onNode.CompressionRatio, 1)
		}
	}
	if replicas == 0 {
		seen.Note("The namespace %q is empty and left out.", ns.Name)
		return
	}

	// The totals count each record once per replica.
	recordsPerReplica := 1 / CopiesOn(nodes, ns.Name)
	observed := observe.Namespace{
		Name:       ns.Name,
		Flash:      flash,
		DefaultTTL: float64(ns.Limits.DefaultTTLS),
		Records: observe.SourcedValue{Value: replicas * recordsPerReplica,
			Source: fmt.Sprintf("the replicas on all nodes / %.3g for each record", 1/recordsPerReplica)},
	}

	scanner := headroomScanner{client: c, namespace: ns.Name, flash: flash, ratio: max(expandedBytes/max(bytes, 1), 1)}
	records, complete, err := observe.SamplePartitions(ctx, observed.Records.Value, observe.MaxSamplingTime, scanner.scan)
	if err != nil {
		observed.Warn("Some records could not be read: %v.", err)
	}
	from := fmt.Sprintf("%d records of random partitions", len(records))
	if len(records) == 0 {
		records = observe.Sample{{Weight: 1, TTL: observe.UnknownTTL, SizeUnknown: true}}
		from = "the server's total"
	}

	records.ScaleTo(observed.Records.Value)
	total := observe.ServerTotal{Bytes: bytes * recordsPerReplica, Name: "record_bytes of its status"}
	records.Reconcile(total, complete, &observed.Remarks).SetSizesAndTTL(&observed, from)
	if ns.Compression && scanner.ratio > 1 {
		observed.Storage.Compression = requirements.DictionaryCompression
		observed.CompressionRatio = observe.SourcedValue{Value: scanner.ratio, Source: "compression_ratio of the nodes"}
	} else {
		observed.SetCompressionRatio(&scanner.values)
	}

	seen.Copies = observe.SourcedValue{Value: max(seen.Copies.Value, float64(ns.RF)), Source: "as configured"}
	seen.AddMode(ns.Mode == "strong")
	seen.Namespaces = append(seen.Namespaces, observed)
}

// headroomScanner samples the records of one namespace.
type headroomScanner struct {
	client    *client.Client
	namespace string
	flash     bool
	ratio     float64 // the compression ratio that the nodes report, or 1
	values    observe.ValueSample
}

func (h *headroomScanner) scan(ctx context.Context, first, n, limit int) (part observe.Sample, err error) {
	err = h.client.Scan(ctx, "", func(r client.Record) error {
		part = append(part, h.addRecord(&r))
		return nil
	}, client.WithNamespace(h.namespace), client.WithPartitions(first, n), client.WithLimit(limit),
		client.WithUnreadable(0, func(client.Record) error { return nil })) // a sample can skip corrupt records
	return part, err
}

// addRecord returns the sizes of a record. It also adds the record to the sample for the compression ratio.
func (h *headroomScanner) addRecord(r *client.Record) observe.SampledRecord {
	it := observe.SampledRecord{Weight: 1, SetNameBytes: float64(len(r.Set)), KeyBytes: valueBytes(r.Key),
		TTL: observe.RemainingTTL(r.Expiry)}
	var kinds []string
	for b := range r.Bins.All() {
		it.NumBins++
		it.BinNameBytes += float64(len(b.Name))
		it.ValueBytes += valueBytes(b.Value)
		kinds = append(kinds, b.Value.Kind().String())
	}
	it.Kind = observe.BinTypesOf(kinds)

	// Rebuild the stored body. The last byte of head is a bin count of zero, which the encoded bins replace.
	head, _ := record.AppendBody(nil, r.Set, r.Key, nil) // cannot fail for a stored record
	body := append(head[:len(head)-1], r.Bins...)
	it.StoredBytes = observe.HeadroomBytes(int(float64(len(body))/h.ratio), h.flash)
	if !h.values.GroupFull() {
		h.values.Add(body, float64(len(body)))
	}
	return it
}

func valueBytes(v record.Value) float64 {
	text, _ := v.Str()
	bytes, _ := v.Bytes()
	packed, _ := v.Packed()
	switch v.Kind() {
	case record.KindInt, record.KindFloat:
		return 8
	case record.KindBool:
		return 1
	}
	return float64(len(text) + len(bytes) + len(packed))
}
