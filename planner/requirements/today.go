package requirements

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"headroom/planner/fact"
	"headroom/planner/model"
)

// CurrentCluster describes the cluster that serves the load now. A zero value is unknown.
type CurrentCluster struct {
	Servers    int
	Type       string  // the name of a type of the catalogs or of Requirements.Servers
	USDPerHour float64 // the hourly price of all servers; zero means the catalog's price

	Store  model.StoreID
	System string // names a system that is evaluated only by its observed use, if Store is empty
	Copies int    // the replication factor
	Shards int    // primaries of Valkey or Redis
	// IndependentShards reports that clients or a proxy choose the shard, so that the primaries form no Redis Cluster.
	IndependentShards bool
	// SinglePointOfFailure reports that the loss of one server can cause an outage, whatever Copies says.
	SinglePointOfFailure bool

	VCPU, Memory float64 // the vCPUs and bytes of memory of one server; Type takes precedence
	Processes    int     // the highest number of processes on one server

	// DataLimit is the configured limit of the fullest process in bytes, such as maxmemory, and
	// DataUsed is the measured amount that counts against it. DataPeak is the highest DataUsed.
	DataLimit, DataUsed, DataPeak float64
	MemoryBreakdown               MemoryBreakdown // the parts of DataUsed
	// MaxItemSize is the size of the largest item that the servers accept, in bytes.
	MaxItemSize float64
	// DataGrowth is the range by which DataUsed grows, in bytes per hour. GrowthCeilingBytes is the size at which the growth
	// of the keys with a TTL ends, because they expire.
	DataGrowth         model.Estimate
	GrowthCeilingBytes float64
	// Resident is the largest resident memory of a process, in bytes. Fragmentation is the part of
	// it that is not allocated, and Buffers is the highest use by clients, replication and the AOF.
	Resident, Fragmentation, Buffers float64
	// ScriptMemory is the part of Fragmentation that the interpreters of scripts hold.
	ScriptMemory float64
	// ForkCopiedBytes is the bytes that the last fork copied, and ForkTime its duration in seconds.
	ForkCopiedBytes, ForkTime float64
	// CPUUsed is the number of cores that the busiest process uses at the average rates, and
	// NetworkUsed is its bytes per second in the busier direction.
	CPUUsed, NetworkUsed float64
	// StatedCPU and StatedNetwork give them as a dashboard does; see ParseCPU and ParseNetwork.
	StatedCPU, StatedNetwork string

	// WatchedSeconds is the duration of the observation in seconds. If it is set, a rate of zero is a
	// measurement, unless UnknownAspects lists it.
	WatchedSeconds float64
	// These are rates per second, for the whole cluster.
	Hits, Misses, Evictions, RejectedWrites float64
	Evicting                                bool // the cache is full and evicts keys

	// MeasuredData and MeasuredRate are the result of Requirements.DataSizeAndRate at the time of the
	// measurements. If MeasuredData is zero, the measurements apply to the namespaces as they are.
	MeasuredData, MeasuredRate float64

	Saturation Saturation

	Patterns []KeyPattern // empty unless the user asked for them

	// OtherPrimariesFill is the highest share of its limit that a primary other than the fullest uses.
	OtherPrimariesFill float64
	// EvictionAgeSeconds is the seconds for which a key stays before it is evicted, and EvictedTTL is the typical TTL.
	EvictionAgeSeconds, EvictedTTL float64

	Faults         []Fault
	Findings       []Finding // of a Headroom cluster, the most urgent first
	UnknownAspects []UnknownAspect
	// AffectedServers names the servers that have a fault, or that are worst in a check, in entries such as "cpu 10.0.0.3:6379".
	AffectedServers []string
}

// CanBePlanned reports whether a cluster runs, and has no more servers than a plan can evaluate.
func (c *CurrentCluster) CanBePlanned() bool { return c.Servers > 0 && c.Servers <= MaxNodes }

