package aerospike

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/loadgen/probe"
	"headroom/loadgen/target"
)

// indexEntryBytes is the size of a record in Aerospike's primary index.
const indexEntryBytes = 64

// recordOverheadBytes is an upper bound on the bytes of a stored record, excluding its value and set name.
const recordOverheadBytes = 48

// Servers returns the addresses of the nodes that the client currently knows.
func (t *Target) Servers() (list []string) {
	for _, node := range t.client.Load().GetNodes() {
		list = append(list, node.GetHost().String())
	}
	return list
}

// Primaries implements target.Sharded. Every node is the master of some partitions.
func (t *Target) Primaries() []string { return t.Servers() }

// PrimaryOf implements target.Sharded.
func (t *Target) PrimaryOf(number uint64) string {
	key, err := t.newKey(number)
	if err != nil {
		return ""
	}
	node, err := as.GetNodeBatchWrite(t.client.Load().Cluster(), key, as.MASTER, nil, 0)
	if err != nil {
		return ""
	}
	return node.GetHost().String()
}

// ServerInfo sends info commands to the node at addr and returns the response to each.
// It uses a pooled connection: the client's RequestInfo holds the connection that tends
// the cluster, so a request to a dead node would delay the failover.
func (t *Target) ServerInfo(ctx context.Context, addr string, commands ...string) (map[string]string, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(connectTimeout)
	}
	for _, node := range t.client.Load().GetNodes() {
		if node.GetHost().String() != addr {
			continue
		}
		conn, err := node.GetConnection(max(time.Until(deadline), time.Millisecond))
		if err != nil {
			return nil, wrapError(err)
		}
		_ = conn.SetTimeout(deadline, 0) // it cannot fail
		responses, err := conn.RequestInfo(commands...)
		if err != nil {
			node.InvalidateConnection(conn)
			return nil, wrapError(err)
		}
		node.PutConnection(conn)
		return responses, nil
	}
	return nil, fmt.Errorf("aerospike: %s is not in the cluster", addr)
}

// readNodes takes a snapshot of the namespace on each node.
func (t *Target) readNodes(ctx context.Context) (nodes []*probe.Aerospike, _ error) {
	for _, addr := range t.Servers() {
		node, err := probe.ReadAerospike(ctx, t, addr, t.namespace)
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
	}
	return nodes, nil
}

// EvictionCount implements target.Evicter.
func (t *Target) EvictionCount(ctx context.Context) (sum int64, err error) {
	nodes, err := t.readNodes(ctx)
	for _, node := range nodes {
		sum += node.Evicted.Value // a node without the namespace evicts nothing
	}
	return sum, err
}

// Inspect implements target.Inspector.
func (t *Target) Inspect(ctx context.Context) (target.Inspection, error) {
	nodes, err := t.readNodes(ctx)
	return inspect(nodes, len(t.set.String())), err
}

// inspect derives the record count and capacity limits from each node's namespace statistics. It accepts both
// the statistic names of server 7 and later and those of earlier servers.
func inspect(nodes []*probe.Aerospike, setLen int) (in target.Inspection) {
	for i, node := range nodes {
		s := node.Namespace
		limitsBefore := len(in.Limits)
		in.Records += node.MasterObjects.Value

		// Each node stores an equal share of all replicas.
		share := min(1, float64(max(1, s.IntOrZero("effective_replication_factor")))/float64(len(nodes)))
		indexBytes := func(d target.DataToAdd) int64 { return int64(share * d.Records * indexEntryBytes) }
		dataBytes := func(d target.DataToAdd) int64 {
			return int64(share * (d.Counters*target.CounterBinSize + d.Bytes(func(value int) int {
				return (recordOverheadBytes + setLen + value + 15) &^ 15 // rounded up to a multiple of 16 bytes
			})))
		}

		add := func(name string, used, total, stopPct, evictPct int64, need func(target.DataToAdd) int64) {
			if total > 0 {
				l := target.Limit{Server: fmt.Sprintf("node %d of %d", i+1, len(nodes)), Used: used, BytesNeeded: need}
				in.Limits = append(in.Limits, l.WithThreshold(name, total, float64(stopPct), float64(evictPct)))
			}
		}

		stop := s.IntOrZero("storage-engine.stop-writes-used-pct", "storage-engine.max-used-pct")
		if stop == 0 {
			stop = 70 // the server's default
		}
		add("data storage", s.IntOrZero("data_used_bytes", "device_used_bytes"), s.IntOrZero("data_total_bytes", "device_total_bytes"), stop,
			s.IntOrZero("storage-engine.evict-used-pct", "high-water-disk-pct"), dataBytes)
		add("indexes-memory-budget", s.IntOrZero("index_used_bytes")+s.IntOrZero("set_index_used_bytes")+s.IntOrZero("sindex_used_bytes"),
			s.IntOrZero("indexes-memory-budget"), 100, s.IntOrZero("evict-indexes-memory-pct"), indexBytes)
		if stop := s.IntOrZero("stop-writes-pct"); stop > 0 {
			add("memory-size", s.IntOrZero("memory_used_bytes"), s.IntOrZero("memory-size"), stop, s.IntOrZero("high-water-memory-pct"), func(d target.DataToAdd) int64 {
				if s["storage-engine"] == "memory" || s["storage-engine.data-in-memory"] == "true" {
					return indexBytes(d) + dataBytes(d)
				}
				return indexBytes(d)
			})
		}

		if len(in.Limits) == limitsBefore {
			in.UnknownLimit = "the servers report no limit for the namespace"
		}
	}
	return in
}

