package prometheus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"headroom/planner/internal/observe"
	"headroom/planner/internal/promql"
	"headroom/workloads/display"
)

const (
	// maxListedNames bounds the systems or instances that a message names.
	maxListedNames = 30
	// maxObservedSystems bounds the systems that SeveralSystemsError.Observe reads, because each takes about 100 queries.
	maxObservedSystems = 500
	// maxParallelSystems bounds the queries in flight.
	maxParallelSystems = 4
)

// systemLabels are the labels that distinguish systems. Other labels, such as pod, differ within one system.
var systemLabels = []string{"job", "cluster", "namespace", "service", "app", "release", "env", "environment", "region", "team"}

// system is a group of servers that hold one data set.
type system struct {
	*exporter
	selector  promql.Selector // matches no other system
	primaries []promql.Series // the record count of each non-empty primary
	label     string          // its value of the label promql.Server.GroupBy, or empty
}

func (s *system) records() (total float64) {
	for _, primary := range s.primaries {
		total += primary.Value
	}
	return total
}

// shortName returns the values of the labels that name the system. If other systems share those, it adds the first primary.
func (s *system) shortName() string {
	first := slices.MinFunc(s.primaries, func(a, b promql.Series) int { return cmp.Compare(seriesID(a), seriesID(b)) })
	if s.label == "" && s.selector.HasLabel("instance") {
		return serverName(first)
	}
	return cmp.Or(display.Printable(s.label), joinLabels(first), serverName(first))
}

// serverName returns the values of the labels that name the system of a server, and its pod or instance.
func serverName(s promql.Series) string {
	return joinLabels(s, cmp.Or(s.Labels["pod"], s.Labels["instance"]))
}

func joinLabels(s promql.Series, more ...string) string {
	var words []string
	for _, m := range systemSelector(s.Labels).Matchers {
		words = append(words, m.Value)
	}
	return display.Printable(strings.Join(slices.Compact(append(words, more...)), " "))
}

// ErrServerDown reports a server that its exporter cannot reach.
var ErrServerDown = errors.New("its exporter reports that the server is down")

// SeveralSystemsError is returned by Observe if a selector matches several systems.
type SeveralSystemsError struct {
	client  *promClient
	systems []*system
	down    []System // the servers that are down and belong to none of the systems
}

// Error lists a selector for each system.
func (e *SeveralSystemsError) Error() string {
	var list strings.Builder
	for _, s := range e.systems[:min(len(e.systems), maxListedNames)] {
		fmt.Fprintf(&list, "\n  --selector %s   %s, %.0f records on %s", s.selector.ShellQuoted(),
			s.systemName, s.records(), display.Plural(len(s.primaries), "master"))
	}
	return fmt.Sprintf("several systems match; choose one of these %d, or name the shards of one system as in instance=~\"a|b\":%s",
		len(e.systems), list.String())
}

// System is one of several systems that a Prometheus server scrapes.
type System struct {
	Name        string // see system.shortName
	Selector    promql.Selector
	Observation *observe.Observation // nil if Err is set
	Err         error
}

// errNoKeys reports a primary without data, whose record size and system are unknown.
var errNoKeys = errors.New("the server holds no keys, so it may be unused")

// Observe observes each of the systems, and calls progress after each. It adds each other server that is down or empty,
// with an error.
func (e *SeveralSystemsError) Observe(ctx context.Context, progress func(total int)) []System {
	defer e.client.Close()
	others := e.down
	for _, x := range exporters {
		others = append(others, serversOutside(e.systems, e.client.OptionalQuery(ctx, x.bytesQuery), errNoKeys)...)
	}

	list, past := make([]System, len(e.systems)), map[*exporter]*promHistory{}
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallelSystems)
	for i, s := range e.systems {
		list[i].Name, list[i].Selector = s.shortName(), s.selector
		if i >= maxObservedSystems {
			list[i].Err = fmt.Errorf("only %d systems are observed at once; narrow --selector", maxObservedSystems)
			continue
		}
		if past[s.exporter] == nil {
			past[s.exporter] = e.client.readHistory(ctx, s.exporter)
		}
		history := past[s.exporter]
		if s.label != "" { // the shared history cannot tell which past servers had the label
			history = e.client.withSelector(s.selector).readHistory(ctx, s.exporter)
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			list[i].Observation, list[i].Err = history.observe(ctx, s, s.selector)
			progress(min(len(e.systems), maxObservedSystems))
		})
	}
	wg.Wait()
	return append(list, others...)
}

