package program

import (
	"bytes"
	"context"
	"encoding/xml"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// drill runs a failover gate against s, and returns its exit code, its output and the path of its folder.
func (s *drilledServer) drill(ctx context.Context, t *testing.T, flags string) (code int, output, dir string) {
	ctx = context.WithValue(ctx, experiment.SimulationKey{}, func(o *experiment.Spec) {
		o.Simulation, o.Target, o.Lanes = s, target.Spec{}, 1
	})
	stderr := &watched{text: "started command 1", stop: sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faultAt = s.elapsed()
	})}

	dir = filepath.Join(t.TempDir(), "drill")
	workload := "ycsb-a"
	if strings.Contains(flags, "--replay") {
		workload = "--target"
	}
	line := fmt.Sprintf("headroom-loadgen run %s %s --warmup 0s --duration %v --slo failover=%v -o %s.xml %s",
		workload, serverURL, drillLength, drillLimit, dir, flags)
	args := expect.LastFlags(strings.Fields(line))
	if s.returnsAt > 0 {
		args = append(args, fmt.Sprintf("--fault=exec true @%v", 2*time.Second+s.returnsAt))
	}
	var stdout bytes.Buffer
	code = newProgram().Main(ctx, append(args, drillFault), &stdout, stderr)
	return code, stdout.String() + stderr.String(), dir
}

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// drillClass is a kind of drill. change turns a good failover into one of that kind, and returns further flags.
type drillClass struct {
	name   string
	isGood bool
	change func(r *rand.Rand, s *drillScript) (flags string)
}

func between(r *rand.Rand, from, to time.Duration) time.Duration {
	return from + time.Duration(r.Int64N(int64(to-from)))
}

// fillCache loads more records than the servers can hold. 12,000 are more than both samples, so that one is fresh.
func fillCache(r *rand.Rand, s *drillScript) (flags string) {
	records := oneOf(r, 1500, 12_000)
	s.memory = records * (1024 + keyOverhead) / int(s.shards) * (30 + r.IntN(60)) / 100
	s.replicaMemory, s.policy = s.memory, oneOf(r, evictLRU, evictLRU, evictLFU, evictRandom)
	return fmt.Sprintf("--set records=%d --set value-size=1KiB --set keys.distribution=uniform", records)
}

// repair adds a command that brings the old primary back.
func repair(s *drillScript, syncTime time.Duration) (flags string) {
	s.returnsAt, s.syncTime = 9*time.Second, syncTime
	return "--settle 5s"
}