// SampleRequest selects the records that Sample reads.
type SampleRequest struct {
	Set                        string // empty means all sets
	FirstPartition, Partitions int    // the first partition and the number of partitions
	Limit                      int    // maximum number of records
}

// SampledRecord describes a record.
type SampledRecord struct {
	Set      string
	KeyBytes int           // zero if the key is not stored
	TTL      time.Duration // zero if it never expires
	Bins     []SampledBin
	Key      string   // the stored key as text
	Contents []string // the name and the bytes of each bin, alternating
}

// SampledBin describes a bin without its contents.
type SampledBin struct {
	NameBytes, ValueBytes int
	Type                  string // the name of a record.Kind, or "other"
}

// Sample scans the records that q selects. On error, it also returns the records that it has read.
func (t *Target) Sample(ctx context.Context, q SampleRequest) (list []SampledRecord, err error) {
	p := as.NewScanPolicy()
	p.MaxRecords = int64(q.Limit)
	p.MaxRetries = 2
	p.RawCDT = true // the client cannot encode every list and map that it decodes
	if deadline, ok := ctx.Deadline(); ok {
		p.TotalTimeout = time.Until(deadline)
	}
	set, failure := t.api().ScanPartitions(p, as.NewPartitionFilterByRange(q.FirstPartition, q.Partitions), t.namespace, q.Set)
	if failure != nil {
		return nil, wrapError(failure)
	}

	for res := range set.Results() {
		if res.Err != nil {
			err = wrapError(res.Err)
			continue
		}
		r := SampledRecord{Set: res.Record.Key.SetName()}
		if key := res.Record.Key.Value(); key != nil {
			r.KeyBytes, _ = key.EstimateSize() // cannot fail for the types of keys
			r.Key = key.String()
		}
		if res.Record.Expiration != as.TTLDontExpire {
			r.TTL = time.Duration(max(res.Record.Expiration, 1)) * time.Second
		}
		for name, v := range res.Record.Bins {
			contents, kind := describeValue(v)
			r.Bins = append(r.Bins, SampledBin{len(name), len(contents), kind})
			r.Contents = append(r.Contents, name, contents)
		}
		list = append(list, r)
	}
	return list, err
}

// describeValue returns the bytes of a bin's value, and its SampledBin.Type.
func describeValue(v any) (contents, kind string) {
	const mapParticle = 19 // the type code of a map in Aerospike's protocol
	switch v := v.(type) {
	case int:
		return describeValue(int64(v))
	case int64:
		return string(binary.BigEndian.AppendUint64(nil, uint64(v))), "int"
	case float64:
		return string(binary.BigEndian.AppendUint64(nil, math.Float64bits(v))), "float"
	case bool:
		return strconv.FormatBool(v)[:1], "bool"
	case string:
		return v, "string"
	case []byte:
		return string(v), "bytes"
	case as.GeoJSONValue:
		return string(v), "geojson"
	case as.HLLValue:
		return string(v), "sketch"
	case *as.RawBlobValue:
		if v.ParticleType == mapParticle {
			return string(v.Data), "map"
		}
		return string(v.Data), "list"
	}
	return "", "other" // a blob serialized by another language's client, which the Go client drops
}
