package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"headroom/node/timer"
	"headroom/planner/internal/observe"
)

const (
	// keysPerPage is how many keys one round trip lists or measures. The server needs about 1 ms.
	keysPerPage = 500
	// The scan measures at least minMeasuredKeys keys, if there are that many. It then continues until the estimate has
	// converged, but for at most maxMeasuredKeys keys and maxTotalKeyNameBytes of key names.
	minMeasuredKeys, maxMeasuredKeys, maxTotalKeyNameBytes = 250_000, 2_000_000, 128 << 20
	// maxUncertainShare is the share of the estimated memory of all keys that may be uncertain when the scan stops early.
	maxUncertainShare = 0.02
	// maxRandomKeys bounds the keys of a database that are drawn with RANDOMKEY.
	maxRandomKeys = 20_000
	// numInspectedKeys is about how many of the measured keys are inspected for type, size and TTL.
	numInspectedKeys = 6000

	// MEMORY USAGE leaves out a hash table bucket for each key (bucketBytes), and an entry in the table of expiry
	// times for each key with a TTL (expiryBytes). Each varies by up to keySlackBytes with the version and the fill
	// level of the table.
	bucketBytes, expiryBytes, keySlackBytes = 12, 36, 16
	// serverSlackBytes covers the memory that a server allocates after its start, such as latency histograms.
	serverSlackBytes = 2 << 20
)

// keyspace is the databases of all servers.
type keyspace struct {
	databases           []*database
	numKeys             float64
	memory              observe.ServerTotal
	scannedAt           time.Time // when the first scan began
	secondsBetweenScans float64
	usesHashTags        bool // most keys have a hash tag
}

// database is one database of one server, and the keys of it that were measured so far.
type database struct {
	server           *redisServer
	number           int
	numKeys          float64
	overheadBytes    float64 // the bytes per key that MEMORY USAGE omits
	scanCursor       string
	drawsRandomKeys  bool // the keys come from RANDOMKEY instead of SCAN
	scanEnded        bool // no more keys can be listed
	allKeysListed    bool // all keys were listed
	measuredKeys     []measuredKey
	inspectedKeys    []inspectedKey
	sampledValueKeys map[string]bool // the keys whose values were sampled
	rescanned        *database       // the same database after the watch; nil if it was not scanned again
	totalStoredBytes float64         // the memory of all measured keys together
	largestKeyBytes  float64         // the memory of the largest measured key
}

type measuredKey struct {
	name        string
	storedBytes float64
}

// addServer reads the size of each database of a server, and the memory that they take.
func (k *keyspace) addServer(s *redisServer) error {
	info := s.Info
	// Before version 7.2, which added this command, inspecting a key counts as using it.
	if _, err := s.Console().Do([]string{"CLIENT", "NO-TOUCH", "ON"}); err != nil {
		return err
	}
	before := len(k.databases)
	for n, t := range info.Databases() {
		k.addDatabase(s, n, t.Sum("keys"), t.Sum("expires"))
	}

	// If INFO shows no keys, the server may have rejected the command, so try DBSIZE.
	if len(k.databases) == before {
		r, err := s.Request([]string{"DBSIZE"})
		if err != nil {
			return err
		}
		keys, ok := replyInteger(r[0])
		if !ok && len(info) == 0 {
			return fmt.Errorf("the server rejects INFO and DBSIZE; allow one of them: %w", s.InfoErr)
		}
		k.addDatabase(s, s.addressDB, keys, 0)
	}

	buffers := redisBufferBytes(info) + info.Sum("used_memory_scripts")
	k.memory.Bytes += max(info.Sum("used_memory")-info.Sum("used_memory_startup")-buffers, 0)
	k.memory.Name = "used_memory without buffers"
	k.memory.SlackBytes += serverSlackBytes
	return nil
}

func (k *keyspace) addDatabase(s *redisServer, number int, keys, expiring float64) {
	if keys > 0 {
		k.databases = append(k.databases, &database{
			server:           s,
			number:           number,
			numKeys:          keys,
			overheadBytes:    bucketBytes + expiryBytes*expiring/keys,
			scanCursor:       "0",
			sampledValueKeys: map[string]bool{},
		})
		k.numKeys += keys
		k.memory.SlackBytes += keySlackBytes * (keys + expiring)
	}
}

