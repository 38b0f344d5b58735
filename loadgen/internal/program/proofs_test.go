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
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// drillScript describes what the first command of a drill does to one shard of a drilledServer, and what else
// happens. Times count from that command.
type drillScript struct {
	shards      uint64
	victim      uint64        // the index of that shard
	isIdle      bool          // the command does nothing
	delay, down time.Duration // the shard goes down after the delay
	hangs       bool          // requests wait while it is down, instead of failing
	servesReads bool          // it rejects only writes
	promotes    bool          // it returns with another primary
	loses       time.Duration // it returns without the writes of this last period
	evicts      bool          // the server evicts the keys that are older than evictionAge

	strayStallAt, strayStall time.Duration // all shards freeze for another reason
	pauseAt, pause           time.Duration // the generator does not run; pauseAt counts from the server's start
}

const (
	drillLength = 14 * time.Second
	drillLimit  = 3 * time.Second
	evictionAge = 4 * time.Second
	forever     = time.Hour
)

// drilledServer implements target.Simulated, target.Sharded and target.Evicter, and keeps its own record of the drill.
type drilledServer struct {
	drillScript
	started time.Time

	mu          sync.Mutex // guards all below, and the lanes' queues
	faultAt     time.Duration
	values      map[uint64]storedValue
	undoLog     []storedValue // the previous value of each write, with the key and time of the write
	hasFailed   bool
	lostWrites  int
	numEvicted  int64
	rejectsKeys uint64 // if set, all requests from this key on fail
}

type storedValue struct {
	key  uint64
	at   time.Duration
	data []byte
}

func newDrilledServer(script drillScript) *drilledServer {
	return &drilledServer{drillScript: script, started: time.Now(), faultAt: forever, values: map[uint64]storedValue{}}
}

func (s *drilledServer) Now() time.Time {
	if time.Since(s.started) >= s.pauseAt {
		return time.Now().Add(s.pause)
	}
	return time.Now()
}

func (s *drilledServer) elapsed() time.Duration { return s.Now().Sub(s.started) }
func (s *drilledServer) Close() error           { return nil }

func (s *drilledServer) PrimaryOf(key uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if key%s.shards == s.victim && s.promotes && !s.isIdle && s.elapsed() >= s.faultAt+s.delay+s.down {
		return "promoted"
	}
	return fmt.Sprint("primary", key%s.shards)
}

func (s *drilledServer) Primaries() (names []string) {
	for shard := range s.shards {
		names = append(names, s.PrimaryOf(shard))
	}
	return names
}

func (s *drilledServer) EvictionCount(context.Context) (int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.numEvicted, nil
}

// serveLocked executes a request, and returns false if it has to wait.
func (s *drilledServer) serveLocked(op *target.Op, r *target.Result) bool {
	now := s.elapsed()
	sinceFailure := now - s.faultAt - s.delay
	if !s.isIdle && sinceFailure >= 0 && !s.hasFailed {
		s.hasFailed = true
		for _, old := range slices.Backward(s.undoLog) {
			if old.key%s.shards == s.victim && old.at > s.faultAt+s.delay-s.loses {
				s.values[old.key] = old
				s.lostWrites++
			}
		}
	}

	isDown := s.hasFailed && sinceFailure < s.down && op.Key%s.shards == s.victim && (op.Kind != target.Read || !s.servesReads)
	sinceStall := now - s.faultAt - s.strayStallAt
	if (isDown && s.hangs) || (0 <= sinceStall && sinceStall < s.strayStall) {
		return false
	}

	v := s.values[op.Key]
	if s.evicts && v.data != nil && now-v.at > evictionAge {
		v.data, s.values[op.Key] = nil, storedValue{}
		s.numEvicted++
	}
	switch {
	case isDown, s.rejectsKeys > 0 && op.Key >= s.rejectsKeys:
		r.Outcome, r.Err = target.Failed, targettest.ErrInjected
	case op.Kind == target.Write:
		s.undoLog = append(s.undoLog, storedValue{op.Key, now, v.data})
		s.values[op.Key] = storedValue{op.Key, now, op.Value}
	case op.Kind == target.Delete:
		delete(s.values, op.Key)
	case v.data == nil:
		r.Outcome = target.NotFound
	default:
		r.Value = v.data
	}
	return true
}

// drilledLane serves its queue every few milliseconds.
type drilledLane struct {
	server  *drilledServer
	queue   []target.Op // Timeout holds the deadline
	closing bool
	wg      sync.WaitGroup
}

