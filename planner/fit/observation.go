package fit

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/workloads"
	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

// opKind is the kind of work that an operation causes on a node.
type opKind int

const (
	readKind opKind = iota
	writeKind
	numOpKinds
)

// observation holds the measurements of one run.
type observation struct {
	id, dir    string
	store      store.Store
	env        *result.Environment
	nodes      int
	copies     int
	writesWait bool    // see model.Traffic.WritesWait
	valueBytes float64 // the mean size of a value in bytes

	compressionUse

	readRate, writeRate float64 // records read and written per second
	clientRate          float64 // successful client operations per second
	isSaturated         bool    // the load was a closed loop without think time
	sharedHost          bool    // nodes and generator share one host
	isLowerBound        bool    // the test rig limited or disturbed the run, so the nodes may be faster
	isSpeedUnknown      bool    // other runs were converted to one speed of the machine, but this one was not
	hostSpeed           float64 // see model.Host.ReferenceSpeed; zero if unknown
	commitsToDevice     bool    // writes waited for the device or the log
	isStrong            bool    // the namespace had strong consistency
	syncRate            float64 // the group commits per second of all nodes
	clients             model.Clients
	load                float64 // the rate as a share of the maximum throughput; see fitter.loadOf

	// schedulingLagMS is the p90 of an open loop's scheduling lag in milliseconds. Late requests are sent in bursts, so
	// they cost the nodes less than the independent requests that the model assumes.
	schedulingLagMS float64

	device      *result.Device // nil if the records are in memory
	readsPerGet float64        // the device reads per get
	deviceIO    rig.DeviceIO

	// The next two fields are NaN if the run did not measure them.
	messageOverheadBytes          float64 // network bytes of a message, without its record
	recordBytes                   float64 // memory of one replica of a record
	records, predictedRecordBytes float64 // the number of distinct records, and the planner's prediction of recordBytes

	usedCores        float64 // the cores that all nodes used together, or NaN if unknown
	busiestNodeCores float64 // the cores that the busiest node used
	nodeCores        float64 // the cores that one node may use
	coreShare        float64 // each node's share of a core, if the nodes are known to share cores; otherwise zero
	utilization      float64 // the utilization of the busiest resource, from 0 to 1
	hostUtilization  float64 // the utilization of the machine that nodes and generator share, or zero if unknown

	serviceHistograms    [numOpKinds]*hdr.Histogram
	responseHistograms   [numOpKinds]*hdr.Histogram
	serviceDist          [numOpKinds]model.Dist // the distribution of the service time, zero with too few samples
	rebuilds             []rebuild
	deviceRebuildRates   []float64 // the rebuild rates from a device, in records per second
	numShortRebuilds     int       // the number of rebuilds that were too short to measure
	numThrottledRebuilds int       // the number of rebuilds that a throttle limited
	failoverTimes        []float64 // the failover times in seconds
	generatorCores       float64   // the cores that the generator used
}

// minRebuildSec is the duration of the shortest rebuild that shows how fast a node migrates.
const minRebuildSec = 0.5

// rebuild describes a rebuild, from the fault to full redundancy: the bytes that the busiest sender sent, and the time
// that it took.
type rebuild struct{ bytes, seconds float64 }

const (
	// minDistSamples is the fewest operations from which a latency distribution is built. With that many, ten samples
	// exceed the p99.
	minDistSamples = 1000
	// minSteadySec is the shortest fault-free period that is used, in seconds.
	minSteadySec = 3.0
)

// readObservations reads the runs in and below the given folders.
func readObservations(dirs []string, r *Report) ([]*observation, error) {
	var all []string
	for _, d := range dirs {
		found, err := findRunFolders(d)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, fmt.Errorf("%s contains no run folder (a directory with a run.json)", d)
		}
		all = append(all, found...)
	}
	if len(all) > maxRuns {
		return nil, fmt.Errorf("%d runs exceed the limit of %d for one fit", len(all), maxRuns)
	}
	var seen []*observation
	for _, dir := range all {
		o, err := readObservation(dir)
		if err != nil {
			r.SkippedRuns = append(r.SkippedRuns, fmt.Sprintf("%s: %v", dir, err))
			continue
		}
		if slices.ContainsFunc(seen, func(s *observation) bool { return s.id == o.id }) {
			r.SkippedRuns = append(r.SkippedRuns, dir+": the run "+o.id+" is listed twice")
			continue
		}
		seen = append(seen, o)
	}
	return seen, nil
}

