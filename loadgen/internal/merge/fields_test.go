package merge

import (
	"fmt"
	"hash/crc32"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
)

// A rule says how a field of a merged run follows from the same field of the shards.
type rule int

const (
	summed rule = iota + 1
	highest
	ofFirstShard
	cleared    // no shard speaks for the whole load
	elsewhere  // a test of its own checks the field
	summarized // package summary computes the field from the merged raw files
)

// summaryRules has a rule for every field of a summary.
var summaryRules = map[rule]string{
	summed: `Generator.Lanes Generator.GOMAXPROCS Generator.InFlightMax Generator.InFlightPeak Generator.InFlightMean
		Generator.TimesHeldBack Generator.Shed Generator.LoadedRecs Generator.MaxSendOpsPerSec Generator.CPUPct Generator.GCCPUPct
		Generator.SpinCPUPct
		Audit.AcknowledgedWrites Audit.Lost Audit.LostIncrements Audit.StaleReads Audit.Corrupt Audit.FalseNotFound
		Audit.Evicted Audit.EvictedReads Audit.InDoubtWrites Audit.KeysWritten Audit.ReadBack Audit.ReadBackFailed
		Audit.StaleReplicaReads Audit.WitnessesChecked`,
	highest: `DurationSec Audit.StaleAgeMaxMS Generator.LoadSec Generator.StealPct Generator.GCPauseMaxUS
		Generator.GoSchedDelayP99US Generator.WallClockJumpMS Generator.WorstLaneLagP99US Generator.LocalNodes`,
	ofFirstShard: `Format Started IsSlice Target Workload Loop Faults Servers DriverSettings Device
		Generator.Seed Generator.Arrivals Generator.WarmupSec Generator.DeadlineMS Generator.ThinkMS Generator.BusyWait
		Generator.Burst`,
	cleared: `Incomplete Shard SLO LimitsExcludeFailover NoSuccessFromSec Delivered
		Generator.CalibratedOpsPerSec Generator.InFlightSamples Generator.LittlesLawResidual
		Audit.CostReadNS Audit.CostWriteNS Audit.CostCPUPct`,
	elsewhere: `ID Command MeasuredFrom Schedule Interrupted MergedShards Files Operations Verdicts Outages Stages Clients
		Generator.SchedulingLag Generator.MaxSendRateRatio
		Audit.Enabled Audit.Why Audit.NotChecked Audit.EvictedWhy Audit.Linear Generator.SharedHost Generator.CoresAwake
		Generator.Health Periods Audit.Witnesses`,
	summarized: `OfferedOpsPerSec AchievedOpsPerSec GoodputOpsPerSec All Steady ResourceUse Conflicts Replay DeviceReadsPerGet`,
}

// fill gives everything in v a value that depends on its path and on the shard. The middle shard
// has the highest numbers, so that the first, the last, the highest and the sum all differ.
func fill(v reflect.Value, path string, shard int) {
	n := int64(crc32.ChecksumIEEE([]byte(path))%100_000)*10 + []int64{2, 7, 4}[shard]
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(n, 0).UTC()))
	case v.CanInt():
		v.SetInt(n)
	case v.CanUint():
		v.SetUint(uint64(n))
	case v.CanFloat():
		v.SetFloat(float64(n) + 0.25)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("text", n))
	case v.Kind() == reflect.Bool:
		v.SetBool(shard == 0)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), path, shard)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), path, shard)
	case v.Kind() == reflect.Map:
		elem := reflect.New(v.Type().Elem()).Elem()
		fill(elem, path, shard)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), elem)
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), path+"."+v.Type().Field(i).Name, shard)
		}
	}
}

// number returns the value of an integer, a float or a pointer to one.
func number(v reflect.Value) float64 {
	if v = reflect.Indirect(v); !v.IsValid() {
		return 0
	}
	return v.Convert(reflect.TypeFor[float64]()).Float()
}

