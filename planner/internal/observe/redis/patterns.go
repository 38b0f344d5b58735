package redis

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/requirements"
)

// inspectedKey is a key of which the type and the TTL are known.
type inspectedKey struct {
	measuredKey
	weight, ttl float64 // as in observe.SampledRecord
	kind        string
}

// patternTotals adds up the keys of one pattern.
type patternTotals struct {
	name        string
	keys, bytes float64
	keyGrowth
	// These are estimated from the inspected keys with a known TTL.
	inspected, inspectedBytes, expiring, expiringBytes float64
	bytesByKind                                        map[string]float64
}

// keyGrowth is the growth of a set of keys between the two scans.
type keyGrowth struct {
	growth   float64 // bytes per second
	variance float64 // the variance of growth, caused by sampling and key turnover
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

func (k *keyspace) indexPatterns(shared bool) *patternIndex {
	index := &patternIndex{byName: map[string]*patternTotals{}, byKey: map[string]*patternTotals{}}
	var keys []measuredKey
	for _, db := range k.databases {
		keys = slices.Concat(keys, db.measuredKeys, cmp.Or(db.rescanned, &database{}).measuredKeys)
	}
	for name, pattern := range keyPatterns(keys, shared) {
		if index.byName[pattern] == nil {
			index.byName[pattern] = &patternTotals{name: pattern, bytesByKind: map[string]float64{}}
		}
		index.byKey[name] = index.byName[pattern]
	}
	for _, db := range k.databases {
		for _, key := range db.inspectedKeys {
			index.byKey[key.name].addInspected(&key)
		}
	}
	return index
}

func (p *patternTotals) addInspected(key *inspectedKey) {
	bytes := key.weight * key.storedBytes
	p.bytesByKind[key.kind] += bytes
	if key.ttl != observe.UnknownTTL {
		p.inspected += key.weight
		p.inspectedBytes += bytes
	}
	if key.ttl > 0 {
		p.expiring += key.weight
		p.expiringBytes += bytes
	}
}

// addDatabase adds the last scan of a database to the patterns. It returns the growth of each since the first scan.
func (pi *patternIndex) addDatabase(db *database, seconds float64) map[*patternTotals]keyGrowth {
	last := cmp.Or(db.rescanned, db)
	weightBefore, weight := db.keyWeight(), last.keyWeight()
	for _, key := range last.measuredKeys {
		pi.byKey[key.name].keys += weight
		pi.byKey[key.name].bytes += weight * key.storedBytes
	}
	if db.rescanned == nil {
		return nil
	}

	byPattern := map[*patternTotals]keyGrowth{}
	// add records that a key grew by bytes. noise is the part of that change which may be chance, because it depends on
	// which keys were sampled or happened to exist.
	add := func(name string, bytes, noise float64) {
		p := pi.byKey[name]
		g := keyGrowth{bytes / seconds, noise * noise / (seconds * seconds)}
		p.keyGrowth = p.plus(g)
		byPattern[p] = byPattern[p].plus(g)
	}

	before := make(map[string]float64, len(db.measuredKeys))
	for _, key := range db.measuredKeys {
		before[key.name] += key.storedBytes
	}
	for _, key := range last.measuredKeys {
		if oldBytes, ok := before[key.name]; ok {
			add(key.name, weight*key.storedBytes-weightBefore*oldBytes, (weight-weightBefore)*oldBytes)
		} else {
			add(key.name, weight*key.storedBytes, weight*key.storedBytes)
		}
		delete(before, key.name)
	}

	// The remaining keys are missing from the second scan.
	for name, oldBytes := range before {
		add(name, -weightBefore*oldBytes, weightBefore*oldBytes)
	}
	return byPattern
}

func (g keyGrowth) plus(other keyGrowth) keyGrowth {
	return keyGrowth{g.growth + other.growth, g.variance + other.variance}
}

// addTo adds a share of the growth to an estimate. P50 gets only a significant rise. P90 gets the measured growth
// plus three standard errors.
func (g keyGrowth) addTo(e *model.Estimate, share float64) {
	e.P50 += share * max(g.significantGrowth(), 0)
	e.P90 += share * (g.growth + 3*math.Sqrt(g.variance))
}

func (p *patternTotals) expiringByteShare() float64 {
	return p.expiringBytes / max(p.inspectedBytes, 1)
}

// persistentBytes estimates how many of the total bytes were in keys without a TTL at the first scan. A key that
// disappeared before its inspection is taken to have expired. It reports false if the TTLs are unknown.
func (db *database) persistentBytes(total float64) (bytes float64, ok bool) {
	counts := db.server.Info.Databases()[db.number]
	if counts.Sum("expires") == 0 {
		return total, true
	}
	for _, key := range db.inspectedKeys {
		if key.ttl == observe.UnknownTTL {
			return 0, false
		} else if key.ttl == observe.NeverExpires {
			bytes += key.weight * key.storedBytes
		}
	}
	return min(bytes, total), true
}

// groupKeysByPattern groups the measured keys by pattern. It also returns each server's memory in keys with and without a TTL,
// keyed by the server's address. idle means that nothing was written during the watch, so no pattern grew. See
// keyPatterns for shared.
func (k *keyspace) groupKeysByPattern(idle, shared bool) ([]requirements.KeyPattern, map[string]*observe.KeySample) {
	index := k.indexPatterns(shared)
	samples := map[string]*observe.KeySample{}
	growthKnown := true
	var unknown []string
	for _, db := range k.databases {
		total := db.keyWeight() * db.totalStoredBytes
		persistent, ok := db.persistentBytes(total)
		if !ok || len(db.measuredKeys) == 0 {
			unknown = append(unknown, db.server.Addr)
		}

		sample := cmp.Or(samples[db.server.Addr], &observe.KeySample{Complete: true})
		var expiringGrowth, persistentGrowth float64
		for p, g := range index.addDatabase(db, k.secondsBetweenScans) {
			expiringGrowth += p.expiringByteShare() * g.growth
			persistentGrowth += (1 - p.expiringByteShare()) * g.growth
			sample.Shrinkage += max(-g.growth, 0)
			g.addTo(&sample.AllPatterns, 1)
			g.addTo(&sample.PersistentPatterns, 1-p.expiringByteShare())
		}

		// The bytes are those of the first scan, so the growth until the second is added.
		sample.ExpiringBytes += max(total-persistent+expiringGrowth*k.secondsBetweenScans, 0)
		sample.PersistentBytes += max(persistent+persistentGrowth*k.secondsBetweenScans, 0)
		sample.ExpiringGrowth += expiringGrowth
		sample.PersistentGrowth += persistentGrowth
		samples[db.server.Addr] = sample

		isCurrent := idle || db.rescanned != nil
		sample.Complete = sample.Complete && db.allKeysListed && isCurrent
		growthKnown = growthKnown && isCurrent
	}

	// A server's sums are wrong if one of its databases is unknown.
	for _, addr := range unknown {
		delete(samples, addr)
	}
	return index.list(growthKnown), samples
}

// recordPatterns records the patterns and the largest keys. It returns each server's memory in keys with and without a TTL.
func (r *redisSystem) recordPatterns(idle bool) (samples map[string]*observe.KeySample) {
	const numLargestKeys, noticeable = 3, 1 << 20
	seen := r.observation
	if r.cfg.SavePatterns {
		seen.CurrentCluster.Patterns, _ = r.groupKeysByPattern(idle, true)
	}
	seen.Patterns, samples = r.groupKeysByPattern(idle, false)
	for _, db := range r.databases {
		for _, key := range db.inspectedKeys {
			if key.storedBytes >= noticeable {
				seen.LargestKeys = append(seen.LargestKeys, requirements.KeyPattern{Name: key.name, Bytes: key.storedBytes})
			}
		}
	}
	slices.SortFunc(seen.LargestKeys, func(a, b requirements.KeyPattern) int { return cmp.Compare(b.Bytes, a.Bytes) })
	seen.LargestKeys = slices.Compact(seen.LargestKeys)
	seen.LargestKeys = seen.LargestKeys[:min(len(seen.LargestKeys), numLargestKeys)]
	return samples
}

// list returns the patterns by size, limited to requirements.MaxPatterns.
func (pi *patternIndex) list(growthKnown bool) (list []requirements.KeyPattern) {
	all := slices.DeleteFunc(slices.Collect(maps.Values(pi.byName)), func(p *patternTotals) bool { return p.keys == 0 })
	slices.SortFunc(all, func(a, b *patternTotals) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.name, b.name))
	})
	for _, p := range all {
		list = append(list, requirements.KeyPattern{
			Name:          p.name,
			Type:          p.mainKind(),
			Keys:          math.Round(p.keys),
			Bytes:         math.Round(p.bytes),
			ExpiringShare: requirements.Reading{Value: p.expiring / max(p.inspected, 1), Known: p.inspected > 0},
			Growth:        requirements.Reading{Value: math.Round(3600 * p.significantGrowth()), Known: growthKnown},
		})
	}
	return requirements.LimitPatterns(list, requirements.MaxPatterns)
}

// significantGrowth returns the growth, or zero if it is within three standard errors of zero.
func (g keyGrowth) significantGrowth() float64 {
	if g.growth*g.growth <= 9*g.variance {
		return 0
	}
	return g.growth
}

// mainKind returns the type that has nearly all of the pattern's bytes, "mixed" or "unknown".
func (p *patternTotals) mainKind() string {
	const nearlyAll = 0.9
	total := 0.0
	for _, bytes := range p.bytesByKind {
		total += bytes
	}
	for kind, bytes := range p.bytesByKind {
		if bytes >= nearlyAll*total && requirements.IsCommandOrModuleName(kind) {
			return kind
		}
	}
	if total == 0 {
		return "unknown"
	}
	return "mixed"
}

// baseKind returns the type of an item without a remark on how it was measured.
func baseKind(it *observe.SampledRecord) string {
	kind, _, _ := strings.Cut(it.Kind, " ")
	return kind
}
