package catalog

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/node/disk/profile"
	"headroom/workloads/expect"
)

func describedType(t *testing.T, text string) *MachineType {
	t.Helper()
	s, err := ParseServer(text)
	if err != nil {
		t.Errorf("%s: %v", text, err)
	}
	return new(s.MachineType(nil))
}

// mainFacts formats the vCPUs and cores, the GiB of memory, the drives, the Gb/s and the monthly price.
func mainFacts(k *MachineType) string {
	return fmt.Sprintf("%g/%g %g [%v] %g $%.0f", k.VCPU, k.Cores, k.RAMBytes/gib, k.Drives, k.BurstBandwidth*8/1e9, k.USDPerHour*730)
}

func TestSpellingsOfAServer(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		expect.Equal(t, text+" is a description", IsDescription(text), true)
		expect.Equal(t, text, mainFacts(describedType(t, text)), want)

		s, _ := ParseServer(text)
		expect.Equal(t, text+" as stored", mainFacts(describedType(t, s.String())), want)
	}
	f("physical servers have 256GB of memory", "NaN/NaN 256 [] NaN $NaN")
	f("64 GB DRAM on each node, 4x1.6TB PCIe SSDs", "NaN/NaN 64 [4 x 1.6 TB nvme] NaN $NaN")
	f("256GB", "NaN/NaN 256 [] NaN $NaN")
	f("16 threads 64G 960GB SSD 10GbE", "16/8 64 [1 x 960 GB sata-ssd] 10 $NaN")
	f("8 vCPUs,1.5TB RAM,12*8TB HDD 7200 rpm,$1,200/mo", "8/NaN 1536 [12 x 8 TB hdd] NaN $1200")
	f("Dell R650, 2x16 cores, 8x32GB DDR4-3200, 2x25GbE, $9k over 5 years", "32/32 256 [] 25 $150")
	f("AMD Ryzen™ 9 7950X3D 16-Core, 128 GB DDR5 ECC, 2 x 1,92 TB NVMe SSD Datacenter Edition (Gen4), 1 GBit/s port, 104,00 € monthly",
		"16/16 128 [2 x 1.92 TB nvme] 1 $104")
	f("AMD EPYC 4344P - 8c/16t - 3.8GHz/5.3GHz | 64GB DDR5 5200MHz | 2× 960GB SSD NVMe Soft RAID | 500 Mbps | 20 TB traffic",
		"16/8 64 [2 x 960 GB nvme] 0.5 $NaN")
	f("CPU: Intel(R) Xeon(R) Gold 6338 (32 cores / 64 threads)\nRAM: 512 GB\nStorage: 4 x 960 GB SATA 6 Gb/s SSD\nPrice: USD 1 per hour",
		"64/32 512 [4 x 960 GB sata-ssd] NaN $730")
	f("64GB, 1TB hdd, $100/month plus 4x2TB nvme, $600 over 5 years each", "NaN/NaN 64 [4 x 2 TB nvme] NaN $140")
	f("32 vCPU / 256 GiB / 2 x 1,900 GB NVMe / 25 Gbps", "32/NaN 256 [2 x 1.9 TB nvme] 25 $NaN")
	f("cores=32, memory=256GB, drives=3.84TB nvme x 4, 10G", "32/32 256 [4 x 3.84 TB nvme] 10 $NaN")
	f("Intel Core i7-7700 Quad-Core with 64GB and 2 nvme 512GB", "4/4 64 [2 x 512 GB nvme] NaN $NaN")

	f("HPE ProLiant DL380 Gen10, 2x Xeon Gold 6230 (20 cores each), 384GB (12x32GB), dual-port 25GbE SFP28", "40/40 384 [] 25 $NaN")
	f("Supermicro SYS-1029U-TN10RT, 2 sockets, 12c/24t per socket, 192GB, 4x Intel P4510 2TB NVMe", "48/24 192 [4 x 2 TB nvme] NaN $NaN")
	f("dual 12-core Xeon, 128 gigs of RAM and two 800GB SSDs, gigabit ethernet", "24/24 128 [2 x 800 GB sata-ssd] 1 $NaN")
	f("2x E5-2680 v4, 2x14 cores, 56 threads, 256GB, 10GBase-T, Ubuntu 22.04", "56/28 256 [] 10 $NaN")
	f("256GB, 2x480GB SSD RAID 1 (OS) + 4x2TB nvme for data, 2x10GbE LACP", "NaN/NaN 256 [4 x 2 TB nvme] 10 $NaN")
	f("256GB, boot: 2x240GB M.2, 8x1.92TB SSD SAS Read Intensive 12Gbps in RAID 10", "NaN/NaN 256 [4 x 1.92 TB sata-ssd] NaN $NaN")
	f("256GB, 4 drives of 2TB nvme, no RAID", "NaN/NaN 256 [4 x 2 TB nvme] NaN $NaN")
	f("64GB RAM, 3 NVMe SSDs of 1TB each", "NaN/NaN 64 [3 x 1 TB nvme] NaN $NaN")
	f("64GB RAM, 4 x 480GB Intel S3500 SSD", "NaN/NaN 64 [4 x 480 GB sata-ssd] NaN $NaN")
	f("VMs (4 virtual cores, 16GB each)", "4/NaN 16 [] NaN $NaN")
	f("Dell R720 servers, each with 24 logical cores and 96 GB of RAM.", "24/12 96 [] NaN $NaN")
	f("2 CPUs, 8 cores each, 64GB, 4 SSDs (800GB each) for OS and data", "16/16 64 [4 x 800 GB sata-ssd] NaN $NaN")
	f("2 Xeon E5-2690 v4 (28 cores total), 64GB, 2x240GB SSD for OS, RAID 1, 4x2TB nvme", "28/28 64 [4 x 2 TB nvme] NaN $NaN")
	f("i3en.xlarge (4 vCPU, 32 GiB), 2 x 2500 NVMe SSD", "4/2 32 [2 x 2.5 TB nvme] 25 $330")
	f("128 GB of DRAM and two 14 core Xeon processors (56 hyperthreads), 10-Gigabit Ethernet", "56/28 128 [] 10 $NaN")
	f("Intel(R) Xeon(R) CPU E5-2670 0 @ 2.60GHz, 32 cores, with 128GB of ram", "32/32 128 [] NaN $NaN")
	f("8C16G", "8/NaN 16 [] NaN $NaN")
	f("RAM 64GB, SSD 500GB", "NaN/NaN 64 [1 x 500 GB sata-ssd] NaN $NaN")

	// The machine costs $383, and a local SSD $30.
	f("n2-highmem-8 + 4x375GB local SSD", "8/4 64 [4 x 375 GB nvme] 16 $503")
	f("n2-highmem-8 4x375GB nvme", "8/4 64 [4 x 375 GB nvme] 16 $503")
	f("n2-highmem-8 with 4 local SSDs", "8/4 64 [4 x 375 GB nvme] 16 $503")
	f("n2-highmem-8, $300/month", "8/4 64 [] 16 $300")
}

