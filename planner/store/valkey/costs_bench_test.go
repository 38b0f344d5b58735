package valkey

import (
	"bufio"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"headroom/planner/requirements"
)

var costRounds = flag.Int("cost-rounds", 0, "measure the costs of commands on the installed servers, in this many rounds")

// The data set of each kind of command. Strings have as many keys as all collections have elements.
const (
	benchKeys, benchElements = 100, 1000
	benchElementBytes        = 32
	benchPipeline            = 100
)

// commandMixes lists a light, a typical and a heavy command of each kind. In a command, K is a random collection,
// S the key of a string, E an element, V a value, L a large value, and N a number.
// Commands that are separated by ";" alternate.
var commandMixes = []struct {
	kind          requirements.Feature
	fill          string
	reads, writes [3]string
}{
	{requirements.Hashes, "HSET K N V",
		[3]string{"HGET K N", "HMGET K" + times(10, "N"), "HMGET K" + times(100, "N")},
		[3]string{"HINCRBY K count 1", "HSET K N V", "HSET K" + times(10, "N V")}},
	{requirements.Lists, "RPUSH K V",
		[3]string{"LINDEX K 0", "LRANGE K 0 9", "LRANGE K 0 99"},
		[3]string{"LSET K 0 V", "RPUSH K V;LPOP K", "RPUSH K" + times(10, "V") + ";LPOP K 10"}},
	{requirements.Sets, "SADD K E",
		[3]string{"SISMEMBER K E", "SRANDMEMBER K 10", "SRANDMEMBER K 100"},
		[3]string{"SADD K E", "SADD K E;SREM K E", "SADD K" + times(10, "E") + ";SREM K" + times(10, "E")}},
	{requirements.SortedSets, "ZADD K N E",
		[3]string{"ZSCORE K E", "ZREVRANGE K 0 9 WITHSCORES", "ZREVRANGE K 0 99 WITHSCORES"},
		[3]string{"ZADD K NX N E", "ZADD K N E", "ZADD K" + times(10, "N E")}},
	{requirements.Streams, "XADD K * f V",
		[3]string{"XRANGE K - + COUNT 1", "XRANGE K - + COUNT 10", "XRANGE K - + COUNT 100"},
		[3]string{"XADD K * f V", "XADD K MAXLEN ~ 1000 * f V", "XADD K MAXLEN ~ 1000 *" + times(10, "f V")}},
	{requirements.Scripts, "",
		[3]string{"EVALSHA get 1 S", "EVALSHA get 3" + times(3, "S"), "EVALSHA get 10" + times(10, "S")},
		[3]string{"EVALSHA set 1 S V", "EVALSHA set 3" + times(3, "S") + " V", "EVALSHA set 10" + times(10, "S") + " V"}},
}

func times(n int, words string) string { return strings.Repeat(" "+words, n) }

// costBench is a server with strings and scripts.
type costBench struct {
	*process
	port    string
	rng     *rand.Rand
	scripts map[string]string // the digests, by name
}

func startCostBench(t *testing.T, program string, args ...string) *costBench {
	b := &costBench{port: freePort(t), rng: rand.New(rand.NewPCG(1, 1)), scripts: map[string]string{}}
	startProcess(t, program, append(args, "--port", b.port, "--save", "", "--auto-aof-rewrite-percentage", "0")...)
	b.process = b.connect(t)
	for name, call := range map[string]string{"get": "'GET', k", "set": "'SET', k, ARGV[1]"} {
		script := "local r for _, k in ipairs(KEYS) do r = redis.call(" + call + ") end return r"
		b.scripts[name] = strings.TrimSpace(b.do("SCRIPT", "LOAD", script))
	}
	b.fill("", "SET S V")
	return b
}

