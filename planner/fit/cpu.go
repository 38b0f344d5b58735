package fit

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/mat"

	"headroom/planner/model"
	"headroom/workloads/numeric"
)

// The terms of the regression. The CPU time of all nodes together is linear in their work.
const (
	readTerm = iota
	writeTerm
	replicaTerm
	perKiBTerm
	replicaKiBTerm
	batchTerm
	replicaBatchTerm
	wakeTerm
	replicaWakeTerm
	deviceReadTerm
	deviceWriteTerm
	deviceWakeTerm
	strongReadTerm // the confirmation of a strongly consistent read
	syncTerm       // a group commit
	switchTerm     // a context switch between nodes that share a core
	idleTerm       // the CPU time of an idle node per second
	numTerms
)

// termFields are the model's names of the terms that all storage types share, in the order of
// Model.CPUCosts.
var termFields = []string{"read_cpu_us", "write_cpu_us", "replica_cpu_us", "per_kib_cpu_us", "replica_per_kib_cpu_us",
	"batch_cpu_us", "replica_batch_cpu_us", "wake_cpu_us", "replica_wake_cpu_us"}

const (
	// defaultRelativeNoise is the relative error of one run's CPU time, until there are enough runs to estimate it.
	// minRelativeNoise is a lower bound on the estimate, because a few runs can fit closely by chance.
	defaultRelativeNoise = 0.08
	minRelativeNoise     = 0.02
	// maxPosteriorWidthRatio is the threshold at which a term counts as measured: runs with minRelativeNoise must narrow the
	// term's prior to this share of its width. Terms that occur only in a fixed ratio are not narrowed that much.
	maxPosteriorWidthRatio = 0.25
	// minShareOfPrior is the lowest value of a fitted cost, as a share of its prior's p10. It keeps costs above zero.
	minShareOfPrior = 0.1

	// minUsedCoresPerNode is the CPU use per node below which idle work and the status requests of the
	// run itself outweigh the requests.
	minUsedCoresPerNode = 0.02
	// maxSchedulingLagMS is the scheduling lag above which a run is left out of the CPU fit.
	maxSchedulingLagMS = 10
	// minCPUBoundRate is the rate per node below which a device, not the CPU, limits a closed loop.
	minCPUBoundRate = 2500
)

// priorModel returns the costs from which the fit starts, for the store of the runs.
func priorModel(runs []*observation) *model.Model {
	if len(runs) == 0 {
		return model.Priors()
	}
	return cmp.Or(runs[0].store.Priors(), runs[0].store.Defaults())
}

// slowness returns the factor on the priors, which are for a core of speed 1. Without it, they would pull the costs of a slow
// machine down, and a plan would depend on the machine that it was measured on.
func slowness(runs []*observation) float64 {
	if len(runs) == 0 {
		return 1
	}
	return 1 / cmp.Or(runs[0].hostSpeed, 1)
}

// cpuPriors returns the priors of all terms, in microseconds.
func cpuPriors(runs []*observation) [numTerms]model.Estimate {
	p := priorModel(runs)
	priors := [numTerms]model.Estimate{
		deviceReadTerm:  {P10: 2, P50: 12, P90: 50},
		deviceWriteTerm: {P10: 0.5, P50: 3, P90: 30},
		deviceWakeTerm:  {P10: 5, P50: 30, P90: 100},
		strongReadTerm:  model.Estimate{P10: 0.3, P50: 2, P90: 10}.Times(model.DefaultStrongReadCPU),
		syncTerm:        model.Estimate{P10: 0.3, P50: 1, P90: 4}.Times(model.DefaultSyncCPU),
		switchTerm:      {P10: 5, P50: 20, P90: 60},
		idleTerm:        model.Exact(p.IdleCPU).Widen(0.5),
	}
	for i, cost := range p.CPUCosts() {
		priors[i] = *cost
	}

	// The idle cost stays near its default unless the runs can tell it from the cost of wake-ups.
	lightOnOneNode := Probe{Nodes: 1, Style: LightLoad}
	if slices.ContainsFunc(runs, lightOnOneNode.matchesRun) && slices.ContainsFunc(runs, idleProbe.matchesRun) {
		priors[idleTerm] = model.Exact(p.IdleCPU).Widen(3)
	}
	for i := range priors {
		priors[i] = priors[i].Times(slowness(runs))
	}
	return priors
}

