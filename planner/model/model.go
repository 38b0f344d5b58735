package model

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"headroom/workloads/numeric"
	"headroom/workloads/text"
)

// Format is the format number of a model file.
const Format = "headroom-model/1"

// maxFileBytes bounds a model file.
const maxFileBytes = 16 << 20

// Model describes the performance of one kind of node. It is fitted to runs, or holds the
// default estimates. Times are in microseconds, rates per second and per node.
type Model struct {
	Format  string `json:"format"`
	Name    string `json:"name"`
	Created string `json:"created,omitempty"` // RFC 3339
	// Store and StoreVersion name the database whose costs the model holds. An empty Store means Headroom.
	Store        string `json:"store,omitempty"`
	StoreVersion string `json:"store_version,omitempty"`

	IsDefaultEstimate bool     `json:"prior"`          // nothing in the model was measured on the planned machines
	Runs              []string `json:"runs,omitempty"` // the IDs of the runs that it was fitted to
	// UnmeasuredFields names the fields that the runs do not identify. They hold the defaults.
	UnmeasuredFields []string `json:"unmeasured,omitempty"`
	Host             Host     `json:"host"`

	ReadCPU    Estimate `json:"read_cpu_us"`    // the CPU time of a read on its master
	WriteCPU   Estimate `json:"write_cpu_us"`   // the CPU time of a write on its master
	ReplicaCPU Estimate `json:"replica_cpu_us"` // the CPU time of a write on each replica
	PerKiBCPU  Estimate `json:"per_kib_cpu_us"` // the CPU time of each KiB of a value
	MigrateCPU Estimate `json:"migrate_cpu_us"` // the CPU time of a migrated record
	// ReplicaKiBCPU is the CPU time of each KiB that is sent to a replica, on both nodes together, in addition to
	// PerKiBCPU.
	ReplicaKiBCPU Estimate `json:"replica_per_kib_cpu_us,omitzero"`
	// BatchCPU is the CPU time of a batch of client requests, and ReplicaBatchCPU that of a batch of replica writes on
	// both nodes together. Both are zero if the costs per operation include the batches.
	BatchCPU        Estimate `json:"batch_cpu_us,omitzero"`
	ReplicaBatchCPU Estimate `json:"replica_batch_cpu_us,omitzero"`
	// WakeCPU and ReplicaWakeCPU are the additional CPU time of a client batch and of a replica batch if it wakes an
	// idle thread.
	WakeCPU        Estimate `json:"wake_cpu_us,omitzero"`
	ReplicaWakeCPU Estimate `json:"replica_wake_cpu_us,omitzero"`
	// IdleCPU is the CPU time per second of a process without requests.
	IdleCPU float64 `json:"idle_cpu_us,omitempty"`
	// SwitchCPU is the CPU time of a context switch between test nodes that share a core. Planned servers do not pay it.
	// If it is zero, the other costs include it.
	SwitchCPU float64 `json:"switch_cpu_us,omitempty"`
	// FlashReadCPU is the estimated CPU time that a read from a device adds, unless Device.ReadCPU was measured.
	FlashReadCPU float64 `json:"flash_read_cpu_us,omitempty"`
	// StrongReadCPU is the CPU time that strong consistency adds to a read, and SyncCPU that of a group commit. The other
	// costs include neither. Zero means that no run had that mode, and a default applies.
	StrongReadCPU float64 `json:"strong_read_cpu_us,omitempty"`
	SyncCPU       float64 `json:"sync_cpu_us,omitempty"`
	// CPUScalingError multiplies CPU times on a type that was not measured, after they were scaled by the
	// speeds of the two processors.
	CPUScalingError Estimate `json:"transfer"`

	// MessageOverheadBytes is the network overhead of a message in addition to its record.
	MessageOverheadBytes Estimate `json:"request_bytes"`

	// MigrateBytesPerSec and MigrateRecordsPerSec are the highest rates at which one node sends migrated data.
	MigrateBytesPerSec   Estimate `json:"migrate_bytes_per_s"`
	MigrateRecordsPerSec Estimate `json:"migrate_records_per_s"`
	// Failover is the seconds for which a partition is unavailable after its master's process crashes.
	Failover Estimate `json:"failover_s"`
	// BaseMemoryBytes is the memory of a node without records.
	BaseMemoryBytes float64 `json:"empty_bytes"`
	// MemoryFactor and DeviceFactor multiply the calculated bytes of a record in memory and on a
	// device, after a verification measured more. Zero means 1.
	MemoryFactor float64 `json:"memory_factor,omitempty"`
	DeviceFactor float64 `json:"device_factor,omitempty"`

	// Scalability is the universal scalability law with gamma set to 1. It was measured with up to ScalabilityMaxNodes nodes, or is an
	// assumption if ScalabilityMaxNodes is zero.
	Scalability         USL `json:"scale"`
	ScalabilityMaxNodes int `json:"scale_nodes"`

	// IdleReadLatency and IdleWriteLatency are the latency of an operation on an idle node, including network and CPU time but no queueing
	// or device time. Plans use them only where Curves has no points. They are zero if they were not measured.
	IdleReadLatency  Dist `json:"read_us"`
	IdleWriteLatency Dist `json:"write_us"`
	// IdleCommitToDevice reports that IdleWriteLatency includes a sync.
	IdleCommitToDevice bool `json:"write_commit_to_device,omitempty"`
	// Curves holds the measured latency against load, by the name of the device or InMemoryCurveKey.
	Curves map[string]LatencyCurve `json:"latency_curves,omitempty"`

	// Devices are the device profiles by name. Device names the one that plans use. If it is empty, they use "nvme", or
	// else the slowest device.
	Devices map[string]Device `json:"devices,omitempty"`
	Device  string            `json:"device,omitempty"`

	// Errors are the relative errors that verifications found. They widen the ranges of a plan.
	Errors RelativeErrors `json:"errors"`
	// MeasuredRange is the range that the runs covered. A plan outside it reports an extrapolation.
	MeasuredRange MeasuredRange `json:"measured"`
}

