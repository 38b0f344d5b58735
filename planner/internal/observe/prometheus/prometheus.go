// Package prometheus observes Redis, Valkey and memcached through the history of their exporters' metrics.
//
// The invariant to know: a query that failed ends the observation, or marks its view as incomplete.
//
// Labels such as job, cluster and namespace identify a system, so a server keeps its history when its instance or pod
// changes.
//
// Start reading at Observe, then systems.go and history.go.
package prometheus

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/memcached"
	"headroom/planner/internal/observe/redis"
	"headroom/planner/internal/promql"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// maxNameLen and maxPeakFactor are the largest values that a requirements file accepts.
const maxNameLen, maxPeakFactor = 100, 1000

// Observe reads the history of the one system that the selector matches.
func Observe(ctx context.Context, cfg *observe.Config) (*observe.Observation, error) {
	server := &cfg.Prometheus
	client := &promClient{server.NewClient(historyPeriods[0])}
	defer client.Close()
	var systems []*system
	var down []System
	for _, e := range exporters {
		found := client.findLabeledSystems(ctx, e)
		systems, down = append(systems, found...), append(down, serversOutside(found, client.Query(ctx, e.downQuery), ErrServerDown)...)
	}
	switch {
	case client.Err != nil:
		return nil, client.Err
	case len(systems) == 0 && len(down) > 0:
		return nil, fmt.Errorf("%s: %w", down[0].Name, ErrServerDown)
	case len(systems) == 0 && len(client.Warnings) > 0:
		return nil, fmt.Errorf("it found no keys, and warns: %s", strings.Join(client.Warnings, "; "))
	case len(systems) == 0:
		return nil, fmt.Errorf("it has no keys in redis_db_keys{%s} or memcached_current_items{%[1]s}: "+
			"does it scrape the system's exporter?", server.Selector)
	case server.GroupBy != "" && !slices.ContainsFunc(systems, func(s *system) bool { return s.label != "" }):
		return nil, fmt.Errorf("no server has the label %q of --group-by", server.GroupBy)
	case len(systems) > 1:
		return nil, &SeveralSystemsError{client, systems, down}
	}
	return client.readHistory(ctx, systems[0].exporter).observe(ctx, systems[0], server.Selector)
}

// observeCurrentState reads the records, the layout and the gauges of a system.
func (p *promClient) observeCurrentState(ctx context.Context, s *system, servers *promServers) (*observe.Observation, error) {
	name := s.systemName + " " + s.selector.String()
	seen := &observe.Observation{Name: strings.ToValidUTF8(name[:min(len(name), maxNameLen)], ""),
		Namespaces: []observe.Namespace{p.observeRecords(ctx, s)}}
	seen.Servers = observe.SourcedValue{Value: p.Value(ctx, "count("+s.serverQuery+")"), Source: "the servers that are scraped"}
	instances := instancesOf(s.primaries)
	seen.Note("The records are those of %s: %s.", display.Plural(len(instances), "instance"),
		strings.Join(instances[:min(len(instances), maxListedNames)], ", "))

	p.readGauges(ctx, s.exporter, servers)
	if s.exporter != &redisExporter {
		seen.CurrentCluster.System = s.systemName
		seen.Settings.EvictionPolicy = memcached.EvictionPolicy
		seen.Copies = observe.SourcedValue{Value: 1, Source: "memcached does not replicate"}
		seen.CannotReplicate = true
	} else if err := p.observeRedisServers(ctx, s, servers, seen); err != nil {
		return nil, err
	}

	// A server is down if its exporter reports that, or if a target that was recently up cannot be scraped.
	recentlyUp := fmt.Sprintf("last_over_time(%s[%.0fs])", s.serverQuery, min(p.Period, day).Seconds())
	down := append(p.Query(ctx, s.downQuery), p.OptionalQuery(ctx, "up{$sel} == 0 and on (job, instance) "+recentlyUp)...)
	if len(down) > 0 {
		seen.AddFault(requirements.ServerDown, instancesOf(down)...)
		seen.MarkUnknown(requirements.UnknownTopology)
		seen.Warn("The records of %s that cannot be scraped are not counted.", display.Plural(len(down), "server"))
	}
	return seen, nil
}