func (s *drilledServer) NewLane(_ int, complete func(*target.Result)) (target.Lane, error) {
	l := &drilledLane{server: s}
	l.wg.Go(func() {
		for isOpen := true; isOpen; {
			time.Sleep(4 * ms)
			var results []target.Result
			s.mu.Lock()
			isOpen = !l.closing
			l.queue = slices.DeleteFunc(l.queue, func(op target.Op) bool {
				r := target.Result{Token: op.Token, Outcome: target.OK}
				if !isOpen || s.elapsed() > op.Timeout {
					r.Outcome, r.Err = target.InDoubt, targettest.ErrInjected
				} else if !s.serveLocked(&op, &r) {
					return false
				}
				results = append(results, r)
				return true
			})
			s.mu.Unlock()
			for i := range results {
				complete(&results[i])
			}
		}
	})
	return l, nil
}

func (l *drilledLane) Submit(op *target.Op) error {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	deadline := l.server.elapsed() + op.Timeout
	l.queue = append(l.queue, target.Op{Kind: op.Kind, Key: op.Key, Token: op.Token, Value: bytes.Clone(op.Value), Timeout: deadline})
	return nil
}

func (l *drilledLane) Flush() {}

func (l *drilledLane) Close() error {
	l.server.mu.Lock()
	l.closing = true
	l.server.mu.Unlock()
	l.wg.Wait()
	return nil
}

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
	args := strings.Fields(fmt.Sprintf("headroom-loadgen run ycsb-a %s --warmup 0s --duration %v --slo failover=%v -o %s.xml %s",
		serverURL, drillLength, drillLimit, dir, flags))
	var stdout bytes.Buffer
	code = newProgram().Main(ctx, append(args, drillFault), &stdout, stderr)
	return code, stdout.String() + stderr.String(), dir
}

func oneOf[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

// randomDrill returns a script and the flags of a workload. About half of the scripts are good failovers.
func randomDrill(r *rand.Rand) (s drillScript, flags string) {
	between := func(from, to time.Duration) time.Duration { return from + time.Duration(r.Int64N(int64(to-from))) }
	s = drillScript{shards: oneOf[uint64](r, 1, 1, 2, 3), down: between(400*ms, drillLimit-300*ms), hangs: r.IntN(2) == 0,
		servesReads: r.IntN(4) == 0, promotes: r.IntN(4) > 0, evicts: r.IntN(6) == 0}
	if s.promotes {
		s.delay, s.down = oneOf(r, 0, 0, between(0, 3*time.Second)), oneOf(r, 0, s.down, s.down, s.down)
	}
	if r.IntN(2) == 0 {
		s.pauseAt = between(ms, 12*time.Second)
		s.pause = oneOf(r, between(30*ms, 700*ms), between(30*ms, 700*ms), between(700*ms, 4*time.Second))
	}

	switch r.IntN(12) {
	case 0:
		s.isIdle, s.strayStallAt, s.strayStall = true, between(1500*ms, 7*time.Second), oneOf(r, 0, 2*time.Second)
	case 1, 2:
		s.loses = oneOf(r, between(25*ms, 100*ms), between(100*ms, time.Second), forever)
	case 3, 4:
		s.down = oneOf(r, between(drillLimit+50*ms, drillLimit+500*ms), between(drillLimit+500*ms, 8*time.Second), forever)
		s.pauseAt = oneOf(r, s.pauseAt, 2*time.Second+s.delay+between(0, drillLimit)) // a pause may hide the end of the outage
	}

	return s, fmt.Sprintf("--set mix=%s --set records=%d --set value-size=%s %s --deadline %s",
		oneOf(r, "get:100", "update:100", "get:50,update:50", "get:90,insert:10"), oneOf(r, 3, 50, 300),
		oneOf(r, "4B", "39B", "100B", "2KiB"), oneOf(r, "--rate 5/s", "--rate 40/s", "--rate 100/s", "--closed 1"), oneOf(r, "500ms", "2s", "8s"))
}

func TestNoDrillPassesThatTheServerContradicts(t *testing.T) {
	testmark.Slow(t)
	const seeds = uint64(60)

	var good, goodAndPassed int
	for seed := range seeds {
		simulate(t, fmt.Sprint("seed ", seed), forever, func(ctx context.Context, t *testing.T) {
			script, flags := randomDrill(rand.New(rand.NewPCG(seed, 125)))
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
			isGood := !s.isIdle && s.down <= drillLimit && s.lostWrites == 0
			check(code == command.ExitOK && !isGood, "a bad failover passed")
			check(s.lostWrites == 0 && run.Summary.Audit.Lost > 0, "a loss was invented")
			check(s.down <= drillLimit && strings.Contains(output, "3s missed"), "a quick failover missed the limit")
			check(s.lostWrites > 0 && s.pause == 0 && !s.evicts && run.Summary.Audit.Lost == 0, "a loss was not reported")

			// A generator that is paused for a tenth of the run leaves any test undecided.
			if isGood && s.loses == 0 && s.pause < drillLength/10 {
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
