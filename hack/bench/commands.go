package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/node/client"
	"headroom/node/record"
	nodestatus "headroom/node/status"
	"headroom/workloads/display"
)

const (
	commandRoundDuration = 120 * time.Millisecond
	// commandSettleTime follows each round, so that its CPU time includes the work that outlasts the replies.
	commandSettleTime = 10 * time.Millisecond

	// Each connection has one operation in flight. Records from largeRecordBytes on get fewer connections.
	commandConnections      = 50
	largeCommandConnections = 8
	largeRecordBytes        = 64 << 10
)

// clusterSizes are the numbers of nodes, in the order of commandRow.maxRatio.
var clusterSizes = [2]int{1, 3}

// The sides of a row, in the order of their columns.
const (
	referenceSide = iota // Valkey, or the version that --base names
	redisSide
	aerospikeSide
	nativeSide
	numCommandSides
)

// commandCosts has the costs of an operation in each round. It is empty if the side lacks the operation.
type commandCosts struct{ cpuUS, peerBytes series }

// A commandRig has the servers and the clients for one size of cluster.
type commandRig struct {
	*bench
	reference, node           *redisServer
	referenceConns, nodeConns []*redisConn
	native                    *client.Client
	aerospike                 *aerospikeClient

	noise   string
	sources atomic.Uint64 // gives each commandSource its own sequence
	loaded  map[*commandData]bool
}

// measureCommands prints the table of commandRows. All servers share one core, and the clients have the others.
func measureCommands(b *bench) {
	rows := slices.DeleteFunc(slices.Clone(commandRows), func(r commandRow) bool {
		return b.rows != nil && !b.rows.MatchString(r.name+" "+r.data.name)
	})
	if len(rows) == 0 {
		failf("--rows matches no row, such as %q", "HGET 10 × 100 B")
	}
	if b.base == "" {
		if !checkInstalled(valkeyServer) {
			return
		}
		fmt.Printf("\n%s", must(commandOutput(b.ctx, valkeyServer, "--version")))
	}
	cpus := b.pinClient()

	costs := make([][len(clusterSizes)][numCommandSides]commandCosts, len(rows))
	for size, nodes := range clusterSizes {
		if b.nodes != 0 && b.nodes != nodes {
			continue
		}
		b.runInScope(func() {
			r := b.startCommandRig(redisDataSet{nodes: nodes, cpus: cpus, isDurable: !b.memoryOnly})
			for i := range rows {
				costs[i][size] = r.measureRow(&rows[i])
			}
		})
	}

	reference := "Valkey"
	if b.base != "" {
		reference = baseName
	}
	printHeader(os.Stdout, "operation", "records", "one node: "+reference, "Redis", "Aerospike", "native",
		"three nodes: "+reference, "Redis", "Aerospike", "native", "bytes: "+reference, "Redis", "Aerospike")
	for i := range rows {
		printRow(os.Stdout, rows[i].cells(&costs[i])...)
	}
}

// cells returns the row of the table. A ratio that misses its target is bold.
func (row *commandRow) cells(costs *[len(clusterSizes)][numCommandSides]commandCosts) []any {
	cells := []any{row.name, row.data.name}
	for size, sides := range costs {
		reference := sides[referenceSide].cpuUS
		cells = append(cells, formatMedian(reference))

		for _, c := range sides[redisSide:] {
			if len(c.cpuUS) == 0 {
				cells = append(cells, "")
				continue
			}
			ratio := c.cpuUS.dividedBy(reference).median()
			format := "%s (%.1f)"
			if target := row.maxRatio[size]; target > 0 && ratio > target {
				format = "%s (**%.1f**)"
			}
			cells = append(cells, fmt.Sprintf(format, formatMedian(c.cpuUS), ratio))
		}
	}

	// A node's counter of bytes includes its replies to native clients.
	for _, c := range costs[len(costs)-1][:nativeSide] {
		cells = append(cells, formatMedian(c.peerBytes))
	}
	return cells
}

