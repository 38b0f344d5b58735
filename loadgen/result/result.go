// Package result defines the run folder: the plain files that hold all measurements
// of one load test, from which every number in a report can be recomputed. Writer
// writes the folder, Open reads it, and package summary computes run.json from the other files.
//
// The files of a run folder:
//
//	run.json         the setup, operations, audit, faults and verdicts (Summary)
//	workload.yaml    the workload as run, after every --set
//	environment.json the machine, kernel, versions and steal time (Environment)
//	series.csv       one line per second and operation (SeriesRow)
//	events.csv       faults, views, migrations, audit findings, phases (Event)
//	OP-KIND.hlog     HdrHistogram interval log 1.3 per operation, KIND being
//	                 response, service or lateness; values are nanoseconds, one
//	                 interval per second, absolute time stamps, measured phase only
//	nodes/NODE.csv   samples of each node (NodeSample)
//	devices/NODE.csv the use of each node's devices (DeviceSample)
//	nodes/NODE.json  the node's last status (headroom-status/1), as received
//	nodes/NODE.log   the end of a node's log, after a failure, an audit finding or a run on hosts
//	generator.csv    samples of the generator itself (GeneratorSample)
//	stages.csv       the latency breakdown of sampled operations (StageSample)
//	audit.csv        the audit's counts for each second (AuditSample)
//	histories.csv    the linearizability checks of sampled keys (HistoryWindow)
//	witnesses.json   with faults: the outages and failovers that the witness keys saw, and a drill's readings (Witnesses)
//	waits.csv        the worst wait of each millisecond, from 1 s before a fault to 5 s after it (WaitSample)
//	timeline.csv     failed and stalled operations for each second (TimelineRow)
//	meters.csv       counters that were read at the start and end of a phase (Meter)
//	links.json       with two clusters: the results of comparing them (Links)
//	markers.csv      with two clusters: the replication lag of each marker (MarkerSample)
//	sites.json       with sites: the placement of nodes, and the latency between sites (Sites)
//	sites.csv        the outcome of each site's operations for each second (SiteSecond)
//	sites.hlog       the response times, as one interval per row of latencies in sites.json
//	lanes.hlog       the scheduling lag in the measured phase, as one interval per worker
//	hosts.json       on hosts: the hardware and role of each machine (Hosts)
//	hosts.csv        on hosts: the usage of each machine for each second (HostSample)
//	shards/N.json    in a merged run: the run.json of each shard
//
// With two clusters, all files but links.json and markers.csv describe the first one. In run.json, "slice": true marks
// one of many short runs on the same nodes, which are sampled only at its start and end.
//
// Time axis: t_s = 0 is the start of the measured phase (Summary.MeasuredFrom);
// events of the load and warm-up phases have negative t_s.
//
// series.csv, a line covers [t_s, t_s+1):
//
//	t_s, op
//	offered             operations whose intended start lies in the second
//	ok, failed, in_doubt, not_found  operations completed in the second
//	response_p50_us, response_p90_us, response_p99_us, response_max_us
//	service_p99_us, lateness_p99_us
//	stages_asked, stages_answered   sampled operations that ended in the second, and
//	                    those of them whose node reported its stages
//
// A percentile cell is "inf" if it falls among failed operations, and empty if no
// operation completed. Per-second percentiles are meant for charts, so they are
// written even if they have too few samples (see CanBoundPercentile).
//
// events.csv: t_s (microseconds), kind (fault, view, migration, audit, phase, settled), node (may be empty), what (a
// sentence for people), and the columns for programs: code, fault, namespace, cause and count (see EventData).
//
// nodes/NODE.csv: t_s, up (0 or 1), view_key, members, partitions_left,
// bytes_left, masters, copies, rss_bytes, cpu_pct (of one core, over half a second
// or more), unavailable (partitions), used_bytes (of index and records),
// net_busy_pct (of the node's link or receive buffer), net_dropped (datagrams;
// both since the last sample), stop_writes (0 or 1), device_pct (the utilization
// of the busiest device since the last sample),
// device_queued_blocks, devices_failed, evicted (records, since the node
// started), cpu_s, net_sent_bytes, net_received_bytes (totals of the process;
// 0 is unknown), cpu_busy_pct (of the cores that a remote server can use),
// net_peer_bytes (sent to and received from other nodes; 0 is unknown). Old
// folders lack columns from unavailable on. Cells are empty for a node that is
// down, and for statistics that a server does not report. The report draws up to 24
// further columns as charts, and takes each unit from a suffix such as _bytes or _pct.
//
// generator.csv: t_s, cpu_pct (own, of one core), gc_cpu_pct (of it, for
// collecting), gc_pause_max_us, sched_p99_us (runnable goroutines waiting for a
// thread), host_cpu_pct and steal_pct (of all cores), in_flight, heap_bytes,
// wall_step_ms (how far the wall clock jumped), net_busy_pct (of the speed of
// the busiest interface), net_dropped (datagrams that found a full UDP buffer on
// this host), in_flight_peak (the sum of the workers' peaks), queued (how often
// the in-flight limit delayed arrivals), shed (operations never started), in_flight_s
// (sampled operations in flight, times seconds), looked_s and looks (the time covered
// by those samples, and their number), target_s (the total service time of the
// operations that ended). Each
// line covers the second before t_s; unknown cells are empty.
//
// Several runs make a study (study.go): a folder with one JSON document
// (knee.json, matrix.json, overload.json, calibrate.json, survey.json or comparison.json)
// and run folders below.
//
// Histograms hold only finite latencies. Operations that failed or are in doubt are
// counted separately, and enter every percentile as infinite latency (see PercentilesOf).
//
// Start reading at Summary.
package result