// instancesOf returns the sorted instance labels of series.
func instancesOf(list []promql.Series) (instances []string) {
	for _, s := range list {
		instances = append(instances, s.Labels["instance"])
	}
	slices.Sort(instances)
	return instances
}

// observeHistory reads the load, the growth and the incidents of a system. The client's selector includes its earlier targets.
func (p *promClient) observeHistory(ctx context.Context, e *exporter, servers *promServers, seen *observe.Observation) {
	historySpan := p.readSpan(ctx, e, servers, seen)
	seen.CurrentCluster.WatchedSeconds = historySpan.Seconds()
	seen.Clients.Connections = observe.SourcedValue{Value: p.OptionalValue(ctx,
		overHistory("max", "avg("+e.connectionsQuery+")")),
		Source: "of one server, at the peak"}

	p.readRates(ctx, e, servers)
	p.readGrowth(ctx, e, servers, historySpan)
	rejected := p.readSaturation(ctx, e, servers, historySpan)
	if rejected > 0 {
		seen.Warn("The servers rejected about %.0f writes in the last %v. They count as load.", rejected, historySpan)
	}

	// The totals include retired instances, which may have been scraped earlier than any present server.
	loadSteps := p.Value(ctx, overHistory("count", "count("+e.serverQuery+")"))
	loadSpan := max(time.Duration(loadSteps)*promql.Step, promql.Step)
	rates := p.observeLoad(ctx, e, seen, loadSpan, rejected/loadSpan.Seconds())
	if e == &redisExporter {
		p.observeRedisCosts(ctx, seen, servers, rates, loadSpan)
		p.observeRedisClients(ctx, seen, rates)
		p.readClientBuffers(ctx, servers, historySpan)
		p.readReplication(ctx, servers, seen)
	}

	processes := servers.processes()
	if seen.Settings.EvictionPolicy == "" && slices.ContainsFunc(processes, func(p observe.Process) bool { return p.HasEvicted }) {
		seen.Settings.EvictionPolicy = memcached.EvictionPolicy
		if seen.Namespaces[0].ExpiringShare > 0 { // evictions do not prove that keys without a TTL may be lost
			seen.Settings.EvictionPolicy = "volatile-lru"
		}
		seen.Warn("The servers evict keys, but their policy is not scraped. The requirements assume %s.", seen.Settings.EvictionPolicy)
	}
	seen.RecordProcesses(processes, &seen.Namespaces[0])
}

// observeRecords returns the namespace with the number and the mean size of its records.
func (p *promClient) observeRecords(ctx context.Context, s *system) observe.Namespace {
	ns := observe.Namespace{Name: s.systemName, Records: observe.SourcedValue{Value: s.records(), Source: "as last scraped"}}
	bytes := p.Value(ctx, "sum("+s.bytesQuery+")")
	mean := observe.SampledRecord{Weight: s.records(), ValueBytes: max(bytes/s.records()-s.overheadBytes, 1), TTL: observe.UnknownTTL,
		SizeUnknown: bytes == 0}
	observe.Sample{mean}.SetSizesAndTTL(&ns, "memory / records")
	ns.HasLargeValues = false // the mean includes the memory of an empty server
	ns.Warn("The size distribution and the largest key are not measured, and the mean includes keys and the server's overhead. Observe the servers directly for those.")
	if s.expiringQuery != "" {
		ns.ExpiringShare = min(p.OptionalValue(ctx, "sum("+s.expiringQuery+")")/s.records(), 1)
		ns.Costs.MemoryPerKey = observe.SourcedValue{Value: bytes / ns.Records.Value, Source: "memory / records; remove it if you change the sizes"}
	}
	return ns
}

