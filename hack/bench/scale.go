package main

import (
	"cmp"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/cgroup"
	"headroom/node/client"
	"headroom/workloads/units"
)

const (
	// scaleValueSize is the size of a value in bytes. It is the smallest that the audit can check.
	scaleValueSize = 40
	// deviceBytesPerRecord gives the size of a device. A record takes 112 bytes, and a device may be 63 % full for a
	// new replica.
	deviceBytesPerRecord = 180
	// fileBytesPerRecord allows for the backup and two saved indexes.
	fileBytesPerRecord = 220
	// memoryBytesPerRecord gives the memory limit of a node.
	memoryBytesPerRecord = 64
	// spareBytes is added to each device and memory limit.
	spareBytes = 256 << 20

	// scaleRate is the audited load in operations per second. It is low, because its CPU time counts in each step.
	scaleRate = 200
	// flushWait is long enough for a node to have written its buffers.
	flushWait = 3 * time.Second
)

// measureScale takes a node through all steps of a life at two numbers of records, and compares the costs per record.
func measureScale(b *bench) {
	records := cmp.Or(b.records, 10_000_000)
	check(checkScaleResources(int64(records), freeDiskBytes(), freeMemoryBytes()))

	measure := func(name string, v version) {
		small := &life{bench: b, name: name, version: v, records: records / 10}
		large := &life{bench: b, name: name, version: v, records: records}
		b.runInScope(small.run)
		b.runInScope(large.run)
		large.recordComparison(small)
		large.recordLockHolds()
	}
	measure(headroomName, b.currentVersion())
	if b.base != "" {
		measure(baseName, b.baseVersion())
	}
}

// checkScaleResources returns an error unless the free bytes suffice for two nodes that each hold all records.
func checkScaleResources(records, freeDisk, freeMemory int64) error {
	disk := 2*(records*deviceBytesPerRecord+spareBytes) + records*fileBytesPerRecord
	memory := 2*(records*memoryBytesPerRecord+spareBytes) + 2*spareBytes // the last term is for the audit
	if disk <= freeDisk && memory <= freeMemory {
		return nil
	}
	return fmt.Errorf("%d records need %v in %s and %v of memory, but %v and %v are free: use fewer records, or another TMPDIR",
		records, units.Bytes(disk).Human(), os.TempDir(), units.Bytes(memory).Human(),
		units.Bytes(freeDisk).Human(), units.Bytes(freeMemory).Human())
}

func freeDiskBytes() int64 {
	var fs unix.Statfs_t
	check(unix.Statfs(os.TempDir(), &fs))
	return int64(fs.Bavail) * int64(fs.Bsize)
}

func freeMemoryBytes() int64 {
	info := must(must(procfs.NewDefaultFS()).Meminfo())
	return min(int64(*info.MemAvailableBytes), cgroup.Usable().Memory)
}

// A life is one run of all steps, for one version and size. The first node is alone until the second joins.
type life struct {
	*bench
	name    string
	version version
	records int

	rig           *rig.Rig
	probeClient   *client.Client
	storedRecords int // the records that each node must hold by now
	hasTTL        bool
	steps         []stepCost
	residentBytes float64 // of the first node, after the idle step
	stopTime      time.Duration
	backupRate    float64 // device reads per second
	fioRate       series  // the same for fio; empty if it is not installed
}

const firstNode, secondNode = "node1", "node2"

func (l *life) run() {
	l.startFirstNode()
	fmt.Printf("\n### %s, %d records\n", l.name, l.records)
	printStepHeader()

	l.step("fill", withProbe, func() { check(l.rig.LoadRecords(l.ctx)) })
	l.storedRecords = l.records

	l.sleep(flushWait)
	l.step("idle", withoutClients, func() { l.sleep(cmp.Or(l.roundDuration, time.Minute)) })
	l.residentBytes = residentBytes(must(l.rig.PID(firstNode)))

	l.step("restart", withLoad, func() {
		began := time.Now()
		l.stopNode(firstNode, testbed.Term)
		l.stopTime = time.Since(began)
		l.startNode(firstNode)
	})

	// A single node may lose its last writes in a crash, so it is killed between two loads.
	l.sleep(flushWait)
	l.stopNode(firstNode, testbed.Kill)
	l.step("crash", withLoad, func() { l.startNode(firstNode) })
	if l.alone {
		l.audit(firstNode)
		return
	}

	l.step("join", withLoad, func() { l.startNode(secondNode) })
	l.step("short absence", withLoad, func() {
		l.stopNode(secondNode, testbed.Term)
		l.putRecords(l.rig.Cluster, scaleValueSize, l.records/1000)
		l.storedRecords += l.records / 1000
		l.startNode(secondNode)
	})

	l.runInScope(l.backUp)

	// The second node's replicas have been through all steps, so it must pass the audit alone.
	l.stopNode(firstNode, testbed.Kill)
	l.audit(secondNode)
}

// startFirstNode starts a cluster of two empty nodes, and stops the second.
func (l *life) startFirstNode() {
	l.rig = l.startCluster(rig.Config{
		Binary:      l.version.nodeBinary,
		Nodes:       2,
		Schedulers:  runtime.NumCPU(),
		Rate:        scaleRate,
		MaxDuration: l.stepTimeout(),
		Flags: map[string]string{
			"device-size":  fmt.Sprint((l.records*deviceBytesPerRecord+spareBytes)>>20, "MiB"),
			"memory-limit": fmt.Sprint((l.records*memoryBytesPerRecord+spareBytes)>>20, "MiB"),
			"migrate-rate": "10GiB", // unthrottled in effect
		},
		WorkloadOverrides: []string{"records", strconv.Itoa(l.records), "value-size", fmt.Sprint(scaleValueSize, "B"),
			"keys.distribution", "uniform", "ttl", l.ttl},
	})
	l.rig.Watcher.Close() // its polls would count as idle CPU time
	l.hasTTL = l.rig.Driver.Config().Workload.TTL > 0

	l.awaitComplete(firstNode, secondNode)
	l.stopNode(secondNode, testbed.Term)
	l.awaitComplete(firstNode)
}