import (
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/hlog"
)

// Format is the format number of run.json. Fields may be added under it, never
// renamed or retyped.
const Format = "headroom-run/1"

// MaxLatency is the highest latency that a histogram holds. A slower operation is not dropped, but counts as
// failed in percentiles. Deadlines are a few seconds, so a latency of ten minutes means that a queue grew
// without bound.
const MaxLatency = hlog.MaxValue

// Kind is the type of latency in a histogram.
type Kind string

// The three histograms of each operation.
const (
	Response Kind = "response" // completion - intended start: the latency that a user sees
	Service  Kind = "service"  // completion - actual submission: the time that the target took
	// SchedulingLag is the generator's scheduling lag: actual submission - intended start. It excludes
	// the time for which a slow target kept the operation waiting at the in-flight limit.
	SchedulingLag Kind = "lateness"
)

// Kinds lists the histogram kinds in the order in which they are printed.
var Kinds = [...]Kind{Response, Service, SchedulingLag}

// Summary is the content of run.json: the main results of a run.
type Summary struct {
	Format   string                `json:"format"`
	ID       string                `json:"id"`
	Command  address.MaskedArgs    `json:"command"` // the command line
	Started  time.Time             `json:"started"`
	Target   address.MaskedAddress `json:"target"` // the address of the target
	Workload Workload              `json:"workload"`
	// Loop is "open" or "closed". The latencies of a closed loop do not predict the latencies of requests that
	// arrive independently.
	Loop              string               `json:"loop"`
	OfferedOpsPerSec  float64              `json:"offered_ops_per_s"`  // the rate of operations that were due to start
	AchievedOpsPerSec float64              `json:"achieved_ops_per_s"` // the rate of operations that succeeded
	DurationSec       float64              `json:"duration_s"`         // the length of the measured phase
	Operations        map[string]Operation `json:"operations"`         // by kind of operation
	Audit             Audit                `json:"audit"`
	Faults            []Fault              `json:"faults"`
	// Conflicts counts the acknowledged versions that the nodes discarded when a network partition
	// healed. It covers the time since the nodes started, or since the previous run on them.
	Conflicts []Conflict `json:"conflicts_discarded,omitempty"`
	Verdicts  []Verdict  `json:"verdicts"`

	// MeasuredFrom is the start of the measured phase, which is t_s = 0 in every CSV file.
	MeasuredFrom time.Time `json:"measured_from"`
	Generator    Generator `json:"generator"`
	// Interrupted is true when the run was stopped before its duration ended.
	Interrupted bool `json:"interrupted"`
	// Incomplete is true while the run lasts, and stays true if its process is killed.
	Incomplete bool `json:"incomplete,omitempty"`
	// IsSlice is true for one of many short runs on the same nodes. They were sampled only at its start and its end.
	IsSlice bool `json:"slice,omitempty"`

	// Schedule is the offered load in words: "20k/s", "ramp 1k/s to 20k/s in
	// 1m0s". In a closed loop it names the clients and their think time.
	Schedule string `json:"schedule"`
	// All summarizes all kinds of operation together.
	All Operation `json:"all"`
	// Periods holds the results of each stage of the workload, or else of each step of a changing rate.
	Periods []PeriodResult `json:"periods,omitempty"`
	// GoodputOpsPerSec counts the operations that succeeded within the SLO's latency, or within
	// their deadline if there is no SLO.
	GoodputOpsPerSec float64 `json:"goodput_ops_per_s"`
	// SLO holds the run's latency limits, each with its outcome.
	SLO []LimitTest `json:"slo,omitempty"`
	// LimitsExcludeFailover is true if the failover time had a limit. The other limits then omit the seconds from each
	// fault to the recovery.
	LimitsExcludeFailover bool        `json:"limits_exclude_failover,omitempty"`
	Steady                SteadyState `json:"steady"`
	// NoSuccessFromSec is the t_s after which no operation succeeded. It is set only if the failures lasted until
	// the end of the run, and for at least three seconds in which the generator was running.
	NoSuccessFromSec *float64 `json:"nothing_from_s,omitempty"`
	// Outages is nil if outages were not measured.
	Outages *Outages `json:"outages,omitempty"`
	// Servers describes a target that the run did not start.
	Servers []Server `json:"servers,omitempty"`
	// Clients describes the connections. It is nil for a target without any, and in old folders.
	Clients *Clients `json:"clients,omitempty"`
	// DriverSettings holds the client's settings: timeouts, retries, connections and put semantics.
	DriverSettings map[string]string `json:"driver,omitempty"`
	// ResourceUse lists the utilization of each resource, the busiest first.
	ResourceUse []ResourceUse `json:"use,omitempty"`
	// Device is the storage of the nodes, or the device target. It is nil for any other target that
	// the run did not start.
	Device *Device `json:"device,omitempty"`
	// DeviceReadsPerGet is the number of device reads, including those of defragmentation, per operation that read one
	// existing record.
	DeviceReadsPerGet *float64 `json:"device_reads_per_get,omitempty"`
	// Stages is the latency breakdown of sampled operations; nil if none was sampled.
	Stages *Stages `json:"stages,omitempty"`
	// Delivered compares the load that the target received with the workload.
	Delivered []DeliveredProperty `json:"delivered,omitempty"`
	// Replay is set when the requests came from a trace.
	Replay *Replay `json:"replay,omitempty"`
	// Shard is set when this run is one of several that load one target.
	Shard *Shard `json:"shard,omitempty"`
	// MergedShards lists the shards that this folder was merged from.
	MergedShards []Shard `json:"merged,omitempty"`
	// Files lists the raw files, from which every number of the summary can be recomputed.
	Files []File `json:"files,omitempty"`
}

