package fio

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/node/disk/profile"
	"headroom/workloads/expect"
)

func TestARateThatDidNotSaturateTheDriveIsALowerBound(t *testing.T) {
	f := func(rate profile.Rate, want string, jobs ...testJob) {
		t.Helper()
		expect.Equal(t, string(rate), profileOf(t, jobs...).LowerBounds[rate], want)
	}
	reads := func(depth, rate int) testJob {
		return testJob{pattern: "randread", size: 4096, depth: depth, rate: rate}
	}
	f(profile.ReadIOPS, "only queue depth 32 was tried", reads(32, 280_000))
	f(profile.ReadIOPS, "", reads(1, 11_000), reads(32, 280_000), reads(64, 290_000))
	f(profile.ReadIOPS, "", reads(4, 3000), reads(8, 3010))
	f(profile.ReadIOPS, "only queue depth 1 was tried", reads(1, 11_000))
	f(profile.ReadIOPS, "the rate still rose from queue depth 32 to 64", reads(1, 11_000), reads(32, 280_000), reads(64, 400_000))
	f(profile.ReadIOPS, "the rate still rose from queue depth 1 to 32", reads(1, 11_000), reads(32, 350_000))
	f(profile.ReadIOPS, "the job limited its own rate", testJob{pattern: "randread", size: 4096, rate: 900, options: `"rate_iops":"900",`})
	f(profile.ReadIOPS, "the job limited its own rate", testJob{pattern: "randread", size: 4096, rate: 900, options: `"thinktime":"1ms",`})
	f(profile.WriteIOPS, "the job waited for syncs", testJob{pattern: "randwrite", size: 4096, rate: 900, options: `"fsync":"1",`})
	f(profile.ReadBandwidth, "no job made large reads", reads(32, 280_000))
	f(profile.WriteBandwidth, "", reads(32, 280_000)) // it is assumed, and no bound

	writes := func(depth int) testJob { return testJob{pattern: "write", size: 1 << 20, depth: depth, rate: 900} }
	f(profile.WriteBandwidth, "", writes(8), writes(16))
	f(profile.WriteBandwidth, "only queue depth 1 was tried", writes(1))
	f(profile.WriteIOPS, "no job made small writes", writes(8))
}

// outputOf returns the output of fio for jobs that ran in sequence. Each job is its options, and further fields of its result.
func outputOf(disks string, jobs ...[2]string) []byte {
	var list []string
	for i, j := range jobs {
		op := map[bool]string{true: "write", false: "read"}[strings.Contains(j[0], "write")]
		list = append(list, fmt.Sprintf(`{"groupid":%d,"job options":{"direct":"1","bs":"4k",%s},%s %q:{"iops":1000,"bw_bytes":4096000,
			"runtime":60000,"total_ios":60000,"io_bytes":245760000,
			"clat_ns":{"min":90000,"mean":90000,"max":90000,"percentile":{"50.000000":90000}}}}`,
			i, j[0], j[1], op))
	}
	return fmt.Appendf(nil, `{"fio version":"fio-3.33","jobs":[%s],"disk_util":[%s]}`, strings.Join(list, ","), disks)
}