func (b *costBench) connect(t *testing.T) *process {
	conn, err := net.Dial("tcp", "127.0.0.1:"+b.port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &process{t, bufio.NewReader(conn), bufio.NewWriterSize(conn, 1<<20)}
}

// sendCommand fills in the placeholders of a command. pick returns the number of an element of the data set.
func (b *costBench) sendCommand(kind requirements.Feature, command string, pick func() int) {
	args := strings.Fields(command)
	for i, arg := range args {
		switch arg {
		case "K":
			args[i] = fmt.Sprintf("%.3s%017d", kind, pick()/benchElements)
		case "S":
			args[i] = fmt.Sprintf("s%019d", pick())
		case "E", "V":
			args[i] = fmt.Sprintf("e%0*d", benchElementBytes-1, pick()%benchElements)
		case "L":
			args[i] = strings.Repeat("v", 4096)
		case "N":
			args[i] = strconv.Itoa(pick() % benchElements)
		case "get", "set":
			args[i] = b.scripts[arg]
		}
	}
	b.send(args...)
}

// discard reads n responses.
func (b *costBench) discard(n int) {
	for ; n > 0; n-- {
		if length, ok := strings.CutPrefix(b.receive(), "*"); ok {
			elements, _ := strconv.Atoi(strings.TrimSpace(length))
			n += max(elements, 0)
		}
	}
}

// fill creates every element, and returns the memory of one.
func (b *costBench) fill(kind requirements.Feature, command string) float64 {
	before := b.usedMemory()
	for i := range benchKeys * benchElements {
		b.sendCommand(kind, command, func() int { return i })
		if (i+1)%benchElements == 0 {
			b.discard(benchElements)
		}
	}
	return (b.usedMemory() - before) / (benchKeys * benchElements)
}

// usage is a server's CPU time in seconds, and the bytes that it received and sent.
type usage struct{ cpu, in, out float64 }

// counters returns the server's counters, and the size of the response that reported them.
func (b *costBench) counters() (u usage, size float64) {
	info := b.do("INFO", "cpu", "stats")
	field := func(name string) (v float64) {
		_, rest, _ := strings.Cut(info, "\n"+name+":")
		fmt.Sscan(rest, &v)
		return v
	}
	u = usage{field("used_cpu_sys") + field("used_cpu_user"), field("total_net_input_bytes"), field("total_net_output_bytes")}
	return u, float64(len(info))
}

// run returns the mean usage of a command in pipelines of the given depth.
func (b *costBench) run(kind requirements.Feature, mix string, depth int) usage {
	commands, batches := strings.Split(mix, ";"), min(2000/depth, 200)
	before, infoBytes := b.counters()
	for range batches {
		for i := range depth {
			b.sendCommand(kind, commands[i%len(commands)], func() int { return b.rng.IntN(benchKeys * benchElements) })
		}
		b.discard(depth)
	}
	after, _ := b.counters()
	n := float64(batches * depth)
	return usage{(after.cpu - before.cpu) / n, (after.in - before.in) / n, (after.out - before.out - infoBytes) / n}
}

func medianOfRounds(measure func() float64) float64 {
	values := make([]float64, *costRounds)
	for i := range values {
		values[i] = measure()
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// compare returns the CPU time of each command as a multiple of that of base, with which it alternates, and its bytes.
func (b *costBench) compare(kind requirements.Feature, commands [3]string, base string) (cpu, in, out [3]float64) {
	for i, command := range commands {
		cpu[i] = medianOfRounds(func() float64 {
			u := b.run(kind, command, benchPipeline)
			in[i], out[i] = u.in, u.out
			return u.cpu / b.run(kind, base, benchPipeline).cpu
		})
	}
	return cpu, in, out
}

// TestMeasureCosts prints the measurements behind commands.go. Run it with make bench-commands.
func TestMeasureCosts(t *testing.T) {
	if *costRounds == 0 {
		t.Skip("does not apply: a benchmark: run make bench-commands")
	}
	for _, program := range []string{"valkey-server", "redis-server"} {
		t.Run(program, func(t *testing.T) {
			b := startCostBench(t, program)
			t.Log(b.store().ID().Title())
			for _, m := range commandMixes {
				if m.fill != "" {
					t.Logf("%s: %.0f bytes of memory per element", m.kind, b.fill(m.kind, m.fill))
				}
				read, _, response := b.compare(m.kind, m.reads, "GET S")
				write, request, _ := b.compare(m.kind, m.writes, "SET S V")
				t.Logf("%s: reads %.1f x GET, %.0f bytes; writes %.1f x SET, %.0f bytes", m.kind, read, response, write, request)
			}
			b.measureAppendOnly(program)
			b.measureConnections()
		})
	}
}

// measureAppendOnly logs the CPU time of writes with an append-only file, as a multiple of that without one.
func (b *costBench) measureAppendOnly(program string) {
	logged := startCostBench(b.t, program, "--appendonly", "yes")
	ratio := func(command string, depth int) float64 {
		return medianOfRounds(func() float64 { return logged.run("", command, depth).cpu / b.run("", command, depth).cpu })
	}
	for _, policy := range []string{"everysec", "always"} {
		logged.do("CONFIG", "SET", "appendfsync", policy)
		b.t.Logf("appendfsync %s: SET in a pipeline x %.2f, of 4 KiB x %.2f, alone x %.2f",
			policy, ratio("SET S V", benchPipeline), ratio("SET K L", benchPipeline), ratio("SET S V", 1))
	}
}

// measureConnections logs the memory of a connection that has just sent a request.
func (b *costBench) measureConnections() {
	const connections = 200
	before := b.usedMemory()
	for range connections {
		b.connect(b.t).do("GET", "missing")
	}
	b.t.Logf("%.0f bytes per connection", (b.usedMemory()-before)/connections)
}