// Conflict counts the discarded acknowledged versions of one namespace and cause. The cause is "merge" if
// replicas were being reconciled, or "access" if a client requested the record before the merge reached it.
type Conflict struct {
	Namespace string `json:"namespace"`
	Cause     string `json:"cause"`
	Discarded int64  `json:"discarded"`
}

// SteadyState is the part of the measured phase that was in a steady state, as Rule defines it. A run
// without a steady state has no headline result.
type SteadyState struct {
	Rule    string  `json:"rule"` // the criterion in words, with its thresholds
	Reached bool    `json:"reached"`
	FromSec float64 `json:"from_s"` // seconds into the measured phase; earlier ones count as warm-up
	ToSec   float64 `json:"to_s"`   // the end of the run, or the time of the first fault
	Reason  string  `json:"why"`    // why a steady state was not reached or not checked

	// OpsPerSec is the rate of successes, and All holds the response times of all operations, within [FromSec, ToSec).
	// They are set only if Reached is true.
	OpsPerSec float64      `json:"ops_per_s,omitempty"`
	All       *Percentiles `json:"all_response_us,omitempty"`
	// Response holds each operation's response times within [FromSec, ToSec). It is set only if Reached is true.
	Response map[string]Percentiles `json:"response_us,omitempty"`
}