func TestTheOrderAndTheSeparatorsOfFactsDoNotMatter(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		facts := strings.Split(ServerExample, ", ")
		rng.Shuffle(len(facts), func(i, j int) { facts[i], facts[j] = facts[j], facts[i] })
		text := strings.Join(facts, []string{",", ", ", " ", " / ", " | ", "; ", "\n", " + "}[rng.IntN(8)])
		expect.Equal(t, text+" is a description", IsDescription(text), true)
		expect.Equal(t, text, mainFacts(describedType(t, text)), "32/32 256 [2 x 3.84 TB nvme] 25 $450")
	}
}

func TestSpellingsOfACluster(t *testing.T) {
	for _, count := range []string{"3x", "3 × ", "3 instance cluster with ", "a three-node cluster, each with ", "Three bare metal hosts: ",
		"cluster of 3 VMs of ", "3 nodes x "} {
		for _, want := range []string{"x2gd.large", "8 cores, 64GB", "one.large"} {
			n, got, _ := SplitCluster(count + want)
			expect.Equal(t, count+want, fmt.Sprint(n, " ", got), "3 "+want)
		}
	}
	_, got, _ := SplitCluster("6 Dell R640, 64GB")
	expect.Equal(t, "the type after a bare number", got, "Dell R640, 64GB")

	for _, text := range []string{"32 cores, 256GB", "64 GB RAM", "2 sockets, 64GB", "16 physical cores, 64GB", "3 masters, 8GB",
		"0 x 64GB", "3 nodes"} {
		_, _, err := SplitCluster(text)
		expect.Equal(t, text+" is rejected", err != nil, true)
	}
}

func TestAPeakBandwidthIsNotSustained(t *testing.T) {
	gbps := func(text string) float64 { return describedType(t, text).BaselineBandwidthRange().P50 * 8 / 1e9 }
	expect.Equal(t, "stated", gbps("64GB, 25 Gbps"), 25)
	expect.Equal(t, "up to", gbps("64GB, Up to 25 Gbps"), 10)
	expect.Equal(t, "with a published baseline", gbps("i3en.xlarge, up to 25 Gbps"), 4.2)
}