// Host is the machine that a model was measured on.
type Host struct {
	Type  string `json:"type,omitempty"`   // the machine type in the catalog; may be empty
	CPU   string `json:"cpu,omitempty"`    // the processor's model name
	CPUID string `json:"cpu_id,omitempty"` // the processor's ID, such as "AuthenticAMD-25-1" or "arm-0x41-0xd0c"
	Cores int    `json:"cores,omitempty"`
	// ReferenceComputeUS and ReferenceKernelUS are the CPU times of a fixed load, at the same speed of the machine as the
	// model's costs. They are zero if that load did not run.
	ReferenceComputeUS float64 `json:"reference_compute_us,omitempty"`
	ReferenceKernelUS  float64 `json:"reference_kernel_us,omitempty"`
	// Drift is the share by which CPU times were longer in the machine's slow moments. It affects no other server type.
	Drift float64 `json:"drift,omitempty"`
	// DisturbedBy names the interference with the measurements, if there was any. The errors of the model allow for it.
	DisturbedBy string `json:"disturbed_by,omitempty"`
	// Speed is derived from the other fields for each plan, so it is not part of the file.
	Speed Speed `json:"-"`
}

// referenceComputeUS and referenceKernelUS tie the reference load to the catalog. They are its lowest times on a core of the
// catalog's reference processor (BenchmarkReferenceLoad in loadgen/testbed, on one virtual machine). The catalog's speeds come from
// other benchmarks, so every type gets the whole of Model.CPUScalingError, even one with the test machine's processor.
const referenceComputeUS, referenceKernelUS = 4.2, 6.3

// ReferenceSpeed returns the machine's speed in user space and its time in the kernel, both relative to the catalog's reference
// processor. They are zero if the reference load did not run.
func (h *Host) ReferenceSpeed() (speed, kernelTime float64) {
	if !(h.ReferenceComputeUS > 0 && h.ReferenceKernelUS > 0) {
		return 0, 0
	}
	return referenceComputeUS / h.ReferenceComputeUS, h.ReferenceKernelUS / referenceKernelUS
}