// findRunFolders lists the folders with a run.json in and below dir.
func findRunFolders(dir string) ([]string, error) {
	var found []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && d.Name() == "run.json" {
			found = append(found, filepath.Dir(path))
		}
		if len(found) > maxRuns {
			return fs.SkipAll
		}
		return err
	})
	return found, err
}

// readObservation reads one run.
func readObservation(dir string) (*observation, error) {
	r, err := rig.Open(dir)
	if err != nil {
		return nil, err
	}
	s := &r.Summary
	if s.Shard != nil && len(s.MergedShards) == 0 {
		return nil, errors.New("it is one shard of a distributed run; merge the shards first")
	}
	for _, v := range s.Verdicts {
		// A run that the generator limited is still usable if the generator shared a host with the nodes, where lag is expected.
		isExpectedLag := v.Rule == result.RuleGeneratorLimited && s.Generator.SharedHost
		isPartial := v.Rule == result.RuleInterrupted && s.All.Count > 0
		isDueToFault := v.Rule == result.RuleSLO && len(s.Faults) > 0 // the costs come from the time before the fault
		if v.Level == result.Fail && !isExpectedLag && !isPartial && !isDueToFault {
			return nil, fmt.Errorf("its verdict is %s: %s", result.RuleName(v.Rule), v.Text)
		}
	}
	if gateway := r.NodeSetting(result.GatewaySetting); gateway != "" {
		return nil, fmt.Errorf("it reached Headroom through %s://, which hides the other nodes and their work; use quic://", gateway)
	}

	from, to := steadyPeriod(s)
	if s.IsSlice { // a slice is a very short run, whose node samples lie just outside its measured phase
		from, to = -0.5, math.Ceil(s.DurationSec)+0.5
	} else if to-from < minSteadySec {
		return nil, fmt.Errorf("only %.1f s without faults, but at least %.0f s are needed", to-from, minSteadySec)
	}

	w, err := workloads.Parse("workload.yaml", []byte(r.Workload))
	if err != nil {
		return nil, err
	}
	o := &observation{id: s.ID, dir: dir, env: &r.Environment, valueBytes: w.ValueSize.Mean(), sharedHost: s.Generator.LocalNodes > 0,
		isSaturated: r.IsSaturatingLoad(), generatorCores: s.Generator.CPUPct / 100}
	if lag := s.Generator.SchedulingLag.P90; lag != nil && !o.isSaturated {
		o.schedulingLagMS = *lag / 1e3
	}
	o.isLowerBound = slices.ContainsFunc(s.Verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleLowerBound })
	if s.Device != nil && s.Device.Spec != "dram" {
		o.device = s.Device
	}

	if o.store, err = r.Store(); err != nil {
		return nil, err
	}
	o.observeTarget(r)
	o.isStrong = r.IsStrong()
	o.commitsToDevice = r.CommitsToDevice()
	if o.device != nil {
		o.deviceIO = r.DeviceIO(from, to)
		o.readsPerGet = *cmp.Or(result.DeviceReadsPerGet(r.Devices, s), new(0.0))
	}
	if err := o.observeCluster(r, from, to); err != nil {
		return nil, err
	}
	o.clients = r.Clients(o.numPrimaries())
	if err := o.observeOperations(r, w, from, to); err != nil {
		return nil, err
	}

	if o.store.Traits().Storage.GroupCommit {
		o.syncRate = r.CommitRate(from, to)
	}
	o.observeUsage(r, from, to)
	o.observeCompression(r)
	o.observeStoreMetrics(r, w, from, to)
	if o.store.Servers(r.Run).UnsampledDevice {
		o.serviceDist = [numOpKinds]model.Dist{} // the latency includes the device
	}
	return o, nil
}

// observeCluster sets the number of nodes and the replication factor.
func (o *observation) observeCluster(r *rig.Run, from, to float64) error {
	for _, samples := range r.Nodes {
		if len(rig.LiveSamples(samples, from, to)) > 0 {
			o.nodes++
		}
	}
	if o.nodes == 0 {
		return errors.New("no samples of nodes: the target reported no statistics")
	}
	o.writesWait = o.store.Traits().Replication.Sync && r.NodeSetting("commit") != "master"
	o.copies = cmp.Or(o.store.Servers(r.Run).Copies, min(2, o.nodes, o.store.Topology().MaxCopies()))
	if text := r.NodeSetting("replication-factor"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return fmt.Errorf("environment.json: replication-factor %q", text)
		}
		o.copies = min(n, o.nodes)
	}
	return nil
}

