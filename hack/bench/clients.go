package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/testbed"
	"headroom/node/status"
	"headroom/node/transport/certs"
)

// warmupPerConnection is the extra warm-up time for each connection, because workers reconnect to Redis in every round.
const warmupPerConnection = 3 * time.Millisecond

// startCPUMeter starts to measure the CPU use of a server and its client. stop returns that use in a
// sample, and the elapsed time.
func startCPUMeter(serverCPU, clientCPU func() time.Duration) (stop func() (s roundSample, seconds float64)) {
	began := time.Now()
	serverBefore, clientBefore := serverCPU(), clientCPU()

	return func() (s roundSample, seconds float64) {
		seconds = time.Since(began).Seconds()
		s.serverCores = (serverCPU() - serverBefore).Seconds() / seconds
		s.clientCores = (clientCPU() - clientBefore).Seconds() / seconds
		return s, seconds
	}
}

// parseURL returns the spec of a server. With TLS, it trusts the certificate in the file ca.
func parseURL(url, ca string) *target.Spec {
	spec := must(drivers.Parse(url))
	if spec.TLS != nil {
		spec.TLS = must(target.TLSFiles{CA: ca}.Load())
	}
	return &spec
}

// openTarget connects to the server at url for the current scope. credentials is a Headroom node's credentials
// directory, or the CA file for TLS.
func (c *comparison) openTarget(url, credentials string) target.Target {
	dial, cancel := context.WithTimeout(c.ctx, waitTimeout)
	defer cancel()
	t := must(drivers.Open(dial, parseURL(url, credentials), headroom.Config{Credentials: credentials, Connections: c.connections}))
	c.cleanup(func() { t.Close() })
	return t
}

// addGenerator loads the records into the server at url, and adds a side whose client is the load generator, with its audit.
func (c *comparison) addGenerator(s server, url, credentials string) {
	cfg := drive.Config{Workload: c.load, Target: c.openTarget(url, credentials), ClosedLoopClients: c.inFlight, Lanes: c.connections,
		Duration: c.measuredTime, Seed: c.seed}
	cfg.Warmup = c.measuredTime/4 + time.Duration(c.connections)*warmupPerConnection
	if c.inFlight > 0 {
		cfg.Deadline = time.Minute
	} else {
		cfg.Rate = cmp.Or(c.rate, c.offeredRate)
	}

	d := must(drive.New(cfg))
	check(d.Load(c.ctx, nil))
	c.sides = append(c.sides, &side{server: s, client: generatorName, measure: func() roundSample { return c.runGenerator(d, s) }})
}

// runGenerator measures one run of d. The generator's CPU time is that of this whole process.
func (c *comparison) runGenerator(d *drive.Driver, srv server) roundSample {
	d.SetSeed(d.Seed() + 1) // a cache would learn the keys of a round that is repeated
	cfg := d.Config()

	// The CPU meter covers only the measured phase, as the rate does.
	metered := make(chan roundSample, 1)
	go func() {
		time.Sleep(cfg.Warmup)
		stop := startCPUMeter(srv.cpuTime, testbed.ProcessCPU)
		time.Sleep(cfg.Duration)
		s, _ := stop()
		metered <- s
	}()

	r := c.runAudited(d)
	s := <-metered
	s.rate = float64(r.Achieved) / r.Duration.Seconds()
	s.p50, s.p99 = valueOrZero(r.All.Response.P50), valueOrZero(r.All.Response.P99)
	return s
}

// runAudited runs d once. A failed operation or audit fails the case.
func (b *bench) runAudited(d *drive.Driver) *drive.Report {
	r := must(d.Run(b.ctx, nil, nil))
	check(b.ctx.Err())

	switch a := d.Audit(); {
	case !a.Enabled || a.Anomalies() > 0:
		failf("the audit failed: %+v", a)
	case r.All.Failed+r.All.InDoubt > 0:
		failf("operations failed: %v", d.ErrorCounts())
	case r.Achieved == 0:
		failf("no operation completed; increase --each")
	}
	return r
}