// Speed is a machine's CPU speed relative to the catalog's reference processor. The zero value is the machine that the
// default costs are for.
type Speed struct {
	VCPU             float64 // the speed of one vCPU; zero means 1
	KernelTimeFactor float64 // the factor on kernel time; zero means 1
	Processor        string
	Unknown          bool // the processor has no score, so VCPU is a guess
	InCatalog        bool // a catalog says whether the machine's vCPUs are cores or threads
	// CalibratedOn names the processor whose stated use the costs reproduce, or is nil. On it, scaling has no error.
	CalibratedOn *string
}

// RelativeErrors holds relative errors. 0.1 means 10 %.
type RelativeErrors struct {
	Throughput float64 `json:"throughput"` // the error of the CPU time per operation
	Mean       float64 `json:"mean"`       // the error of the mean latency
	P99        float64 `json:"p99"`        // the error of the p99 latency
	Rebuild    float64 `json:"rebuild"`    // the error of the rebuild time
	Bytes      float64 `json:"bytes"`      // the error of a record's size in memory or on a device
}

// MeasuredRange describes the conditions of a model's runs. Zero values mean that the model has no runs.
type MeasuredRange struct {
	MinNodes      int     `json:"nodes_least"`       // the fewest nodes of any run
	MaxNodes      int     `json:"nodes_most"`        // the most nodes of any run
	MinValueBytes float64 `json:"value_bytes_least"` // the smallest value size of any run
	MaxValueBytes float64 `json:"value_bytes_most"`  // the largest value size of any run
	// MaxUtilization is the highest utilization of the busiest resource.
	MaxUtilization float64 `json:"utilisation_most"`
	// Clients is the highest number of connections to a node in the runs behind the CPU costs.
	Clients int `json:"clients,omitempty"`
	// NodeCores is the highest number of cores that a node could use in those runs.
	NodeCores float64 `json:"node_cores,omitempty"`
}

// UsesDefault reports whether any of the fields, named as in the file, holds a default estimate.
func (m *Model) UsesDefault(fields ...string) bool {
	return m.IsDefaultEstimate || slices.ContainsFunc(fields, func(f string) bool { return slices.Contains(m.UnmeasuredFields, f) })
}

// UsesDefaultCPU reports whether any CPU cost of an operation is a default estimate.
func (m *Model) UsesDefaultCPU() bool {
	return m.UsesDefault("read_cpu_us", "write_cpu_us", "replica_cpu_us", "per_kib_cpu_us", "batch_cpu_us", "replica_batch_cpu_us")
}

// HasBatchCosts reports whether the model has a cost per batch. If so, connections and pipelining affect the CPU use.
func (m *Model) HasBatchCosts() bool { return m.BatchCPU.P50 > 0 }

// CPUCosts returns the uncertain CPU costs of serving requests. The pointers point into m.
func (m *Model) CPUCosts() []*Estimate {
	return []*Estimate{
		&m.ReadCPU, &m.WriteCPU, &m.ReplicaCPU, &m.PerKiBCPU, &m.ReplicaKiBCPU, &m.BatchCPU,
		&m.ReplicaBatchCPU, &m.WakeCPU, &m.ReplicaWakeCPU,
	}
}

// ScaleCPU returns a copy of the model in which serving requests takes k times the CPU time.
func (m *Model) ScaleCPU(k float64) *Model {
	c := *m
	for _, t := range c.CPUCosts() {
		*t = t.Times(k)
	}
	c.IdleCPU *= k
	c.SwitchCPU *= k
	c.FlashReadCPU *= k
	strongRead, sync := m.ModeCosts()
	c.StrongReadCPU, c.SyncCPU = k*strongRead, k*sync
	c.Devices = maps.Clone(m.Devices)
	for name, d := range c.Devices {
		d.ReadCPU *= k
		d.WriteCPU *= k
		d.WakeCPU *= k
		c.Devices[name] = d
	}
	return &c
}

// UsesDefaultRebuildRate reports whether the rebuild rate is a default estimate.
func (m *Model) UsesDefaultRebuildRate() bool {
	return m.UsesDefault("migrate_bytes_per_s", "migrate_records_per_s")
}