// ServersAffectedBy returns the addresses that AffectedServers lists for a subject.
func (c *CurrentCluster) ServersAffectedBy(subject string) (addrs []string) {
	for _, entry := range c.AffectedServers {
		if addr, ok := strings.CutPrefix(entry, subject+" "); ok {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// GrowthSubject is the subject in CurrentCluster.AffectedServers of the server whose memory will be full first.
const GrowthSubject = "growth"

// AffectedPattern matches an entry of CurrentCluster.AffectedServers.
var AffectedPattern = regexp.MustCompile(`^[a-z_-]{1,40} [\w.:/%[\]-]{1,200}$`)

// Fault is a failure of today's cluster that was observed.
type Fault string

// The faults that observe detects.
const (
	WritesStopped       Fault = "writes-stopped"
	Unavailable         Fault = "unavailable" // some slots or partitions are not served
	ServerDown          Fault = "server-down"
	Restarted           Fault = "restarted" // the server restarted, or its statistics were reset
	ReplicaDown         Fault = "replica-down"
	PersistenceFailing  Fault = "persistence-failing"
	ConnectionsRejected Fault = "connections-rejected"
	Loading             Fault = "loading"          // a primary reads its data from disk
	Paused              Fault = "paused"           // a primary holds back the writes of its clients
	TooFewReplicas      Fault = "too-few-replicas" // a primary has fewer than min-replicas-to-write
	PrimaryDown         Fault = "primary-down"     // only a replica was reached
	RoleChanged         Fault = "role-changed"
	RequestsRejected    Fault = "requests-rejected" // for a reason other than capacity, such as a wrong password
	NoQuorum            Fault = "no-quorum"
	NoCandidate         Fault = "no-candidate"
	PromotionRejected   Fault = "promotion-rejected"
	WritesWouldStop     Fault = "writes-would-stop" // after a failover, because of min-replicas-to-write
	OpenSlot            Fault = "open-slot"
	WritableReplica     Fault = "writable-replica"
	ReplicaDiffers      Fault = "replica-differs" // from its primary, in a login, a limit or a timer
	SentinelsDiffer     Fault = "sentinels-differ"
)

var allFaults = []Fault{WritesStopped, Unavailable, ServerDown, Restarted, ReplicaDown, PersistenceFailing, ConnectionsRejected,
	Loading, Paused, TooFewReplicas, PrimaryDown, RoleChanged, RequestsRejected, NoQuorum, NoCandidate, OpenSlot, WritableReplica,
	PromotionRejected, WritesWouldStop, ReplicaDiffers, SentinelsDiffer}

// Fact describes the fault as a clause.
func (f Fault) Fact() fact.Fact {
	return fact.Label("fault", strings.ReplaceAll(string(f), "-", "_"), string(f))
}

// UnknownAspect is an aspect of today's cluster that could not be observed.
type UnknownAspect string

// The aspects that can be unknown.
const (
	UnknownTopology     UnknownAspect = "topology" // some servers or namespaces were not seen
	UnknownReplicas     UnknownAspect = "replicas" // the load of some replicas was not seen
	UnknownRates        UnknownAspect = "rates"
	UnknownCommands     UnknownAspect = "commands"
	UnknownKeySlots     UnknownAspect = "key-slots" // whether one command accesses several hash slots
	UnknownPersistence  UnknownAspect = "persistence"
	UnknownRejections   UnknownAspect = "rejected-writes"
	UnknownGrowth       UnknownAspect = "growth"
	UnknownCPU          UnknownAspect = "cpu"
	UnknownNetwork      UnknownAspect = "network"
	UnknownResident     UnknownAspect = "resident"
	UnknownHits         UnknownAspect = "hits"
	UnknownQueries      UnknownAspect = "queries"      // a query of the history failed, so any result may be too low
	UnknownAvailability UnknownAspect = "availability" // some readings of the servers' state failed
	UnknownSlowLog      UnknownAspect = "slow-log"     // a slow log does not cover the watch
	UnknownFailover     UnknownAspect = "failover"     // a condition of a failover could not be read
	UnknownLargestKey   UnknownAspect = "largest-key"  // only a part of the Redis keys was measured
)

var allUnknownAspects = []UnknownAspect{UnknownTopology, UnknownReplicas, UnknownRates, UnknownCommands,
	UnknownKeySlots, UnknownPersistence,
	UnknownRejections, UnknownGrowth, UnknownCPU, UnknownNetwork, UnknownResident, UnknownHits, UnknownQueries,
	UnknownAvailability, UnknownSlowLog, UnknownLargestKey, UnknownFailover}

// IsUnknown reports whether an aspect could not be observed.
func (c *CurrentCluster) IsUnknown(u UnknownAspect) bool { return slices.Contains(c.UnknownAspects, u) }

// HitRatio returns the share of lookups that found their key. It reports false if none were measured.
func (c *CurrentCluster) HitRatio() (float64, bool) {
	if c.Hits+c.Misses == 0 {
		return 0, false
	}
	return c.Hits / (c.Hits + c.Misses), true
}

const secondsPerDay = 24 * 3600

// ForecastBaseBytes returns the data size in bytes from which forecasts start. For an observation of a day or more that is the
// peak, because DataGrowth then measures the growth of the daily peaks.
func (c *CurrentCluster) ForecastBaseBytes() float64 {
	if c.WatchedSeconds >= secondsPerDay {
		return max(c.DataUsed, c.DataPeak)
	}
	return c.DataUsed
}

// TimeToGrow returns when the fullest process has grown by the given bytes beyond ForecastBaseBytes. It reports false if the
// growth was not measured.
func (c *CurrentCluster) TimeToGrow(bytes float64) (Forecast, bool) {
	switch {
	case bytes <= 0:
		return Forecast{}, true
	case c.DataGrowth.P90 == 0 && (c.WatchedSeconds == 0 || c.IsUnknown(UnknownGrowth)):
		return Forecast{}, false
	}
	base := c.ForecastBaseBytes()
	f := newForecast(base, base+bytes, c.DataGrowth, c.WatchedSeconds)

	// The keys with a TTL stop growing at the ceiling. Beyond it, only the other keys and the buffers add bytes.
	if beyond := base + bytes - c.GrowthCeilingBytes; c.GrowthCeilingBytes > 0 && beyond > 0 {
		lasting := addGrowth(c.MemoryBreakdown.PersistentGrowth, c.MemoryBreakdown.BufferGrowth)
		if lasting.P50 == 0 {
			lasting.P90 = 0 // this is the noise of the keys that expire
		}
		f.postpone(beyond, lasting)
	}
	return f, true
}

// TimeUntilFull returns when the fullest process reaches DataLimit or, without a limit, its part
// of the server's memory. It reports false if the capacity or the growth is unknown.
func (c *CurrentCluster) TimeUntilFull() (Forecast, bool) {
	switch {
	case c.DataLimit > 0:
		return c.TimeToGrow(c.DataLimit - c.ForecastBaseBytes())
	case c.Memory > 0 && c.DataUsed > 0:
		return c.TimeToGrow(c.Memory/float64(max(c.Processes, 1)) - max(c.Resident, c.ForecastBaseBytes()))
	}
	return Forecast{}, false
}

func (c CurrentCluster) clone() CurrentCluster {
	c.Faults, c.UnknownAspects = slices.Clone(c.Faults), slices.Clone(c.UnknownAspects)
	c.Patterns, c.AffectedServers = slices.Clone(c.Patterns), slices.Clone(c.AffectedServers)
	c.Findings = slices.Clone(c.Findings)
	return c
}

// systemPattern matches the valid values of CurrentCluster.System.
var systemPattern = regexp.MustCompile(`^[\w .-]{0,64}$`)

func (c *CurrentCluster) fields() []field {
	return append(c.measurementFields(), markOptional(
		// replaces store, for a system that is evaluated only by its observed use
		patternField("today.system", systemPattern, "a name such as memcached 1.6", &c.System),
		// the processes on one server
		intField("today.processes", 0, maxServers, &c.Processes),
		// the keys by pattern, as observe --save-patterns writes them
		listField("today.patterns", &c.Patterns, MaxPatterns, parsePattern),
		// the server of each fault and check, such as "cpu 10.0.0.3:6379"
		listField("today.affected", &c.AffectedServers, MaxCommandNames,
			patternParser(AffectedPattern, `a check or a fault with an address, such as "cpu 10.0.0.3:6379"`)),
		// the observed faults, such as replica-down
		enumListField("today.faults", allFaults, &c.Faults),
		// the problems that the nodes of a Headroom cluster report, such as "now failed-device"
		listField("today.findings", &c.Findings, maxFindings, parseFinding),
		// the aspects that could not be observed, such as persistence
		enumListField("today.unknown", allUnknownAspects, &c.UnknownAspects),
	)...)
}

// patternField returns a field whose text must match a regular expression. want describes the expression.
func patternField(name string, valid *regexp.Regexp, want string, at *string) field {
	return textField(name, at, patternParser(valid, want))
}

func patternParser(valid *regexp.Regexp, want string) func(string) (string, error) {
	return func(s string) (string, error) {
		if !valid.MatchString(s) {
			return "", fmt.Errorf("%q: want %s", s, want)
		}
		return s, nil
	}
}

// EvictsEarly reports whether keys are evicted within a tenth of their TTL.
func (c *CurrentCluster) EvictsEarly() bool {
	return c.EvictionAgeSeconds > 0 && c.EvictionAgeSeconds < c.EvictedTTL/10
}

// FragmentedByScripts reports whether scripts explain most of Fragmentation, so that defragmenting would
// not release it.
func (c *CurrentCluster) FragmentedByScripts() bool { return c.ScriptMemory > c.Fragmentation/2 }

// HasMeasurements reports whether c has measurements that scale with the data or the load.
func (c *CurrentCluster) HasMeasurements() bool {
	return c.DataUsed+c.CPUUsed+c.Resident+c.NetworkUsed > 0 || c.StatedCPU+c.StatedNetwork != ""
}
