package catalog

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Terms are the limits, features and surcharges of a managed service for one node type and one version of an engine.
// The zero Terms restrict nothing.
type Terms struct {
	OldestVersion, NewestVersion string // the range of versions; empty if there is no known bound
	NewestOnly                   bool   // the service runs NewestVersion in place of every older version
	RetirementDate               string // the ISO date on which the service ends; if set, plans prefer other servers

	MaxNodes       int // the maximum nodes per cluster, which also limits the shards
	NodeQuota      int // the maximum nodes per cluster without a quota increase
	MaxShards      int // the maximum shards per cluster, apart from those inside a node
	MaxReplicas    int // the maximum replicas per shard, besides its primary
	MinReplicas    int // the replicas that every shard has
	MaxConnections int // the maximum client connections per node
	MaxDatabases   int // the maximum numbered databases

	ClusterModeOnly bool    // even a single shard rejects commands on keys of several hash slots
	KeyspaceEvents  Support // whether the service publishes keyspace events

	ReservedBytes float64 // if positive, replaces the type's ReservedMemoryShare

	NoAppendOnlyFile bool
	NoCustomModules  bool     // only Modules are available
	Modules          []string // the built-in modules, by name, command prefix and data type, in lower case
	Parameters       []string // the directives that the user can set; nil if unknown

	IO          *IOThreads // the threads that the service runs; nil if unknown
	OffloadsTLS bool       // the I/O threads also serve encrypted connections

	Surcharges []Surcharge // in the order of their dates
}

// Support says how far a service offers a feature.
type Support int

// The levels of support.
const (
	Supported Support = iota
	InPreview
	Unsupported
)

// NodeLimit returns the most nodes that a cluster with a replication factor may have, or 0 if there is no known limit.
func (t Terms) NodeLimit(copies int) int {
	return cmp.Or(t.MaxNodes, t.MaxShards*copies)
}

// IOThreads describes the threads of a managed server, which the user cannot configure.
type IOThreads struct {
	Threads int // the threads that serve clients, including the main thread
	// MainCommandShare and MainBatchShare are the shares of the CPU time of commands and of batches that stay on the main thread.
	MainCommandShare, MainBatchShare float64
}

// Surcharge is the fee for the extended support of an old version.
type Surcharge struct {
	From  string  // the ISO date on which the surcharge begins
	Share float64 // the fee as a share of the on-demand price
}

// termsRow holds the terms that apply to some engines, versions and types. An empty selector matches all.
type termsRow struct {
	engines       []string
	since, before string   // the range of versions, including since and excluding before
	types         []string // patterns of path.Match; case is ignored
	minCores      float64  // the fewest physical cores
	Terms
}

// Terms returns the terms under which the type's service runs a version of an engine. An empty version stands for
// the newest one.
func (t *MachineType) Terms(engine, version string) (terms Terms) {
	rows := serviceTerms[t.Service]
	if len(rows) == 0 {
		return Terms{}
	}

	cores := t.VCPU
	if t.Hyperthreaded() {
		cores = t.Cores
	}
	name := normalizeName(t.Name)
	matchesName := func(pattern string) bool { return matchPattern(strings.ToLower(pattern), name) }

	for _, row := range rows {
		hasVersion := !IsOlderVersion(version, row.since) && (row.before == "" || IsOlderVersion(version, row.before))
		hasEngine := row.engines == nil || slices.Contains(row.engines, engine)
		hasCores := cores >= row.minCores
		if !hasVersion || !hasEngine || !hasCores {
			continue
		}

		// Matching patterns is slow, so it comes last.
		if row.types == nil || slices.ContainsFunc(row.types, matchesName) {
			terms.merge(&row.Terms)
		}
	}
	return terms
}

// merge merges a later row into t. The row's lists are appended, and its other non-zero fields override those of t.
func (t *Terms) merge(row *Terms) {
	*t = Terms{
		NewestOnly:       row.NewestOnly || t.NewestOnly,
		RetirementDate:   cmp.Or(row.RetirementDate, t.RetirementDate),
		MinReplicas:      cmp.Or(row.MinReplicas, t.MinReplicas),
		ReservedBytes:    cmp.Or(row.ReservedBytes, t.ReservedBytes),
		OldestVersion:    cmp.Or(row.OldestVersion, t.OldestVersion),
		NewestVersion:    cmp.Or(row.NewestVersion, t.NewestVersion),
		MaxNodes:         cmp.Or(row.MaxNodes, t.MaxNodes),
		NodeQuota:        cmp.Or(row.NodeQuota, t.NodeQuota),
		MaxShards:        cmp.Or(row.MaxShards, t.MaxShards),
		MaxDatabases:     cmp.Or(row.MaxDatabases, t.MaxDatabases),
		ClusterModeOnly:  row.ClusterModeOnly || t.ClusterModeOnly,
		KeyspaceEvents:   cmp.Or(row.KeyspaceEvents, t.KeyspaceEvents),
		MaxReplicas:      cmp.Or(row.MaxReplicas, t.MaxReplicas),
		MaxConnections:   cmp.Or(row.MaxConnections, t.MaxConnections),
		NoAppendOnlyFile: row.NoAppendOnlyFile || t.NoAppendOnlyFile,
		NoCustomModules:  row.NoCustomModules || t.NoCustomModules,
		Modules:          append(t.Modules, row.Modules...),
		Parameters:       append(t.Parameters, row.Parameters...),
		IO:               cmp.Or(row.IO, t.IO),
		OffloadsTLS:      row.OffloadsTLS || t.OffloadsTLS,
		Surcharges:       append(t.Surcharges, row.Surcharges...),
	}
}

// HasModule reports whether an application can use the named module.
func (t Terms) HasModule(name string) bool {
	return !t.NoCustomModules || slices.Contains(t.Modules, strings.ToLower(name))
}

// SurchargeAt returns the surcharge that is in force at a time, or the zero Surcharge.
func (t Terms) SurchargeAt(now time.Time) (current Surcharge) {
	for _, s := range t.Surcharges {
		if s.From <= now.UTC().Format(time.DateOnly) {
			current = s
		}
	}
	return current
}

// ForVersion is like ForEngine, but adds the version's surcharge that applies at now. A reservation does not reduce the
// surcharge. t must have its unmodified catalog prices.
func (t MachineType) ForVersion(engine, version string, now time.Time) MachineType {
	t = t.ForEngine(engine)
	terms := t.Terms(engine, version)
	if terms.ReservedBytes > 0 {
		t.ReservedMemoryShare = terms.ReservedBytes / t.RAMBytes
	}
	if fee := terms.SurchargeAt(now).Share * t.USDPerHour; fee > 0 {
		t.addToPrices(fee)
	}
	return t
}

// IsOlderVersion reports whether version a precedes version b. It compares only the numbers that both have, so neither of
// "5.0" and "5.0.6" is older, and an empty version is neither older nor newer than any other.
func IsOlderVersion(a, b string) bool {
	for a != "" && b != "" {
		var x, y int
		x, a = cutVersion(a)
		y, b = cutVersion(b)
		if x != y {
			return x < y
		}
	}
	return false
}

func cutVersion(version string) (number int, rest string) {
	first, rest, _ := strings.Cut(version, ".")
	number, _ = strconv.Atoi(first) // a part that is not a number counts as 0
	return number, rest
}

// Burstable reports whether the type is throttled to a baseline share of its vCPUs once its CPU credits are spent. For
// such a type, StatedVCPUSpeed is the baseline speed, if the row states a speed.
func (t *MachineType) Burstable() bool {
	patterns := burstableTypes[t.Provider]
	return patterns != nil && t.Match(patterns)
}
