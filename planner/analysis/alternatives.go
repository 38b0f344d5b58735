package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// An assumption is something that a recommendation takes for granted, and that only the user can confirm. The plan is made
// again without each assumption, and one rule says what becomes of the result:
//
//   - If it costs about half as much or less, it is a row of the table of options, and the answer names its flags.
//   - Otherwise it is a row if the assumption's isListed says so.
//
// A guess about the application is the exception, because the other value is no choice: it becomes a SensitiveDefault.
type assumption struct {
	key  string                    // the key of the requirements that holds the assumption
	lift func(*decision) []variant // returns the inputs without the assumption; none if it does not apply
	kind planfile.OptionKind       // empty if the result is never a row
	loss planfile.Change           // what the user accepts with the option, if MarkChanges cannot tell
	// isListed reports whether an option that does not halve the bill is worth a row. Nil means never.
	isListed func(d *decision, o *planfile.PlanOption) bool
	isGuess  bool
}

// productAssumptions lead to another kind of device, store or service.
var productAssumptions = []assumption{
	{key: planfile.KeyStorage, lift: otherStorage, kind: planfile.OptionPlanned, isListed: always},
	{key: planfile.KeyStore, lift: otherStores, kind: planfile.OptionPlanned, isListed: isRival},
	{key: planfile.KeyTypes, lift: otherService, kind: planfile.OptionHosting, isListed: isNotableService},
}

// workloadAssumptions are about the application, and about what its owner accepts.
var workloadAssumptions = []assumption{
	{key: "horizon-months", lift: longerHorizon, kind: planfile.OptionGrowth, isListed: always},
	{key: planfile.KeyCompression, lift: switchedCompression, kind: planfile.OptionPlanned, isListed: isNotableCompression},
	{key: requirements.KeyFailNodes, lift: noFailover, kind: planfile.OptionLikeForLike, isListed: isLikeToday},
	{key: planfile.KeyFullCache, lift: fullCache, kind: planfile.OptionAssumption, loss: planfile.OtherRequirements},
	{key: requirements.KeyReadFrom, lift: zoneLocalReads, kind: planfile.OptionAssumption, loss: planfile.OtherRequirements},
	{key: requirements.KeyCopies, lift: replicaInEachZone, kind: planfile.OptionAssumption, loss: planfile.OtherRequirements, isListed: savesMoney},
	{key: requirements.KeyShardSize, lift: largerShards, kind: planfile.OptionAssumption, loss: planfile.OtherRequirements,
		isListed: isClearlyCheaper},
	{key: planfile.KeyPrice, lift: reservation},

	{key: requirements.KeyWitness, lift: witness, kind: planfile.OptionWitness, loss: planfile.NoSpareServer, isListed: savesMoney},
	{key: planfile.KeyMode, lift: apMode, kind: planfile.OptionWeakerMode, loss: planfile.WeakerGuarantee, isListed: savesMoney},
	{key: requirements.KeyCommitToDevice, lift: bufferedWrites, kind: planfile.OptionBuffered, loss: planfile.WeakerGuarantee,
		isListed: savesMoney},
	{key: planfile.KeyMemoryOnly, lift: memoryOnly, kind: planfile.OptionMemoryOnly, loss: planfile.WeakerGuarantee, isListed: savesMoney},

	{key: "value-size", lift: otherValueSizes, isGuess: true},
	{key: "key-bytes", lift: longerKeys, isGuess: true},
	{key: "peak-factor", lift: higherPeak, isGuess: true},
	{key: "pipeline", lift: deeperPipelines, isGuess: true},
}

// A decision is an input with its recommendation.
type decision struct {
	input plan.Input
	best  *rankedOption
	today *todayOption // nil unless a store of the planned family runs
}

// unchanged returns the input as the start of a variant.
func (d *decision) unchanged() variant { return variant{Input: d.input} }

// alternatives is what becomes of the plans without each assumption.
type alternatives struct {
	rows     []planfile.PlanOption
	defaults []planfile.SensitiveDefault
	saving   *planfile.PlanOption
}

// Alternatives plans the input without each assumption about the workload. It adds the assumed inputs and facts on which the
// recommendation depends to p, and returns the results that are worth a row.
func Alternatives(ctx context.Context, input plan.Input, p *planfile.Plan) []planfile.PlanOption {
	input.ShareShapes()
	rank := rankOptions(ctx, input)
	if rank.best().RuledOut {
		return nil
	}

	d := &decision{input: input, best: rank.best(), today: rank.today}
	found := d.lift(ctx, workloadAssumptions)
	found.addTo(ctx, d, p)
	return found.rows
}

