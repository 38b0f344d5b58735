package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
	"headroom/workloads"
)

// A peerBenchmark loads a server with valkey-benchmark or redis-benchmark. The server's own counter
// gives the rate, which lets the measurement leave out the TLS handshakes at the start.
type peerBenchmark struct {
	*comparison
	server  server
	command []string // the program and the arguments of every run
	console *redis.Console
}

// addPeerBenchmark adds a side whose client is the product's own benchmark program. The program uses as many
// connections and requests in flight as the load generator, but always chooses keys uniformly.
func (c *comparison) addPeerBenchmark(s server, program, url, ca string) {
	spec := parseURL(url, ca)
	p := &peerBenchmark{comparison: c, server: s, console: must(redis.OpenConsoles(c.ctx, spec))[0]}
	c.cleanup(func() { p.console.Close() })
	host, port, _ := net.SplitHostPort(spec.Addrs[0])
	connections := min(cmp.Or(c.connections, runtime.GOMAXPROCS(0)), c.inFlight)

	// The number of requests (-n) is never reached, because measureCommand kills the program.
	p.command = []string{program, "-h", host, "-p", port, "-q", "-n", "2000000000",
		"-d", fmt.Sprint(int64(c.load.ValueSize.Max)), "-r", fmt.Sprint(c.load.Records),
		"-c", strconv.Itoa(connections), "-P", strconv.Itoa(c.inFlight / connections)}
	if ca != "" {
		p.command = append(p.command, "--tls", "--cacert", ca)
	}
	p.loadKeys()
	c.sides = append(c.sides, &side{server: s, client: program, measure: p.measureMix})
}

// loadKeys writes all keys that the benchmark reads.
func (p *peerBenchmark) loadKeys() {
	const keysPerCommand = 100
	value := strings.Repeat("x", int(p.load.ValueSize.Max))
	for first := int64(0); first < p.load.Records; first += keysPerCommand {
		command := []string{"MSET"}
		for key := range int64(keysPerCommand) {
			command = append(command, fmt.Sprintf("key:%012d", first+key), value)
		}
		if err := must(p.console.Do(command))[0].Err; err != nil {
			failf("MSET: %w", err)
		}
	}
}

// measureMix measures one round. The program sends one kind of command, so GET and SET run separately,
// and their costs per operation are weighted by the workload's mix.
func (p *peerBenchmark) measureMix() roundSample {
	gets := p.load.Mix[workloads.Get] / 100
	var seconds, server, client float64 // per operation
	for command, share := range map[string]float64{"get": gets, "set": 1 - gets} {
		if share == 0 {
			continue
		}

		// Even a rare command is measured for a fifth of the round's time.
		s := p.measureCommand(command, time.Duration(max(share, 0.2)*float64(p.measuredTime)))
		seconds += share / s.rate
		server += share * s.serverCores / s.rate
		client += share * s.clientCores / s.rate
	}
	return roundSample{rate: 1 / seconds, serverCores: server / seconds, clientCores: client / seconds}
}

// measureCommand starts the program, waits until it is in a steady state, and measures for length.
func (p *peerBenchmark) measureCommand(command string, length time.Duration) roundSample {
	idle := p.countServedRequests()
	cmd := exec.Command(p.command[0], append(p.command[1:], "-t", command)...)
	cmd.Stderr = os.Stderr
	check(cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()

	// The state counts as steady once the server has served 25 times as many requests as are in flight.
	var before int64
	p.await("the first requests", func() bool {
		before = p.countServedRequests()
		return before >= idle+25*int64(p.inFlight)
	})

	stop := startCPUMeter(p.server.cpuTime, processCPU(cmd.Process.Pid))
	p.sleep(length)
	served := p.countServedRequests() - before
	if served == 0 {
		failf("no %s succeeded; increase --each", command)
	}
	s, seconds := stop()
	s.rate = float64(served) / seconds
	return s
}

// countServedRequests returns the number of SETs, and of GETs that found their key, since the server's start.
func (p *peerBenchmark) countServedRequests() int64 {
	replies := must(p.console.Do([]string{"INFO", "stats"}, []string{"INFO", "persistence"}))
	info := serverinfo.ParseRedis(replies[0].Text + replies[1].Text)
	return must(strconv.ParseInt(info["keyspace_hits"], 10, 64)) + must(strconv.ParseInt(info["rdb_changes_since_last_save"], 10, 64))
}