// HasLatency reports whether the model has latency measurements.
func (m *Model) HasLatency() bool {
	return !m.IsDefaultEstimate && (len(m.Curves) > 0 || !m.IdleReadLatency.IsZero() && !m.IdleWriteLatency.IsZero())
}

// Priors returns a model of Headroom that was measured on a virtual machine with two AMD EPYC cores (make bench-cpu),
// with ranges that are wide enough for other machines. Every store's defaults start from it, and replace its CPU costs.
func Priors() *Model {
	return &Model{
		Format: Format, Name: "shipped priors", IsDefaultEstimate: true,
		// A get takes 1.3 to 2.3 us in a batch of 32, and 18 to 31 us alone.
		ReadCPU:         Estimate{0.6, 1.2, 3},
		WriteCPU:        Estimate{1, 2, 5},
		ReplicaCPU:      Estimate{3, 6, 14},
		BatchCPU:        Estimate{8, 16, 30},
		ReplicaBatchCPU: Estimate{20, 40, 75},
		WakeCPU:         Estimate{15, 40, 80},
		ReplicaWakeCPU:  Estimate{30, 80, 200},
		IdleCPU:         6000,
		// A get of 1 KiB from a file takes 15.9 us. The same get from memory takes 1.4 us for the first 100 bytes and
		// 0.9 us for the rest. The difference is the cost of the device read.
		FlashReadCPU: 13.6,
		// A fit gives 0.6 us per KiB, and 4.1 us more per KiB replicated over QUIC.
		PerKiBCPU:       Estimate{0.5, 1, 3},
		ReplicaKiBCPU:   Estimate{1.6, 4, 10},
		MigrateCPU:      Estimate{4, 10, 25},
		CPUScalingError: Estimate{0.65, 1, 1.55},
		// QUIC, UDP and IP headers, the frame and its fixed fields.
		MessageOverheadBytes: Estimate{90, 130, 200},
		// With 1 million records of 100 bytes at RF 2 on four nodes, redundancy was complete 7.9 s after a kill. That
		// is 21,000 records/s for each survivor, with all nodes sharing two cores. A node with a core of its own is
		// faster.
		MigrateBytesPerSec:   Estimate{50e6, 100e6, 200e6},
		MigrateRecordsPerSec: Estimate{20e3, 40e3, 100e3},
		Failover:             Estimate{0.1, 0.15, 0.6},
		BaseMemoryBytes:      23e6,
	}
}