// Shard is one part of a load that several processes generate together.
type Shard struct {
	ID        string    `json:"id"`       // the ID of the shard's run
	Index     int       `json:"index"`    // 0 to NumShards-1
	NumShards int       `json:"of"`       // the number of shards
	StartAt   time.Time `json:"start_at"` // planned start of the measured phase
	// ClockOffsetMS is this machine's wall clock minus the reference clock, within ClockErrorMS. It
	// shifts the time axis, and never changes a latency. ClockSource names the method: "target" (the
	// fastest of several requests to a node), "controller" (measured by the controller of a fleet),
	// "kernel" (the kernel's own estimate against its time source) or "unknown".
	ClockOffsetMS *float64 `json:"clock_offset_ms"`
	ClockErrorMS  *float64 `json:"clock_error_ms"`
	ClockSource   string   `json:"clock_source"`
	// ClockReference is the node whose clock is the reference if ClockSource is "target".
	ClockReference string `json:"clock_reference,omitempty"`
}

// Device describes the storage that a run measured. An emulated device's times are multiplied, and
// its rates divided, by Dilation. Runs with different dilations must not be compared.
type Device struct {
	Spec          string  `json:"spec"`              // as given: dram, file:PATH, emulated:PROFILE@DILATION
	Class         string  `json:"class"`             // the class of the real device, or of the one that is emulated
	ClassEvidence string  `json:"why"`               // the evidence for Class
	Profile       string  `json:"profile,omitempty"` // the profile of an emulated device
	Dilation      float64 `json:"dilation"`          // 1 means real time
	// Drive is the model of a real device, or else the kernel's name for it. IsVirtual reports that a hypervisor provides it.
	Drive     string `json:"drive,omitempty"`
	IsVirtual bool   `json:"virtual,omitempty"`
	// ReadP50US is the median time of random 4 KiB reads, one at a time. It is zero if the drive was not probed.
	ReadP50US float64 `json:"read_p50_us,omitempty"`
}

// Workload identifies the workload of a run. Runs whose SHA256 differs are not comparable.
type Workload struct {
	Name   string `json:"name"`
	SHA256 string `json:"sha256"` // the hash of workload.yaml
}

// Generator holds the load generator's settings and its measurements of itself.
type Generator struct {
	Lanes         int     `json:"lanes"` // the number of workers
	Seed          uint64  `json:"seed"`
	Arrivals      string  `json:"arrivals"`       // poisson, constant or closed
	InFlightMax   int     `json:"in_flight_max"`  // the limit on operations in flight, over all workers
	InFlightPeak  int     `json:"in_flight_peak"` // the highest per-second sum of the workers' peaks
	TimesHeldBack int64   `json:"queued"`         // times that the in-flight limit held arrivals back
	WarmupSec     float64 `json:"warmup_s"`
	LoadSec       float64 `json:"load_s"` // the time that loading the records took before the run
	LoadedRecs    int64   `json:"loaded_records"`
	DeadlineMS    float64 `json:"deadline_ms"` // the time limit of each operation
	// CalibratedOpsPerSec is the closed-loop rate found by a calibration, zero without one.
	CalibratedOpsPerSec float64 `json:"calibrated_ops_per_s"`
	LocalNodes          int     `json:"local_nodes"`            // nodes sharing this host, zero for a remote target
	CPUPct              float64 `json:"cpu_pct"`                // in percent of one core, over the measured phase, without SpinCPUPct
	SpinCPUPct          float64 `json:"spin_cpu_pct,omitempty"` // the CPU use of busy-waiting, in percent of one core
	StealPct            float64 `json:"steal_pct"`              // in percent of all cores, from /proc/stat

	SharedHost bool    `json:"shared_host"` // the target, or a part of it, is on this machine
	BusyWait   bool    `json:"precise"`     // the generator busy-waits for start times and responses
	CoresAwake bool    `json:"cores_awake"` // CPU idle states were disabled
	ThinkMS    float64 `json:"think_ms"`    // the think time of closed-loop clients
	Shed       int64   `json:"shed"`        // operations that were due but never started; they count as failed
	GOMAXPROCS int     `json:"gomaxprocs"`
	// MaxSendOpsPerSec is the generator's maximum rate against a null target, measured just before the
	// run with the same workload and workers; 0 if it was not measured. MaxSendRateRatio is its ratio
	// to the offered rate.
	MaxSendOpsPerSec float64  `json:"could_ops_per_s"`
	MaxSendRateRatio *float64 `json:"could_over_offered"`
	// InFlightMean is the sampled mean number of operations in flight. By Little's law, it should equal the
	// rate times the mean service time. LittlesLawResidual is the difference between the two values, relative to
	// the larger. LittlesLawResidual is nil with too few samples, or with less than one operation in flight.
	InFlightMean       float64  `json:"in_flight_mean"`
	InFlightSamples    int64    `json:"in_flight_samples"`
	LittlesLawResidual *float64 `json:"little_residual"`
	// WorstLaneLagP99US is the highest p99 scheduling lag of any worker.
	WorstLaneLagP99US *float64    `json:"worst_lane_lateness_p99_us"`
	GCCPUPct          float64     `json:"gc_cpu_pct"` // in percent of one core
	GCPauseMaxUS      float64     `json:"gc_pause_max_us"`
	GoSchedDelayP99US float64     `json:"sched_p99_us"` // the p99 time that the generator's goroutines waited for a CPU
	WallClockJumpMS   float64     `json:"wall_step_ms"` // the largest jump of the wall clock, in either direction
	SchedulingLag     Percentiles `json:"lateness_us"`  // the scheduling lag of all operations together
	// Health covers the measured phase, and is nil if it was not measured. A merged run has that of its worst shard.
	Health *Health `json:"health,omitempty"`
	// Burst is the number of operations that a client of an open loop sends together. Zero means one.
	Burst int `json:"burst,omitempty"`
}

