package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/fio"
	"headroom/node/disk/profile"
	"headroom/workloads/numeric"
)

// TestAccuracyOfADeviceProfile measures one file with `device` and with fio in turns, and compares the medians. A rate
// that the test machine held back in most rounds only has to be a true lower bound.
//
// On a virtual disk, large requests are up to 60 % faster if their buffers are physically contiguous, which is otherwise
// left to chance. fio therefore runs with and without huge pages, and the two results limit the range.
func TestAccuracyOfADeviceProfile(t *testing.T) {
	testmark.Exhaustive(t)
	if _, err := exec.LookPath("fio"); err != nil {
		t.Skip("needs fio")
	}

	// On a virtual disk, single rounds of either program vary by 15 %. The medians of five rounds can
	// therefore differ by more than the tolerance.
	const rounds, tolerance = 11, 0.1
	dir := scratchDir(t)
	var ours, scattered, contiguous []*profile.Profile
	for range rounds {
		ours = append(ours, profileFrom(t, dir, "mine.yaml", program("loadgen"), "device test.dev --size 1GiB --keep --overwrite "+
			"--record-size 4KiB --rate 100/s --limit 5%>2s --warmup 0s --duration 1s --profile mine.yaml"))
		scattered = append(scattered, profileFrom(t, dir, "fio.json", "fio", fioArguments()))
		contiguous = append(contiguous, profileFrom(t, dir, "fio.json", "env", "GLIBC_TUNABLES=glibc.malloc.hugetlb=1 fio "+fioArguments()))
	}

	// minRatio is the lowest share of fio's result that an exact measurement may give.
	compare := func(name string, minRatio float64, value func(*profile.Profile) float64) {
		var a, b, c []float64
		for i := range rounds {
			a, b, c = append(a, value(ours[i])), append(b, value(scattered[i])), append(c, value(contiguous[i]))
		}
		got := numeric.Median(a)
		low, high := min(numeric.Median(b), numeric.Median(c)), max(numeric.Median(b), numeric.Median(c))
		t.Logf("%s: %.2f to %.2f times fio's; device %.0f, fio %.0f, with huge pages %.0f", name, got/high, got/low, a, b, c)
		if got < minRatio*(1-tolerance)*low || got > (1+tolerance)*high {
			t.Errorf("%s is %.0f, want %.0f to %.0f within %g %%", name, got, minRatio*low, high, 100*tolerance)
		}
	}
	for i, rate := range profile.Rates {
		bounded := 0
		for _, p := range ours {
			if strings.Contains(p.LowerBounds[rate], "out of CPU") {
				bounded++
			}
		}

		// device stops raising the queue depth when a doubling gains little, while fio's queue is deep from the start.
		minRatio := 1 / profile.MaxGainPerDoubling
		if bounded > rounds/2 {
			minRatio = 0
		}
		compare(string(rate), minRatio, func(p *profile.Profile) float64 {
			return []float64{p.IOPS.Read, p.Bandwidth.Read, p.IOPS.Write, p.Bandwidth.Write}[i]
		})
	}
	for _, op := range []profile.Op{profile.Read, profile.Write} {
		compare(op.String()+" p50 in ns", 1, func(p *profile.Profile) float64 { return float64(p.Quantile(op, 4096, 0.5)) })
	}
}

// fioArguments returns jobs for the latency at depth 1, and for each rate at a depth that saturates most drives.
func fioArguments() string {
	args := "--filename=test.dev --direct=1 --runtime=1 --time_based --stonewall --norandommap --randrepeat=0 " +
		"--output-format=json+ --output=fio.json"
	for _, op := range []string{"write", "read"} {
		args += fmt.Sprintf(" --name=large --rw=rand%[1]s --bs=128k --ioengine=libaio --iodepth=64"+
			" --name=small --rw=rand%[1]s --bs=4k --ioengine=libaio --iodepth=256"+
			" --name=single --rw=rand%[1]s --bs=4k --ioengine=psync", op)
	}
	return args
}

// profileFrom runs a command in dir, and returns the profile of the file that it writes.
func profileFrom(t *testing.T, dir, file, name, args string) *profile.Profile {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, strings.Fields(args)...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
	p, err := fio.LoadProfile(filepath.Join(dir, file))
	if err != nil {
		t.Fatal(err)
	}
	return p
}