// serversOutside returns the servers that the selector of no system matches, each with err.
func serversOutside(systems []*system, servers []promql.Series, err error) (list []System) {
	for _, s := range servers {
		if !slices.ContainsFunc(systems, func(other *system) bool { return other.selector.Matches(s.Labels) }) {
			sel := systemSelector(s.Labels).With(promql.InstanceMatcher([]string{s.Labels["instance"]}))
			list = append(list, System{Name: serverName(s), Selector: sel, Err: err})
		}
	}
	return list
}

// systemSelector returns the matchers for those of a server's labels that name its system.
func systemSelector(labels map[string]string) (sel promql.Selector) {
	for _, label := range systemLabels {
		if labels[label] != "" {
			sel = sel.With(promql.Matcher{Label: label, Op: "=", Value: labels[label]})
		}
	}
	return sel
}

// groupSeries groups series by a key, in the order of the keys.
func groupSeries(list []promql.Series, key func(promql.Series) string) (groups [][]promql.Series) {
	byKey := map[string][]promql.Series{}
	for _, s := range list {
		byKey[key(s)] = append(byKey[key(s)], s)
	}
	for _, k := range slices.Sorted(maps.Keys(byKey)) {
		groups = append(groups, byKey[k])
	}
	return groups
}

// findLabeledSystems returns a system for each value of the label p.GroupBy. findSystems groups the servers that lack it.
func (p *promClient) findLabeledSystems(ctx context.Context, e *exporter) (list []*system) {
	primaries := p.Query(ctx, "sum without (db) ("+e.recordsQuery+") > 0")
	if p.GroupBy == "" {
		return p.findSystems(ctx, e, primaries)
	}

	for _, group := range groupSeries(primaries, func(s promql.Series) string { return s.Labels[p.GroupBy] }) {
		m := promql.Matcher{Label: p.GroupBy, Op: "=", Value: group[0].Labels[p.GroupBy]}
		if m.Value != "" {
			list = append(list, &system{exporter: e, selector: p.Selector.Without(m.Label).With(m), primaries: group, label: m.Value})
			continue
		}
		for _, s := range p.findSystems(ctx, e, group) {
			s.selector = s.selector.Without(m.Label).With(m)
			list = append(list, s)
		}
	}
	return list
}

// findSystems groups the primaries of an exporter into systems: first by their labels, and then by their Redis topology.
func (p *promClient) findSystems(ctx context.Context, e *exporter, primaries []promql.Series) (list []*system) {
	var topology redisTopology
	if e == &redisExporter && len(primaries) > 1 {
		topology = p.readTopology(ctx)
	}

	byLabels := func(s promql.Series) string { return systemSelector(s.Labels).String() }
	withEmpty := groupSeries(slices.Concat(primaries, p.OptionalQuery(ctx, e.bytesQuery)), byLabels)
	for _, group := range groupSeries(primaries, byLabels) {
		sel := systemSelector(group[0].Labels)
		for _, other := range withEmpty { // exclude systems whose labels are a superset of these
			for _, m := range systemSelector(other[0].Labels).Matchers {
				if !sel.HasLabel(m.Label) && sel.Matches(other[0].Labels) {
					sel = sel.With(promql.Matcher{Label: m.Label, Op: "=", Value: ""})
				}
			}
		}

		// Systems with the same labels can only be told apart by their instances.
		parts := topology.split(group, p.Selector.HasLabel("instance"))
		for _, part := range parts {
			s := &system{exporter: e, selector: sel, primaries: part}
			if len(parts) > 1 {
				s.selector = sel.With(promql.InstanceMatcher(topology.members(part)))
			}
			for _, m := range p.Selector.Matchers {
				keepsUsersInstances := m.Label == "instance" && len(parts) == 1
				if keepsUsersInstances || !s.selector.HasLabel(m.Label) {
					s.selector = s.selector.With(m)
				}
			}
			list = append(list, s)
		}
	}
	return list
}