// AddShard adds the generator statistics of one shard to g. It sums counts and rates, and keeps the maximum of
// pauses, lags and steal time. Settings, and statistics that cannot be combined, stay unchanged.
func (g *Generator) AddShard(shard *Generator) {
	g.Lanes += shard.Lanes
	g.GOMAXPROCS += shard.GOMAXPROCS
	g.InFlightMax += shard.InFlightMax
	g.InFlightPeak += shard.InFlightPeak
	g.InFlightMean += shard.InFlightMean
	g.TimesHeldBack += shard.TimesHeldBack
	g.Shed += shard.Shed
	g.LoadedRecs += shard.LoadedRecs
	g.MaxSendOpsPerSec += shard.MaxSendOpsPerSec
	g.CPUPct += shard.CPUPct
	g.SpinCPUPct += shard.SpinCPUPct
	g.GCCPUPct += shard.GCCPUPct

	g.LoadSec = max(g.LoadSec, shard.LoadSec)
	g.StealPct = max(g.StealPct, shard.StealPct)
	g.GCPauseMaxUS = max(g.GCPauseMaxUS, shard.GCPauseMaxUS)
	g.GoSchedDelayP99US = max(g.GoSchedDelayP99US, shard.GoSchedDelayP99US)
	g.WallClockJumpMS = max(g.WallClockJumpMS, shard.WallClockJumpMS)
	g.LocalNodes = max(g.LocalNodes, shard.LocalNodes)
	if h := shard.Health; h != nil && (g.Health == nil || h.TimeNotRunning() > g.Health.TimeNotRunning()) {
		g.Health = h
	}
	if lag := shard.WorstLaneLagP99US; lag != nil && (g.WorstLaneLagP99US == nil || *lag > *g.WorstLaneLagP99US) {
		g.WorstLaneLagP99US = lag
	}
}

// Operation is the summary of one operation kind over the measured phase.
// Count = OK + Failed + InDoubt; NotFound is a part of OK.
type Operation struct {
	Count    int64 `json:"count"`
	OK       int64 `json:"ok"`
	Failed   int64 `json:"failed"`
	InDoubt  int64 `json:"in_doubt"` // operations that may or may not have taken effect
	NotFound int64 `json:"not_found"`
	// OpsPerSec is the rate of OK during the stages that issue the operation. It is zero in the total, and in merged runs.
	OpsPerSec     float64     `json:"ops_per_s,omitempty"`
	Response      Percentiles `json:"response_us"` // from the intended start to the completion
	Service       Percentiles `json:"service_us"`  // from the actual start to the completion
	SchedulingLag Percentiles `json:"lateness_us"` // from the intended start to the actual start
}

