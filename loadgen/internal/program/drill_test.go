package program

import (
	"context"
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/experiment"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// failsAt reports whether a server rejects an operation at a time since the first witness, which begins the run.
type failsAt func(sec float64, op *target.Op) bool

// simulatedProxy hides its servers, so that an outage proves a failover.
type simulatedProxy struct{ *simulatedServer }

func (simulatedProxy) State() result.TargetState        { return result.TargetState{IsProxy: true} }
func (simulatedProxy) SendSamples(func(testbed.Sample)) {}

// wantDrill runs a load of 20 s in virtual time, and checks its exit code and its JUnit file.
func wantDrill(t *testing.T, name string, fails failsAt, wantCode int, wantText string, flags ...string) {
	simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
		server := newSimulatedServer(behavior{cost: ms, roundTrip: 9 * ms})
		var began atomic.Pointer[time.Time]
		server.store.ChooseFault = func(op *target.Op) targettest.Fault {
			if op.Key >= target.FirstWitnessKey {
				began.CompareAndSwap(nil, new(time.Now()))
			}
			if at := began.Load(); at != nil && fails(time.Since(*at).Seconds(), op) {
				return targettest.FailUnapplied
			}
			return targettest.NoFault
		}
		file := filepath.Join(t.TempDir(), "drill.xml")
		args := strings.Fields("run ycsb-a " + serverURL + smallWorkload + " --rate 200/s --warmup 0s --duration 20s -o " + file)
		ctx = context.WithValue(ctx, experiment.SimulationKey{}, func(o *experiment.Spec) {
			o.Simulation, o.Target, o.Lanes = simulatedProxy{server}, target.Spec{}, 1
		})
		code, stdout, stderr := runProgram(ctx, expect.LastFlags(append(args, flags...))...)
		if code != wantCode || !strings.Contains(stdout, wantText) {
			t.Errorf("exit code %d, want %d and %q:\n%s%s", code, wantCode, wantText, stdout, stderr)
		}

		var suite struct {
			Failures []string `xml:"testcase>failure"`
		}
		text, _ := os.ReadFile(file)
		expect.Equal(t, "the error from parsing the XML", xml.Unmarshal(text, &suite), nil)
		expect.Equal(t, "the result and a check have failed", len(suite.Failures) >= 2, code != command.ExitOK)
	})
}

const drillFault = "--fault=exec true @2s"

func downBetween(from, to float64) failsAt {
	return func(sec float64, _ *target.Op) bool { return from <= sec && sec < to }
}

func TestAFailoverHasALimit(t *testing.T) {
	testmark.Slow(t)
	const limit, missed = "--slo=failover=4s", command.ExitTargetMissed
	failover, late, never := downBetween(2.5, 5.5), downBetween(11, 14), downBetween(0, 0)
	relapse := func(sec float64, op *target.Op) bool { return failover(sec, op) || late(sec, op) }

	wantDrill(t, "good", failover, 0, "failover <= 4s held", drillFault, limit, "--slo=p99=80ms", "--slo=errors=0%", "--slo=throughput=185/s")
	wantDrill(t, "no limit", failover, 0, "Completed", drillFault)
	wantDrill(t, "outside cause", failover, 0, "held", limit)

	wantDrill(t, "harmless fault", never, missed, "check that the fault causes a failover", drillFault, limit)
	wantDrill(t, "unrelated outage", late, missed, "no outage began with it", drillFault, limit)
	wantDrill(t, "too slow", failover, missed, "failover <= 2.9s missed", drillFault, "--slo=failover=2.9s", limit)
	wantDrill(t, "slow outside", failover, missed, "p99 <= 5 ms missed", drillFault, limit, "--slo=p99=5ms")
	wantDrill(t, "low rate outside", failover, missed, "throughput >= 215/s missed", drillFault, limit, "--slo=throughput=215/s")
	wantDrill(t, "latency alone", failover, missed, "--slo failover=5s", drillFault, "--slo=p99=80ms")
	wantDrill(t, "errors alone", failover, missed, "errors <= 5 % missed", drillFault, "--slo=errors=5%")
	wantDrill(t, "relapse", relapse, missed, "errors <= 1 % missed", drillFault)
	wantDrill(t, "nothing happens", never, missed, "no fault and no outage", limit)
	wantDrill(t, "ends early", downBetween(17, 19.5), missed, "longer --duration", "--fault=exec true @16.5s", limit)
}

func TestAnOutageThatDoesNotEndFailsHoweverFewKeysItAffects(t *testing.T) {
	testmark.Slow(t)
	for _, shards := range []uint64{1, 20} {
		writesOfOneShard := func(sec float64, op *target.Op) bool {
			return sec > 2.5 && op.Kind == target.Write && op.Key%shards == 0
		}
		for seed := range 3 {
			wantDrill(t, fmt.Sprint(shards, " shards"), writesOfOneShard, command.ExitTargetMissed, "did not recover",
				drillFault, fmt.Sprint("--seed=", seed))
		}
	}
}
