package program

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// stagedWorkload writes a workload with the given further keys.
func stagedWorkload(t *testing.T, keys string) string {
	return tempFile(t, "{version: 1, name: w, mix: {get: 100}, "+keys+"}")
}

func TestTheScheduleSetsTheLength(t *testing.T) {
	f := func(warmup, duration time.Duration, workload string, flags ...string) {
		t.Helper()
		o, err := parseRun(append([]string{"loadgen", "run", workload, "--target", "null"}, flags...))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "the phases of "+strings.Join(flags, " "), [2]time.Duration{o.Warmup, o.Duration}, [2]time.Duration{warmup, duration})
		expect.Equal(t, "requests", o.Requests, 0)
	}
	const s = time.Second
	f(5*s, 30*s, "ycsb-b", "--rate", "100/s")
	f(5*s, 48*s, "ycsb-b", "--rate", "steps 50/s,100/s,400/s 16s")
	f(5*s, 4*s, "ycsb-b", "--rate", "steps 50/s,50/s 2s")
	f(5*s, 60*s, "ycsb-b", "--rate", "ramp 1k/s 20k/s 60s")
	f(5*s, 90*s, "ycsb-b", "--rate", "ramp 1k/s 20k/s 60s", "--duration", "90s")
	f(5*s, 35*s, "ycsb-b", "--rate", "sine 10k/s 5k/s 7s")
	f(5*s, 600*s, "ycsb-b", "--rate", "sine 10k/s 5k/s 10m")
	f(0, 41*s, "ycsb-b", "--trace", tempFile(t, "0\n40.5\n"))
	f(10*s, 31*s, "ycsb-b", "--trace", tempFile(t, "0\n40.5\n"), "--warmup", "10s")
	f(0, 48*s, stagedWorkload(t, "duration: 10s"), "--rate", "steps 50/s,100/s,400/s 16s")
	f(0, 48*s, stagedWorkload(t, "requests: 10"), "--rate", "steps 50/s,100/s,400/s 16s")
	f(5*s, 70*s, stagedWorkload(t, "stages: [{duration: 1m}, {duration: 10s, factor: 2}]"), "--rate", "100/s")
}