// Percentiles holds latencies in microseconds. A nil percentile is listed in TooFewSamples (too few
// samples to bound it) or in Infinite (it falls among failed operations).
type Percentiles struct {
	P50           *float64 `json:"p50"`
	P90           *float64 `json:"p90"`
	P99           *float64 `json:"p99"`
	P999          *float64 `json:"p99_9"`
	Max           *float64 `json:"max"`
	Samples       int64    `json:"samples"` // the number of samples, including infinite ones
	TooFewSamples []string `json:"unsupported"`
	Infinite      []string `json:"infinite"`
	// Wide names the percentiles that have a confidence interval (CI99), but too few samples for a margin of
	// (1-p)/20 at 99 % confidence.
	Wide []string `json:"wide"`
	// CI99 holds the 99 % confidence interval [low, high] of each supported, finite percentile, in
	// microseconds. The intervals come from order statistics, and assume independent samples. An upper end that
	// falls among failed operations is nil.
	CI99 map[string][2]*float64 `json:"ci99"`
	// BootstrapCI95 holds 95 % intervals from a block bootstrap over the seconds of the run. They account for
	// correlated samples, so prefer them to CI99. It is empty for runs below 10 seconds.
	BootstrapCI95 map[string][2]*float64 `json:"boot95,omitempty"`
}

// Fault is one injected fault. Nil fields were not observed.
type Fault struct {
	AtSec float64 `json:"at_s"` // seconds since the start of the measured phase
	// Action is kill, term, stop, cont, start, fail-device, corrupt-device, fill, empty, cut, heal or exec.
	Action string `json:"what"`
	Node   string `json:"node"`
	// DurationSec is how long the fault's command ran, or how long a fill took.
	DurationSec float64 `json:"duration_s,omitempty"`
	// MaxResponseMS is the longest response time of the operations that were due to start between 1 s before and 5 s
	// after the fault. A failed operation counts as taking until its deadline. One in doubt counts from the first of its series.
	MaxResponseMS *float64 `json:"gap_ms"`
	Failed        int64    `json:"failed"`   // failed operations in the window of MaxResponseMS
	InDoubt       int64    `json:"in_doubt"` // operations in doubt in the window of MaxResponseMS
	// ViewAgreedMS is the time from the fault until the last survivor committed a view without the node. For the
	// faults start and cont, the view must include the node instead.
	ViewAgreedMS *float64 `json:"one_view_ms"`
	// RedundancyRestoredSec is the time from the fault until all members of the resulting view had finished
	// their migrations. It is nil if fewer nodes than the replication factor remained.
	RedundancyRestoredSec *float64 `json:"redundancy_restored_s"`
}

// Level is the severity of a Verdict.
type Level string

// Verdict levels.
const (
	Fail Level = "fail" // the run's results are invalid, or missed a stated target
	Warn Level = "warn"
	Info Level = "info"
)

// Verdict is the result of one check of a run.
type Verdict struct {
	Rule  Rule   `json:"rule"`
	Level Level  `json:"level"`
	Text  string `json:"text"`
	// Undecided marks a verdict of level fail that does not blame the target: the test could not tell.
	Undecided bool `json:"undecided,omitempty"`
	// Check names the limit or proof that the verdict decides, if any. The name does not depend on the outcome.
	Check string `json:"check,omitempty"`
}

// Environment is environment.json: the machine and the build that a run used.
type Environment struct {
	Kernel   string `json:"kernel"`
	CPUModel string `json:"cpu_model"`
	// CPUID is the processor's ID, such as "AuthenticAMD-25-1" or "arm-0x41-0xd0c".
	CPUID      string            `json:"cpu_id,omitempty"`
	Cores      int               `json:"cores"`
	MemBytes   uint64            `json:"mem_bytes"`
	GoVersion  string            `json:"go_version"`
	GOMAXPROCS int               `json:"gomaxprocs"`
	GOOS       string            `json:"goos"`
	GOARCH     string            `json:"goarch"`
	GitSHA     string            `json:"git_sha"`   // empty if the binary has no version information
	GitDirty   bool              `json:"git_dirty"` // the binary was built with uncommitted changes
	Governor   string            `json:"governor"`  // the kernel's CPU frequency governor
	Clock      string            `json:"clock_source"`
	LoadAvg    string            `json:"load_avg"`  // the load averages over 1, 5 and 15 minutes at the start of the run
	StealPct   float64           `json:"steal_pct"` // always 0; run.json has the steal time in generator.steal_pct
	Flags      map[string]string `json:"flags"`     // node keys given with --set
	// MachineCores is the number of cores without the limit of a cgroup, which Cores includes. It is zero if unknown.
	MachineCores int `json:"machine_cores,omitempty"`
}

