package size

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"headroom/loadgen/result"
	"headroom/node/disk/class"
	"headroom/planner/analysis"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/units"
)

// devicePlan is the plan for one device type, replication factor and choice of machines.
type devicePlan struct {
	device *deviceType
	plan   *planfile.Plan
	input  plan.Input // the input from which plan was computed
	row    planfile.SizingOption
	// deviceName is the name of the device type, or empty if the planned servers have another kind of device.
	deviceName string
}

// compareOptions plans every option and returns the recommended one, with the comparison in its plan.
func (j *job) compareOptions(ctx context.Context, m *model.Model) (*devicePlan, error) {
	if err := os.MkdirAll(filepath.Join(j.Dir, plansDir), 0o755); err != nil {
		return nil, err
	}
	all, err := j.planDevices(ctx, m)
	if err != nil {
		return nil, err
	}

	slices.SortStableFunc(all, compareDevicePlans)
	planfile.MoveBestToFront(all, (*devicePlan).score)

	sizing := &planfile.Sizing{
		Host:         fmt.Sprintf("%d cores (%s), %s of memory", j.host.Cores, j.host.CPUModel, units.Bytes(j.host.MemBytes).Human()),
		Quick:        j.Quick,
		OverSSH:      j.Hosts != nil,
		ReadP99US:    1e6 * j.Requirements.Targets.ReadP99,
		WriteP99US:   1e6 * j.Requirements.Targets.WriteP99,
		Disturbed:    len(j.disturbances) > 0,
		Disturbances: j.disturbances,
		Rig:          j.describeRig(),
	}
	for _, device := range j.devices {
		sizing.Curves = append(sizing.Curves, *device.curve)
	}
	for _, o := range all {
		sizing.Options = append(sizing.Options, o.row)
		if o.hasMeasuredDeviceKind() {
			o.deviceName = sizing.DeviceName(o.device.label)
		}
	}
	j.addDeviceNotes()
	sizing.Notes = slices.Clone(j.notes)

	// If no option is feasible, the first one carries the comparison.
	best := all[0]
	j.options = all
	best.plan.Options = j.listOptions(sizing, nil)
	best.plan.Sizing = sizing
	return best, nil
}

func (p *devicePlan) score() planfile.Score { return p.row.Score() }

// compareDevicePlans sorts by the planner's ranking. Options that rank alike differ in how well they are known, so those in
// memory come first, then those with the stronger evidence, and then the faster ones.
func compareDevicePlans(a, b *devicePlan) int {
	tieBreakers := func(o *planfile.SizingOption) []float64 {
		origin := slices.Index([]model.Origin{model.Measured, model.Published, model.Emulated, model.Default}, o.Origin)
		return []float64{oneIf(o.UsesDevices()), float64(origin), oneIf(o.Extrapolated), -cmp.Or(o.Measured, &result.CurvePoint{}).OpsPerSec}
	}
	if order := a.score().Compare(b.score()); order != 0 || a.row.Nodes == 0 {
		return order
	}
	return slices.Compare(tieBreakers(&a.row), tieBreakers(&b.row))
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// devicePlans holds the options of one device type.
type devicePlans struct {
	device  *deviceType
	options []*devicePlan
	// lacksServerType reports that the catalog has no server with such a device.
	lacksServerType bool
	err             error
}

// planDevices plans the options of all device types, on all cores.
func (j *job) planDevices(ctx context.Context, m *model.Model) (all []*devicePlan, _ error) {
	var list []*devicePlans
	for _, s := range j.devices {
		list = append(list, &devicePlans{device: s})
	}
	plan.ForEachParallel(ctx, list, func(d *devicePlans) { d.err = j.planDevice(ctx, m, d) })

	for _, d := range list {
		if err := cmp.Or(ctx.Err(), d.err); err != nil {
			return nil, err
		}
		if d.lacksServerType {
			j.notes.Add("sizing:no_such_device", d.device.label)
		}
		all = append(all, d.options...)
	}
	return all, nil
}

// planDevice adds the options of every replication factor to d.
func (j *job) planDevice(ctx context.Context, m *model.Model, d *devicePlans) error {
	d.device.inputs = nil
	for _, rf := range j.Requirements.Redundancy.Copies {
		if err := j.planOptions(ctx, m, d, rf); err != nil {
			return fmt.Errorf("plan %s with replication factor %d: %w", d.device.label, rf, err)
		}
	}
	return nil
}

// inputsOn returns the inputs of a device type and a replication factor, for the measured machine and for the catalog.
func (j *job) inputsOn(m *model.Model, device *deviceType, rf int) (measured, listed plan.Input, err error) {
	listed = plan.Input{Requirements: j.requirementsOn(device, rf), Shapes: j.shapes, Now: j.Now}
	if listed.Model, err = m.WithDevice(device.modelName()); err != nil {
		return measured, listed, err
	}
	measured = listed
	return measured, listed, j.restrictToMeasured(measured.CloneRequirements(), device)
}

// describeRig returns the nodes, cores and clients with which throughput and latency were measured.
func (j *job) describeRig() *planfile.Rig {
	t := j.curveTrial(nil)
	clients, initialInFlight, _ := j.trialLoad(&t)

	// The rounds may have added clients.
	inFlight := initialInFlight
	for _, device := range j.devices {
		if device.curve != nil && device.curve.Summary != nil {
			inFlight = max(inFlight, device.curve.Summary.InFlight)
		}
	}
	return &planfile.Rig{
		Nodes: t.nodes, NodeCores: j.nodeCores(t.nodes), NodeCPUs: j.cpus.Nodes,
		GeneratorCPUs: j.cpus.Generator, Clients: clients * inFlight / initialInFlight, InFlight: inFlight,
	}
}

// ratePerNode returns the highest rate of one test node within the latency targets, or nil.
func (t *deviceType) ratePerNode() *result.CurvePoint {
	best := t.curve.Best()
	if best == nil {
		return nil
	}
	p := *best
	p.OpsPerSec /= float64(t.curve.Nodes)
	return &p
}

// requirementsOn returns a copy of the requirements with the records on a device type and with replication factor rf.
// If the requirements put some namespaces on flash, only those namespaces move to the device.
func (j *job) requirementsOn(device *deviceType, rf int) *requirements.Requirements {
	r := j.Requirements.Clone()
	r.Redundancy.Copies = []int{rf}
	if slices.Max(r.Redundancy.Racks) > 1 { // a plan would otherwise try a replica in each zone, which was not measured
		r.MarkStated(requirements.KeyCopies)
	}
	if !j.store.Traits().Storage.Flash {
		return r // the plan warns of namespaces on flash
	}

	someOnFlash := r.OnFlash()
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		movesToDevice := device.onDevice() && (n.Flash || !someOnFlash)
		n.Flash = movesToDevice || needsDevice(r, n)
		r.MarkStated(n.Name + ".storage")
	}
	return r
}

