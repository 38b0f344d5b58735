package store

import (
	"math"

	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// Meter is the part of a Store that the commands size, verify and fit use to measure the store.
type Meter interface {
	// Testbed returns how tests start the store, or false if the testbed cannot start it.
	Testbed() (Testbed, bool)
	// ProvidesMeasurement reports whether run folders of the store contain a measurement.
	ProvidesMeasurement(Measurement) bool
	// Servers interprets the settings and versions that the servers of a run reported.
	Servers(*result.Run) RunServers
	// KeyMemory returns the memory per key that was measured on a run's servers, and the formula's prediction for
	// keys of the given shape. Both are NaN if the run does not contain the measurement KeyBytes.
	KeyMemory(r *result.Run, key model.RecordShape) (measured, predicted float64)
	// Footprint returns the space that a record of a run takes, given the size of its encoded body.
	Footprint(body int) Footprint
	// Priors returns a new model with the CPU costs from which fit starts. Their ranges must cover
	// every test machine. Nil means the store's defaults.
	Priors() *model.Model
	// XDRCostCaveat returns a clause that says where the costs of cross-datacenter replication (XDR) were measured. It
	// returns zero if they were measured on this store.
	XDRCostCaveat() fact.Fact
}

// Footprint is the space that one record takes without its index entry, as the measurements
// RecordBytes and RebuildProgress count it.
type Footprint struct {
	// Memory and Device are the bytes that the server allocates in memory or on a device.
	Memory, Device int
	// BlockFactor multiplies Device to include the unused ends of write blocks.
	BlockFactor float64
	// ReadPages is the mean number of device pages that a read touches.
	ReadPages float64
	// MigrationOverhead is the bytes that a rebuild sends in addition to the body.
	MigrationOverhead int
}

// Measurement is a quantity that only some stores report. All stores report their CPU time.
type Measurement int

const (
	// NodeTraffic is the network traffic of each node, including all headers.
	NodeTraffic Measurement = iota
	// RecordBytes is the memory or device space that each node has allocated for records and index.
	RecordBytes
	// KeyBytes is the memory of the keys without the servers' buffers; see Meter.KeyMemory.
	KeyBytes
	// RebuildProgress is the data that each node still has to send after a failure.
	RebuildProgress
)

// RunServers describes the servers of a run. A field is zero if the servers did not report its value.
type RunServers struct {
	// Machine is the hardware of the first server.
	Machine result.Environment
	// Copies is the replication factor that follows from the servers' roles.
	Copies int
	// Device names the device that holds the records. It is empty for memory.
	Device string
	// UnsampledDevice reports that operations may have waited for a device that the run has no samples of.
	UnsampledDevice bool
}

// Testbed describes how tests run a store. The returned settings have the form of experiment.Spec.NodeFlags, and
// the caller may change them.
type Testbed interface {
	// Traits returns the facts that do not depend on a plan.
	Traits() TestbedTraits
	// CostSettings returns the settings under which unit costs are measured before there is a plan. r must be the result
	// of AdaptRequirements, and onDevice says whether the test keeps its records on a device.
	CostSettings(r *requirements.Requirements, onDevice bool) map[string]string
	// PlannedSettings returns the settings for a test of a plan's cluster.
	PlannedSettings(p *planfile.Plan, planned *planfile.Candidate, onDevice bool) map[string]string
	// FailoverWait returns the seconds that a test must allow for the detection of a silent server, and the failover.
	FailoverWait(*requirements.Requirements) float64
	// FailoverMS returns the time for which a fault interrupted the service, or nil if it is unknown.
	FailoverMS(*result.Summary, *result.Fault) *float64
}

// TestbedTraits are the facts about a store under test. A zero field does not apply.
type TestbedTraits struct {
	// InstalledByUser reports that the user installs the server on each test machine. Otherwise hosts get a
	// copy of this machine's program.
	InstalledByUser bool
	// SharedConnections reports that all workers of a load generator share one connection to a node.
	SharedConnections bool
	// UncountedHeaderBytes is the size of the packet headers that the servers leave out of their traffic.
	UncountedHeaderBytes float64
	// CompressionSetting is the node setting whose value "true" compresses records with a dictionary.
	CompressionSetting string
	// MemoryCaveat is a clause that names the memory which no test measures.
	MemoryCaveat string
	// FailoverSource is a clause that names the source of the failover time when fit does not measure it.
	FailoverSource string
}

// Testable reports whether size and verify can start the store.
func Testable(s Store) bool {
	_, ok := s.Testbed()
	return ok
}

// BasicMeter is the Meter of a store that the testbed cannot start, and whose servers report nothing but their CPU time
// and their hardware. A store embeds it and overrides the methods for any further measurements.
type BasicMeter struct{}

// Testbed returns false.
func (BasicMeter) Testbed() (Testbed, bool) { return nil, false }

// ProvidesMeasurement returns false.
func (BasicMeter) ProvidesMeasurement(Measurement) bool { return false }

// Servers returns the hardware of the first server.
func (BasicMeter) Servers(r *result.Run) RunServers {
	if len(r.Summary.Servers) == 0 {
		return RunServers{}
	}
	first := &r.Summary.Servers[0]
	return RunServers{Machine: result.Environment{CPUModel: first.CPUModel, CPUID: first.CPUID, Cores: int(math.Ceil(first.Cores))}}
}

// KeyMemory returns NaN.
func (BasicMeter) KeyMemory(*result.Run, model.RecordShape) (measured, predicted float64) {
	return math.NaN(), math.NaN()
}

// Footprint assumes that the store adds nothing to a body.
func (BasicMeter) Footprint(body int) Footprint {
	return Footprint{Memory: body, Device: body, BlockFactor: 1, ReadPages: 1 + float64(body)/model.PageBytes}
}

// Priors returns nil.
func (BasicMeter) Priors() *model.Model { return nil }

// XDRCostCaveat names the store on which model.XDRCostOf was measured.
func (BasicMeter) XDRCostCaveat() fact.Fact {
	return fact.New("store:xdr_costs")
}