// observeLoad sets the mean and peak load over the history, and returns the mean rates. rejected
// is the mean rate of rejected writes.
func (p *promClient) observeLoad(ctx context.Context, e *exporter, seen *observe.Observation, historySpan time.Duration,
	rejected float64) observe.Counts {
	ns := &seen.Namespaces[0]
	rates := observe.Counts{observe.ClassWrite.Counter(ns.Name): rejected}
	var planned, rateQueries []string
	if e.readsQuery != "" {
		rates[observe.ClassRead.Counter(ns.Name)] = p.Value(ctx, overHistory("avg", e.readsQuery))
		rateQueries = []string{"(" + e.readsQuery + " or vector(0))"}
	}

	commands := map[string]float64{}
	callsByCommand := fmt.Sprintf("sum by (%s) (%s)", e.commandLabel, fmt.Sprintf(e.callsQuery, ""))
	for _, s := range p.OptionalQuery(ctx, overHistory("sum", callsByCommand)) {
		commands[s.Labels[e.commandLabel]] = s.Value / numSteps(historySpan)
	}
	if len(commands) == 0 {
		seen.Warn("Writes and the commands in use are not measured, because the exporter reports no commands.")
		redis.MarkCommandsUnknown(seen)
	}
	if commands["publish"] > 0 && p.monitoredBySentinel(ctx, seen, commands["publish"]) {
		delete(commands, "publish")
		delete(commands, "subscribe")
		seen.Note("The few messages on one channel are taken to be Sentinel's, and not a dependency of the application.")
	}

	rates[redis.RoleChanges] = commands["slaveof"] + commands["replicaof"]
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		if redis.QueueCommands.MatchString(name) && commands[name]*historySpan.Seconds() >= observe.MinCommandCalls {
			seen.CurrentCluster.MemoryBreakdown.ServesQueue = true
		}
		command := e.classify(name)
		command.CountCalls(rates, ns.Name, name, commands[name])
		command.CountUse(rates, name, commands[name])
		if command.Class.IsPlanned() {
			planned = append(planned, regexp.QuoteMeta(name))
		}
	}
	ns.SetRates(rates, fmt.Sprintf("the average of %v", historySpan))

	// The peak is that of the sum, because reads and writes may peak at different times.
	if mean := rates.PlannedOps(ns.Name); mean > 0 {
		plannedMatcher := e.commandLabel + "=~" + strconv.Quote(strings.Join(planned, "|")) + ","
		rateQueries = append(rateQueries, "(sum("+fmt.Sprintf(e.callsQuery, plannedMatcher)+") or vector(0))", "(sum("+e.failureQueries[observe.Rejections]+") or vector(0))")
		if peak := p.OptionalValue(ctx, overHistory("max", strings.Join(rateQueries, " + "))); peak > 0 {
			ns.Load.PeakFactor = min(max(peak/mean, 1), maxPeakFactor)
			ns.Load.PeakSource = fmt.Sprintf("the busiest %v of %v", promql.Step, historySpan)
		}
	}
	return rates
}

// promClient reads a system from Prometheus.
type promClient struct{ *promql.Client }

func (p *promClient) withSelector(sel promql.Selector) *promClient {
	return &promClient{p.WithSelector(sel)}
}

// reportGaps warns of partial responses and failed queries. rejection is the reason why the history is short, or nil.
func (p *promClient) reportGaps(seen *observe.Observation, rejection error) {
	before := len(seen.Warnings)
	if rejection != nil {
		seen.Warn("Prometheus rejects a query of a week, so only the last %v are read: %v", p.Period, rejection)
	}
	if len(p.Warnings) > 0 {
		seen.MarkUnknown(requirements.UnknownTopology)
		seen.Warn("Prometheus reports that its responses may be incomplete, so servers or parts of the history may be missing: %s",
			strings.Join(p.Warnings, "; "))
	}
	if p.OptionalQueryErr != nil {
		names := slices.Compact(slices.Sorted(slices.Values(p.FailedMetrics)))
		seen.Warn("Queries of %s failed, so their results are not measured: %v", strings.Join(names, ", "), p.OptionalQueryErr)
	}
	if len(seen.Warnings) > before {
		seen.MarkUnknown(requirements.UnknownQueries)

		// These warnings move to the front, because the commands may print only the first few.
		seen.Warnings = slices.Concat(seen.Warnings[before:], seen.Warnings[:before])
	}
}
