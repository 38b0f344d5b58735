package plan

import (
	"cmp"
	"fmt"
	"time"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
)

// Input holds the inputs of a plan.
type Input struct {
	Requirements *requirements.Requirements
	Model        *model.Model          // nil means the default estimates
	Types        []catalog.MachineType // nil means the catalogs that the requirements name
	Shapes       *Shapes               // nil means a new cache
	Store        model.StoreID         // zero means the store of the model, or the default store
	Stores       store.Registry        // nil means registry.All
	Now          time.Time             // the date for surcharges and for the warning about old prices; zero disables both
	// ModelFromPlan reports that Model is the VerificationBasis.Model of a plan, whose ranges already include its
	// known errors.
	ModelFromPlan bool
	// OnlyDevice restricts the search to machines with this class of device. Empty means any.
	OnlyDevice catalog.DeviceClass
	// Extreme fixes the facts that servers lack at the ends of their ranges.
	Extreme catalog.Extreme
	// IsBrief omits the analyses that only --verbose, a report and a plan file show. The answer stays the same.
	IsBrief bool
	relief  Relief // see Relieve
}

// Planner holds the resolved inputs of one plan. Its methods may be called concurrently, for
// different candidates.
type Planner struct {
	*Inputs
	Samples      *Samples
	MedianDemand Demand          // the demand with every input at its median
	Shapes       topology.Shapes // the shapes of the store's topology
	shapeCache   *Shapes         // the shapes of all topologies

	CatalogTypes   []catalog.MachineType       // all machine types of the catalogs, with the rates of the model's device profile
	Types          []catalog.MachineType       // the types that the requirements select
	CurrentCluster requirements.CurrentCluster // today's cluster, with its price
	// CurrentType is the machine type of today's cluster, or nil if that is unknown.
	CurrentType       *catalog.MachineType
	Provider          string // the only provider that Types has; empty if it is not restricted
	Now               time.Time
	IsBrief           bool                  // see Input
	relief            Relief                // see Input.Relieve
	otherHostingTypes []catalog.MachineType // see ForOtherHosting
	tieredTypes       []catalog.MachineType // see ForDataTiering
	keptNodes         int                   // see WithoutShrinking
	// neverFailedSamples marks the samples in which no candidate has failed yet. The slice has no lock, so only
	// evaluateUntilWinner, which evaluates one candidate at a time, sets it.
	neverFailedSamples []bool
	// CurrentProvider and CurrentService are the cloud and the managed service of today's cluster, or empty. If the
	// catalogs lack today's type, both are inferred from the type's name. The service may then be missing from the
	// catalogs too.
	CurrentProvider, CurrentService string
	// CurrentStore is the store of today's cluster, or nil if that is unknown.
	CurrentStore store.Store
	// EvictedShare is the share of the stated records that do not fit into today's cache, and that Req omits.
	EvictedShare float64
	// StatedDataFactor is the data-peak-factor that Req has taken from today's stated memory use, or zero.
	StatedDataFactor float64
	// MeasuredCPUFactor is the current cluster's measured CPU time outside commands, as a multiple of the model's
	// prediction. It is zero unless the two are comparable and the measurement is clearly higher. If Model has
	// default CPU costs, they have been raised by this factor.
	MeasuredCPUFactor float64
	cpuRatio          float64 // the raw ratio behind MeasuredCPUFactor, without threshold or cap; zero if not comparable

	unscaledModel *model.Model // Model before today's stated CPU use replaced its costs, or nil

	keepsUnknownCapacity bool // see KeepingUnknownCapacity
}

// CloneRequirements gives the input its own copy of the requirements, and returns it for changes.
func (input *Input) CloneRequirements() *requirements.Requirements {
	input.Requirements = input.Requirements.Clone()
	return input.Requirements
}

