package observe

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// history is the period over which rates are averaged. A week has every kind of day.
	history = 7 * 24 * time.Hour
	// step is the period over which a peak is averaged.
	step = 5 * time.Minute
	// maxListed bounds the systems or instances that a message names.
	maxListed = 30
)

// systemLabels tell systems apart. Other labels, such as pod, differ within one system.
var systemLabels = []string{"job", "cluster", "namespace", "service", "app", "release", "env", "environment", "region", "team"}

// exporter has the queries for one kind of system. See promClient.query for $sel and $step.
type exporter struct {
	system                 string
	records, bytes, server string // a series for each server, or for each of its databases
	expiring               string // the same, optional
	standalone             string // a series for each master that is not part of a cluster, optional
	connections            string // a series for each server
	overhead               float64
	reads                  string // one series, optional
	calls, commandLabel    string // the rates of commands; %s is for a further matcher
	classify               func(command string) usage
}

// mastersOnly drops Redis replicas, whose keys and writes repeat those of their masters.
const mastersOnly = ` unless on (job, instance) redis_master_link_up`

// exporters are oliver006/redis_exporter and prometheus/memcached_exporter.
var exporters = []exporter{
	{system: "redis", records: `redis_db_keys{$sel}` + mastersOnly, bytes: `redis_memory_used_bytes{$sel}` + mastersOnly, server: `redis_memory_used_bytes{$sel}`,
		expiring: `redis_db_keys_expiring{$sel}` + mastersOnly, standalone: `(redis_cluster_enabled{$sel} == 0)` + mastersOnly,
		connections: `redis_connected_clients{$sel}` + mastersOnly,
		reads:       `sum(rate(redis_keyspace_hits_total{$sel}[$step])) + sum(rate(redis_keyspace_misses_total{$sel}[$step]))`,
		calls:       `rate(redis_commands_total{%s$sel}[$step])` + mastersOnly, commandLabel: "cmd",
		classify: func(name string) usage { c, _ := classifyRedis(name); return c }},
	{system: "memcached", records: `memcached_current_items{$sel}`, bytes: `memcached_current_bytes{$sel}`, server: `memcached_current_items{$sel}`,
		connections: `memcached_current_connections{$sel}`,
		overhead:    itemHeader, calls: `rate(memcached_commands_total{%s$sel}[$step])`, commandLabel: "command",
		classify: func(name string) usage {
			c, ok := map[string]class{"get": read, "set": write, "cas": write, "incr": update, "decr": update, "touch": update, "delete": remove}[name]
			if !ok {
				c = unmodelled
			}
			return usage{class: c}
		}},
}

// system is a group of servers that hold one data set.
type system struct {
	*exporter
	selector  string
	records   float64
	instances map[string]bool
}

// observe reads the history of the one system that the selector matches.
func (p *Prometheus) observe(ctx context.Context) (*Seen, error) {
	c := p.client()
	defer c.http.CloseIdleConnections()
	var systems []*system
	for i := range exporters {
		systems = append(systems, c.systems(ctx, &exporters[i])...)
	}
	switch {
	case c.err != nil:
		return nil, c.err
	case len(systems) == 0:
		return nil, fmt.Errorf("it has no keys in redis_db_keys{%s} or memcached_current_items{%[1]s}: does it scrape the system's exporter?", p.Selector)
	case len(systems) == 1:
		seen := c.describe(ctx, systems[0])
		return seen, c.err
	}
	var list strings.Builder
	for _, s := range systems[:min(len(systems), maxListed)] {
		fmt.Fprintf(&list, "\n  --selector '%s'   %s, %.0f records on %s", strings.ReplaceAll(s.selector, "'", `'\''`), s.system, s.records, plural(len(s.instances), "server"))
	}
	return nil, fmt.Errorf("several systems match; choose one of these %d, or name the shards of one system as in instance=~\"a|b\":%s", len(systems), list.String())
}