// priorStdDev returns the standard deviation of the normal distribution that has the P10 and the P90 of p.
func priorStdDev(p model.Estimate) float64 { return (p.P90 - p.P10) / (2 * model.NormalQuantile90) }

// workPerTerm returns the work of a run's nodes per second, by term.
func (o *observation) workPerTerm() [numTerms]float64 {
	replicas, kib := o.writeRate*float64(o.copies-1), o.valueBytes/1024
	work := [numTerms]float64{
		readTerm:       o.readRate,
		writeTerm:      o.writeRate,
		replicaTerm:    replicas,
		perKiBTerm:     (o.readRate + o.writeRate + replicas) * kib,
		replicaKiBTerm: replicas * kib,
		syncTerm:       o.syncRate,
		idleTerm:       float64(o.nodes),
	}
	if o.isStrong && o.nodes > 1 {
		work[strongReadTerm] = o.readRate
	}
	if o.device != nil {
		work[deviceReadTerm], work[deviceWriteTerm] = o.readRate*min(o.readsPerGet, 1), o.writeRate+replicas
	}

	primaries := float64(o.numPrimaries())
	threads := max(o.nodeCores, 1)
	tester := o.store.Topology()
	traffic := model.Traffic{
		Clients:     o.clients,
		Reads:       o.readRate / primaries,
		Writes:      o.writeRate / primaries,
		DeviceReads: work[deviceReadTerm] / primaries,
		Replicas:    float64(o.copies - 1),
		Peers:       float64(o.replicationGroup().Nodes - 1),
		Threads:     tester.ProcessCores(threads),
		WritesWait:  o.writesWait,
	}
	batches := traffic.BatchRates()

	// This is model.BusyCores solved for the costs: a batch causes a wake-up only if its core is idle.
	use := o.usedCores / float64(o.nodes) / threads
	if share := o.coreShare; share > 0 { // see model.SharedBusyCores
		use /= share
		work[switchTerm] = primaries * batches.Turns * min(use, 1) * (1 - share)
	}
	idle, primaryIdle := max(1-use, 0), max(1-tester.PrimaryUtilization(use, o.busiestNodeCores), 0)
	work[batchTerm], work[replicaBatchTerm] = primaries*batches.Client, primaries*batches.Replica
	work[wakeTerm], work[replicaWakeTerm] = primaries*batches.Wakes*primaryIdle, primaries*batches.ReplicaWakes*idle
	work[deviceWakeTerm] = primaries * batches.DeviceWakes * idle
	return work
}

// useMean replaces the rates and the CPU use of a run with the mean of its repetitions; see Config.Means.
func (o *observation) useMean(means map[string]Mean) {
	mean := means[o.dir]
	cores := mean.OpsPerSec * mean.CPUUS / 1e6
	if !(cores > 0 && o.usedCores > 0) {
		o.isSpeedUnknown = len(means) > 0
		return
	}

	scale := mean.OpsPerSec / o.clientRate
	o.readRate *= scale
	o.writeRate *= scale
	o.compressionCores *= scale
	o.syncRate *= scale
	o.clientRate = mean.OpsPerSec

	o.busiestNodeCores *= cores / o.usedCores
	o.usedCores = cores

	// The model of a shared core assumes that all nodes do the same work, which a primary and its replica do not.
	if mean.Cores < o.nodes && o.numPrimaries() == o.nodes {
		o.coreShare = float64(mean.Cores) / float64(o.nodes)
	}
}