// lift plans without each of the assumptions.
func (d *decision) lift(ctx context.Context, assumptions []assumption) (found alternatives) {
	var groups []*group
	var lifted []*assumption // for each group
	for i := range assumptions {
		a := &assumptions[i]
		for _, v := range a.lift(d) {
			groups = append(groups, &group{variants: []variant{v}, omitsEvidence: true})
			lifted = append(lifted, a)
		}
	}
	if evaluate(ctx, groups...) != nil {
		return found
	}

	for i, g := range groups {
		if lifted[i].isGuess {
			found.addGuess(d, lifted[i].key, g)
		} else if !g.best().RuledOut {
			found.addChoice(d, lifted[i], g)
		}
	}
	return found
}

// addTo adds everything to p except the rows, which belong into its table of options.
func (found *alternatives) addTo(ctx context.Context, d *decision, p *planfile.Plan) {
	p.SensitiveDefaults, p.Saving = found.defaults, found.saving
	p.MissingFacts = append(p.MissingFacts, missingFacts(ctx, d.input, &d.best.PlanOption)...)
}

// addChoice records the winner of g, which is planned without the assumption a.
func (found *alternatives) addChoice(d *decision, a *assumption, g *group) {
	o, best := g.row(a.kind), &d.best.PlanOption
	o.Lifts, o.HalvesBill = a.key, a.kind != "" && d.mayHalveBill(g.best())

	switch {
	case a.loss != "":
		o.Obstacle.Change = a.loss
	case a.kind == planfile.OptionLikeForLike: // the table shows it, but the answer never advises it
		o.SetOutcome(planfile.BelowMargin, fact.New("gap:single_failure"))
		o.LacksReplica, o.HalvesBill = true, false
	case o.Storage != planfile.InMemory && best.Storage == planfile.InMemory: // another store or service saves by that
		o.Lifts = planfile.KeyStorage
	}
	o.DeviceFill = d.lowerDeviceFill(g.best())
	if g.variants[0].namesType {
		o.Flags = slices.Concat(o.Flags, []string{"--set", selectType(o)})
	}
	if o.HalvesBill || a.isListed != nil && a.isListed(d, o) {
		g.best().addEvidence()
		o.Bottleneck, o.CPUBound, o.PFeasible = g.best().Bottleneck, g.best().CPUBound, g.best().PFeasible
		found.rows = append(found.rows, *o)
	}

	keepsGuarantees := a.key == requirements.KeyReadFrom || a.key == planfile.KeyPrice
	if keepsGuarantees && best.IsUndercutBy(o) && (found.saving == nil || planfile.CompareOptions(*o, *found.saving) < 0) {
		found.saving = o
	}
}

// minDecisiveCostChange is the relative change of the bill above which a guess is reported as decisive.
const minDecisiveCostChange = 0.2

// addGuess records the winner of g, which has another value for a guessed key, if it differs noticeably from the
// recommendation. A further value of the same key must halve the bill.
func (found *alternatives) addGuess(d *decision, key string, g *group) {
	o, best := g.best(), d.best
	differs := o.Type != best.Type || math.Abs(float64(o.Servers)/float64(best.Servers)-1) > minDecisiveCostChange
	if best.USDPerMonth != nil {
		differs = math.Abs(planfile.OrInf(o.USDPerMonth) / *best.USDPerMonth - 1) > minDecisiveCostChange
	}
	isFirst := !slices.ContainsFunc(found.defaults, func(s planfile.SensitiveDefault) bool { return s.Key == key })
	if differs && isFirst || d.mayHalveBill(o) {
		guess := planfile.SensitiveDefault{Key: key, Bytes: g.variants[0].assumedBytes, PlanOption: o.brief(d.input.Requirements)}
		guess.Flags = g.flags
		found.defaults = append(found.defaults, guess)
	}
}

const (
	// halfShare is the largest share of a bill that counts as half of it. Servers come in whole numbers.
	halfShare = 0.6
	// minFlashBytes is the data from which SSDs usually cost far less than the memory that they spare.
	minFlashBytes = 100e9
)

// mayHalveBill reports whether o costs about half as much as the recommendation, or less. Servers without a price are
// compared by their memory, which is most of their cost.
func (d *decision) mayHalveBill(o *rankedOption) bool {
	best := d.best
	data, _ := d.input.Requirements.DataSizeAndRate()
	switch {
	case o.RuledOut:
		return false
	case o.Service != best.Service && data < minFlashBytes: // the saving is the fee of the service, which has its own row
		return false
	case o.USDPerMonth != nil:
		return best.USDPerMonth != nil && *o.USDPerMonth <= halfShare**best.USDPerMonth
	case best.Kind == planfile.OptionCurrent: // the user has these servers already
		return false
	}

	buysMemory := best.Action.Parts.RAMBytes > 0 || best.Bottleneck == planfile.Memory.Key()
	usesSSDsInstead := buysMemory && data >= minFlashBytes && o.Storage != best.Storage
	return usesSSDsInstead || best.USDPerMonth == nil && memoryOf(o) <= halfShare*memoryOf(best)
}