func TestRepeatedDrivesOfATypeKeepTheirRates(t *testing.T) {
	k := describedType(t, "i3en.xlarge, 2500GB nvme")
	expect.Equal(t, "read IOPS", k.ReadIOPS, 85_000)
	expect.Equal(t, "warning", k.Warning, "")
}

func TestTheExampleForAnUnknownTypeIsValid(t *testing.T) {
	for _, name := range []string{"Linode 16GB", "cache.m12g.large", "r12g.large 16GB", "s-4vcpu-8gb", "big (old)"} {
		describedType(t, ExampleFor(name))
	}
}

func TestNamesAreNotDescriptions(t *testing.T) {
	types, _ := Load(EmbeddedNames())
	for _, name := range append(Names(WithDisks(types)), "E4s v5", "Linode 16GB,Linode 32GB", "r7g.*, i4i.*", "32c-256g+nvme-2") {
		expect.Equal(t, name+" is a description", IsDescription(name), false)
	}
}

func TestADescriptionThatCannotBeReadSaysWhatToWrite(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, err := ParseServer(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
	f("32 cores, 2x1TB nvme", "memory is missing")
	f("n1-standard-8 instances with 500GB non-SSD persistent disks", "not a local drive")
	f("r7g.large, 500GB gp3 SSD", "not a local drive")
	f("32 coers, 256GB", `cannot read "32 coers"`)
	f("256GB, 2x3.84TB", "kind of drive")
	f("32 cores, 2TB disk", "kind of drive")
	f("r7g.2xlarge, 1TB", "kind of drive")
	f("256GB, 4 fast 2TB nvme", `cannot read "4 fast"`)
	f("8 cores, 192GB RAM in total", `cannot read "total"`)
	f("8 cores, RAM 64GB SSD 500GB", "memory or a drive")
	f("64GB, 1TB ssd 500 MB/s", "a link in bits")
	f("64GB, fast", ServerExample)
	f("256GB, 50/month", "single quotes")
	f("256GB, nvme", "size of the drives")
	f("256GB, 2x480GB ssd + 4x2TB nvme", "second kind of drive")
	f("256GB, 2x1TB no/such/folder", "no/such/folder")
	f("256GB, $450", "add the period")
	f("256GB, $450/month, $1/h", "two values")
	f("0 cores, 256GB", "above 0")
	f("32 cores, -256GB", "above 0")
	f("32 cores, 16 threads, 256GB", "only 16 threads")
	f("256GB plus 8 cores", "only drives")
}

func TestAStoredDescriptionNeedsNoFiles(t *testing.T) {
	s, err := ParseServer("64GB, 2x1TB ../../node/disk/profile/shipped/sata-ssd.yaml")
	expect.Equal(t, "error", err, nil)
	expect.Equal(t, "write IOPS", s.Drives.WriteIOPS, 30_000)

	t.Chdir(t.TempDir())
	again, _ := ParseServer(s.String())
	s.HasOwnName = true
	expect.Equal(t, "difference", cmp.Diff(s, again), "")
}

func TestARowNeedsOnlyWhatADescriptionNeeds(t *testing.T) {
	rows, err := Parse("x.csv", strings.NewReader("type,ram_gib,nvme_n,nvme_gb\nrack,64,2,960\n"))
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range []*MachineType{&rows[0], describedType(t, "64GB, 2x960GB nvme")} {
		k.AssumeMissingFacts(Extreme{})
		expect.Equal(t, "assumed facts", fmt.Sprint(k.assumed), fmt.Sprint(Facts))
		expect.Equal(t, "values", [4]float64{k.VCPU, k.BurstBandwidth, k.ReadIOPS, k.WriteIOPS}, [4]float64{8, 10e9 / 8, 2 * 400e3, 1.5 * 220e3})
	}
}

// ACT's load of 1x is 3,000 operations a second. The expected ratings are those of planner/docs/hardware.md.
func TestDriveClassesSpanTheirACTRatings(t *testing.T) {
	f := func(class string, low Fact, want float64) {
		t.Helper()
		k := describedType(t, "64GB, 960GB "+class)
		k.AssumeMissingFacts(Extreme{IsSet: true, Low: low})

		reads := (actPagesPerRecord*pageBytes + actWriteBytes) / k.ReadBytesPerSec
		got := 1 / profile.MixedIOUtilization(reads, actWriteBytes/k.WriteBytesPerSec, k.ReadWriteContention) / 3000
		if math.Abs(got/want-1) > 0.1 {
			t.Errorf("%s with %q at its low end: %.1fx, want %gx", class, low, got, want)
		}
	}
	f(nvme, FactDriveReads, 30)
	f(nvme, "", 280)
	f(sataSSD, FactDriveReads, 6)
	f(sataSSD, "", 18)
}
