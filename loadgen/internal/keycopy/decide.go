package keycopy

// version is the fingerprint of a key on one side.
type version struct {
	digest    uint64 // a salted hash of its name, type and value
	expiresMS int64  // Unix time; zero without a TTL
}

// The versions of keys without a value to compare.
var (
	absentKey     = version{}
	uncopyableKey = version{digest: 1} // it has an obstacle, such as its type or its size
)

// tolerance holds the allowances for time in a comparison.
type tolerance struct {
	nowMS    int64 // the Unix time on the fastest clock, after both sides were read
	expiryMS int64 // the error of an expiry time
}

// live returns absentKey for a version that may have expired on either side.
func (t tolerance) live(v version) version {
	if v.expiresMS != 0 && v.expiresMS <= t.nowMS+t.expiryMS {
		return absentKey
	}
	return v
}

func (t tolerance) same(a, b version) bool {
	isClose := a.digest == b.digest && max(a.expiresMS-b.expiresMS, b.expiresMS-a.expiresMS) <= t.expiryMS
	return isClose || t.live(a) == t.live(b)
}

// comparison is all that is known about one key.
type comparison struct {
	tolerance
	source, target version
	base           version // the last version that both sides had; absentKey if the ledger has none

	// A side is intact if it has lost no keys since base was recorded. Only then is a missing key a deleted one.
	sourceIsIntact, targetIsIntact bool
	sourceMayBeOlder               bool // it may have returned to a state before base
	mayReplace                     bool // see copier.updateMayReplace
}

// verdict is the result of a comparison. Those that keep a different key on the target are the reasons for that.
type verdict string

const (
	agree      verdict = "the sides agree"
	follow     verdict = "the target follows the source"
	neverMoved verdict = "it cannot be copied, and the source lacks it"

	onlyOnTarget    verdict = "no copy has written it, and the source lacks it"
	changedOnTarget verdict = "it was changed or deleted only there"
	changedOnBoth   verdict = "it has changed on both sides, or the ledger lacks it"
	mayBeLost       verdict = "the source may have lost it or its latest write, by a flush, a restart, a failover or an eviction"
)

// decide is the three-way comparison. No other code decides whether a key may be written or deleted.
func decide(c comparison) verdict {
	sourceLacks, targetLacks := c.live(c.source) == absentKey, c.live(c.target) == absentKey
	isUnknown := c.live(c.base) == absentKey

	switch {
	case c.same(c.source, c.target), c.source == uncopyableKey && targetLacks:
		return agree
	case sourceLacks && isUnknown && c.target == uncopyableKey:
		return neverMoved
	case sourceLacks && isUnknown:
		return onlyOnTarget
	case targetLacks && !c.targetIsIntact:
		return follow
	case c.same(c.target, c.base) && sourceLacks && !c.sourceIsIntact,
		c.same(c.target, c.base) && !targetLacks && c.sourceMayBeOlder:
		return mayBeLost
	case c.same(c.target, c.base):
		return follow
	case c.same(c.source, c.base):
		return changedOnTarget
	case c.mayReplace && isUnknown && c.source != uncopyableKey && c.target != uncopyableKey:
		return follow
	}
	return changedOnBoth
}

// describe says how the two sides differ.
func (c comparison) describe() string {
	switch {
	case c.target == absentKey:
		return "it is missing on the target"
	case c.source == absentKey:
		return "it is only on the target"
	case c.source.digest == c.target.digest:
		return "the expiry times differ"
	}
	return "the values differ"
}