var drillClasses = []drillClass{
	{"plain", true, func(*rand.Rand, *drillScript) string { return "" }},
	{"deletes", true, func(*rand.Rand, *drillScript) string { return "--set mix=get:60,put:20,delete:20" }},
	{"TTLs", true, func(r *rand.Rand, _ *drillScript) string { return "--set ttl=" + oneOf(r, "3s", "15s", "1h") }},
	{"proxy", true, func(r *rand.Rand, s *drillScript) string {
		s.front, s.shards, s.delay, s.down = proxied, 1, 0, between(r, time.Second, 2*time.Second)
		return ""
	}},
	{"full cache", true, fillCache},
	{"busy full cache", true, func(r *rand.Rand, s *drillScript) string {
		return fillCache(r, s) + " --set mix=put:100"
	}},
	{"repair", true, func(r *rand.Rand, s *drillScript) string {
		s.down = max(s.down, time.Second)
		return repair(s, between(r, 0, 6*time.Second))
	}},

	{"idle command", false, func(r *rand.Rand, s *drillScript) string {
		s.isIdle, s.strayStallAt, s.strayStall = true, between(r, 1500*ms, 7*time.Second), oneOf(r, 0, 2*time.Second)
		return ""
	}},
	{"restart or pause", false, func(r *rand.Rand, s *drillScript) string {
		s.promotes, s.restarts, s.delay, s.down = false, r.IntN(2) == 0, 0, max(s.down, time.Second)
		return ""
	}},
	{"too slow", false, func(r *rand.Rand, s *drillScript) string {
		s.down = oneOf(r, between(r, drillLimit+50*ms, drillLimit+500*ms), between(r, drillLimit+500*ms, 8*time.Second), forever)
		s.pauseAt = oneOf(r, s.pauseAt, 2*time.Second+s.delay+between(r, 0, drillLimit)) // a pause may hide the end of the outage
		return ""
	}},
	{"recent writes lost", false, func(r *rand.Rand, s *drillScript) string {
		s.loses = oneOf(r, between(r, 25*ms, 100*ms), between(r, 100*ms, time.Second), forever)
		return ""
	}},
	{"recent writes lost by a full cache", false, func(r *rand.Rand, s *drillScript) string {
		s.loses = between(r, 25*ms, time.Second)
		return fillCache(r, s)
	}},
	{"incomplete replica", false, func(r *rand.Rand, s *drillScript) string {
		s.lacks = oneOf(r, 0.01, 0.1, 0.9)
		return "--set records=3000 --set value-size=20B " + oneOf(r, "", "--audit=false", "--set ttl=1h", "--set mix=get:90,delete:10")
	}},
	{"incomplete replica, hidden by the end", false, func(r *rand.Rand, s *drillScript) string {
		s.lacks, s.delay, s.pause = 0.9, 0, 0
		return "--set records=60 --set value-size=20B --set keys.distribution=uniform --set mix=get:50,put:50 " + oneOf(r, "", "--set ttl=12s")
	}},
	{"incomplete replica, hidden by the TTL", false, func(r *rand.Rand, s *drillScript) string {
		s.lacks, s.delay, s.pause = 0.5, 0, 0
		return "--set records=300 --set value-size=20B --set mix=put:100 --set ttl=" + oneOf(r, "10s", "15s")
	}},
	{"small replica", false, func(r *rand.Rand, s *drillScript) string {
		flags := fillCache(r, s)
		s.memory = 0
		return flags + oneOf(r, "", " --audit=false")
	}},
	{"small replica of a full cache", false, func(r *rand.Rand, s *drillScript) string {
		flags := fillCache(r, s)
		s.replicaMemory = s.memory * (30 + r.IntN(60)) / 100
		return flags
	}},
	{"empty returning server", false, func(_ *rand.Rand, s *drillScript) string { return repair(s, forever) }},
}

// randomDrill returns the script of a good failover, and the flags of a workload.
func randomDrill(r *rand.Rand) (s drillScript, flags string) {
	s = drillScript{shards: oneOf[uint64](r, 1, 1, 2, 3), down: between(r, 400*ms, drillLimit-300*ms), hangs: r.IntN(2) == 0,
		servesReads: r.IntN(4) == 0, promotes: true}
	if r.IntN(4) == 0 {
		s.front, s.shards = endpoint, 1
	} else {
		s.delay, s.down = oneOf(r, 0, 0, between(r, 0, 3*time.Second)), oneOf(r, 0, s.down, s.down, s.down)
	}
	if r.IntN(2) == 0 {
		s.pauseAt = between(r, ms, 12*time.Second)
		s.pause = oneOf(r, between(r, 30*ms, 700*ms), between(r, 30*ms, 700*ms), between(r, 700*ms, 4*time.Second))
	}

	return s, fmt.Sprintf("--set mix=%s --set records=%d --set value-size=%s %s --deadline %s ",
		oneOf(r, "get:100", "update:100", "get:50,update:50", "get:90,insert:10"), oneOf(r, 3, 50, 300),
		oneOf(r, "4B", "39B", "100B", "2KiB"), oneOf(r, "--rate 5/s", "--rate 40/s", "--rate 100/s", "--closed 1"), oneOf(r, "500ms", "2s", "8s"))
}