// backUp runs an unthrottled backup, and then fio with reads of the same size.
func (l *life) backUp() {
	cluster := l.rig.Cluster
	deviceReads := func() (count, bytes float64) {
		for _, node := range cluster.Names() {
			load := must(l.status(node)).Devices[0].Load
			count += float64(load.Reads)
			bytes += float64(load.ReadBytes)
		}
		return count, bytes
	}

	dir := l.tempDir()
	readsBefore, bytesBefore := deviceReads()
	l.step("backup", withLoad, func() {
		out := must(commandOutput(l.ctx, l.version.nodeBinary, "backup", "--out", dir,
			"--rate", "0", "--addr", cluster.Addrs()[0], "--credentials", cluster.CredentialsDir()))
		if !strings.Contains(string(out), fmt.Sprintf(": %d records", l.storedRecords)) {
			failf("want %d records, but the backup reports %s", l.storedRecords, out)
		}
	})
	reads, bytes := deviceReads()
	l.backupRate = (reads - readsBefore) / l.cost("backup").elapsed.Seconds()

	if reads > readsBefore && checkInstalled("fio") {
		split, block := fioBlockSizeSplit((bytes - bytesBefore) / (reads - readsBefore))
		used := must(l.status(firstNode)).Devices[0].UsedBytes
		job := fioJob{path: cluster.Devices(firstNode)[0], size: used, queueDepth: 64, duration: 3 * time.Second}
		l.fioRate = series{l.runFio(job, "--readonly", "--rw=randread", "--bssplit="+split, fmt.Sprint("--blockalign=", block)).Read.IOPS}
	}
}

// audit reads the records back from the only running node.
func (l *life) audit(node string) {
	l.awaitComplete(node)
	check(l.rig.Driver.ReadBack(l.ctx, 30*time.Second, nil))

	audit := l.rig.Driver.Audit()
	if audit.Anomalies() > 0 || !audit.LossChecked() {
		failf("the audit failed: %+v", audit)
	}
	fmt.Printf("\nThe audit read back %d records, and found no lost write.\n", audit.ReadBack)
}

// recordComparison records the results of l, and their growth since a smaller life.
func (l *life) recordComparison(small *life) {
	record := func(name string, values ...float64) *result { return l.record(l.name+": "+name, values...) }

	growth := func(what string, before, after float64) {
		if before >= float64(small.records) { // less than one nanosecond or byte per record is noise
			record("growth per record, "+what, after/float64(l.records)/(before/float64(small.records))).setTarget(atMost, 1.5)
		}
	}
	for i, after := range l.steps {
		before := small.steps[i]
		growth(after.name+", CPU time", float64(before.cpu), float64(after.cpu))
		growth(after.name+", disk bytes", before.readBytes+before.writtenBytes, after.readBytes+after.writtenBytes)
		growth(after.name+", network bytes", before.networkBytes, after.networkBytes)
	}

	// Subtracting the small life from the large one removes the costs that an empty node has too. A negative difference
	// in CPU time is noise. Its absolute value counts, because that noise could hide a cost of the same size.
	further := float64(l.records - small.records)
	cpuNanos := func(step string) float64 { return float64((l.cost(step).cpu - small.cost(step).cpu).Abs()) / further }
	maxResident := 32.0
	if l.hasTTL {
		maxResident = 35
	}
	record("resident bytes per further record", (l.residentBytes-small.residentBytes)/further).setTarget(atMost, maxResident)
	record("idle CPU per further record and minute, ns", cpuNanos("idle")/l.cost("idle").elapsed.Minutes()).setTarget(atMost, 5)
	record("CPU of a clean stop and start per further record, ns", cpuNanos("restart")).setTarget(atMost, 80)
	record("CPU of a start after a crash per further record, ns", cpuNanos("crash")).setTarget(atMost, 1000)
	record("clean stop, s", l.stopTime.Seconds())
	if l.alone {
		return
	}

	record("backup, device reads/s", l.backupRate)
	record("fio, device reads/s", l.fioRate...)
	record("backup relative to fio", series{l.backupRate}.dividedBy(l.fioRate)...).setTarget(atLeast, 0.5)
}

// recordLockHolds runs the storage engine's benchmark of one partition of the planned size, if the version has it.
func (l *life) recordLockHolds() {
	result := l.record(l.name+": longest hold of a partition's lock, ms").setTarget(atMost, 2)
	if l.version.sourceDir == "" {
		return
	}

	out := must(commandOutput(l.ctx, "go", "test", "-C", l.version.sourceDir, "-vet=off", "-run", "^$",
		"-bench", "LockHold", "-benchtime", "1x", "./node/storage"))

	// Each result is a number followed by its unit, such as "0.5 grow-ms".
	var holds series
	fields := strings.Fields(string(out))
	for i, unit := range fields {
		if strings.HasSuffix(unit, "-ms") {
			holds = append(holds, must(strconv.ParseFloat(fields[i-1], 64)))
		}
	}
	if len(holds) > 0 {
		result.values = series{slices.Max(holds)}
	}
}