func memoryOf(o *rankedOption) float64 { return float64(o.Servers) * o.candidate.MachineType.RAMBytes }

func always(*decision, *planfile.PlanOption) bool { return true }

func savesMoney(d *decision, o *planfile.PlanOption) bool {
	return planfile.BillDifference(&d.best.PlanOption, o) > 0 // the difference of unknown bills is NaN
}

func isClearlyCheaper(d *decision, o *planfile.PlanOption) bool { return d.best.IsUndercutBy(o) }

func allNamespaces(*requirements.Namespace) bool { return true }

// onlyIf returns v as a list of one variant if the condition holds.
func onlyIf(applies bool, v variant) []variant {
	if !applies {
		return nil
	}
	return []variant{v}
}

// longerHorizon plans for planfile.GrowthMonths, if the requirements state growth but no horizon.
func longerHorizon(d *decision) []variant {
	r := d.input.Requirements
	return onlyIf(r.Grows() && r.HorizonMonths == 0, d.unchanged().withSetting(fmt.Sprint("horizon-months=", planfile.GrowthMonths)))
}

func switchedCompression(d *decision) []variant {
	v := d.unchanged().withCompression(!d.best.Compressed, func(n *requirements.Namespace) bool {
		return n.Compressible() || n.Compression == requirements.DictionaryCompression
	})
	return onlyIf(store.HasDictionary(d.best.planner.Store) && len(v.flags) > 0, v)
}

func isNotableCompression(d *decision, o *planfile.PlanOption) bool {
	return d.best.Compressed || savesMoney(d, o)
}

// noFailover plans without failover, but only if today's cluster has none, although it could have replicas.
func noFailover(d *decision) []variant {
	lacksFailover := d.today != nil && d.today.Copies == 1 && (d.today.Nodes == 1 || store.Replicates(d.best.planner.Store))
	isOpen := d.input.Requirements.IsAssumed(nil, requirements.KeyFailNodes)
	return onlyIf(lacksFailover && isOpen, d.unchanged().withSetting("redundancy.fail-servers=0"))
}

// isLikeToday reports whether o has no replicas, and is another cluster than today's that saves money.
func isLikeToday(d *decision, o *planfile.PlanOption) bool {
	return o.Copies == 1 && (o.Type != d.today.Type || o.Servers != d.today.Servers) && savesMoney(d, o)
}

// fullCache lets servers fill their memory and evict.
func fullCache(d *decision) []variant {
	pl := d.best.planner
	mayEvict := pl.Store.Traits().Storage.Eviction && !store.ForbidsEviction(pl.Store, d.input.Requirements)
	isOpen := !pl.Req.Cache.Full && pl.Req.IsAssumed(nil, planfile.KeyFullCache) && !pl.Req.OnFlash()
	return onlyIf(mayEvict && isOpen, d.unchanged().withSetting(planfile.KeyFullCache+"=true"))
}

// largerShards lifts the default limit on the size of a shard, if that limit sets the number of servers.
func largerShards(d *decision) []variant {
	setsCount := d.best.Bottleneck == planfile.ShardSize.Key() && d.input.Requirements.IsAssumed(nil, requirements.KeyShardSize)
	return onlyIf(setsCount, d.unchanged().withSetting(requirements.KeyShardSize+"=0"))
}

func zoneLocalReads(d *decision) []variant {
	paysForClients := cmp.Or(d.best.Cost, &planfile.Bill{}).Clients > 0
	return onlyIf(paysForClients && !d.best.planner.MedianDemand.ZoneReads, d.unchanged().withSetting(requirements.KeyReadFrom+"=zone"))
}

// replicaInEachZone raises a stated replication factor, so that every read finds a replica in its zone.
func replicaInEachZone(d *decision) []variant {
	mayPay := d.best.planner.MedianDemand.ZoneReads && d.best.Copies < d.best.Racks && cmp.Or(d.best.Cost, &planfile.Bill{}).Clients > 0
	return onlyIf(mayPay, d.unchanged().withSetting(fmt.Sprint(requirements.KeyCopies, "=", d.best.Racks)))
}

