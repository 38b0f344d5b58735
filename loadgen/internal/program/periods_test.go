package program

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

func TestEachStageAndStepHasItsOwnRow(t *testing.T) {
	// f checks the seconds and the offered rate of each row.
	f := func(name, workload string, flags []string, want ...string) {
		simulate(t, name, time.Hour, func(ctx context.Context, t *testing.T) {
			ctx = withServers(ctx, nil, newSimulatedServer(behavior{}))
			dir := filepath.Join(t.TempDir(), "run")
			args := strings.Fields("run --target " + serverURL + smallWorkload + " --arrivals constant --warmup 0s --read-back 0s")
			_, stdout, stderr := runProgram(ctx, append(append(args, flags...), workload, "--out", dir)...)
			run, err := result.Open(dir)
			if err != nil {
				t.Fatal(err, stderr)
			}

			var got []string
			for _, p := range run.Summary.Periods {
				rate := "too short"
				if p.OfferedOpsPerSec != nil {
					rate = fmt.Sprintf("%d-%d %.0f0/s", p.FromSec, p.ToSec, *p.OfferedOpsPerSec/10)
				}
				got = append(got, p.Name+" "+rate)
				expect.Equal(t, "samples of "+p.Name, p.Response.Samples, p.OK)
				if !strings.Contains(stdout, p.Name) {
					t.Errorf("the output lacks %s:\n%s", p.Name, stdout)
				}
			}
			expect.DeepEqual(t, "rows", got, want)
		})
	}
	f("constant", "ycsb-b", []string{"--rate", "100/s", "--duration", "2s"})
	f("steps", "ycsb-b", []string{"--rate", "steps 100/s,300/s,200/s 2s", "--duration", "7500ms"},
		"step 1 0-2 100/s", "step 2 2-4 300/s", "step 3 4-8 200/s")
	f("ramp", "ycsb-b", []string{"--rate", "ramp 100/s 400/s 3s", "--duration", "5s"},
		"step 1 0-1 150/s", "step 2 1-2 250/s", "step 3 2-3 350/s", "step 4 3-5 400/s")
	f("steps without a duration", "ycsb-b", []string{"--rate", "steps 100/s,200/s 16s"}, "step 1 0-16 100/s", "step 2 16-32 200/s")

	stages := tempFile(t, `{version: 1, name: w, mix: {get: 100}, stages: [{name: night, duration: 2500ms},
  {name: spike, duration: 1s, factor: 4}, {duration: 2500ms, factor: 2}]}`)
	f("stages", stages, []string{"--rate", "100/s"}, "night 0-2 100/s", "spike too short", "stage 3 4-6 200/s")
}
