package observe

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/planner/requirements"
)

// numGrowingPatterns is how many of the listed patterns are chosen by their growth instead of their size.
const numGrowingPatterns = 3

// inspectedKey is a key of which the type and the TTL are known.
type inspectedKey struct {
	measuredKey
	weight, ttl  float64
	refinedBytes float64 // storedBytes, from more elements of a collection
	kind         string
}

// patternTotals adds up the keys of one pattern.
type patternTotals struct {
	name        string
	keys, bytes float64
	growth      float64 // bytes per second
	variance    float64 // of growth, from sampling
	// These are estimated from the inspected keys with a known TTL.
	inspected, inspectedBytes, expiring, expiringBytes float64
	// scannedBytes and refinedBytes are the two measurements of all inspected keys. Their ratio corrects bytes.
	scannedBytes, refinedBytes float64
	bytesByKind                map[string]float64
}

// rescan measures the same part of each database again, so that the difference shows which patterns grow. SCAN returns
// keys in the order of their hashes, so as many keys as before are nearly the same keys.
func (k *keyspace) rescan(ctx context.Context) error {
	began := time.Now()
	k.secondsBetweenScans = began.Sub(k.scannedAt).Seconds()
	for _, db := range k.databases {
		if db.server.connectionLost || len(db.measuredKeys) == 0 || db.server.deniedCommands["SCAN"] != nil {
			continue
		}
		later, err := db.rescan(ctx, began.Add(2*maxSamplingTime))
		if err != nil {
			return fmt.Errorf("%s: %w", db.server.Addr, err)
		}
		db.later = later
	}
	return nil
}

// rescan returns the database as it is now, or nil if it cannot be scanned by the deadline.
func (db *database) rescan(ctx context.Context, deadline time.Time) (*database, error) {
	later := &database{server: db.server, number: db.number, overheadBytes: db.overheadBytes, scanCursor: "0"}
	want := len(db.measuredKeys)
	if db.allKeysListed {
		want = max(2*want, minMeasuredKeys)
	}
	for !later.scanEnded && len(later.measuredKeys) < want {
		if _, err := later.measurePage(); err != nil || time.Now().After(deadline) {
			return nil, err
		}
		if err := sleep(ctx, samplePause); err != nil {
			return nil, err
		}
	}
	later.numKeys = float64(len(later.measuredKeys))
	if later.allKeysListed {
		return later, nil
	}
	later.measuredKeys = later.measuredKeys[:min(want, len(later.measuredKeys))]
	r, err := db.server.request([]string{"DBSIZE"})
	if err != nil {
		return nil, err
	}
	var ok bool
	if later.numKeys, ok = replyInteger(r[0]); !ok || len(later.measuredKeys) == 0 {
		return nil, nil
	}
	return later, nil
}

// keyWeight returns the number of keys that each measured key represents.
func (db *database) keyWeight() float64 {
	if db.allKeysListed {
		return 1
	}
	return db.numKeys / float64(max(len(db.measuredKeys), 1))
}

// patternIndex holds the totals of each pattern, and the pattern of each measured key.
type patternIndex struct {
	byName, byKey map[string]*patternTotals
}

func (k *keyspace) indexPatterns() *patternIndex {
	x := &patternIndex{byName: map[string]*patternTotals{}, byKey: map[string]*patternTotals{}}
	for _, db := range k.databases {
		for _, scan := range []*database{db, cmp.Or(db.later, &database{})} {
			for _, key := range scan.measuredKeys {
				x.byKey[key.name] = nil
			}
		}
	}
	names := slices.Collect(maps.Keys(x.byKey))
	for i, pattern := range keyPatterns(names) {
		if x.byName[pattern] == nil {
			x.byName[pattern] = &patternTotals{name: pattern, bytesByKind: map[string]float64{}}
		}
		x.byKey[names[i]] = x.byName[pattern]
	}
	for _, db := range k.databases {
		for _, key := range db.inspectedKeys {
			x.byKey[key.name].addInspected(&key)
		}
	}
	return x
}

func (p *patternTotals) addInspected(key *inspectedKey) {
	bytes := key.weight * key.storedBytes
	p.bytesByKind[key.kind] += bytes
	p.scannedBytes += bytes
	p.refinedBytes += key.weight * key.refinedBytes
	if key.ttl != unknownTTL {
		p.inspected += key.weight
		p.inspectedBytes += bytes
	}
	if key.ttl > 0 {
		p.expiring += key.weight
		p.expiringBytes += bytes
	}
}

// addDatabase adds the last scan of a database to the patterns, and its growth since the first scan. It returns the
// bytes that the keys with and without a TTL have gained.
func (x *patternIndex) addDatabase(db *database, seconds float64) (expiring, persistent float64) {
	last := cmp.Or(db.later, db)
	weightBefore, weight := db.keyWeight(), last.keyWeight()
	for _, key := range last.measuredKeys {
		x.byKey[key.name].keys += weight
		x.byKey[key.name].bytes += weight * key.storedBytes
	}
	if db.later == nil {
		return 0, 0
	}
	// add adds a change of a key. chance is the part of it that depends on which keys were sampled.
	add := func(name string, bytes, chance float64) {
		p := x.byKey[name]
		p.growth += bytes / seconds
		if !db.allKeysListed || !last.allKeysListed {
			p.variance += chance * chance / (seconds * seconds)
		}
		share := p.expiringBytes / max(p.inspectedBytes, 1)
		expiring += share * bytes
		persistent += (1 - share) * bytes
	}
	before := make(map[string]float64, len(db.measuredKeys))
	for _, key := range db.measuredKeys {
		before[key.name] += key.storedBytes
	}
	for _, key := range last.measuredKeys {
		if was, ok := before[key.name]; ok {
			add(key.name, weight*key.storedBytes-weightBefore*was, (weight-weightBefore)*was)
		} else {
			add(key.name, weight*key.storedBytes, weight*key.storedBytes)
		}
		delete(before, key.name)
	}
	for name, was := range before {
		add(name, -weightBefore*was, weightBefore*was)
	}
	return expiring, persistent
}