func TestStagesWithRatesMakeAnOpenLoop(t *testing.T) {
	workload := stagedWorkload(t, "connections: 4, stages: [{duration: 1s, rate: 50/s}, {duration: 1s, rate: 400/s}]")
	o, err := parseRun([]string{"loadgen", "run", workload, "--target", "redis://127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "clients of a closed loop", o.Closed, 0)
	expect.Equal(t, "peak", o.Profile.Peak(), 400)
}

func TestNoInputIsDropped(t *testing.T) {
	t.Chdir(t.TempDir())
	files := strings.NewReplacer(
		"FACTORS", stagedWorkload(t, "stages: [{name: calm, duration: 1s}, {name: peak, duration: 1s, factor: 2}]"),
		"RATES", stagedWorkload(t, "stages: [{duration: 1s, rate: 5/s}]"),
		"TRACE", tempFile(t, "0\n9.5\n"),
		"REDIS", "redis://127.0.0.1:1",
		"_", " ")
	f := func(line, want string) {
		t.Helper()
		args := strings.Fields(line)
		for i := range args {
			args[i] = files.Replace(args[i])
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // a command line that is accepted ends at once
		if code, _, stderr := runProgram(ctx, args...); code != command.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d, want 2 and %q:\n%s", line, code, want, stderr)
		}
	}
	f("run ycsb-b null --rate steps_1/s,2/s_16s --duration 30s", "would cut off the schedule of --rate, which lasts 32s")
	f("run ycsb-b null --rate sine_2/s_1/s_1m --duration 30s", "would cut off")
	f("run ycsb-b null --trace TRACE --duration 9s", "would cut off the schedule of --trace")
	f("run FACTORS null --rate ramp_1/s_9/s_2s", "two schedules")
	f("run FACTORS null --rate steps_5/s,5/s_1s", "two schedules")
	f("run FACTORS null --trace TRACE", "two schedules")
	f("run FACTORS null --closed 2", "cannot follow")
	f("run RATES null --rate 9/s", "would have no effect")

	f("run ycsb-b null --rate 1/s --rate 2/s", "--rate is given twice")
	f("run ycsb-b null --set records=1 --set workload.records=2", "--set records is given twice")
	f("run ycsb-b REDIS --connections 2 --arrivals constant", "--arrivals needs --rate")
	f("run ycsb-b REDIS --connections 2 --in-flight 9", "--in-flight needs")
	for _, flag := range []string{"--namespace x", "--credentials x", "--insecure", "--waterfall 5", "--settle 1s", "--site-latency 1ms",
		"--store headroom", "--device dram", "--read-back 1s --audit=false", "--verbose --json", "--replace", "--clients 2", "--think 1s"} {
		f("run ycsb-b REDIS --rate 1/s "+flag, strings.Fields(flag)[0]+" ")
	}
	f("run ycsb-b null --target-cores 2", "--target-cores describes")
	f("load ycsb-b REDIS --namespace x", "--namespace needs")
	f("compare REDIS REDIS --credentials x", "--credentials needs")
	f("knee ycsb-b null --slo p99=1s --down 1s", "--down needs --during")
	f("knee ycsb-b null --slo p99=1s --start 9/s --max 8/s", "exceeds --max")
	f("matrix --nodes 1 -- --device file", "give it before --")
	f("matrix --nodes 1 -- --set value-size=5", "would replace an axis")
	f("matrix --nodes 1 -- --rate 1/s --rate 2/s", "--rate is given twice")
	f("device --import-fio x --duration 1s", "--duration applies to a test")
	f("device --import-fio x -o mine.yaml", "--profile FILE")
	f("device x --rate 1x --step 1s", "--step applies")

	f("run FACTORS null --slo night:p99=1s", `a name such as "calm" or "peak"`)
	f("run ycsb-b null --slo peak:p99=1s", "has no stages")
	f("run FACTORS null --slo peak:throughput=1/s", "only on latency and errors")
	f("run FACTORS null --slo peak:p99=2s --slo p99=1s", "stricter limit holds in each stage")
	f("run FACTORS null --slo peak:errors=5%", "stricter limit holds in each stage")
	f("knee FACTORS null --slo p99=1s --slo peak:p99=1ms", "only to the run command")
}

func TestLimitsHoldInEachStage(t *testing.T) {
	// The server answers 500 requests a second, so it is fast below that rate, and falls behind above it.
	f := func(name, workload, rate, limits string, b behavior, want result.Decision, wantText string) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			b.cost = 2 * ms
			ctx = withServers(ctx, nil, newSimulatedServer(b))
			dir := filepath.Join(t.TempDir(), "run")
			args := strings.Fields("run --target " + serverURL + smallWorkload + " --arrivals constant --warmup 0s --read-back 0s --deadline 1m " + limits)
			_, _, stderr := runProgram(ctx, append(args, "--rate", rate, workload, "--out", dir)...)
			run, err := result.Open(dir)
			if err != nil {
				t.Fatal(err, stderr)
			}

			decision, reason := run.Summary.Conclude()
			expect.Equal(t, "decision", decision, want)
			if reason != nil && (wantText == "" || !strings.Contains(reason.Text, wantText)) {
				t.Errorf("the reason is %q, want %q", reason.Text, wantText)
			}
		})
	}

	// The peak has 1,200 of 7,200 operations, so the whole run meets a limit on the median.
	peak := stagedWorkload(t, "stages: [{name: calm, duration: 20s}, {name: peak, duration: 2s, factor: 2}]")
	f("slow peak", peak, "300/s", "--slo p50=50ms", behavior{}, result.GateFail, `p50 <= 50 ms missed in "peak"`)
	f("only the peak", peak, "300/s", "--slo 2:get.p50=50ms", behavior{}, result.GateFail, `get.p50 <= 50 ms missed in "peak"`)
	f("only the calm stage", peak, "300/s", "--slo calm:p99=50ms --slo peak:p99=5s", behavior{}, result.GatePass, "")
	f("slow step", "ycsb-b", "steps 300/s,300/s,300/s,300/s,600/s 2s", "--slo p50=50ms", behavior{}, result.GateFail, `missed in "step 5"`)
	f("end of a ramp", "ycsb-b", "ramp 0/s 650/s 10s", "--slo p50=50ms", behavior{}, result.GateFail, `missed in "step 10"`)
	f("errors at the peak", peak, "200/s", "--slo errors=10%", behavior{quota: 250, burst: 10, rejectsExcess: true},
		result.GateFail, `errors <= 10 % missed in "peak"`)

	// A p99 takes 657 operations.
	f("short stage", peak, "100/s", "--slo p99=50ms", behavior{}, result.GateUndecided, `not tested in "peak"`)
	f("short stage for errors", peak, "100/s", "--slo errors=0.1%", behavior{}, result.GateUndecided, `not tested in "peak"`)
	f("start of a ramp", "ycsb-b", "ramp 0/s 300/s 10s", "--slo p99=50ms", behavior{}, result.GatePass, "")
	f("pause", "ycsb-b", "steps 300/s,0/s,300/s 3s", "--slo p99=50ms --slo errors=1%", behavior{}, result.GatePass, "")
	mixes := stagedWorkload(t, "stages: [{duration: 3s}, {duration: 3s, mix: 'put:100'}]")
	f("stage without the operation", mixes, "300/s", "--slo put.p99=50ms", behavior{}, result.GatePass, "")
}