// Load reads a model file. Errors name the file and the field.
func Load(path string) (*Model, error) {
	b, err := text.Read(path, maxFileBytes)
	if err != nil {
		return nil, err
	}
	m := &Model{}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(m); err != nil {
		return nil, fmt.Errorf("%s: not a model that headroom-planner fit wrote: %w", path, err)
	}
	m.ConvertOld()
	if err := m.Validate(); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// Save writes the model to a file.
func (m *Model) Save(path string) error { return text.WriteJSON(path, m) }

// Validate returns an error if a value of the model is invalid or contradicts another.
func (m *Model) Validate() error {
	if m.Format != Format {
		return fmt.Errorf("the format is %q, but this program reads %q: run fit again", m.Format, Format)
	}
	if m.CPUScalingError == (Estimate{}) {
		m.CPUScalingError = Priors().CPUScalingError
	}

	for name, t := range m.uncertainParameters() {
		if err := t.Check(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for name, t := range map[string]*Estimate{"read_cpu_us": &m.ReadCPU, "write_cpu_us": &m.WriteCPU, "replica_cpu_us": &m.ReplicaCPU,
		"migrate_bytes_per_s": &m.MigrateBytesPerSec, "migrate_records_per_s": &m.MigrateRecordsPerSec, "transfer": &m.CPUScalingError} {
		if t.P10 <= 0 {
			return fmt.Errorf("%s: %v, want more than 0", name, t)
		}
	}

	if m.MemoryFactor < 0 || m.DeviceFactor < 0 {
		return fmt.Errorf("memory_factor %g, device_factor %g: want at least 0", m.MemoryFactor, m.DeviceFactor)
	}
	if err := cmp.Or(checkNonNegative("switch_cpu_us", m.SwitchCPU), checkNonNegative("idle_cpu_us", m.IdleCPU),
		checkNonNegative("strong_read_cpu_us", m.StrongReadCPU), checkNonNegative("sync_cpu_us", m.SyncCPU)); err != nil {
		return err
	}
	if s := m.Scalability; !(s.Alpha >= 0) || !(s.Beta >= 0) || math.IsInf(s.Alpha+s.Beta, 0) {
		return fmt.Errorf("scale: alpha %g and beta %g, want at least 0", s.Alpha, s.Beta)
	}

	if err := cmp.Or(m.validateDevices(), m.validateCurves()); err != nil {
		return err
	}
	return m.checkConsistency()
}

// maxRelativeError is the largest relative error that a model may have on its own runs. A model with a larger error is
// rejected, because it does not describe those runs.
const maxRelativeError = 1.0

func (m *Model) checkConsistency() error {
	e := m.Errors
	for name, v := range map[string]float64{
		"throughput": e.Throughput,
		"mean":       e.Mean,
		"p99":        e.P99,
		"rebuild":    e.Rebuild,
		"bytes":      e.Bytes,
	} {
		if !(v >= 0) || math.IsInf(v, 0) {
			return fmt.Errorf("errors.%s: %g, want a relative error of at least 0", name, v)
		}
		if v > maxRelativeError {
			return fmt.Errorf("errors.%s: the model is contradicted by its own runs, with an error of %.0f%%: fit it to runs of one configuration, or measure again", name, v*100)
		}
	}
	if !m.IsDefaultEstimate && m.IdleReadLatency.IsZero() != m.IdleWriteLatency.IsZero() {
		return fmt.Errorf("read_us and write_us: one is missing, want both or none")
	}
	if !m.IdleReadLatency.IsZero() && m.IdleReadLatency.Mean() < m.ReadCPU.P10*0.5 {
		return fmt.Errorf("read_us: the mean read takes %.3g us, but %.3g us of CPU at least: the model is contradicted by its own runs",
			m.IdleReadLatency.Mean(), m.ReadCPU.P10)
	}
	return nil
}

// uncertainParameters returns the uncertain parameters by their name in the file.
func (m *Model) uncertainParameters() map[string]*Estimate {
	return map[string]*Estimate{
		"read_cpu_us":            &m.ReadCPU,
		"write_cpu_us":           &m.WriteCPU,
		"replica_cpu_us":         &m.ReplicaCPU,
		"per_kib_cpu_us":         &m.PerKiBCPU,
		"replica_per_kib_cpu_us": &m.ReplicaKiBCPU,
		"migrate_cpu_us":         &m.MigrateCPU,
		"transfer":               &m.CPUScalingError,
		"request_bytes":          &m.MessageOverheadBytes,
		"migrate_bytes_per_s":    &m.MigrateBytesPerSec,
		"migrate_records_per_s":  &m.MigrateRecordsPerSec,
		"failover_s":             &m.Failover,
		"batch_cpu_us":           &m.BatchCPU,
		"replica_batch_cpu_us":   &m.ReplicaBatchCPU,
		"wake_cpu_us":            &m.WakeCPU,
		"replica_wake_cpu_us":    &m.ReplicaWakeCPU,
	}
}

// UncertainInputs lists the parameters that the Monte Carlo analysis samples, sorted by name. The
// pointers point into m.
func (m *Model) UncertainInputs() []UncertainInput {
	var list []UncertainInput
	for name, t := range m.uncertainParameters() {
		if t.Uncertain() {
			list = append(list, UncertainInput{"model." + name, t})
		}
	}
	slices.SortFunc(list, func(a, b UncertainInput) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// UncertainInput is an uncertain number with its name.
type UncertainInput struct {
	Name  string
	Value *Estimate
}

// checkNonNegative returns an error unless the value of a field is finite and at least zero.
func checkNonNegative(field string, v float64) error {
	if v < 0 || !numeric.IsFinite(v) {
		return fmt.Errorf("%s: %g, want at least 0", field, v)
	}
	return nil
}