func TestNoDrillPassesThatTheServerContradicts(t *testing.T) {
	testmark.Slow(t)
	seeds := 4 * len(drillClasses)

	var good, goodAndPassed int
	for seed := range seeds {
		class := drillClasses[seed%len(drillClasses)]
		simulate(t, fmt.Sprint(class.name, ", seed ", seed), forever, func(ctx context.Context, t *testing.T) {
			r := rand.New(rand.NewPCG(uint64(seed), 125))
			script, flags := randomDrill(r)
			flags += class.change(r, &script)
			s := newDrilledServer(script)
			code, output, dir := s.drill(ctx, t, flags)
			run, err := result.Open(dir)
			if err != nil {
				t.Fatalf("%v\n%s", err, output)
			}

			check := func(isWrong bool, what string) {
				if isWrong {
					t.Errorf("%s: %+v, %s\n%s", what, script, flags, output)
				}
			}
			audit := run.Summary.Audit
			lostNothing := s.loses > 0 && s.lostWrites == 0 // the generator was paused
			check(code == command.ExitOK && !class.isGood && !lostNothing, "a bad failover passed")
			check(class.isGood && audit.Lost+audit.MissingRecords() > 0, "a loss was invented")
			check(s.down <= drillLimit && strings.Contains(output, "3s missed"), "a quick failover missed the limit")
			check(s.lostWrites > 0 && s.pause == 0 && s.memory == 0 && audit.Lost == 0, "a loss was not reported")
			check(s.lacks+float64(s.replicaMemory) != float64(s.memory) && audit.LossChecked() && !audit.HasLoss(), "the audit claims that nothing is lost")

			// A generator that is paused for a tenth of the run leaves any test undecided. So does the random eviction of
			// a witness key, which no client can prevent, and which depends on the order of concurrent requests.
			isDecidable := s.pause < drillLength/10 && !(s.policy == evictRandom && s.evictedWitness)
			if class.isGood && isDecidable {
				good++
				if code == command.ExitOK {
					goodAndPassed++
				} else {
					t.Logf("a good failover did not pass: %+v, %s\n%s", script, flags, output)
				}
			}
		})
	}

	t.Logf("%d of %d good failovers passed, among %d drills", goodAndPassed, good, seeds)
	if 10*goodAndPassed < 9*good {
		t.Errorf("only %d of %d good failovers passed", goodAndPassed, good)
	}
}

const smallDrill = "--set records=20 --rate 50/s "

var goodFailover = drillScript{shards: 2, down: time.Second, promotes: true}

func TestAPassedDrillShowsItsProofsAndLeavesNoWitness(t *testing.T) {
	simulate(t, "drill", forever, func(ctx context.Context, t *testing.T) {
		s := newDrilledServer(goodFailover)
		code, output, dir := s.drill(ctx, t, smallDrill+"--slo p90=50ms")
		expect.Equal(t, "exit code", code, command.ExitOK)
		for text, want := range map[string]bool{
			"the primary primary0 was replaced": true, "failover <= 3s held": true, "on 2 shards detect a loss of 1": true,
			"∞": false, "Goodput": false, "exec command": false, "view agreed": false,
		} {
			if strings.Contains(output, text) != want {
				t.Errorf("the output contains %q: want %v\n%s", text, want, output)
			}
		}
		expect.Equal(t, "keys left on the server", len(s.values), 20)

		var suite struct {
			Cases []struct {
				Name string `xml:"name,attr"`
			} `xml:"testcase"`
		}
		text, _ := os.ReadFile(dir + ".xml")
		expect.Equal(t, "the error from parsing the XML", xml.Unmarshal(text, &suite), nil)
		expect.Equal(t, "the JUnit cases", fmt.Sprint(suite.Cases), "[{Result} {took effect} {service returned} {nothing lost} {p90 <= 50 ms}]")
	})
}

func TestAReplayMustKeepThePreloadedKeysThatItsTraceKeeps(t *testing.T) {
	// The trace reads 200 keys. Early on, it deletes one and gives another a short TTL.
	lines := "0,k0,2,20,1,get,0\n0,k1,2,20,1,get,0\n1,k0,2,0,1,delete,0\n1,k1,2,20,1,set,3\n"
	for i := 2; i < 200; i++ {
		lines += fmt.Sprintf("%d,k%d,2,20,1,get,0\n", 1+i/15, i)
	}
	path := filepath.Join(t.TempDir(), "trace.csv")
	expect.Equal(t, "the error from writing the trace", os.WriteFile(path, []byte(lines), 0o600), nil)

	for lacks, wantCode := range map[float64]int{0: command.ExitOK, 0.2: command.ExitTargetMissed} {
		simulate(t, fmt.Sprint(lacks), forever, func(ctx context.Context, t *testing.T) {
			script := goodFailover
			script.lacks = lacks
			code, output, _ := newDrilledServer(script).drill(ctx, t, "--replay "+path)
			if code != wantCode || !strings.Contains(output, "of 198 sampled records remain") {
				t.Errorf("exit code %d, want %d:\n%s", code, wantCode, output)
			}
		})
	}
}

