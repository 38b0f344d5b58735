package observe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/timeseries"
	"headroom/planner/requirements"
)

const (
	// pollInterval is the time between two readings of a system's counters.
	pollInterval = time.Second
	// peakWindowIntervals is the number of poll intervals over which the peak is averaged, because a
	// single second is mostly noise.
	peakWindowIntervals = 5
	// maxReadTime is the response time above which a server, or the way to it, has stalled.
	maxReadTime = 2 * time.Second
	// maxReadings bounds the readings kept per server. At the limit, every other one is dropped.
	maxReadings = 2048
)

// OpClass says how a plan treats a kind of operation.
type OpClass uint8

const (
	ClassIgnored OpClass = iota
	ClassRead
	ClassWrite  // a write of a whole record
	ClassUpdate // an update of a part of a record
	ClassRemove
	ClassUnmodelled // an operation that is reported to the user, but not planned for
	ClassFeature    // a use of a feature; the counter's name is a requirements.Feature
	ClassModule     // a call of a module; the counter's name is the prefix of its commands
	ClassCrossSlot  // a command that can access keys of several hash slots
	ClassTime       // not an operation, but the microseconds in the command that the counter names
	ClassCost       // not an operation, but CPU time, bytes or an outcome
	ClassCommand    // a call of the Redis command that the counter names
)

// IsPlanned reports whether a plan covers the operations of the class.
func (c OpClass) IsPlanned() bool { return c >= ClassRead && c <= ClassRemove }

// Counter identifies a count of operations. An operation can be in two counters: a sorted set
// command is a feature, and also an update.
type Counter struct {
	Namespace string
	Class     OpClass
	Name      string // empty for the classes that are planned
}

// Counter returns the counter of a planned class in a namespace.
func (c OpClass) Counter(namespace string) Counter { return Counter{Namespace: namespace, Class: c} }

// NamedCounter returns the counter with the given name in a namespace.
func (c OpClass) NamedCounter(namespace, name string) Counter { return Counter{namespace, c, name} }

// Counts holds a value for each counter: either a total since the server started, or a rate per second.
type Counts map[Counter]float64

// Add adds the other counts, multiplied by factor.
func (c Counts) Add(other Counts, factor float64) {
	for k, v := range other {
		c[k] += v * factor
	}
}

// Set sets a counter to the sum of statistics, if the server reports them all.
func (c Counts) Set(k Counter, t serverinfo.Table, keys ...string) {
	if v := t.Number(keys...); v >= 0 {
		c[k] = v
	}
}

// PlannedOps sums the operations of a namespace that are part of the plan.
func (c Counts) PlannedOps(namespace string) (total float64) {
	for k, v := range c {
		if k.Namespace == namespace && k.Class.IsPlanned() {
			total += v
		}
	}
	return total
}

// Snapshot holds the counters and gauges of one server at one moment.
type Snapshot struct {
	Counts Counts // since the server started
	Gauges
}

// timedSnapshot is a snapshot with its time.
type timedSnapshot struct {
	at         time.Time
	cpuSeconds float64 // the CPUTime counter; readings in a series drop their other counters
	Snapshot
}

// ratesSince returns the rates since an earlier reading. It reports false if the server restarted or
// its statistics were reset.
func (s *timedSnapshot) ratesSince(before *timedSnapshot) (rates Counts, ok bool) {
	if before.InstanceID != "" && before.InstanceID != s.InstanceID {
		return nil, false
	}
	for k, v := range before.Counts {
		if s.Counts[k] < v {
			return nil, false
		}
	}
	rates = Counts{}
	for k, v := range s.Counts {
		rates[k] = (v - before.Counts[k]) / s.at.Sub(before.at).Seconds()
	}
	return rates, true
}

// Watcher measures the rates and gauges of a system whose servers may fail or restart meanwhile.
type Watcher struct {
	ListServers func() []string
	ReadServer  func(server string) (Snapshot, error)

	lastReadings     map[string]timedSnapshot
	readingsByServer map[string][]timedSnapshot // by server: its gauges since it last started
	countsByServer   map[string]Counts          // by server: its counts during the valid intervals
	validSeconds     float64                    // the total length of the valid poll intervals; see Watch
	validIntervals   int                        // the poll intervals in which no server failed, joined or restarted
	recentRates      []Counts                   // the rates of the last peakWindowIntervals valid intervals
	peakRates        map[string]float64         // by namespace: the highest operation rate
	waits            map[string]*waitTimer      // by server
	failures         map[string]error           // by server: why its counters are incomplete
}