// New validates the input and returns its planner. It does not search.
func New(input Input) (*Planner, error) {
	r := input.Requirements
	if err := r.Validate(); err != nil {
		return nil, err
	}

	listed, err := r.ServerTypes(input.Types)
	if err != nil {
		return nil, err
	}
	s, costModel, err := ChooseStore(&input)
	if err != nil {
		return nil, err
	}

	r = store.AdaptRequirements(s, r)
	r.SizeForHitRatio()
	r.Application.Protocol = input.clientProtocol(r, s)
	costModel = withCatalogHostName(costModel, listed)
	offered := withDeviceProfile(listed, costModel)
	for i := range offered {
		offered[i].AssumeMissingFacts(input.Extreme)
	}
	catalog.AssignWitnesses(offered)

	if name := r.License.Store; name != "" {
		if _, err := input.Open(model.StoreID{Name: name}); err != nil {
			return nil, fmt.Errorf("license.store: %w", err)
		}
	}
	r.License = r.License.For(s.ID().Name)

	// The model of a stored plan already includes this error, and must not be widened twice.
	if !input.ModelFromPlan {
		costModel = withRebuildError(costModel)
	}
	costModel.Host.Speed = hostSpeed(costModel, listed, s)
	if input.ModelFromPlan { // Planner.VerificationBasis has folded the speed into this factor
		costModel.CPUScalingError = costModel.CPUScalingError.Times(1 / cmp.Or(costModel.Host.Speed.VCPU, 1))
	}

	input.ShareShapes()
	pl := &Planner{Inputs: NewInputs(r, s, costModel), shapeCache: input.Shapes, CatalogTypes: offered,
		CurrentCluster: r.CurrentCluster, Now: input.Now, IsBrief: input.IsBrief, relief: input.relief}
	if err := pl.resolveCurrentType(input.Extreme); err != nil {
		return nil, err
	}
	if err := pl.selectTypes(); err != nil {
		return nil, err
	}
	if input.OnlyDevice != "" {
		pl = pl.WithTypes(func(t *catalog.MachineType) bool { return t.DeviceClass() == input.OnlyDevice })
	}
	if r.CurrentCluster.Store.Name != "" {
		if pl.CurrentStore, err = input.Open(r.CurrentCluster.Store); err != nil {
			return nil, fmt.Errorf("today.store: %w", err)
		}
	}

	pl.Shapes = pl.shapeCache.For(s)

	// Today's cluster can change the model and the requirements, so the samples are drawn after these steps.
	pl.CurrentCluster.Copies = cmp.Or(pl.CurrentCluster.Copies, pl.impliedCopies())
	pl.applyStatedUse()
	pl.relaxDefaultMargins(input.Requirements)
	pl.sizeForStatedMemory()
	pl.chooseEvictionPolicy()
	pl.Req.ApplyDefaultModes(s.Traits().SafeByDefault) // eviction implies the weaker modes
	pl.allowReplicaInEachZone()
	pl.latency = newLatencyModel(pl.Req, pl.Model)

	pl.Samples = pl.monteCarloSamples()
	pl.MedianDemand = pl.baseDemand()
	return pl, nil
}

// clientProtocol returns the protocol with which today's clients would use the store s.
func (input *Input) clientProtocol(r *requirements.Requirements, s store.Store) string {
	const maxUnshardedServers = 3 // a primary and two replicas
	today := &r.CurrentCluster
	id := today.Store
	if today.OtherStore() != nil {
		id.Name = "redis"
	}
	from, err := input.Open(id)
	if id.Name == "" || err != nil { // New reports the error
		return r.Application.Protocol
	}

	isSharded := today.Shards > 1 || today.Shards == 0 && today.Servers > max(today.Copies, maxUnshardedServers)
	return store.GatewayProtocol(r, from, s, isSharded && !today.IndependentShards)
}

// Variant returns a planner for changed requirements. It uses the same Monte Carlo samples, except
// that the inputs named in known are at their medians. change may be nil.
func (pl *Planner) Variant(change func(*requirements.Requirements), known ...string) *Planner {
	r := pl.Req.Clone()
	if change != nil {
		change(r)
	}
	variant := *pl
	variant.Inputs = NewInputs(r, pl.Store, pl.Model)
	variant.Samples = variant.monteCarloSamples(known...)
	variant.MedianDemand = variant.baseDemand()
	return &variant
}

// withRebuildError returns a copy of the model whose rebuild rates include their known error. The model's other errors
// are sampled as separate inputs; see modelErrors.
func withRebuildError(m *model.Model) *model.Model {
	c := *m
	for _, t := range []*model.Estimate{&c.MigrateBytesPerSec, &c.MigrateRecordsPerSec} {
		*t = t.Widen(m.Errors.Rebuild)
	}
	return &c
}

// CheckInput returns the error that New would return.
func CheckInput(input Input) error {
	_, err := New(input)
	return err
}