func formatMedian(s series) string {
	if len(s) == 0 {
		return ""
	}
	return display.Number(s.median())
}

func (b *bench) startCommandRig(data redisDataSet) *commandRig {
	noise := make([]byte, 2*hugeStrings.valueBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	r := &commandRig{bench: b, noise: string(noise), loaded: map[*commandData]bool{}}

	data.flags = map[string]string{"redis-multi": "per-key", "client-protocol": "127.0.0.1:0"}
	r.node = b.startRedisNode(data, headroomName, b.currentVersion())
	r.nodeConns = r.node.dialCommandConns()
	if b.base != "" {
		r.reference = b.startRedisNode(data, baseName, b.baseVersion())
		r.referenceConns = r.reference.dialCommandConns()
		return r
	}

	r.reference = b.startValkey(data)
	r.referenceConns = r.reference.dialCommandConns()
	r.native = b.dialSDK(r.node.rig, "")
	r.aerospike = r.node.dialAerospike()
	return r
}

func (s *redisServer) dialCommandConns() []*redisConn {
	names := map[string]string{}
	for placeholder, source := range commandScripts {
		names[placeholder] = must(s.console.DoAll([]string{"SCRIPT", "LOAD", source}))[0].Text
	}

	var wait []string
	switch {
	case s.replica != nil && s.data.isDurable:
		wait = []string{"WAITAOF", "1", "1", "0"}
	case s.replica != nil:
		wait = []string{"WAIT", "1", "0"}
	}
	return repeatCall(commandConnections, func() *redisConn { return &redisConn{s.connect(), names, wait} })
}

func (s *redisServer) dialAerospike() *aerospikeClient {
	status := s.status()
	host, port, _ := net.SplitHostPort(status.ClientProtocol.Addr)
	c, err := as.NewClient(host, must(strconv.Atoi(port)))
	check(err)
	s.cleanup(c.Close)

	for _, p := range []*as.BasePolicy{c.DefaultPolicy, &c.DefaultWritePolicy.BasePolicy, &c.DefaultBatchPolicy.BasePolicy} {
		p.TotalTimeout, p.SocketTimeout = waitTimeout, waitTimeout
	}
	must(c.WarmUp(0)) // fills the pool of each node
	return &aerospikeClient{c, status.Namespaces[0].Name}
}

func (r *commandRig) newSource(d *commandData) *commandSource {
	return &commandSource{d, r.ctx, rand.New(rand.NewPCG(r.seed, r.sources.Add(1))), r.noise}
}

// load writes a data set to both servers through the Redis protocol, and once more as records if the other protocols can
// use it.
func (r *commandRig) load(d *commandData) {
	if r.loaded[d] || d.valueBytes == 0 {
		return
	}
	r.loaded[d] = true

	var ttl time.Duration
	if d.hasTTL {
		ttl = sessionTTL
	}
	s := r.newSource(d)
	batchSize := max(1, (256<<10)/d.recordBytes())
	for first := 0; first < d.keys; first += batchSize {
		var commands [][]string
		var records []client.KeyBins
		for i := first; i < min(first+batchSize, d.keys); i++ {
			commands = append(commands, s.loadCommand(d.key(i)))
			records = append(records, client.KeyBins{Key: d.nativeKey(d.key(i)), Bins: s.nextBins()})
		}

		must(r.reference.console.DoAll(commands...))
		must(r.node.console.DoAll(commands...))
		if r.native != nil && d.fields <= record.MaxBins {
			check(firstBatchError(r.native.BatchPut(r.ctx, records, client.WithTTL(ttl))))
		}
	}
}

func (d *commandData) recordBytes() int { return d.valueBytes * max(d.fields, 1) }

func (s *commandSource) loadCommand(key string) []string {
	switch {
	case s.hasTTL:
		return []string{"SET", key, s.nextValue(), "EX", fmt.Sprint(sessionTTL.Seconds())}
	case s.fields == 0:
		return []string{"SET", key, s.nextValue()}
	}

	words := []string{"HSET", key}
	for i := range s.fields {
		words = append(words, fieldName(i), s.nextValue())
	}
	return words
}

// A commandClient runs a row once on a connection, and returns the number of operations.
type commandClient func(connection int, s *commandSource) (int, error)

// measureRow measures all sides of a row in interleaved rounds, after a short round that warms each up.
func (r *commandRig) measureRow(row *commandRow) (costs [numCommandSides]commandCosts) {
	r.load(row.data)

	var rounds []func()
	add := func(side int, server *redisServer, protocol string, run commandClient) {
		round := func(d time.Duration) (cpuUS, peerBytes float64) {
			err := r.try(func() { cpuUS, peerBytes = r.measureRound(row, server, run, d) })
			if err != nil {
				failf("%s of %s, %s through the %s protocol, %d nodes: %w", row.name, row.data.name, server.name, protocol, server.data.nodes, err)
			}
			return cpuUS, peerBytes
		}

		round(0)
		rounds = append(rounds, func() {
			cpuUS, peerBytes := round(cmp.Or(r.roundDuration, commandRoundDuration))
			costs[side] = commandCosts{append(costs[side].cpuUS, cpuUS), append(costs[side].peerBytes, peerBytes)}
		})
	}

	add(referenceSide, r.reference, "Redis", func(i int, s *commandSource) (int, error) { return r.referenceConns[i].run(row, s) })
	add(redisSide, r.node, "Redis", func(i int, s *commandSource) (int, error) { return r.nodeConns[i].run(row, s) })
	if op := row.records; op != nil && r.native != nil {
		count := 1
		if op == scanRecords {
			count = row.data.keys
		}
		add(aerospikeSide, r.node, "Aerospike", func(_ int, s *commandSource) (int, error) { return count, op.aerospike(r.aerospike, s) })
		add(nativeSide, r.node, "native", func(_ int, s *commandSource) (int, error) { return count, op.native(r.native, s) })
	}

	r.interleave(minRounds, rounds...)
	return costs
}

func (row *commandRow) connections() int {
	switch {
	case row.records == scanRecords:
		return 1
	case row.data.recordBytes() >= largeRecordBytes || strings.HasPrefix(row.redis, "MSET"):
		return largeCommandConnections
	}
	return commandConnections
}

// measureRound runs a closed loop, in which each connection completes at least one operation. It returns the costs of one.
func (r *commandRig) measureRound(row *commandRow, server *redisServer, run commandClient, d time.Duration) (cpuUS, peerBytes float64) {
	bytesBefore := server.peerBytes()
	cpuBefore := server.cpuTime()

	var operations atomic.Int64
	end := time.Now().Add(d)
	runInParallel(row.connections(), func(i int) error {
		s := r.newSource(row.data)
		for more := true; more; more = time.Now().Before(end) {
			n, err := run(i, s)
			if err != nil {
				return err
			}
			operations.Add(int64(n))
		}
		return nil
	})
	r.sleep(commandSettleTime)

	n := float64(operations.Load())
	cpu := server.cpuTime() - cpuBefore
	return 1e6 * cpu.Seconds() / n, (server.peerBytes() - bytesBefore) / n
}

// peerBytes returns the bytes that the servers have sent to each other. For Headroom, it also counts those to native clients.
func (s *redisServer) peerBytes() (sum float64) {
	if s.replica != nil {
		return s.info().Number("total_net_repl_output_bytes")
	}
	if s.data.nodes == 1 {
		return 0
	}

	for _, name := range s.rig.Cluster.Names() {
		var status nodestatus.Status
		check(s.getJSON(s.rig, name, "/status", &status))
		sum += float64(status.Network.OwnSentBytes)
	}
	return sum
}