func valueOrZero(v *float64) float64 {
	if v == nil || math.IsInf(*v, 0) {
		return 0
	}
	return *v
}

// buildSDKBench builds this checkout's sdkbench against the SDK of a version, and returns its path.
func (b *bench) buildSDKBench(v version) string {
	const dir = "./hack/bench/sdkbench"
	if v.sourceDir == "" {
		failf("the sdk cases need a commit as --base")
	}

	// The overlay puts this checkout's main.go into the version's module, without changing the files there.
	here := must(filepath.Abs(filepath.Join(dir, "main.go")))
	there := must(filepath.Abs(filepath.Join(v.sourceDir, dir, "main.go")))
	program := filepath.Join(b.tempDir(), "sdkbench")
	overlay := program + ".json"
	check(os.WriteFile(overlay, must(json.Marshal(map[string]any{"Replace": map[string]string{there: here}})), 0o600))
	must(commandOutput(b.ctx, "go", "build", "-C", v.sourceDir, "-buildvcs=false", "-trimpath", "-overlay", overlay, "-o", program, dir))
	return program
}

// runSDK runs sdkbench once. It reads the CPU times at each of the program's two lines of output.
func (c *comparison) runSDK(program, mode string, cluster *testbed.Cluster) roundSample {
	cmd := exec.CommandContext(c.ctx, program, "-mode", mode, "-duration", c.measuredTime.String(),
		"-seed", cluster.Addrs()[0], "-credentials", certs.ClientDir(cluster.CredentialsDir()),
		"-in-flight", strconv.Itoa(c.inFlight), "-clients", strconv.Itoa(max(c.connections, 1)),
		"-records", fmt.Sprint(c.load.Records), "-value-size", fmt.Sprint(int64(c.load.ValueSize.Max)))
	cmd.Stderr = os.Stderr
	lines := bufio.NewScanner(must(cmd.StdoutPipe()))
	check(cmd.Start())
	lines.Scan()
	stop := startCPUMeter(cluster.CPUTime, processCPU(cmd.Process.Pid))
	lines.Scan()
	s, _ := stop()
	check(cmd.Wait())
	s.rate = must(strconv.ParseFloat(lines.Text(), 64))
	return s
}

// addDeviceSides adds two sides: a node that keeps its records in a file, and fio, which reads the same file with
// the node's read sizes.
func (c *comparison) addDeviceSides() {
	cluster := c.addNodes(headroomName, c.currentVersion(), map[string]string{"read-cache-size": "0"})
	if !checkInstalled("fio") {
		return
	}

	name := cluster.Names()[0]
	deviceLoad := func() *status.DeviceLoad { return must(cluster.Status(c.ctx, name)).Devices[0].Load }
	node := c.sides[0]
	generate := node.measure
	var meanReadSize float64
	node.measure = func() roundSample {
		before := deviceLoad()
		s := generate()
		after := deviceLoad()
		reads := float64(after.Reads - before.Reads)
		if reads == 0 {
			failf("the node read nothing from its device")
		}
		meanReadSize = float64(after.ReadBytes-before.ReadBytes) / reads

		// The node also counted the reads of the warm-up, which lasts a quarter of the measured time.
		s.readsPerOp = min(1, reads/(s.rate*(c.measuredTime+c.measuredTime/4).Seconds()))
		return s
	}

	// fio reads the part of the file that holds the records. Its CPU time counts as a server's.
	c.sides = append(c.sides, &side{server: server{name: "fio", cores: 1}, client: "none", measure: func() roundSample {
		split, block := fioBlockSizeSplit(meanReadSize)
		size := c.load.Records * int64(c.load.ValueSize.Max)
		job := fioJob{path: cluster.Devices(name)[0], size: size, queueDepth: c.inFlight, duration: c.measuredTime}
		r := c.runFio(job, "--readonly", "--rw=randread", "--bssplit="+split, "--blockalign="+strconv.Itoa(block))
		return roundSample{rate: r.Read.IOPS, serverCores: r.cores()}
	}})
}
