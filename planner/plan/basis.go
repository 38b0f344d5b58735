package plan

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/store"
)

// Basis holds the model and the machine behind a plan's answer, so that the plan file alone is
// enough to verify it. The device rates are in the answer's Candidate.Device.
type Basis struct {
	Model        *model.Model `json:"model"`
	VCPU         float64      `json:"vcpu"`
	Cores        float64      `json:"cores,omitempty"` // physical cores; zero if unknown
	RAMBytes     float64      `json:"ram_bytes"`
	DeviceBytes  float64      `json:"device_bytes"`        // all devices of a node together
	NetworkBytes float64      `json:"network_bytes_per_s"` // sustained, in each direction
}

func (m *maker) basis(t *catalog.Type) *Basis {
	k := m.in.machine(t, m.in.median())
	return &Basis{Model: m.in.model, VCPU: k.vcpu, Cores: zeroNaN(t.Cores), RAMBytes: k.ram, DeviceBytes: zeroNaN(k.device), NetworkBytes: k.network}
}

// Evaluator repeats the arithmetic of a plan's answer with measured costs in place of the
// model's. Every uncertain input is at its median.
type Evaluator struct {
	Model  *model.Model
	Costs  Costs
	Demand Demand

	layout Layout
	shapes *Shapes
	d      demand
	k      machine
}

// Costs are the unit costs that a plan assumes for its machine type. Times are in seconds.
type Costs struct {
	ReadCPU, WriteCPU, ReplicaCPU float64 // per operation, without its batch; see Evaluator.Cores
	DeviceReadCPU                 float64 // added by a read from a device
	PerByteCPU                    float64
	DeviceWriteCPU                float64 // added by each replica that writes to a device
	ReplicaByteCPU                float64 // added by each byte that is sent to a replica
	MigrateCPU                    float64 // per migrated record, in addition to PerByteCPU
	RequestBytes                  float64 // network bytes of a message beyond the record
	MigrateBytes, MigrateRecords  float64 // per second, that one node can send
	Failover                      float64
	EmptyBytes                    float64 // memory of a node without records

	// The rates of one device, per second. They are zero if no namespace is on flash.
	ReadIOPS, WriteIOPS, ReadBytes, WriteBytes float64
	BlockBytes                                 float64 // of a large transfer that count as one device request
}

// Demand is the planned peak load at the planning horizon.
type Demand struct {
	Records          float64       // of one replica
	RecordBytes      float64       // mean encoded size of a stored record
	OpBytes          float64       // mean encoded size of the record in an operation
	Reads, Writes    float64       // per second, of the whole cluster
	FlashReads       float64       // the reads that go to a device
	FlashWrites      float64       // bytes per second that one replica writes to devices
	FlashRecordBytes float64       // mean size of a record on a device; zero without flash
	SyncWrites       bool          // some writes wait for the device
	Serve            float64       // share of all operations that the busiest node serves in the worst state
	VCPU             float64       // of one node
	Devices          float64       // of one node
	Clients          model.Clients // of one server process
}

// Evaluator returns the evaluator of the plan's answer. Plans without a Basis take their
// machine from the catalogs and their costs from m, or from the defaults if m is nil.
func (p *Plan) Evaluator(m *model.Model) (*Evaluator, error) {
	best := p.Best()
	if best == nil {
		return nil, errors.New("the plan has no recommendation: no cluster meets its requirements")
	}
	if p.Requirements == nil || best.Binding == nil || best.WhyNotFewer == nil || best.Copies < 1 || best.Copies > best.Nodes ||
		best.Nodes > MaxNodes || best.Racks < 1 || best.Racks > best.Nodes {
		return nil, errors.New("the plan file is incomplete or corrupt: run plan again")
	}
	t, m, err := p.machineAndModel(m)
	if err != nil {
		return nil, err
	}
	if err := m.Validate(); err != nil {
		return nil, fmt.Errorf("the plan's model: %w", err)
	}
	in, red := newInputs(p.Requirements, m), &p.Requirements.Redundancy
	e := &Evaluator{Model: m, shapes: NewShapes(), d: in.demand(in.median()), k: in.machine(t, in.median()),
		layout: Layout{Nodes: best.Nodes, Copies: best.Copies, Racks: best.Racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks}}
	if e.layout = in.layoutOn(t, e.layout); e.layout.sharded() && e.layout.shards.count == 0 && best.Sharding != nil {
		e.layout.shards.count, e.layout.shards.forNodes = min(best.Sharding.Shards, store.MaxProcesses), best.Nodes
	}
	if p.Basis == nil {
		e.matchStates(best)
	}
	e.describe(t)
	return e, nil
}