// replicationGroup returns the nodes of the run that exchange replica writes with each other.
func (o *observation) replicationGroup() topology.TestCluster {
	return o.store.Topology().ReplicationGroup(o.nodes, o.copies)
}

// numPrimaries returns the number of processes that serve clients.
func (o *observation) numPrimaries() int {
	g := o.replicationGroup()
	return max(o.nodes/max(g.Nodes, 1), 1) * g.Primaries()
}

// recordsPerOp returns how many records one operation reads and writes.
func recordsPerOp(w *workloads.Workload, op string) (read, write float64) {
	switch op {
	case workloads.Get.String(), workloads.GetField.String():
		return 1, 0
	case workloads.Scan.String():
		return float64(w.ScanLength+1) / 2, 0 // the mean of the lengths from 1 to ScanLength
	case workloads.ReadModifyWrite.String():
		return 1, 1
	case workloads.BatchGet.String():
		return float64(w.BatchSize), 0
	case workloads.BatchPut.String():
		return 0, float64(w.BatchSize)
	}
	return 0, 1
}

// observeOperations sets the rates and latencies between two times.
func (o *observation) observeOperations(r *rig.Run, w *workloads.Workload, from, to float64) error {
	for _, row := range r.Series {
		if at := float64(row.TSec); at < from || at+1 > to {
			continue
		}
		read, write := recordsPerOp(w, row.Op)
		n := float64(row.OK)
		o.readRate += n * read
		o.writeRate += n * write
		o.clientRate += n
	}

	// Only whole seconds were counted.
	span := min(math.Floor(to), r.Summary.DurationSec) - math.Ceil(from)
	if span <= 0 || o.clientRate == 0 {
		return errors.New("no operation succeeded in its fault-free period")
	}
	o.readRate /= span
	o.writeRate /= span
	o.clientRate /= span

	// The service times of a run on a device include its I/O, so they do not describe the store.
	timed := map[opKind][]workloads.Op{
		readKind:  {workloads.Get, workloads.GetField},
		writeKind: {workloads.Put, workloads.Update, workloads.Insert},
	}
	for kind, op := range timed {
		for _, name := range op {
			if err := o.addHistograms(r, kind, name.String(), from, to); err != nil {
				return err
			}
		}
		if h := o.serviceHistograms[kind]; h != nil && h.TotalCount() >= minDistSamples && o.device == nil {
			o.serviceDist[kind] = distFromHistogram(h)
		}
	}
	return nil
}

// addHistograms adds an operation's histograms between two times.
func (o *observation) addHistograms(r *rig.Run, kind opKind, op string, from, to float64) error {
	if _, ok := r.Summary.Operations[op]; !ok {
		return nil
	}
	byKind := map[result.Kind]*[numOpKinds]*hdr.Histogram{result.Service: &o.serviceHistograms, result.Response: &o.responseHistograms}
	for which, into := range byKind {
		h, err := r.Latency(op, which, from, to)
		if err != nil {
			return err
		}
		if into[kind] == nil {
			into[kind] = h
		} else {
			into[kind].Merge(h)
		}
	}
	return nil
}

// distFromHistogram tabulates a histogram of nanoseconds in microseconds.
func distFromHistogram(h *hdr.Histogram) model.Dist {
	var q, v []float64
	n := float64(h.TotalCount())
	for _, at := range quantileGrid {
		if at < 1 && at > 0.5 && n*(1-at) < 1 {
			continue // there are too few samples for this quantile, so the maximum ends the table
		}
		us := percentileMicros(h, at*100)
		q = append(q, at)
		v = append(v, max(us, 0.001))
	}
	d, err := model.NewDist(q, v)
	if err != nil {
		return model.Dist{} // unreachable: the quantiles of a histogram ascend
	}
	return d
}