func TestAWorkloadsNameStaysInsideTheFolderOfRuns(t *testing.T) {
	for _, name := range []string{"../../out", "/etc/x", "a/b", "..", ".hidden", strings.Repeat("é", 50)} {
		for _, verb := range []string{"run", "knee"} {
			expect.Equal(t, "the parent of "+name, filepath.Dir(defaultDir(verb, name)), "runs")
		}
	}
}

func TestRunTakesAYCSBFile(t *testing.T) {
	const mix = "# YCSB\nworkload=site.ycsb.workloads.CoreWorkload\noperationcount=700\nreadproportion=0.9\nupdateproportion=0.1\ntable=x\n"
	f := func(content string, wantRecords int64, flags ...string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "workloadb")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		o, err := parseRun(append([]string{"loadgen", "run", file, "--target", "null"}, flags...))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "records", o.Workload.Records, wantRecords)
		expect.Equal(t, "requests", o.Requests, 700)
		expect.Equal(t, "mix", o.Workload.MixText(), "get:90,update:10")
		expect.Equal(t, "a note on the table", strings.Contains(strings.Join(o.notes, "\n"), "table: not converted"), true)
	}
	f(mix+"recordcount=300\n", 300)
	f(mix, 50, "--set", "records=50")
	f(mix+"# recordcount is given with -p\n", 50, "--set", "records=50")
	f(mix+"recordcount=0\n", 50, "--set", "records=50")
	f(strings.ReplaceAll(mix+"recordcount=300\n", "=", ": "), 300)
}

func TestAMemtierLineImportsItsData(t *testing.T) {
	const header = "dumpflags, time, exptime, nbytes, nsuffix, it_flags, clsid, nkey, key, data\n"
	parse := func(file, flags, options string) (*options, error) {
		f := command.NewFlagSet("run")
		o, r := runLoadCommand.defineFlags(f)
		if err := command.ParseFlags(f, strings.Fields(flags+" -- memtier_benchmark -p 1 "+strings.ReplaceAll(options, "FILE", file))); err != nil {
			t.Fatal(err)
		}
		workload, err := o.chooseWorkload(f.Args(), r)
		if err != nil {
			return nil, err
		}
		return o, runLoadCommand.completeAndCheck(o, r, workload)
	}

	data := tempFile(t, header+"0,0,0,5,0,0,1,2,k1,abc\n0,0,0,5,0,0,1,2,k2,def\n0,0,0,5,0,0,1,2,k3,ghi\n")
	o, err := parse(data, "", "--data-import FILE -t 1 -c 1 -n allkeys")
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "values", len(o.Workload.ValueFile.Values), 3)
	expect.Equal(t, "keys", o.Workload.KeySpaces[0].Count, 3)
	expect.Equal(t, "requests", o.Requests, 3)
	if o, err = parse(data, "", "--data-import=FILE --generate-keys --key-minimum 1 --key-maximum 50"); err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "generated keys", o.Workload.KeySpaces[0].Count, 50)

	rejects := func(want, file, flags, options string) {
		t.Helper()
		if _, err := parse(file, flags, options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s %s: got %v, want %q", flags, options, err, want)
		}
	}
	rejects("must begin with the header", tempFile(t, "abc\ndef\n"), "", "--data-import FILE")
	rejects("mutually exclusive", data, "", "--data-import FILE -d 5")
	rejects("need --generate-keys", data, "", "--data-import FILE --key-maximum 5")
	rejects("give one of them", data, "--values "+data, "--data-import FILE")
	rejects("would have no effect", data, "--values "+data, "")

	csv := filepath.Join(t.TempDir(), "values.CSV")
	if err := os.WriteFile(csv, []byte("body\nabc\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	rejects("name the file .txt", data, "--values "+csv, "-R")
}
