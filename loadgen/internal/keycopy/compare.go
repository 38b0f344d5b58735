package keycopy

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"headroom/node/record"
)

// A batch has at most maxBatchKeys keys, and ends once its values on both sides reach maxBatchBytes. That hides the round
// trips to a distant server, and keeps its output buffer small.
const (
	maxBatchKeys  = 2000
	maxBatchBytes = 4 << 20
)

// difference says how the target's key differs from the source's.
type difference string

const (
	noDifference difference = "" // the key needs no write
	missing      difference = "it is missing on the target"
	extra        difference = "it is only on the target"
	otherValue   difference = "the values differ"
	otherExpiry  difference = "the expiry times differ"
	occupied     difference = "the target has a key of this name that this copy has not written, and keeps it"
)

// pair is one key on both sides.
type pair struct {
	Key
	source, target *entry
}

// tolerance holds the allowances for time in a comparison.
type tolerance struct {
	nowMS    int64 // the Unix time on the fastest clock, after both sides were read
	expiryMS int64 // the error of an expiry time
}

func (t tolerance) hasExpired(e *entry) bool {
	return e.expiresMS != 0 && e.expiresMS <= t.nowMS+t.expiryMS
}

// compare returns how the target's key differs from the source's. It is the only definition of a correct copy.
func (p pair) compare(t tolerance) difference {
	source, target := p.source, p.target

	if !source.isCopyable() {
		// The target keeps a key that is not copyable, because no copy can have written it. When the data is copied
		// back to its original server, such a key is one that the first copy left behind.
		if !target.isCopyable() || t.hasExpired(target) {
			return noDifference
		}
		if source.kind == absent {
			return extra
		}
		return otherValue
	}

	switch {
	case target.kind == absent && t.hasExpired(source):
		return noDifference
	case target.kind == absent:
		return missing
	case !target.isCopyable():
		return occupied
	case source.text != target.text || !maps.Equal(source.fields, target.fields):
		return otherValue
	case max(source.expiresMS-target.expiresMS, target.expiresMS-source.expiresMS) > t.expiryMS:
		return otherExpiry
	}
	return noDifference
}

func (c *copier) tolerance() tolerance {
	// The lead shrinks after a slow reply, but a key that counted as expired must stay so: copyBatch has forgotten it.
	if now := time.Now().Add(c.maxClockLead); now.After(c.latestClock) {
		c.latestClock = now
	}

	t := tolerance{nowMS: c.latestClock.UnixMilli()}
	if !c.source.hasExpireTime || !c.target.hasExpireTime { // other clients' commands can run between PTTL and TIME
		t.expiryMS = time.Second.Milliseconds()
	}
	return t
}

// readPairs reads keys on both sides, and passes them to handle in batches. With onlyExtra, it skips the keys that the
// source has.
func (c *copier) readPairs(keys []Key, onlyExtra bool, handle func([]pair) error) error {
	sources, targets, err := c.readBothKinds(keys, onlyExtra)
	if err != nil {
		return err
	}
	if err := cmp.Or(c.source.readSizes(sources), c.target.readSizes(targets)); err != nil {
		return err
	}
	for i, source := range sources {
		c.addKnownObstacles(pair{source.Key, source, targets[i]})
	}

	for len(sources) > 0 {
		var batch []pair
		for bytes := int64(0); len(batch) < len(sources) && bytes < maxBatchBytes; {
			source, target := sources[len(batch)], targets[len(batch)]
			batch = append(batch, pair{source.Key, source, target})
			bytes += source.estimatedBytes + target.estimatedBytes
		}

		n := len(batch)
		if err := cmp.Or(c.source.readValues(sources[:n]), c.target.readValues(targets[:n])); err != nil {
			return err
		}
		for _, p := range batch {
			c.addSizeObstacle(p)
		}
		if err := handle(batch); err != nil {
			return err
		}
		sources, targets = slices.Delete(sources, 0, n), slices.Delete(targets, 0, n) // frees the values
	}
	return nil
}

// readBothKinds is the first step of readPairs.
func (c *copier) readBothKinds(keys []Key, onlyExtra bool) (sources, targets []*entry, err error) {
	if sources, err = c.source.readKinds(keys); err != nil {
		return nil, nil, err
	}
	if onlyExtra {
		sources = slices.DeleteFunc(sources, func(e *entry) bool { return e.kind != absent })
		keys = nil
		for _, e := range sources {
			keys = append(keys, e.Key)
		}
	}

	targets, err = c.target.readKinds(keys)
	if err == nil && onlyExtra {
		err = c.readIdleTimes(targets)
	}
	return sources, targets, err
}

// addKnownObstacles marks the entries whose values need not be read.
func (c *copier) addKnownObstacles(p pair) {
	if p.source.isCopyable() && !c.target.hasDatabase[p.Database] {
		p.source.obstacle = "the target lacks this database"
	}
	if p.target.isCopyable() && !c.source.hasDatabase[p.Database] {
		p.target.obstacle = "the source lacks this database"
	}
	if p.target.isCopyable() && p.source.kind == absent {
		p.target.obstacle = c.inDoubt[p.Key]
	}

	// Reading an oversized hash after each of its changes would load the source, so it must shrink first.
	earlier := c.leftBehind[p.Key]
	wasOversized := earlier.obstacle == tooLarge && earlier.estimatedBytes > record.MaxSize
	if wasOversized && p.source.estimatedBytes >= earlier.estimatedBytes {
		p.source.obstacle = tooLarge
	}
}

// addSizeObstacle marks a key that only the target has, and that the source would have rejected in the opposite direction.
func (c *copier) addSizeObstacle(p pair) {
	const maxRecordOverhead = 128 // exceeds the header of a record, the name of its set, and the names and lengths of its bins

	mayNotFit := len(p.Name)+p.target.bytes+maxRecordOverhead > c.source.maxRecordBytes
	if c.source.isHeadroom && p.source.kind == absent && p.target.isCopyable() && mayNotFit {
		p.target.obstacle = "it may be too large for the source"
	}
}