func TestARateThatTheDriveMayNotSustainIsAnUpperBound(t *testing.T) {
	f := func(rate profile.Rate, want, disks string, jobs ...[2]string) {
		t.Helper()
		p, err := importFio(outputOf(disks, jobs...))
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, string(rate), p.UpperBounds[rate], want)
	}
	precondition := func(loops string) [2]string {
		return [2]string{`"rw":"randwrite","filename":"/dev/sdb","loops":"` + loops + `"`}
	}
	writes := func(seconds string) [2]string {
		return [2]string{`"rw":"randwrite","filename":"/dev/sdb","runtime":"60"`, `"steadystate":{"data":{"iops":[` + seconds + `]}},`}
	}
	const steady = "1000,990,1010,1000,995"
	f(profile.WriteIOPS, "", "", precondition("2"), writes(steady))
	f(profile.WriteIOPS, "no job preconditioned the whole drive", "", writes(steady))
	f(profile.WriteIOPS, "the benchmark did not check for a steady state", "", precondition("2"), writes(""))
	f(profile.WriteIOPS, "the rate was still falling, so it was not steady", "", precondition("2"), writes("1100,1050,1000,950,900"))
	f(profile.WriteIOPS, "the preconditioning wrote 0 B of the 234 MiB that a steady state needs", "", precondition("2"))
	f(profile.WriteIOPS, "the rate was not steady", "", precondition("2"), writes("1200,1200,200,1200,1200"))

	deeper := writes("700,700,700,700,700")
	deeper[0] += `,"iodepth":"2"`
	f(profile.WriteIOPS, "a later job was slower at a deeper queue", "", precondition("2"), writes(steady), deeper)

	within := func(size string, j [2]string) [2]string { return [2]string{j[0] + `,"size":"` + size + `"`, j[1]} }
	f(profile.WriteIOPS, "", "", within("100%", precondition("2")), writes(steady))
	f(profile.WriteIOPS, "the job wrote to only a part of the drive", "", precondition("2"), within("1G", writes(steady)))

	interrupted, err := importFio(append([]byte("fio: terminating on signal 2\n"), outputOf("", precondition("2"), writes(steady))...))
	if err != nil || !interrupted.UpperBounds.Has(profile.WriteIOPS) {
		t.Errorf("an interrupted preconditioning counts as complete, or fails with %v", err)
	}

	// The mean of each job is 1,000 writes a second.
	p, err := importFio(outputOf("", precondition("2"), writes("250,250,250,250,250")))
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "writes in the steady state", p.IOPS.Write, 250)

	file := [2]string{`"rw":"randread","filename":"test.dev"`}
	f(profile.ReadIOPS, "", `{"name":"sdb","read_ios":59800}`, file)
	f(profile.ReadIOPS, "only 50 % of the reads reached the drive, and a cache served the others", `{"name":"sdb","read_ios":30000}`, file)
	f(profile.ReadIOPS, profile.NoCounters, "", file)
}

func TestGroupsOfSeveralProcessesThatFollowEachOtherAreNotSummed(t *testing.T) {
	const options = `"rw":"randread","filename":"/dev/sdb","numjobs":"4","iodepth":`
	p, err := importFio(outputOf("",
		[2]string{options + `"128"`, `"job_start":1000,"job_runtime":240000,`},
		[2]string{options + `"256"`, `"job_start":61200,"job_runtime":240000,`}))
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "reads a second", p.IOPS.Read, 1000)
}

func TestTheLatencyShowsACacheOrANetworkDisk(t *testing.T) {
	f := func(want string, singleRate, limit int) {
		t.Helper()
		reads := func(depth, rate int) testJob {
			return testJob{pattern: "randread", size: 4096, depth: depth, rate: rate}
		}
		p := profileOf(t, reads(1, singleRate), reads(128, limit), reads(256, limit))
		expect.Equal(t, "upper bound", p.UpperBounds[profile.ReadIOPS], want)
	}
	f(profile.TooFast, 110_000, 1_500_000)
	f("", 11_000, 700_000)
	f(profile.WhyBursting(profile.Read, true, 0), 1800, 3000)
	f("", 100, 200)
	f("", 4000, 90_000)
}

// The drive serves a number of requests at once, so its rate is proportional to the queue depth up to that number.
func TestASweepFindsTheLimitOrGivesABound(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 1))
		channels, maxDepth := 1+rng.IntN(200), 1<<rng.IntN(10)

		var jobs []testJob
		for depth := 1; depth <= maxDepth; depth *= 2 {
			jobs = append(jobs, testJob{pattern: "randread", size: 4096, depth: depth, rate: min(depth, channels) * (9900 + rng.IntN(200))})
		}
		isBound := profileOf(t, jobs...).LowerBounds.Has(profile.ReadIOPS)
		if maxDepth <= channels && !isBound || maxDepth >= 2*channels && isBound {
			t.Errorf("seed %d: %d channels, depths up to %d: lower bound = %v", seed, channels, maxDepth, isBound)
		}
	}
}

func TestTheNameOfTheDeviceGivesItsClass(t *testing.T) {
	for device, want := range map[string]string{"/dev/nvme1n1": "nvme", "/dev/sdb": "", "/dev/md0": "", "nvme.dat": ""} {
		expect.Equal(t, device, profileOf(t, testJob{pattern: "randread", size: 4096, rate: 900, device: device}).Class, want)
	}
}