// selectCPURuns returns the runs that are suitable for fitting the CPU costs. It omits runs on emulated devices,
// because their CPU time includes the emulator's, and runs whose requests were sent in bursts.
func selectCPURuns(seen []*observation) []*observation {
	return slices.DeleteFunc(slices.Clone(seen), func(o *observation) bool {
		rate := o.clientRate / float64(o.nodes)
		if o.isSaturated && o.sharedHost { // the nodes may share one core and one device
			rate = o.clientRate
		}
		byDevice := o.device != nil && (o.device.Profile != "" || o.isSaturated && rate < minCPUBoundRate)
		isLoaded := o.usedCores/float64(o.nodes) >= minUsedCoresPerNode
		return !isLoaded || o.schedulingLagMS > maxSchedulingLagMS || byDevice || o.isSpeedUnknown
	})
}

// regression is a linear model with normal priors, solved in closed form (Bishop, Pattern
// Recognition and Machine Learning, §3.3).
type regression struct {
	mean   [numTerms]float64 // microseconds of CPU time for each unit of a term's work
	stdDev [numTerms]float64
}

// predict returns the cores that a run's nodes use together.
func (r *regression) predict(o *observation) float64 {
	sum := 0.0
	for i, v := range o.workPerTerm() {
		sum += v * r.mean[i]
	}
	return sum/1e6 + o.compressionCores
}

// regress fits the CPU costs to the given runs, whose errors have the standard deviations stdDevOf, in cores. The positive
// definite priors guarantee a solution.
func regress(runs []*observation, priors [numTerms]model.Estimate, stdDevOf func(*observation) float64) *regression {
	// The unknowns are standardized: each is the distance from its prior's median, in standard deviations. That keeps
	// the matrix well conditioned, and leaves a cost unchanged if its prior is a single value.
	// Their posterior mean solves precision * mean = evidence. The priors contribute the identity matrix.
	precision := mat.NewSymDense(numTerms, nil)
	evidence := mat.NewVecDense(numTerms, nil)
	for i := range priors {
		precision.SetSym(i, i, 1)
	}
	for _, o := range runs {
		work := o.workPerTerm()
		sd := stdDevOf(o)
		unexplained := o.usedCores - o.compressionCores
		for i := range work {
			unexplained -= work[i] * priors[i].P50 / 1e6
			work[i] *= priorStdDev(priors[i]) / (sd * 1e6)
		}
		precision.SymRankOne(precision, 1, mat.NewVecDense(numTerms, work[:]))
		evidence.AddScaledVec(evidence, unexplained/sd, mat.NewVecDense(numTerms, work[:]))
	}

	var cholesky mat.Cholesky
	var mean mat.VecDense
	var cov mat.SymDense
	posterior := &regression{}
	solved := cholesky.Factorize(precision) && cholesky.SolveVecTo(&mean, evidence) == nil && cholesky.InverseTo(&cov) == nil
	for i, p := range priors {
		posterior.mean[i], posterior.stdDev[i] = p.P50, priorStdDev(p)
		if solved { // otherwise the numbers overflowed, and no term is identified
			posterior.mean[i], posterior.stdDev[i] = p.P50+mean.AtVec(i)*priorStdDev(p), math.Sqrt(cov.At(i, i))*priorStdDev(p)
		}
	}
	return posterior
}

// relativeErrorStdDev returns a function that gives a run's standard deviation in cores: noise times the run's CPU use.
func relativeErrorStdDev(noise float64) func(*observation) float64 {
	return func(o *observation) float64 { return noise * o.usedCores }
}

// regressRobust is a robust version of regress, by iteratively reweighted least squares with Huber's weights. Errors
// are relative to the prediction, because errors relative to the measurement favor low costs.
func regressRobust(runs []*observation, noise float64) *regression {
	const rounds, outlier = 4, 1.5 // a run loses weight beyond outlier standard deviations
	g := regressNonNegative(runs, relativeErrorStdDev(noise))
	for range rounds {
		last := g
		g = regressNonNegative(runs, func(o *observation) float64 {
			predicted := max(last.predict(o), o.usedCores/maxErrorFactor)
			sd := noise * predicted * (1 + o.schedulingLagMS) // a run whose requests were sent late counts less
			return sd * math.Sqrt(max(math.Abs(predicted-o.usedCores)/(outlier*sd), 1))
		})
	}
	return g
}