// redisTopology holds what the Redis servers report about their clusters and primaries. Its keys are results of seriesID.
type redisTopology struct {
	standalone map[string]bool
	shards     map[string]float64 // cluster_size
	epochs     map[string]float64 // cluster_current_epoch, on which the nodes of a cluster agree
	replicas   replicaLinks
}

// seriesID identifies the server of a series among all systems.
func seriesID(s promql.Series) string {
	return systemSelector(s.Labels).String() + " " + s.Labels["instance"]
}

func (p *promClient) readTopology(ctx context.Context) redisTopology {
	t := redisTopology{standalone: map[string]bool{}, shards: map[string]float64{}, epochs: map[string]float64{}}
	for _, s := range p.Query(ctx, `redis_cluster_enabled{$sel} == 0`) {
		t.standalone[seriesID(s)] = true
	}
	for _, s := range p.Query(ctx, `redis_cluster_size{$sel}`) {
		t.shards[seriesID(s)] = s.Value
	}
	for _, s := range p.OptionalQuery(ctx, `redis_cluster_current_epoch{$sel}`) {
		t.epochs[seriesID(s)] = s.Value
	}
	t.replicas = p.readReplicaLinks(ctx, p.Selector.Without("instance"))
	return t
}

// split divides primaries with the same labels into systems. Each standalone primary is a system of its own, unless
// named is set. named means that the user has listed the instances, as is needed if the clients do the sharding.
func (t *redisTopology) split(primaries []promql.Series, named bool) (parts [][]promql.Series) {
	var rest []promql.Series
	for _, s := range primaries {
		if t.standalone[seriesID(s)] && !named {
			parts = append(parts, []promql.Series{s})
		} else {
			rest = append(rest, s)
		}
	}
	slices.SortFunc(parts, func(a, b []promql.Series) int { return cmp.Compare(seriesID(a[0]), seriesID(b[0])) })
	if len(rest) == 0 {
		return parts
	}
	return append(parts, t.splitClusters(rest)...)
}

// ordinalPattern matches the numbers in which the names of a cluster's servers differ.
var ordinalPattern = regexp.MustCompile(`\d+`)

// splitClusters divides primaries that belong to several Redis clusters. The exporter does not name a server's cluster,
// so splitClusters tries to group them by labels, by names without their numbers, and by epochs. It accepts the first
// grouping in which every group has the cluster size that its servers report. If there is none, it returns a single
// group.
func (t *redisTopology) splitClusters(primaries []promql.Series) [][]promql.Series {
	inSmallerCluster := func(s promql.Series) bool {
		return t.shards[seriesID(s)] > 0 && t.shards[seriesID(s)] < float64(len(primaries))
	}
	if !slices.ContainsFunc(primaries, inSmallerCluster) {
		return [][]promql.Series{primaries}
	}

	// Each grouping also separates the cluster sizes, and the first does nothing else.
	groupings := []func(promql.Series) string{func(promql.Series) string { return "" }}
	for _, label := range slices.Sorted(maps.Keys(primaries[0].Labels)) {
		groupings = append(groupings, func(s promql.Series) string { return s.Labels[label] })
	}
	for _, label := range []string{"pod", "instance"} {
		groupings = append(groupings, func(s promql.Series) string { return ordinalPattern.ReplaceAllString(s.Labels[label], "") })
	}
	groupings = append(groupings, func(s promql.Series) string { return fmt.Sprint(t.epochs[seriesID(s)]) })

	for _, key := range groupings {
		groups := groupSeries(primaries, func(s promql.Series) string { return fmt.Sprint(key(s), " ", t.shards[seriesID(s)]) })
		if !slices.ContainsFunc(groups, func(g []promql.Series) bool { return float64(len(g)) != t.shards[seriesID(g[0])] }) {
			return groups
		}
	}
	return [][]promql.Series{primaries}
}

// members returns the instances of primaries and of their replicas.
func (t *redisTopology) members(primaries []promql.Series) (instances []string) {
	for _, s := range primaries {
		instances = append(append(instances, s.Labels["instance"]), t.replicas.replicasOf(s)...)
	}
	return instances
}