// GeneratorSample is a line of generator.csv. A negative value is unknown.
type GeneratorSample struct {
	TSec         float64
	CPUPct       float64 // the generator's own CPU use, in percent of one core
	GCCPUPct     float64 // in percent of one core
	GCPauseMaxUS float64
	SchedP99US   float64
	HostCPUPct   float64 // in percent of all cores
	StealPct     float64 // in percent of all cores
	InFlight     int
	HeapBytes    int64
	WallStepMS   float64 // the size of a jump of the wall clock, in either direction
	NetBusyPct   float64 // the utilization of the host's busiest interface of known speed
	NetDropped   int64   // datagrams of the whole host that were dropped because a UDP buffer was full

	// The workers' counters for this second.
	InFlightPeak int     // the sum of the workers' peaks
	Queued, Shed int64   // arrivals that the in-flight limit delayed, and arrivals that never started
	InFlightSec  float64 // sampled operations in flight, times seconds
	LookedSec    float64 // the time that the samples of InFlightSec cover
	Looks        int64   // the number of samples in InFlightSec
	TargetSec    float64 // the total service time of the operations that ended
}

// SeriesRow is a line of series.csv. Percentiles are in microseconds. A percentile is +Inf if it falls among
// failed operations, and NaN if no operation completed.
type SeriesRow struct {
	TSec     int
	Op       string
	Offered  int64
	OK       int64
	Failed   int64
	InDoubt  int64
	NotFound int64

	ResponseP50US, ResponseP90US, ResponseP99US, ResponseMaxUS float64
	ServiceP99US, LatenessP99US                                float64

	// StagesAsked counts the sampled operations that ended, and StagesAnswered those whose stages
	// are known. Both are negative if they are unknown.
	StagesAsked, StagesAnswered int64
}

// NodeSample is a line of nodes/NODE.csv. The fields after Up are meaningless if Up is false. A
// negative number is unknown, and is written as an empty cell.
type NodeSample struct {
	TSec           float64
	Up             bool
	ViewKey        string
	Members        int
	PartitionsLeft int64 // the partitions that remain to be migrated
	BytesLeft      int64 // the bytes that remain to be migrated
	Masters        int64 // the partitions that the node masters
	Copies         int64 // the partitions of which the node has a replica
	RSSBytes       int64
	CPUPct         float64
	Unavailable    int64   // partitions that the node knows to be unavailable
	StopWrites     bool    // a namespace of the node is full and rejects writes
	DevicePct      float64 // the utilization of the busiest device or log since the last sample; negative without either
	DeviceQueued   int64   // write blocks that wait for the node's devices
	DevicesFailed  int64
	Evicted        int64 // records evicted to free space since the node started
	UsedBytes      int64 // the size of index and records in memory, or of only the records on devices
	// These cover the time since the last sample: the utilization of the node's link or receive
	// buffer, and the datagrams dropped because the buffer was full.
	NetBusyPct float64
	NetDropped int64
	// Totals since the node's process started, zero when unknown: its CPU time, and the bytes
	// of its own connections, including packet headers.
	CPUSec                         float64
	NetSentBytes, NetReceivedBytes int64
	NetPeerBytes                   int64 // the part of both that was exchanged with other nodes
	// CPUBusyPct is the CPU use of a remote server in percent of its Server.Cores; nil if unknown.
	CPUBusyPct *float64
}

// SecondsUnderLoad returns the seconds under load between two samples of a node. For a run with IsSlice set, it excludes the
// idle time after the end of the run.
func (s *Summary) SecondsUnderLoad(from, to float64) float64 {
	if s.IsSlice {
		to = min(to, s.DurationSec)
	}
	return to - from
}