// regressNonNegative is like regress, but keeps all costs positive. It fixes a term that falls below its minimum at
// that minimum, and solves again.
func regressNonNegative(runs []*observation, sd func(*observation) float64) *regression {
	priors := cpuPriors(runs)
	g := regress(runs, priors, sd)
	for range numTerms {
		// The 0.99 keeps a term that is already fixed at its minimum from being chosen again.
		worst, lowest := -1, 0.99*minShareOfPrior
		for i, p := range cpuPriors(runs) {
			if share := g.mean[i] / p.P10; share < lowest {
				worst, lowest = i, share
			}
		}
		if worst < 0 {
			break
		}
		priors[worst] = model.Exact(minShareOfPrior * cpuPriors(runs)[worst].P10).Widen(1e-3) // a narrow prior fixes the term
		g = regress(runs, priors, sd)
	}
	return g
}

// batchTerms are the costs per batch. Separating them from the other terms requires runs with different
// clients and loads.
var batchTerms = []int{batchTerm, replicaBatchTerm, wakeTerm, replicaWakeTerm, deviceWakeTerm, switchTerm, strongReadTerm, syncTerm}

// identifiedTerms reports for each term whether the runs determine it. That depends on how their mixes, value sizes,
// replication factors and clients differ, and not on their noise. A cost per operation counts as determined if the runs
// would determine it with the costs per batch held fixed.
func identifiedTerms(runs []*observation) (known [numTerms]bool) {
	priors := cpuPriors(runs)
	fixedBatchPriors := priors
	for _, i := range batchTerms {
		fixedBatchPriors[i] = model.Exact(priors[i].P50).Widen(1e-3)
	}
	free := regress(runs, priors, relativeErrorStdDev(minRelativeNoise))
	fixed := regress(runs, fixedBatchPriors, relativeErrorStdDev(minRelativeNoise))
	for i, p := range priors {
		known[i] = fixed.stdDev[i] < maxPosteriorWidthRatio*priorStdDev(p)
	}
	for _, i := range batchTerms {
		known[i] = free.stdDev[i] < maxPosteriorWidthRatio*priorStdDev(priors[i])
	}
	return known
}

// fitCPU fits the CPU costs of operations and batches.
func (f *fitter) fitCPU() {
	f.cpuRuns = selectCPURuns(f.observations)
	known := identifiedTerms(f.cpuRuns)
	if len(f.cpuRuns) > 0 {
		f.cpuFit = regressRobust(f.cpuRuns, estimateNoise(f.cpuRuns, known))
	}
	anyKnown := slices.Contains(known[:], true)
	if anyKnown { // use the priors, because the defaults are for tuned machines and would be too low
		prior := priorModel(f.cpuRuns).ScaleCPU(slowness(f.cpuRuns))
		for i, cost := range prior.CPUCosts() {
			*f.model.CPUCosts()[i] = *cost
		}
		f.model.FlashReadCPU = prior.FlashReadCPU
		if slices.ContainsFunc(f.cpuRuns, func(o *observation) bool { return o.coreShare > 0 }) {
			f.model.SwitchCPU = f.cpuFit.mean[switchTerm]
		}
	}

	var missing []string
	for i, cost := range f.model.CPUCosts() {
		if !known[i] {
			missing = append(missing, termFields[i])
		}

		// The identified costs reproduce the measured CPU time only together with the estimates of the other terms.
		// An unidentified term therefore takes its estimate too, if the runs have narrowed its prior.
		if anyKnown && (known[i] || f.narrowedPrior(i)) {
			mean, spread := f.cpuFit.mean[i], model.NormalQuantile90*f.cpuFit.stdDev[i]
			*cost = model.Estimate{P10: max(mean-spread, minShareOfPrior*mean), P50: mean, P90: mean + spread}
			f.model.IdleCPU = f.cpuFit.mean[idleTerm]
		}
	}

	// The modes have costs of their own, so that a plan pays for each exactly once, and only if it has that mode.
	for term, cost := range map[int]*float64{strongReadTerm: &f.model.StrongReadCPU, syncTerm: &f.model.SyncCPU} {
		if anyKnown && slices.ContainsFunc(f.cpuRuns, func(o *observation) bool { return o.workPerTerm()[term] > 0 }) {
			*cost = f.cpuFit.mean[term]
		}
	}

	if known[deviceReadTerm] {
		f.deviceReadCPU = f.cpuFit.mean[deviceReadTerm]
	}
	if known[deviceWriteTerm] {
		f.deviceWriteCPU = f.cpuFit.mean[deviceWriteTerm]
	}
	if known[deviceReadTerm] && f.narrowedPrior(deviceWakeTerm) {
		f.deviceWakeCPU = f.cpuFit.mean[deviceWakeTerm]
	}

	if len(missing) == 0 {
		return
	}
	why := "the runs do not differ enough in mix, value size, replication factor, pipelining and load"
	if len(f.cpuRuns) == 0 {
		why = "no run loaded real nodes enough to show their CPU costs"
	}
	f.markUnmeasured("not identified, so based on the default: "+strings.Join(missing, ", ")+"; "+why, missing...)
}