// reservation prices the recommended type for one year, unless that ties the user to servers that may be too small.
func reservation(d *decision) []variant {
	pl, t := d.best.planner, d.best.candidate.MachineType
	paysListPrice := pl.Req.Price == catalog.OnDemand && pl.Req.CurrentCluster.USDPerHour == 0 && d.best.USDPerMonth != nil
	hasDiscount := t.BilledPriceType(catalog.Reserved1Yr) == catalog.Reserved1Yr && !t.StalePrice(catalog.Reserved1Yr, pl.Now)

	v := d.unchanged().withSetting(planfile.KeyPrice + "=" + string(catalog.Reserved1Yr))
	v.Requirements.Types = []string{d.best.Type}
	return onlyIf(paysListPrice && hasDiscount && !pl.IsBrief, v)
}

// witness replaces the spare server of the smallest strongly consistent cluster with a witness.
func witness(d *decision) []variant {
	required := &d.input.Requirements.Redundancy
	isOpen := d.best.Guarantee == planfile.StronglyConsistent && required.Witness == "" && d.best.Witnesses == 0
	return onlyIf(isOpen && d.best.Nodes == 2*required.FailNodes+1,
		d.unchanged().withSetting(requirements.KeyWitness+"="+requirements.AlwaysWitness))
}

func apMode(d *decision) []variant {
	return onlyIf(d.best.Guarantee == planfile.StronglyConsistent, d.unchanged().withSetting(planfile.KeyMode+"=ap"))
}

func bufferedWrites(d *decision) []variant {
	return onlyIf(d.best.planner.Req.CommitsToDevice(), d.unchanged().withEach(requirements.KeyCommitToDevice+"=false", allNamespaces))
}

func memoryOnly(d *decision) []variant {
	inMemory := func(n *requirements.Namespace) bool { return !n.Flash }
	return onlyIf(d.best.planner.Req.HasLog(), d.unchanged().withEach(planfile.KeyMemoryOnly+"=true", inMemory))
}

// The following guesses are not varied if they cannot matter, or if one of Plan.Unknowns covers their effect. Without a
// price, only the size of the values is varied, because the other defaults are neutral.

func otherValueSizes(d *decision) []variant {
	r := d.input.Requirements
	mayMatter := r.KnowsRates() || r.KnowsData() && r.UsedMemory == 0
	return slices.Concat(d.guess(mayMatter, "value-size", "200B"), d.guess(mayMatter, "value-size", "4KiB"))
}

func longerKeys(d *decision) []variant {
	hasRecordCount := d.input.Requirements.KnowsData() && !d.hasDataSize() // a stated data size includes the keys
	return d.guess(d.best.USDPerMonth != nil && hasRecordCount && d.best.planner.Store.Traits().Storage.StoredKeys, "key-bytes", "100")
}

func higherPeak(d *decision) []variant {
	_, rate := d.input.Requirements.DataSizeAndRate()
	return d.guess(d.best.USDPerMonth != nil && rate > 0, "peak-factor", "2")
}

func deeperPipelines(d *decision) []variant {
	_, rate := d.input.Requirements.DataSizeAndRate()
	isCPUStated := d.input.Requirements.CurrentCluster.CPUUsed > 0 // it includes the effect of pipelining
	return d.guess(d.best.USDPerMonth != nil && rate > 0 && !isCPUStated, "pipeline", "10")
}

// hasDataSize reports whether the number of records is derived from a stated amount of data.
func (d *decision) hasDataSize() bool {
	r := d.input.Requirements
	return r.KnowsData() && r.IsAssumed(&r.Namespaces[0], "records") && r.Namespaces[0].InsertRate.P90 == 0
}

// guessFlags holds the flags that state a guessed key, if there are others than --set.
var guessFlags = map[string]string{"value-size": "--value-size", "peak-factor": "--peak"}

// guess returns the input with another value for a key, as a list of one variant. The list is empty if the key is known.
func (d *decision) guess(mayMatter bool, key, value string) []variant {
	r := d.input.Requirements
	isAssumed := func(n *requirements.Namespace) bool { return r.IsAssumed(n, key) && r.IsAssumed(nil, key) }
	first := slices.IndexFunc(r.Namespaces, func(n requirements.Namespace) bool { return isAssumed(&n) })
	if first < 0 || !mayMatter {
		return nil
	}

	v := d.unchanged().withEach(key+"="+value, isAssumed)
	v.assumedBytes = map[string]float64{"value-size": r.Namespaces[first].ValueBytes.P50, "key-bytes": requirements.DefaultKeyBytes}[key]
	if flag := guessFlags[key]; flag != "" && len(r.Namespaces) == 1 {
		v.flags = []string{flag, value}
	}

	// The stated amount of data stays the same, so the number of records changes.
	if data, _ := r.DataSizeAndRate(); r.UsedMemory == 0 && d.hasDataSize() {
		v.invalid = v.invalid || v.Requirements.SetDataSize(data) != nil
	}
	return onlyIf(!v.invalid && plan.FitUtilization(v.Requirements) == nil, v)
}
