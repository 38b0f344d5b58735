package headroom

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"headroom/node/sizing"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/units"
)

// Deploy returns the keys of a node's configuration file that the plan depends on.
func (*headroomStore) Deploy(c *store.Cluster) store.Deployment {
	var b strings.Builder
	r := c.Requirements
	if c.Racks > 1 {
		fmt.Fprintf(&b, "rack: 1                       # the server's zone: 1 to %d, %d servers each\n", c.Racks, c.Nodes/c.Racks)
	}
	if delay := r.Redundancy.FillDelay; delay > 0 {
		fmt.Fprintf(&b, "migrate-fill-delay: %s\n", time.Duration(delay*1e9))
	}
	d := store.Deployment{MigrateRate: math.Ceil(planfile.MigrateRateMargin*c.MigrateRate/1024) * 1024}
	writeMigrateRate(&b, d.MigrateRate)
	if r.UsesXDR() {
		b.WriteString("cluster-number: 1             # another number in each cluster; also add xdr and xdr-accept\n")
	}
	writeRedisProtocol(&b, r)

	b.WriteString("namespaces:\n")
	for i := range r.Namespaces {
		writeNamespace(&b, c, &r.Namespaces[i])

		// The namespaces divide the usable memory in proportion to their needs. Each limit is rounded down to a whole
		// MiB.
		own := c.Namespaces[i]
		limit := units.Bytes(c.UsableMemory*(own.Index+own.Memory)/(c.Total.Index+c.Total.Memory)) >> 20 << 20
		limit = max(limit, 1<<20)
		fmt.Fprintf(&b, "    memory-limit: %v\n", limit)
		d.MemoryLimits = append(d.MemoryLimits, float64(limit))
	}

	policy := requirements.TTLPolicy
	if r.NeedsLRUEviction() {
		policy = requirements.LRUPolicy
	}
	d.Config = b.String()
	d.LostGuarantees = store.PartitionedGuaranteeGaps(r, policy)
	addRedisNotes(&d, c)
	return d
}

// writeMigrateRate writes the migrate-rate setting. A fixed rate achieves the planned rebuild time even under load,
// whereas the adaptive throttle would yield to clients.
func writeMigrateRate(b *strings.Builder, bytesPerSec float64) {
	if bytesPerSec == 0 {
		return
	}
	line := fmt.Sprintf("migrate-rate: %.0fKiB", bytesPerSec/1024)
	fmt.Fprintf(b, "%-29s # for the planned rebuild time; without it, a rebuild yields to clients and takes longer\n", line)
}

func writeNamespace(b *strings.Builder, c *store.Cluster, n *requirements.Namespace) {
	r := c.Requirements
	fmt.Fprintf(b, "  - name: %s\n    replication-factor: %d\n", quoteYAML(n.Name), c.Copies)
	if !n.CommitAll {
		b.WriteString("    commit: master\n")
	}
	fmt.Fprintf(b, "    consistency: %s\n", consistencySetting(r.Redundancy.StrongConsistency))
	keepsDeletesLonger := r.UsesXDR() || n.TombstoneRetention.P50 > 0
	if keepsDeletesLonger && !r.Redundancy.StrongConsistency {
		fmt.Fprintf(b, "    keep-deletes: %s\n", requirements.FormatDuration(tombstoneRetention(r, n)))
	}

	const maxTTL = 50 * model.HoursPerYear * 3600 // a node rejects a TTL that ends after 2106
	if ttl := r.DefaultTTL(n); ttl > 0 && ttl <= maxTTL {
		fmt.Fprintf(b, "    default-ttl: %s\n", time.Duration(ttl*1e9))
	}

	if n.Compression != "" {
		fmt.Fprintf(b, "    compression: true           # planned for a compression_ratio of %.3g, which status shows\n", n.DictionaryRatio.P50)
	}
	if n.Flash {
		writeDevice(b, c, n)
	} else {
		fmt.Fprintf(b, "    memory-only: %t\n", n.MemoryOnly)
	}
	if n.IsPersistent() {
		fmt.Fprintf(b, "    commit-to-device: %t\n", n.SyncWrite)
	}

	if r.Store.EvictionPolicy != "" {
		fmt.Fprintf(b, "    evict-used: %.0f\n", evictionThreshold(c, n))
	}
	if r.NeedsLRUEviction() {
		b.WriteString("    evict-policy: lru\n")
	}
}

// consistencySetting returns the value of the node's key consistency. Plans always state it, so that they do not depend on
// the node's default.
func consistencySetting(isStrong bool) string {
	if isStrong {
		return "strong"
	}
	return "available"
}

// evictionThreshold returns the evict-used setting in percent, which is just below the stop-writes threshold.
func evictionThreshold(c *store.Cluster, n *requirements.Namespace) float64 {
	const inMemory, margin = 85, 3
	if !n.Flash {
		return inMemory
	}
	stopWritesPct := max(math.Ceil(c.DeviceFill*100/maxShareOfStopWrites), sizing.DefaultStopWritesPct)
	return min(stopWritesPct-margin, inMemory)
}

// maxShareOfStopWrites limits the device fill in the worst failure scenario, as a share of stop-writes-used. At 88% of
// that setting or more, a node stops accepting the replicas of a lost node.
const maxShareOfStopWrites = 0.85

func writeDevice(b *strings.Builder, c *store.Cluster, n *requirements.Namespace) {
	comment := "the server's device, or a file on it with device-size"
	if c.Volume != "" {
		comment = "a volume: " + c.Volume
	} else if c.Type.Devices > 1 {
		comment = fmt.Sprintf("the server's %.0f devices, separated by commas, or a file on each with device-size", c.Type.Devices)
	}
	if share := c.Type.UsableDeviceShare(); share < 1 {
		comment += fmt.Sprintf("; use a partition or file of %.0f%%, as the provider advises", 100*share)
	}
	fmt.Fprintf(b, "    device: DEVICE              # %s\n", comment)
	if stop := math.Ceil(c.DeviceFill * 100 / maxShareOfStopWrites); stop > sizing.DefaultStopWritesPct {
		fmt.Fprintf(b, "    stop-writes-used: %.0f\n", min(stop, 95))
	}
}

var plainYAMLPattern = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)

// quoteYAML quotes s unless YAML reads it unchanged.
func quoteYAML(s string) string {
	if plainYAMLPattern.MatchString(s) && !strings.EqualFold(s, "null") {
		return s
	}
	return strconv.Quote(s)
}

// renewalsPerRead is the number of records that evict-policy: lru rewrites for each read. It is the highest value that
// was measured under a skewed load; see node/docs/memory.md.
const renewalsPerRead = 0.2