// checkFields compares each field of the struct got with the same field of the three shards.
func checkFields(t *testing.T, rules map[rule]string, prefix string, got reflect.Value, shards [3]reflect.Value) {
	t.Helper()
	for i := range got.NumField() {
		path, field := prefix+got.Type().Field(i).Name, got.Field(i)
		a, b, c := shards[0].Field(i), shards[1].Field(i), shards[2].Field(i)
		has := func(r rule) bool { return slices.Contains(strings.Fields(rules[r]), path) }
		switch {
		case has(summed):
			check(t, "sum of "+path, number(field), number(a)+number(b)+number(c))
		case has(highest):
			check(t, "maximum of "+path, number(field), max(number(a), number(b), number(c)))
		case has(ofFirstShard):
			check(t, path, field.Interface(), a.Interface())
		case has(cleared):
			check(t, path, field.Interface(), reflect.Zero(field.Type()).Interface())
		case has(elsewhere), has(summarized):
		case field.Kind() == reflect.Struct:
			checkFields(t, rules, path+".", field, [3]reflect.Value{a, b, c})
		default:
			t.Errorf("no rule says how %s is merged: merge the field and add its rule to this test", path)
		}
	}
}

// filledShards returns three shards in which all fields differ, unless shards must agree in them.
func filledShards() []*shard {
	shards := threeShards()
	for i, s := range shards {
		valid := s.Summary
		fill(reflect.ValueOf(&s.Summary).Elem(), "", i)
		s.Format, s.Loop, s.Workload = valid.Format, valid.Loop, valid.Workload
		s.Shard, s.MeasuredFrom, s.Stages = valid.Shard, valid.MeasuredFrom.Add(7*ms), nil
		s.Operations, s.MergedShards = map[string]result.Operation{"get": s.All}, nil
		s.Verdicts = append(s.Verdicts, s.Audit.UnreadableVerdict()) // as in every run whose ReadBackFailed is set
		s.Incomplete, s.seconds = false, []second{{op: "get"}}
	}
	return shards
}

func TestMergeHasARuleForEveryFieldOfTheSummary(t *testing.T) {
	shards := filledShards()
	run := mustMerge(t, shards, Spec{Command: []string{"headroom-loadgen", "merge"}})
	got := run.Summary
	var values [3]reflect.Value
	for i, s := range shards {
		values[i] = reflect.ValueOf(s.Summary)
		kept, err := run.Shard(i)
		if err != nil {
			t.Fatal(err)
		}
		check(t, "the copy of a shard's summary", []any{kept.ID, kept.Shard, kept.Clients}, []any{s.ID, s.Shard, s.Clients})
	}
	checkFields(t, summaryRules, "", reflect.ValueOf(got), values)

	check(t, "the health of the worst shard", got.Generator.Health, shards[1].Generator.Health)
	if !strings.HasPrefix(got.ID, "merged-cache-") {
		t.Errorf("ID = %q, want the prefix merged-cache-", got.ID)
	}
	check(t, "Command", []string(got.Command), []string{"headroom-loadgen", "merge"})
	check(t, "MeasuredFrom", got.MeasuredFrom, plannedStart)
	check(t, "Schedule", got.Schedule, "3 shards of: "+shards[0].Schedule)
	check(t, "the outages of all witnesses", len(got.Audit.Witnesses.Outages), len(shards))
	check(t, "Interrupted", got.Interrupted, true)
	a, b, c := shards[0].Clients, shards[1].Clients, shards[2].Clients
	check(t, "connections", got.Clients.Connections, a.Connections+b.Connections+c.Connections)
	check(t, "pipeline", got.Clients.Pipeline, b.Pipeline)
	check(t, "Merged", got.MergedShards, []result.Shard{*shards[0].Shard, *shards[1].Shard, *shards[2].Shard})
	check(t, "Outages without a timeline", got.Outages, (*result.Outages)(nil))
	check(t, "the only operation", got.Operations["get"], got.All)
	var files []string
	for _, f := range got.Files {
		files = append(files, f.Name)
	}
	check(t, "Files", files, strings.Fields(`environment.json events.csv get-lateness.hlog get-response.hlog
		get-service.hlog series.csv shards/0.json shards/1.json shards/2.json witnesses.json workload.yaml`))
}