func TestAShardThatTheWorkloadOmitsMustRecoverEvenWithoutTheAudit(t *testing.T) {
	for down, wantCode := range map[time.Duration]int{time.Second: command.ExitOK, 2 * drillLimit: command.ExitTargetMissed} {
		simulate(t, down.String(), forever, func(ctx context.Context, t *testing.T) {
			s := newDrilledServer(drillScript{shards: 2, victim: 1, down: down, promotes: true})
			if code, output, _ := s.drill(ctx, t, "--set records=1 --rate 50/s --audit=false"); code != wantCode {
				t.Errorf("exit code %d, want %d:\n%s", code, wantCode, output)
			}
			isWitness := func(v storedValue) bool { return v.key >= target.FirstWitnessKey }
			expect.Equal(t, "a witness was written", slices.ContainsFunc(s.undoLog, isWitness), false)
		})
	}
}

func TestAFailoverThatNoOperationCouldTimeIsUndecided(t *testing.T) {
	f := func(name string, script drillScript, wantCode int, wantText string) {
		simulate(t, name, forever, func(ctx context.Context, t *testing.T) {
			s := newDrilledServer(script)
			s.rejectsKeys = target.FirstWitnessKey
			code, output, _ := s.drill(ctx, t, "--set records=1 --rate 50/s --audit=false")
			if code != wantCode || !strings.Contains(output, wantText) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, wantCode, wantText, output)
			}
		})
	}

	// The workload uses only shard 0.
	f("another shard", drillScript{shards: 2, victim: 1, down: 2 * drillLimit, promotes: true},
		command.ExitTargetMissed, "served no read of a witness key")
	f("the workload's shard", goodFailover, command.ExitOK, "failover <= 3s held")
	f("the only shard, without an outage", drillScript{shards: 1, promotes: true}, command.ExitOK, "failover <= 3s held")
}

func TestALateFailoverWithoutAnOutageIsTimed(t *testing.T) {
	for limit, wantCode := range map[string]int{"100ms": command.ExitTargetMissed, "220ms": command.ExitOK} {
		simulate(t, limit, forever, func(ctx context.Context, t *testing.T) {
			s := newDrilledServer(drillScript{shards: 1, delay: 7 * time.Second, down: 200 * ms, hangs: true, promotes: true})
			if code, output, _ := s.drill(ctx, t, smallDrill+"--slo failover="+limit); code != wantCode {
				t.Errorf("exit code %d, want %d:\n%s", code, wantCode, output)
			}
		})
	}
}

func TestADrillThatCannotSeeALossPassesOnlyIfTheAuditIsOff(t *testing.T) {
	f := func(flags string, rejectsKeys uint64, wantCode int, wantText string) {
		simulate(t, wantText, forever, func(ctx context.Context, t *testing.T) {
			s := newDrilledServer(goodFailover)
			s.rejectsKeys = rejectsKeys
			code, output, _ := s.drill(ctx, t, smallDrill+flags)
			if code != wantCode || !strings.Contains(output, wantText) || strings.Contains(output, "no acknowledged write was lost") {
				t.Errorf("exit code %d, want %d:\n%s", code, wantCode, output)
			}
		})
	}
	f("", target.FirstWitnessKey, command.ExitTargetMissed, "accepted no witness key")
	f("--read-back 0s", 0, command.ExitTargetMissed, "were not read back")
	f("--audit=false", 0, command.ExitOK, "Passed: lost writes were not looked for")
}