// narrowedPrior reports whether the runs reduced the uncertainty of a term by more than 1%.
func (f *fitter) narrowedPrior(term int) bool {
	return f.cpuFit.stdDev[term] < 0.99*priorStdDev(cpuPriors(f.cpuRuns)[term])
}

// estimateNoise estimates the runs' relative measurement error from the residuals of the fit.
func estimateNoise(runs []*observation, known [numTerms]bool) float64 {
	degreesOfFreedom := len(runs) // the runs minus the identified terms
	for _, k := range known {
		if k {
			degreesOfFreedom--
		}
	}
	if degreesOfFreedom < 2 {
		return defaultRelativeNoise
	}

	// The median is not moved by an outlier. For normal errors it is 0.6745 standard deviations. The square root
	// below corrects for the residuals being smaller than the errors, because the fit has adapted to these runs.
	g := regressRobust(runs, defaultRelativeNoise)
	var errs []float64
	for _, o := range runs {
		errs = append(errs, math.Abs(g.predict(o)/o.usedCores-1))
	}
	return max(numeric.Median(errs)/0.6745*math.Sqrt(float64(len(runs))/float64(degreesOfFreedom)), minRelativeNoise)
}

// crossValidate leaves runs out of the fit and predicts them from the remaining runs, provided that the remaining runs
// identify the same terms. It leaves out all runs of a cluster size together if possible, and otherwise one run at a
// time. It returns the relative errors by run ID.
func crossValidate(runs []*observation) map[string]float64 {
	const maxLeaveOneOutRuns = 64
	errs, identified := map[string]float64{}, identifiedTerms(runs)
	if !identified[readTerm] && !identified[writeTerm] {
		return errs
	}

	recordErrors := func(isLeftOut func(*observation) bool) {
		rest := slices.DeleteFunc(slices.Clone(runs), isLeftOut)
		if identifiedTerms(rest) != identified {
			return
		}
		g := regressRobust(rest, defaultRelativeNoise)
		for _, o := range runs {
			if isLeftOut(o) {
				errs[o.id] = g.predict(o)/o.usedCores - 1
			}
		}
	}

	triedSizes := map[int]bool{}
	for i, run := range runs {
		if !triedSizes[run.nodes] {
			triedSizes[run.nodes] = true
			recordErrors(func(o *observation) bool { return o.nodes == run.nodes })
		}

		// Each prediction needs a fit of its own, so at most maxLeaveOneOutRuns evenly spaced runs are left out
		// alone.
		if _, done := errs[run.id]; !done && i%(len(runs)/maxLeaveOneOutRuns+1) == 0 {
			recordErrors(func(o *observation) bool { return o == run })
		}
	}
	return errs
}