// sample takes a two-phase sample. It first measures the memory of many keys, which is cheap
// and finds rare large ones. It then inspects a subset that favours the large keys.
func (k *keyspace) sample(ctx context.Context, ns *observe.Namespace, seen *observe.Observation) error {
	if err := k.measureKeys(ctx, observe.MaxSamplingTime); err != nil {
		return err
	}
	if err := k.replaceBiasedScans(ctx, ns); err != nil {
		return err
	}

	var all observe.Sample
	var values observe.ValueSample
	complete := true
	measured, inspected := 0, 0
	for _, db := range k.databases {
		s, err := db.inspectSubset(ctx, k.numKeys, k.estimateMemory(), &values)
		if err != nil {
			return fmt.Errorf("%s: %w", db.server.Addr, err)
		}
		measured += len(db.measuredKeys)
		inspected += len(s)
		if len(s) == 0 && !db.allKeysListed && len(db.measuredKeys) == 0 {
			s = observe.Sample{{Weight: db.numKeys, StoredBytes: db.overheadBytes + keyHeaderBytes, TTL: observe.UnknownTTL,
				SizeUnknown: true}}
			ns.Warn("The keys of database %d cannot be listed: the server rejects SELECT, or both SCAN and RANDOMKEY.", db.number)
		}
		all = append(all, s...)
		complete = complete && db.allKeysListed
	}
	if len(all) == 0 {
		return errors.New("the keys went away while they were sampled; observe it again when it has some")
	}

	all = all.Reconcile(k.memory, complete, &ns.Remarks)
	if unsized := all.Filter(func(it *observe.SampledRecord) bool { return it.SizeUnknown }); len(unsized) > 0 {
		ns.Warn("About %.0f keys could not be measured, because the server rejects MEMORY USAGE and the commands of their type. They are planned like the others.",
			unsized.Records())
	}

	all.SetSizesAndTTL(ns, fmt.Sprintf("%d keys measured, %d inspected", measured, inspected))
	ns.SetCompressionRatio(&values)
	k.setMemoryPerKey(all, ns, seen)
	k.recordSlotUsage(seen)
	recordDataTypes(seen, all)
	k.recordFieldTTLs(seen)
	return nil
}

// measureKeys lists and measures keys, a page of each database in turn. Outside a cluster, SCAN returns keys in the
// order of their hashes, so an unfinished scan is a random sample. For a cluster, see replaceBiasedScans.
func (k *keyspace) measureKeys(ctx context.Context, limit time.Duration) error {
	k.scannedAt = time.Now()
	end := k.scannedAt.Add(limit)
	measured, nameBytes := 0, 0
	for slices.ContainsFunc(k.databases, func(db *database) bool { return !db.scanEnded }) {
		for _, db := range k.databases {
			found, err := db.measurePage()
			if err != nil {
				return fmt.Errorf("%s: %w", db.server.Addr, err)
			}
			for _, key := range found {
				measured++
				nameBytes += len(key.name)
			}
		}
		if !timer.Sleep(ctx, observe.SamplePause) {
			return ctx.Err()
		}

		// A scan that may be biased can converge on a wrong value, so it is finished if the keys are few enough.
		shouldFinish := k.numKeys <= maxMeasuredKeys && slices.ContainsFunc(k.databases, (*database).mayBeBiased)
		converged := measured >= minMeasuredKeys && !shouldFinish && k.hasConverged()
		if converged || measured >= maxMeasuredKeys || nameBytes > maxTotalKeyNameBytes || time.Now().After(end) {
			break
		}
	}
	return nil
}

// hasConverged reports whether measuring more keys would hardly change the memory estimate. That requires that the
// estimate agrees with the server's total, and that no single key of a partly scanned database accounts for more than
// maxUncertainShare of the estimate.
func (k *keyspace) hasConverged() bool {
	estimate := k.estimateMemory()
	for _, db := range k.databases {
		if !db.scanEnded && db.largestKeyBytes*db.numKeys > maxUncertainShare*estimate*float64(len(db.measuredKeys)) {
			return false
		}
	}
	return k.memory.Bytes == 0 || math.Abs(k.memory.Bytes-estimate) <= max(maxUncertainShare*k.memory.Bytes, k.memory.SlackBytes)
}

// estimateMemory extrapolates the memory of all keys from those measured so far.
func (k *keyspace) estimateMemory() (bytes float64) {
	for _, db := range k.databases {
		bytes += db.numKeys * db.totalStoredBytes / float64(max(len(db.measuredKeys), 1))
	}
	return bytes
}

// measurePage lists and measures the next keys, and returns them.
func (db *database) measurePage() ([]measuredKey, error) {
	if db.scanEnded {
		return nil, nil
	}
	names, err := db.listKeys()
	if err != nil {
		return nil, err
	}
	found, err := db.server.measureKeys(names)
	for i := range found {
		found[i].storedBytes += db.overheadBytes
		db.totalStoredBytes += found[i].storedBytes
		db.largestKeyBytes = max(db.largestKeyBytes, found[i].storedBytes)
	}
	db.measuredKeys = append(db.measuredKeys, found...)
	return found, err
}