// planOptions adds the plans for the measured machine and for the catalog's best type to d.
func (j *job) planOptions(ctx context.Context, m *model.Model, d *devicePlans, rf int) error {
	device := d.device
	measuredInput, in, err := j.inputsOn(m, device, rf)
	if err != nil {
		return err
	}
	measured, err := j.makePlan(ctx, device, measuredInput)
	if err != nil {
		return err
	}
	d.options = append(d.options, measured)
	if j.lacksDevice(device) {
		measured.plan.RecommendedIndex, measured.plan.Options = nil, nil
		measured.row.PlanOption = planfile.PlanOption{Device: device.label, Type: measured.row.Type, Copies: measured.row.Copies}
		measured.row.Reason = fact.New("rejected:commit_needs_device")
		return nil
	}
	device.inputs = append(device.inputs, measuredInput)

	cheapest, err := j.makePlan(ctx, device, in)
	if err != nil || cheapest.plan.RecommendedIndex == nil {
		return err
	}

	// Do not plan machines with local flash from the measurements of a slow disk, unless that disk is real, and the user
	// named no other.
	isSlow := device.Class == string(class.Network) || device.Class == string(class.HDD)
	if isSlow && !cheapest.hasMeasuredDeviceKind() && (device.isEmulated() || len(j.devices) > 1 && !j.choseDevices) {
		d.lacksServerType = true
		return nil
	}
	if cheapest.row.Type != measured.row.Type {
		d.options = append(d.options, cheapest)
	}
	onSameDevice := in
	onSameDevice.OnlyDevice = analysis.DeviceClassOf(cheapest.plan.Best())
	device.inputs = append(device.inputs, onSameDevice)
	return nil
}

// hasMeasuredDeviceKind reports whether the planned servers have the kind of device that was measured. A cloud's machines
// have local flash or network disks. Other machines are assumed to have the measured device.
func (p *devicePlan) hasMeasuredDeviceKind() bool {
	best, measured := p.plan.Best(), class.Class(p.device.Class)
	switch {
	case best == nil || best.Provider == "" || !best.CPUCostsScaled:
		return true
	case best.Volume != nil:
		return measured == class.Network
	}
	return measured == class.NVMe || measured == class.SSD
}

// lacksDevice reports whether a namespace must commit its writes to a device, but the device type is memory.
func (j *job) lacksDevice(device *deviceType) bool {
	r := j.Requirements
	return !device.onDevice() && slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return needsDevice(r, &n) })
}

// needsDevice reports whether a namespace must commit its writes, but cannot have a log.
func needsDevice(r *requirements.Requirements, n *requirements.Namespace) bool {
	return n.SyncWrite && n.MemoryOnly && !r.IsAssumed(n, requirements.KeyCommitToDevice)
}

// makePlan makes and saves one plan.
func (j *job) makePlan(ctx context.Context, s *deviceType, in plan.Input) (*devicePlan, error) {
	p, err := analysis.MakePlan(ctx, in)
	if err != nil {
		return nil, err
	}
	p.TrimCandidates()

	o := &devicePlan{device: s, plan: p, input: in, row: analysis.NewSizingOption(p, s.curve)}
	o.row.Measured = s.ratePerNode()
	if o.row.Latency == planfile.Confirmed { // a measurement at the planned load is better evidence than a prediction
		p.UnevaluatedTargets = slices.DeleteFunc(p.UnevaluatedTargets, func(u planfile.UnevaluatedTarget) bool { return u.Undecided })
	}
	if err := analysis.SetCapacity(ctx, &o.row, in, p); err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%s-rf%d-%s.json", s.slug(), o.row.Copies, unsafeNamePattern.ReplaceAllString(o.row.Type, "-"))
	o.row.Plan = filepath.Join(plansDir, name)
	return o, p.Write(filepath.Join(j.Dir, o.row.Plan))
}