// persistentBytes estimates the memory of the keys without a TTL at the first scan, of the given total. A key that
// disappeared before its inspection is taken to have expired. It reports false if the TTLs are unknown.
func (db *database) persistentBytes(total float64) (bytes float64, ok bool) {
	counts := redisDatabases(db.server.info)[db.number]
	if sumStatistics(counts, "expires") == 0 {
		return total, true
	}
	for _, key := range db.inspectedKeys {
		if key.ttl == unknownTTL {
			return 0, false
		} else if key.ttl == neverExpires {
			bytes += key.weight * key.storedBytes
		}
	}
	return min(bytes, total), true
}

// divideKeys returns the patterns of the measured keys, and each server's division by TTL, by its address. idle means
// that nothing was written during the watch, so no pattern grew.
func (k *keyspace) divideKeys(idle bool) ([]requirements.Pattern, map[string]*keySample) {
	x, samples, growthKnown := k.indexPatterns(), map[string]*keySample{}, true
	var unknown []string
	for _, db := range k.databases {
		total := db.keyWeight() * db.totalStoredBytes
		persistent, ok := db.persistentBytes(total)
		if !ok || len(db.measuredKeys) == 0 {
			unknown = append(unknown, db.server.Addr)
		}
		moreExpiring, morePersistent := x.addDatabase(db, k.secondsBetweenScans)
		s := cmp.Or(samples[db.server.Addr], &keySample{complete: true})
		s.expiringBytes += max(total-persistent+moreExpiring, 0)
		s.persistentBytes += max(persistent+morePersistent, 0)
		if db.later != nil {
			s.persistentGrowth += morePersistent / k.secondsBetweenScans
		}
		s.complete = s.complete && db.allKeysListed && (idle || db.later != nil)
		samples[db.server.Addr], growthKnown = s, growthKnown && (idle || db.later != nil)
	}
	for _, addr := range unknown {
		delete(samples, addr)
	}
	return x.list(growthKnown), samples
}

// list returns the largest and the fastest growing patterns by size, followed by the sum of the others.
func (x *patternIndex) list(growthKnown bool) (list []requirements.Pattern) {
	all := slices.DeleteFunc(slices.Collect(maps.Values(x.byName)), func(p *patternTotals) bool { return p.keys == 0 })
	for _, p := range all {
		p.bytes *= cmp.Or(p.refinedBytes, 1) / cmp.Or(p.scannedBytes, 1)
	}
	bySize := func(a, b *patternTotals) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.name, b.name))
	}
	slices.SortFunc(all, bySize)
	if shown := requirements.MaxPatterns - 1; len(all) > requirements.MaxPatterns {
		slices.SortStableFunc(all[shown-numGrowingPatterns:], func(a, b *patternTotals) int {
			return cmp.Compare(max(b.significantGrowth(), 0), max(a.significantGrowth(), 0))
		})
		slices.SortFunc(all[:shown], bySize)
		all = append(all[:shown], sumPatterns(all[shown:]))
	}
	for _, p := range all {
		list = append(list, requirements.Pattern{
			Name:     p.name,
			Type:     p.mainKind(),
			Keys:     math.Round(p.keys),
			Bytes:    math.Round(p.bytes),
			Expiring: requirements.Reading{Value: p.expiring / max(p.inspected, 1), Known: p.inspected > 0},
			Growth:   requirements.Reading{Value: math.Round(3600 * p.significantGrowth()), Known: growthKnown},
		})
	}
	return list
}

func sumPatterns(list []*patternTotals) *patternTotals {
	sum := &patternTotals{name: requirements.OtherPatterns, bytesByKind: map[string]float64{}}
	for _, p := range list {
		sum.keys += p.keys
		sum.bytes += p.bytes
		sum.growth += p.growth
		sum.variance += p.variance
		sum.inspected += p.inspected
		sum.expiring += p.expiring
		for kind, bytes := range p.bytesByKind {
			sum.bytesByKind[kind] += bytes
		}
	}
	return sum
}

// significantGrowth returns the growth, or zero if it is within three standard errors of zero.
func (p *patternTotals) significantGrowth() float64 {
	if p.growth*p.growth <= 9*p.variance {
		return 0
	}
	return p.growth
}

// mainKind returns the type that has nearly all of the pattern's bytes, "mixed" or "unknown".
func (p *patternTotals) mainKind() string {
	const nearlyAll = 0.9
	total := 0.0
	for _, bytes := range p.bytesByKind {
		total += bytes
	}
	for kind, bytes := range p.bytesByKind {
		if bytes >= nearlyAll*total && requirements.IsName(kind) {
			return kind
		}
	}
	if total == 0 {
		return "unknown"
	}
	return "mixed"
}

// writePatterns writes the key patterns, if the observation is to include them.
func (w *requirementsWriter) writePatterns(list []requirements.Pattern) {
	if len(list) > 0 {
		w.writeLine("  patterns:", "pattern, type, keys, bytes, share with a TTL, growth in bytes per hour")
	}
	for _, p := range list {
		w.writeLine(fmt.Sprintf("    - %q", p), "")
	}
}

// baseKind returns the type of an item without a remark on how it was measured.
func (it *item) baseKind() string {
	kind, _, _ := strings.Cut(it.kind, " ")
	return kind
}