// systems groups the servers of an exporter. A Redis master outside a cluster is a system of
// its own, unless the selector names instances.
func (p *promClient) systems(ctx context.Context, e *exporter) (list []*system) {
	standalone := map[[2]string]bool{}
	if e.standalone != "" && !p.Selector.names("instance") {
		for _, s := range p.query(ctx, e.standalone) {
			standalone[[2]string{s.labels["job"], s.labels["instance"]}] = true
		}
	}
	found := map[string]*system{}
	for _, s := range p.query(ctx, "sum without (db) ("+e.records+") > 0") {
		var sel Selector
		for _, label := range systemLabels {
			if s.labels[label] != "" {
				sel.matchers = append(sel.matchers, matcher{label, "=", s.labels[label]})
			}
		}
		if len(standalone) > 1 && standalone[[2]string{s.labels["job"], s.labels["instance"]}] {
			sel.matchers = append(sel.matchers, matcher{"instance", "=", s.labels["instance"]})
		}
		key := sel.String()
		if found[key] == nil {
			found[key] = &system{exporter: e, selector: key, instances: map[string]bool{}}
		}
		found[key].records += s.value
		found[key].instances[s.labels["instance"]] = true
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		list = append(list, found[key])
	}
	return list
}

func (p *promClient) describe(ctx context.Context, s *system) *Seen {
	seen := &Seen{Name: s.system + " " + s.selector, Servers: Number{p.value(ctx, "count("+s.server+")"), "the servers that are scraped"}}
	instances := slices.Sorted(maps.Keys(s.instances))
	seen.note("The records are those of %s: %s.", plural(len(instances), "instance"), strings.Join(instances[:min(len(instances), maxListed)], ", "))
	if s.system == "redis" {
		seen.Copies = Number{float64(int(seen.Servers.Value) / len(instances)), "servers per master"}
	}
	seen.Clients.Connections = Number{p.value(ctx, overHistory("max", "avg("+s.connections+")")), "of one server, at the peak"}
	space := Space{Name: s.system, Records: Number{s.records, "as last scraped"}}
	bytes := p.value(ctx, "sum("+s.bytes+")")
	sample{{weight: s.records, value: max(bytes/s.records-s.overhead, 1), ttl: unknownTTL, unsized: bytes == 0}}.describe(&space, "memory / records")
	space.warn("The size distribution is not measured, and the mean includes keys and the server's overhead. Observe the servers directly for both.")
	if s.expiring != "" {
		if expiring := p.value(ctx, "sum("+s.expiring+")"); expiring > 0 {
			space.note("%.3g %% of the records expire.", 100*expiring/s.records)
		}
	}
	long := time.Duration(p.value(ctx, overHistory("count", "sum("+s.exporter.records+")"))) * step
	p.describeLoad(ctx, s.exporter, &space, long)
	if long < 24*time.Hour {
		seen.warn("There are only %v of history. The daily peak may be higher.", long)
	}
	seen.Spaces = []Space{space}
	return seen
}

func (p *promClient) describeLoad(ctx context.Context, e *exporter, space *Space, long time.Duration) {
	rates := counts{}
	var planned, parts []string
	if e.reads != "" {
		rates[counter{space.Name, read, ""}], parts = p.value(ctx, overHistory("avg", e.reads)), []string{"(" + e.reads + " or vector(0))"}
	}
	// A command has a series only since its first call, so its sum is divided by all steps.
	steps := max(float64(long/step), 1)
	for _, s := range p.query(ctx, overHistory("sum", fmt.Sprintf("sum by (%s) (%s)", e.commandLabel, fmt.Sprintf(e.calls, "")))) {
		name := s.labels[e.commandLabel]
		c := e.classify(name)
		if c.count(rates, space.Name, name, s.value/steps); c.class.planned() {
			planned = append(planned, regexp.QuoteMeta(name))
		}
	}
	space.setRates(rates, fmt.Sprintf("the average of %v", long))
	if mean := rates.planned(space.Name); mean > 0 {
		only := e.commandLabel + "=~" + strconv.Quote(strings.Join(planned, "|")) + ","
		parts = append(parts, "(sum("+fmt.Sprintf(e.calls, only)+") or vector(0))")
		space.Load.Peak = max(p.value(ctx, overHistory("max", strings.Join(parts, " + ")))/mean, 1)
		space.Load.PeakBy = fmt.Sprintf("the busiest %v of %v", step, long)
	}
}

// overHistory aggregates the values that a query had at each step of the history.
func overHistory(aggregate, query string) string {
	return fmt.Sprintf("%s_over_time((%s)[%.0fs:$step])", aggregate, query, history.Seconds())
}