func TestMergeHasARuleForEveryColumnOfTheSeries(t *testing.T) {
	shards := threeShards()
	var rows [3]reflect.Value
	for i, s := range shards {
		var row result.SeriesRow
		fill(reflect.ValueOf(&row).Elem(), "", i)
		row.TSec, row.Op = 2, "get"
		rows[i] = reflect.ValueOf(row)
		old := result.SeriesRow{TSec: 1, Op: "get", StagesAsked: -1, StagesAnswered: -1}
		s.write = func(w *result.Writer) {
			latencies := result.NewLatencies()
			w.WriteSecond(old, latencies, plannedStart)
			for _, h := range latencies {
				h.RecordN(1000, row.OK)
			}
			w.WriteSecond(row, latencies, plannedStart)
		}
		s.seconds = []second{{op: "get"}}
	}
	series := mustMerge(t, shards, Spec{}).Series
	if len(series) != 3 {
		t.Fatalf("got %d rows, want 3", len(series))
	}
	rules := map[rule]string{
		ofFirstShard: "TSec Op",
		summed:       "Offered OK Failed InDoubt NotFound StagesAsked StagesAnswered",
		elsewhere:    "ResponseP50US ResponseP90US ResponseP99US ResponseMaxUS ServiceP99US LatenessP99US",
	}
	checkFields(t, rules, "", reflect.ValueOf(series[2]), rows)
	check(t, "sum of unknown counts", []int64{series[1].StagesAsked, series[1].StagesAnswered}, []int64{0, 0})
}

func TestMergeKeepsTheLinearizabilityResultsAndTheStateOfTheHosts(t *testing.T) {
	f := func(flags [3]bool, wantShared, wantAwake bool) {
		t.Helper()
		shards := threeShards()
		for i, s := range shards {
			s.Audit.Linear = &result.LinearizabilityCheck{Keys: 1 + i, Violations: 10 * i}
			s.Generator.SharedHost, s.Generator.CoresAwake = flags[i], flags[i]
		}
		got := mustMerge(t, shards, Spec{}).Summary
		check(t, "linearizability", got.Audit.Linear, &result.LinearizabilityCheck{Keys: 6, Violations: 30})
		check(t, "a shard shares its host", got.Generator.SharedHost, wantShared)
		check(t, "all cores were awake", got.Generator.CoresAwake, wantAwake)
	}
	f([3]bool{false, false, false}, false, false)
	f([3]bool{false, true, false}, true, false)
	f([3]bool{true, true, true}, true, true)
}

func TestMergedSendRateIsComparedWithTheOfferedRateOfAnOpenLoop(t *testing.T) {
	f := func(loop string, offered float64, want *float64) {
		t.Helper()
		shards := threeShards()
		for i, s := range shards {
			s.Loop, s.Generator.MaxSendOpsPerSec = loop, []float64{1000, 2000, 6000}[i]
			s.write = func(w *result.Writer) {
				w.WriteSecond(result.SeriesRow{Op: "get", Offered: int64(offered * s.DurationSec)}, result.NewLatencies(), plannedStart)
			}
		}
		check(t, loop+" loop", mustMerge(t, shards, Spec{}).Summary.Generator.MaxSendRateRatio, want)
	}
	f("open", 500, new(9000.0/1500))
	f("open", 0, nil)
	f("closed", 500, nil)
}

func TestThePeriodsOfAMergedRunCoverAllShards(t *testing.T) {
	shards := threeShards()
	for _, s := range shards {
		s.Periods = []result.PeriodResult{{Name: "all", ToSec: int(s.DurationSec) + 1}}
	}
	got := mustMerge(t, shards, Spec{}).Summary
	check(t, "successes", got.Periods[0].OK, got.All.OK)
	check(t, "median", got.Periods[0].Response.P50, got.All.Response.P50)
}