// pageSize returns how many keys the next round trip may list and measure. The first page is small, because the length
// of the keys is not known yet.
func (db *database) pageSize() int {
	const minKeys, maxPageBytes = 10, 2 << 20 // the server visits the elements of collections, in about 2 ms
	recent := db.measuredKeys[max(len(db.measuredKeys)-keysPerPage, 0):]
	nameBytes, storedBytes := 0, 0.0
	for _, key := range recent {
		nameBytes += len(key.name) + commandBytes
		storedBytes += min(key.storedBytes, maxPageBytes/minKeys)
	}

	// factor is the multiple of the recent keys that fits both limits. Adding 1 avoids a division by zero.
	factor := min(db.server.replyBudget()/float64(nameBytes+1), maxPageBytes/(storedBytes+1))
	return min(max(int(factor*float64(len(recent))), minKeys), keysPerPage)
}

// listKeys returns the next keys, by SCAN or else by RANDOMKEY.
func (db *database) listKeys() (names []string, err error) {
	if ok, err := db.server.selectDatabase(db.number); !ok {
		db.scanEnded = true
		return nil, err
	}
	if db.drawsRandomKeys {
		return db.drawKeys()
	}

	r, err := db.server.Request([]string{"SCAN", db.scanCursor, "COUNT", strconv.Itoa(db.pageSize())})
	if err != nil {
		return nil, err
	}
	if words := r[0].Words(); len(words) >= 2 { // the reply has the cursor, the list itself, and then the keys
		db.scanCursor = words[0]
		db.scanEnded = words[0] == "0"
		db.allKeysListed = words[0] == "0"
		return words[2:], nil
	}
	db.drawsRandomKeys = true
	return db.drawKeys()
}

// drawKeys returns random keys, which may repeat.
func (db *database) drawKeys() (names []string, err error) {
	r, err := db.server.Request(slices.Repeat([][]string{{"RANDOMKEY"}}, db.pageSize())...)
	if err != nil {
		return nil, err
	}
	for _, key := range r {
		if key.Text != "" {
			names = append(names, key.Text)
		}
	}
	db.scanEnded = len(names) == 0 || float64(len(db.measuredKeys)) >= min(maxRandomKeys, 50*db.numKeys)
	return names, nil
}

// inspectSubset inspects a weighted subset of the measured keys. Half of the subset is selected in proportion to size and
// half uniformly. allKeys and allBytes are the totals of all databases. Large keys are always selected.
func (db *database) inspectSubset(ctx context.Context, allKeys, allBytes float64,
	values *observe.ValueSample) (s observe.Sample, err error) {
	if ok, err := db.server.selectDatabase(db.number); !ok || len(db.measuredKeys) == 0 {
		return nil, err
	}
	// Systematic sampling in the order of size has far less variance than independent draws. due adds up the
	// probabilities of the keys from a random start, and a key is chosen whenever due reaches 1. keyWeight is the number
	// of keys that one measured key represents.
	slices.SortFunc(db.measuredKeys, func(a, b measuredKey) int { return cmp.Compare(a.storedBytes, b.storedBytes) })
	keyWeight, due := db.numKeys/float64(len(db.measuredKeys)), rand.Float64()
	var chosen []inspectedKey
	for _, key := range db.measuredKeys {
		const minInspectedKeys = 20 // even in a small database
		sizeShare, uniformShare := key.storedBytes/allBytes, 1/allKeys
		probability := keyWeight * numInspectedKeys / 2 * (sizeShare + uniformShare)
		probability = min(1, max(probability, minInspectedKeys/float64(len(db.measuredKeys))))
		due += probability
		if due >= 1 {
			due--
			chosen = append(chosen, inspectedKey{measuredKey: key, weight: keyWeight / probability})
		}
	}

	for keys := range slices.Chunk(chosen, keysPerPage/5) {
		items, err := db.sampleBodies(keys, values)
		timer.Sleep(ctx, observe.SamplePause)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
		for i, it := range items {
			if it.Weight > 0 { // the key still exists
				it.Weight = keys[i].weight
				it.StoredBytes += db.overheadBytes
				keys[i].ttl, keys[i].kind = it.TTL, baseKind(&it)
				db.inspectedKeys = append(db.inspectedKeys, keys[i])
				s = append(s, it)
			}
		}
	}
	return s, nil
}