// observeUsage records the CPU use and the utilization of the busiest resource.
func (o *observation) observeUsage(r *rig.Run, from, to float64) {
	o.usedCores = math.NaN()
	first := from + 1 // a sample covers the second before it
	if r.Summary.IsSlice {
		first = r.Summary.DurationSec / 2 // the last sample covers the slice, however short
	}

	totalCores, sampledNodes := 0.0, 0
	for _, samples := range r.Nodes {
		var cores []float64
		for _, n := range samples {
			if n.Up && n.CPUPct >= 0 && n.TSec >= first && n.TSec <= to {
				cores = append(cores, n.CPUPct/100)
			}
		}
		if len(cores) > 0 {
			sampledNodes++
			totalCores += numeric.Mean(cores)
			o.busiestNodeCores = max(o.busiestNodeCores, numeric.Mean(cores))
		}
	}
	if exact := r.CounterRate(rig.CPUTime, from, to); exact > 0 {
		totalCores = exact // the CPU time counter is exact, while the percentages average over a longer time
	}

	// Each later source of the core count is more exact.
	o.nodeCores = float64(r.Environment.Cores)
	if o.sharedHost {
		o.nodeCores = cmp.Or(r.ReportedThreads(), max(1, math.Floor(o.nodeCores/float64(o.nodes))))
	}
	if servers := r.Summary.Servers; len(servers) > 0 && servers[0].Cores > 0 {
		o.nodeCores = servers[0].Cores
	}

	// A sum that lacks a node would understate the costs.
	if sampledNodes == o.nodes {
		o.usedCores = totalCores
		o.utilization = totalCores / float64(o.nodes) / max(o.nodeCores, 1)
		if o.sharedHost && r.Environment.Cores > 0 {
			o.utilization = max(o.utilization, (totalCores+o.generatorCores)/float64(r.Environment.Cores))
		}
	}

	// The busiest resource decides how loaded the run was.
	for _, u := range r.Summary.ResourceUse {
		o.utilization = max(o.utilization, u.Utilisation)
		if u.Resource == hostCPUResource {
			o.hostUtilization = min(u.Utilisation, 1)
		}
	}
	o.utilization = min(o.utilization, 1)
}

// observeFaults records the failover times and the rebuilds of a run's kills. Plans derive migrate-rate
// from a node's capacity, so a rebuild counts only if nothing else limited it: neither the adaptive
// throttle, which yields to the run's clients, nor migrate-rate, nor a time-dilated device.
func (o *observation) observeFaults(r *rig.Run) {
	limit, _ := units.ParseByteRateOrZero(r.Environment.Flags["migrate-rate"]) // zero means that the adaptive throttle applies
	for _, f := range r.Summary.Faults {
		if f.Action != "kill" {
			continue
		}
		if f.MaxResponseMS != nil {
			o.failoverTimes = append(o.failoverTimes, *f.MaxResponseMS/1e3)
		}
		if f.RedundancyRestoredSec == nil || *f.RedundancyRestoredSec <= 0 {
			continue
		}
		if o.isTimeDilated() {
			o.numThrottledRebuilds++
			continue
		}

		// No data moves until the cluster has agreed on a view without the node.
		copySec := *f.RedundancyRestoredSec
		if v := f.ViewAgreedMS; v != nil && *v/1e3 < copySec/2 {
			copySec -= *v / 1e3
		}
		switch backlogBytes := r.LargestBacklog(f.AtSec, f.AtSec+*f.RedundancyRestoredSec+1); {
		case copySec < minRebuildSec:
			o.numShortRebuilds++
		case limit == 0 || backlogBytes/copySec > float64(limit)/2: // above half of migrate-rate, that setting may have been the limit
			o.numThrottledRebuilds++
		case backlogBytes > 0:
			o.rebuilds = append(o.rebuilds, rebuild{bytes: backlogBytes, seconds: copySec})
		}
	}
}

// hostCPUResource is the name under which a run records the CPU utilization of the whole machine.
const hostCPUResource = "host-cpu"

func indentedLines(list []string) string { return strings.Join(list, "\n  ") }

// observeTarget replaces the generator's machine and device with the values that the servers reported, in a run with
// --target.
func (o *observation) observeTarget(r *rig.Run) {
	if len(r.Summary.Servers) == 0 {
		return
	}
	servers := o.store.Servers(r.Run)
	if servers.Device != "" && r.Summary.Device == nil {
		o.device = &result.Device{Spec: servers.Device, Dilation: 1}
	}
	o.sharedHost = r.Summary.Generator.SharedHost
	if !o.sharedHost {
		o.env = &servers.Machine
	}
}