func (p *Plan) machineAndModel(m *model.Model) (*catalog.Type, *model.Model, error) {
	best, b := p.Best(), p.Basis
	if b == nil || b.Model == nil {
		types, err := offer(p.Requirements, nil)
		if err != nil {
			return nil, nil, fmt.Errorf("the plan's catalog: %w", err)
		}
		i := slices.IndexFunc(types, func(t catalog.Type) bool { return t.Name == best.Type })
		if i < 0 {
			return nil, nil, fmt.Errorf("the plan's catalogs have no type %s: run plan again", best.Type)
		}
		return &types[i], cmp.Or(m, model.Priors()), nil
	}
	t := &catalog.Type{Name: best.Type, Provider: best.Provider, Volume: best.Volume, VCPU: b.VCPU, Cores: b.Cores, RAMBytes: b.RAMBytes, NetBase: b.NetworkBytes, DWPD: math.NaN(), Confidence: catalog.Measured}
	if d := best.Device; d != nil && d.Devices > 0 {
		t.Devices, t.DeviceBytes = d.Devices, b.DeviceBytes/d.Devices
		t.ReadIOPS, t.WriteIOPS, t.ReadBytes, t.WriteBytes = d.ReadIOPS, d.WriteIOPS, d.ReadBytes, d.WriteBytes
	}
	return t, b.Model, nil
}

// matchStates scales the CPU costs and the migration rate until they reproduce the
// utilization that the plan file records, because its model is not known.
func (e *Evaluator) matchStates(best *Candidate) {
	var l loads
	judge(e.shapes.Of(e.layout), 1, &e.d, &e.k, &l)
	var c Correction
	for _, s := range best.States {
		i := StateIndex(s.State)
		if v := s.Resources["cpu"]; v != nil && i == Healthy && l.use[i][CPU] > 0 {
			c.CPU = *v / l.use[i][CPU]
			c.MigrateCPU = c.CPU
		}
		if v := s.RebuildSec; v != nil && i == RollingRestart && min(*v, l.rebuild[i]) > e.k.failover {
			c.Rebuild = (*v - e.k.failover) / (l.rebuild[i] - e.k.failover)
		}
	}
	c.apply(&e.d, &e.k)
}

func (e *Evaluator) describe(t *catalog.Type) {
	d, k := &e.d, &e.k
	e.Costs = Costs{ReadCPU: k.readCPU, WriteCPU: k.writeCPU, ReplicaCPU: k.replicaCPU, DeviceReadCPU: k.deviceCPU, PerByteCPU: k.perByteCPU,
		DeviceWriteCPU: k.deviceWriteCPU, ReplicaByteCPU: k.replicaByteCPU,
		MigrateCPU: k.migrateCPU, RequestBytes: k.requestBytes, MigrateBytes: k.migrateBytes, MigrateRecords: k.migrateRate(d), Failover: k.failover, EmptyBytes: k.empty,
		BlockBytes: k.blockBytes}
	e.Demand = Demand{Records: d.records, RecordBytes: d.body / d.records, Reads: d.reads, Writes: d.writes, FlashReads: d.flashReads,
		FlashWrites: d.flashBytes, SyncWrites: d.syncWrites > 0, VCPU: k.vcpu, Devices: t.Devices, Clients: d.clients}
	e.Demand.OpBytes = e.Demand.RecordBytes
	if ops := d.reads + d.writes; ops > 0 {
		e.Demand.OpBytes = (d.readBytes + d.writeBytes) / ops
	}
	if c := &e.Costs; d.flashRecords > 0 && t.Devices > 0 {
		e.Demand.FlashRecordBytes = d.flash / d.flashRecords
		c.ReadIOPS, c.WriteIOPS, c.ReadBytes, c.WriteBytes = k.rIOPS/t.Devices, k.wIOPS/t.Devices, k.readBytes/t.Devices, k.writeBytes/t.Devices
	}
	for _, sp := range e.shapes.Of(e.layout).States {
		if serve, _ := sp.work(d); sp.Used {
			e.Demand.Serve = max(e.Demand.Serve, serve)
		}
	}
}

