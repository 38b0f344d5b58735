package main

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/target/redis"
	"headroom/node/record"
	"headroom/workloads/keys"
)

const (
	redisClient      = "valkey-benchmark"
	redisConnections = 50

	// zipfianExponent is that of YCSB.
	zipfianExponent = 0.99
)

// A keyOrder says how a load chooses its keys.
type keyOrder int

const (
	uniformKeys keyOrder = iota
	sequentialKeys
	zipfianKeys // only for GETs without a pipeline
)

// A redisLoad is one run of a client. It has a fixed number of requests rather than a duration, so that both
// servers overwrite the same share of their data.
type redisLoad struct {
	command  string // a test of valkey-benchmark, such as "get"
	requests int
	pipeline int
	keys     keyOrder
}

func (l redisLoad) String() string {
	name := strings.ToUpper(l.command)
	if l.keys == zipfianKeys {
		name += ", Zipfian keys"
	}
	if l.pipeline > 1 {
		name += fmt.Sprint(", pipeline of ", l.pipeline)
	}
	return name
}

// fill writes the server's data set.
func (s *redisServer) fill() {
	switch {
	case s.data.usesGenerator:
		s.fillWithGenerator()
		return
	case s.data.clusterClients:
		s.fillSlots()
		return
	}

	load := redisLoad{command: "set", requests: s.data.records, pipeline: 16, keys: sequentialKeys}
	if s.data.inHash {
		load.command = "hset"
	}
	s.run(load)

	// Freshly loaded files need neither compaction nor defragmentation. Random overwrites start both, the latter
	// only once they have used up the file.
	if s.data.onFile {
		load.keys, load.requests = uniformKeys, 3*s.data.records
		s.run(load)
	}
}

func (d *redisDataSet) keysPerSlot() int { return max(1, d.records/record.RedisSlots) }

// fillSlots writes the keys of valkey-benchmark --cluster. That program cannot write them all, because it chooses the
// hash tags at random.
func (s *redisServer) fillSlots() {
	value := strings.Repeat("x", s.data.valueBytes)
	for tags := range slices.Chunk(shortestHashTags(), 256) {
		var commands [][]string
		for _, tag := range tags {
			for i := range s.data.keysPerSlot() {
				commands = append(commands, []string{"SET", fmt.Sprintf("key:{%.4s:%012d", tag+"}}}", i), value})
			}
		}

		// All nodes but the slot's master reply MOVED. A key that is missing afterwards fails the GETs.
		for _, console := range s.consoles {
			must(console.Do(commands...))
		}
	}
	s.awaitIdle()
}

// shortestHashTags returns, for each slot, the first of its shortest alphanumeric tags.
func shortestHashTags() []string {
	const alphabet = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	tags := make([]string, record.RedisSlots)
	for prefixes := []string{""}; slices.Contains(tags, ""); {
		var longer []string
		for _, prefix := range prefixes {
			for _, c := range alphabet {
				tag := prefix + string(c)
				slot := record.RedisSlot([]byte(tag))
				tags[slot] = cmp.Or(tags[slot], tag)
				longer = append(longer, tag)
			}
		}
		prefixes = longer
	}
	return tags
}

// run sends a load and waits for the server's background work. It returns the number of requests that the server
// counted, and the client's p99 in ms.
func (s *redisServer) run(load redisLoad) (served, p99 float64) {
	before := s.counts(load)
	if load.keys == zipfianKeys {
		p99 = s.sendZipfianGets(load.requests)
	} else {
		p99 = s.runBenchmark(load)
	}

	after := s.counts(load)
	if s.replica != nil && load.command != "get" {
		s.await("Valkey's replica to run every write", func() bool { return s.replica.counts(load).calls == after.calls })
	}
	served, err := load.countServed(before, after)
	if err != nil {
		failf("%s: %w", s.name, err)
	}
	return served, p99
}