var errRestarted = errors.New("its counters decreased, because it was restarted or its statistics were reset")

// Watch reads the servers for the given time and sets the load of each namespace. An interval in which a server fails,
// joins or restarts is invalid, and is omitted.
func (w *Watcher) Watch(ctx context.Context, duration time.Duration, seen *Observation) error {
	w.readingsByServer = map[string][]timedSnapshot{}
	w.countsByServer = map[string]Counts{}
	w.peakRates = map[string]float64{}
	w.failures = map[string]error{}
	w.waits = map[string]*waitTimer{}

	// A short watch polls more often, so that it still has enough readings for a trend.
	clock := time.NewTicker(max(min(pollInterval, duration/timeseries.MinTrendPoints), time.Millisecond))
	defer clock.Stop()
	began := time.Now()
	w.pollServers(0)
	for last := began; last.Sub(began) < duration; {
		select {
		case <-clock.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		now := time.Now()
		w.pollServers(now.Sub(last).Seconds())
		last = now
	}

	if err := w.reportFailures(seen); err != nil {
		return err
	}

	seen.CurrentCluster.WatchedSeconds = w.validSeconds
	rates := w.MeanRates()
	for i := range seen.Namespaces {
		s := &seen.Namespaces[i]
		s.SetRates(rates, fmt.Sprintf("the server's counters over %.3g s", w.validSeconds))
		if mean := rates.PlannedOps(s.Name); w.validIntervals >= 2*peakWindowIntervals && mean > 0 {
			s.Load.PeakFactor = max(1, w.peakRates[s.Name]/mean)
			s.Load.PeakSource = fmt.Sprintf("the busiest %d s of that time; the daily peak may be higher", peakWindowIntervals)
		}
	}
	return nil
}

// reportFailures reports the servers that failed. It returns an error if no interval was valid.
func (w *Watcher) reportFailures(seen *Observation) error {
	for _, server := range slices.Sorted(maps.Keys(w.failures)) {
		if w.validIntervals == 0 {
			return fmt.Errorf("no rates could be measured: %s: %w; observe it again", server, w.failures[server])
		}
		seen.Warn("The counters of %s are incomplete, so the rates may be too low: %v.", server, w.failures[server])
		if _, responds := w.lastReadings[server]; !responds {
			seen.AddFault(requirements.ServerDown, server)
			seen.MarkUnknown(requirements.UnknownTopology)
		} else if errors.Is(w.failures[server], errRestarted) {
			seen.AddFault(requirements.Restarted, server)
		} else {
			seen.MarkUnknown(requirements.UnknownAvailability)
		}
	}
	if w.validIntervals == 0 {
		return errors.New("no rates could be measured, because the servers changed; observe it again")
	}
	return nil
}

// MeanRates returns the mean rates of all servers together, over the valid intervals.
func (w *Watcher) MeanRates() Counts {
	rates := Counts{}
	for _, total := range w.countsByServer {
		rates.Add(total, 1/w.validSeconds)
	}
	return rates
}

// Totals returns the last counts of all servers together.
func (w *Watcher) Totals() Counts {
	totals := Counts{}
	for _, r := range w.lastReadings {
		totals.Add(r.Counts, 1)
	}
	return totals
}

// Processes returns the measurements of each server that ever responded.
func (w *Watcher) Processes() (list []Process) {
	for _, server := range slices.Sorted(maps.Keys(w.readingsByServer)) {
		series := w.readingsByServer[server]
		p := Process{Gauges: series[len(series)-1].Gauges, Rates: Counts{}, Growth: growthOf(series, w.countsByServer[server][Expirations])}
		p.Rates.Add(w.countsByServer[server], 1/w.validSeconds)
		p.Saturation = saturationOf(series, w.lastReadings[server].Counts, p.Rates)
		p.Saturation.LongWaits, p.Saturation.LongestWait = w.waits[server].stalls, w.waits[server].longest.Seconds()
		p.Addr = server
		p.UsedCores = 0
		p.Faults = nil
		for i := range series {
			for _, f := range series[i].Faults { // a fault counts even if it ended during the watch
				p.Faults = AddToSortedSet(p.Faults, f)
			}
			p.BusyWaits = p.BusyWaits || series[i].BusyWaits
			p.PeakBytes = max(p.PeakBytes, series[i].UsedBytes)
			p.BufferBytes = max(p.BufferBytes, series[i].BufferBytes)
			p.UsedCores += series[i].UsedCores / float64(len(series))
		}
		list = append(list, p)
	}
	return list
}

// pollServers reads all servers. seconds is the time since the previous poll.
func (w *Watcher) pollServers(seconds float64) {
	readings := map[string]timedSnapshot{}
	rates := map[string]Counts{}
	isValid := true // no server has failed, joined or restarted since the previous poll
	for _, server := range w.ListServers() {
		var s Snapshot
		var err error
		w.waits[server] = cmp.Or(w.waits[server], &waitTimer{})
		requested := time.Now()
		took := w.waits[server].measure(func() { s, err = w.ReadServer(server) })
		if err != nil {
			w.failures[server] = cmp.Or(w.failures[server], err)
			continue
		}
		if took > maxReadTime {
			w.failures[server] = cmp.Or(w.failures[server], fmt.Errorf("it did not respond for %v", took.Round(time.Second)))
		}

		// The server read its counters at some time during the request. The midpoint is the best estimate.
		r := timedSnapshot{at: requested.Add(took / 2), cpuSeconds: s.Counts[CPUTime], Snapshot: s}
		before, known := w.lastReadings[server]
		var ok bool
		if rates[server], ok = r.ratesSince(&before); !ok {
			w.failures[server] = errRestarted
		}
		readings[server] = r
		isValid = isValid && known && ok
		w.addReading(server, r)
	}

	for server := range w.lastReadings {
		if _, ok := readings[server]; !ok {
			w.failures[server] = cmp.Or(w.failures[server], errors.New("it left the cluster"))
			isValid = false
		}
	}

	w.lastReadings = readings
	if isValid && len(readings) > 0 {
		w.addInterval(rates, seconds)
	}
}

// addReading adds a reading to the series of a server. A restart begins a new series.
func (w *Watcher) addReading(server string, r timedSnapshot) {
	series := w.readingsByServer[server]
	if n := len(series); n > 0 && series[n-1].InstanceID != r.InstanceID {
		series = nil
		w.failures[server] = errRestarted
	} else if n > 0 && series[n-1].IsLoading {
		series = nil
	}
	if len(series) == maxReadings { // halve the series to bound its memory
		for i := range maxReadings / 2 {
			series[i] = series[2*i]
		}
		series = series[:maxReadings/2]
	}
	r.Counts = nil
	w.readingsByServer[server] = append(series, r)
}

// addInterval adds a valid poll interval to the counts and to the peak rates. byServer holds each server's rates
// during the interval.
func (w *Watcher) addInterval(byServer map[string]Counts, seconds float64) {
	rates := Counts{}
	for server, r := range byServer {
		if w.countsByServer[server] == nil {
			w.countsByServer[server] = Counts{}
		}
		w.countsByServer[server].Add(r, seconds)
		rates.Add(r, 1)
	}
	w.validSeconds += seconds
	w.validIntervals++

	w.recentRates = append(w.recentRates, rates)
	if len(w.recentRates) < peakWindowIntervals {
		return
	}
	mean := Counts{}
	for _, r := range w.recentRates {
		mean.Add(r, 1.0/peakWindowIntervals)
	}
	w.recentRates = w.recentRates[1:]
	for k := range mean {
		w.peakRates[k.Namespace] = max(w.peakRates[k.Namespace], mean.PlannedOps(k.Namespace))
	}
}

// SetRates sets the load of ns, and lists the operations that a plan does not cover.
func (ns *Namespace) SetRates(rates Counts, from string) {
	of := func(c OpClass) float64 { return rates[Counter{Namespace: ns.Name, Class: c}] }
	ns.Load = Load{Reads: of(ClassRead), Writes: of(ClassWrite), Updates: of(ClassUpdate),
		Deletes: of(ClassRemove), PeakFactor: 1, Source: from}
	list := func(c OpClass) string {
		var names []string
		for k, v := range rates {
			if k.Namespace == ns.Name && k.Class == c && v > 0 {
				names = append(names, fmt.Sprintf("%s %s/s", k.Name, formatRate(v)))
			}
		}
		slices.Sort(names)
		return strings.Join(names, ", ")
	}
	if names := list(ClassFeature); names != "" {
		ns.Note("Calls by feature: %s. The rates include the records that they access, where the server counts them.", names)
	}
	if names := list(ClassUnmodelled); names != "" {
		ns.Warn("Operations that were seen but are not modelled: %s.", names)
	}
	if rates.PlannedOps(ns.Name) == 0 {
		ns.Warn("No reads or writes were seen. Add the rates, or observe the system while it is busy.")
	}
}