// Correction holds measured costs as multiples of the planned ones. A factor above 1 means that
// the plan is too optimistic. Zero leaves a cost unchanged.
type Correction struct {
	CPU         float64 // CPU time per operation
	MigrateCPU  float64 // CPU time per migrated record
	Network     float64 // bytes per operation
	Memory      float64 // bytes per record in memory
	EmptyBytes  float64 // memory of a node without records
	DeviceBytes float64 // bytes per record on a device
	DeviceRead  float64 // device time per read
	DeviceWrite float64 // device time per write
	Rebuild     float64 // time to send a record during a rebuild
	Failover    float64 // failover time
}

func (c Correction) apply(d *demand, k *machine) {
	scale := func(by float64, list ...*float64) {
		for _, v := range list {
			if by > 0 && !math.IsInf(by, 0) {
				*v *= by
			}
		}
	}
	// Operations and migration share the cost per byte. Each factor must change only its own total.
	body := d.body / max(d.records, 1)
	migrated := k.migrateCPU + k.perByteCPU*body
	scale(c.CPU, &k.readCPU, &k.writeCPU, &k.replicaCPU, &k.perByteCPU, &k.deviceCPU, &k.deviceWriteCPU, &k.replicaByteCPU, &d.commandReads, &d.commandWrites,
		&k.batch.client, &k.batch.replica, &k.batch.wake, &k.batch.replicaWake, &k.batch.idle, &k.batch.corrected)
	scale(c.MigrateCPU, &migrated)
	k.migrateCPU = migrated - k.perByteCPU*body
	scale(1/c.Network, &k.network)
	scale(c.Memory, &d.index, &d.memory, &d.tableScale)
	scale(c.EmptyBytes, &k.empty)
	scale(c.DeviceBytes, &d.flash)
	scale(1/c.DeviceRead, &k.rIOPS, &k.readBytes)
	scale(1/c.DeviceWrite, &k.wIOPS, &k.writeBytes)
	scale(1/c.Rebuild, &k.migrateBytes, &k.migrateHz, &k.deviceMigrateHz)
	scale(c.Failover, &k.failover)
}

// Use returns the highest utilization of the resources in any state, after the correction.
// The limit of the requirements is 1.
func (e *Evaluator) Use(c Correction, resources ...int) float64 {
	return e.UseWith(e.layout.Nodes, c, resources...)
}

// UseWith is Use for another number of nodes, which must be at least the replication factor.
func (e *Evaluator) UseWith(nodes int, c Correction, resources ...int) float64 {
	d, k, layout := e.d, e.k, e.layout
	layout.Nodes = nodes
	c.apply(&d, &k)
	var l loads
	judge(e.shapes.Of(layout), 1, &d, &k, &l)
	use := 0.0
	for s := range l.use {
		for _, r := range resources {
			use = max(use, l.use[s][r])
		}
	}
	return use
}

// HealthyUse returns the highest utilization of the resources with the given number of nodes,
// all of them up.
func (e *Evaluator) HealthyUse(nodes int, resources ...int) float64 {
	layout, use := e.layout, 0.0
	layout.Nodes = nodes
	var l loads
	judge(e.shapes.Of(layout), 1, &e.d, &e.k, &l)
	for _, r := range resources {
		use = max(use, l.use[Healthy][r])
	}
	return use
}

// ResourceIndex returns the index of a resource by its name in a plan, or -1.
func ResourceIndex(name string) int { return slices.Index(resourceNames[:], name) }