// runBenchmark runs valkey-benchmark, waits for the server's background work, and returns the p99 in ms.
func (s *redisServer) runBenchmark(load redisLoad) (p99 float64) {
	host, port, _ := net.SplitHostPort(s.addr)
	args := []string{"-h", host, "-p", port, "--csv", "-c", strconv.Itoa(redisConnections), "-t", load.command,
		"-n", strconv.Itoa(load.requests), "-P", strconv.Itoa(load.pipeline), "-d", strconv.Itoa(s.data.valueBytes)}
	if s.data.clusterClients {
		args = append(args, "--cluster", "--threads", "1", "-r", strconv.Itoa(s.data.keysPerSlot()))
	} else {
		args = append(args, "-r", strconv.Itoa(s.data.records))
	}
	if load.keys == sequentialKeys {
		args = append(args, "--sequential")
	}
	if s.data.useTLS {
		args = append(args, "--tls", "--cacert", s.ca)
	}

	out := must(commandOutput(s.ctx, redisClient, args...)) // it fails at the first error reply
	s.awaitIdle()
	return must(parseP99(out))
}

// parseP99 returns the p99 in the output of valkey-benchmark --csv. With --cluster, a list of nodes precedes the table.
func parseP99(out []byte) (float64, error) {
	table := out[max(0, bytes.Index(out, []byte(`"test"`))):]
	rows, err := csv.NewReader(bytes.NewReader(table)).ReadAll()
	if err != nil || len(rows) != 2 || !slices.Contains(rows[0], "p99_latency_ms") {
		return 0, fmt.Errorf("%s printed no p99: %s", redisClient, out)
	}
	return strconv.ParseFloat(rows[1][slices.Index(rows[0], "p99_latency_ms")], 64)
}

// sendZipfianGets is like runBenchmark, for a distribution that valkey-benchmark lacks.
func (s *redisServer) sendZipfianGets(requests int) (p99 float64) {
	consoles := make([]*redis.Console, redisConnections)
	for i := range consoles {
		consoles[i] = must(redis.Connect(s.ctx, s.spec(s.addr), s.addr))
		defer consoles[i].Close()
	}

	zipf := keys.NewZipf(uint64(s.data.records), zipfianExponent)
	times := make([]time.Duration, requests)
	s.zipfianRuns++
	runInParallel(len(consoles), func(c int) error {
		random := rand.New(rand.NewPCG(s.seed+s.zipfianRuns, uint64(c)))
		for i := c; i < requests; i += len(consoles) {
			// The hash keeps the hot keys from being neighbours in a sorted store.
			key := dataKey(int(keys.FNV64(zipf.Rank(random)) % uint64(s.data.records)))
			began := time.Now()
			if _, err := consoles[c].DoAll([]string{"GET", key}); err != nil {
				return err
			}
			times[i] = time.Since(began)
		}
		return nil
	})
	s.awaitIdle()

	slices.Sort(times)
	return milliseconds(times[requests*99/100])
}

// redisCounts are the counters that show whether a load was served.
type redisCounts struct{ calls, hits float64 }

// counts returns the totals of the nodes that clients use.
func (s *redisServer) counts(load redisLoad) (total redisCounts) {
	for _, console := range s.consoles {
		info := s.info(console)
		total.calls += float64(info.Subtable("cmdstat_" + load.command).IntOrZero("calls")) // absent until the first call
		total.hits += info.Number("keyspace_hits")
	}
	return total
}

// countServed returns the number of the load's requests between two counts. The number can exceed l.requests,
// because the client sends whole pipelines. countServed fails if a request is missing, or if a GET did not find its
// key.
func (l redisLoad) countServed(before, after redisCounts) (float64, error) {
	served := after.calls - before.calls
	if served < float64(l.requests) {
		return 0, fmt.Errorf("the server counted %.0f of %d requests", served, l.requests)
	}

	if hits := after.hits - before.hits; l.command == "get" && hits != served {
		return 0, fmt.Errorf("the server counted %.0f hits for %.0f GETs", hits, served)
	}
	return served, nil
}
