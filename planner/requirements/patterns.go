package requirements

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxPatterns bounds today.patterns, so that its table fits on a screen.
	MaxPatterns = 15
	// OtherPatterns is the name of the KeyPattern that sums up those that are not listed.
	OtherPatterns = "(other)"
)

// KeyPattern describes the keys of all primaries whose names differ only in their identifiers, such as user:*:cart.
type KeyPattern struct {
	Name, Type    string
	Keys, Bytes   float64
	ExpiringShare Reading // the share of the keys that have a TTL
	Growth        Reading // bytes per hour during the observation; negative if the keys shrank
}

// String returns the pattern as an entry of today.patterns. A question mark stands for an unknown number.
func (p KeyPattern) String() string {
	text := func(r Reading, format string, factor float64) string {
		return ifElse(r.Known, fmt.Sprintf(format, factor*r.Value), "?")
	}
	return fmt.Sprintf("%s %s %.0f %.0fB %s %s", p.Name, p.Type, p.Keys, p.Bytes, text(p.ExpiringShare, "%.1f%%", 100), text(p.Growth, "%+.0fB", 1))
}

// LimitPatterns returns at most n patterns of a list that is ordered by size: the fastest growing one, the largest others,
// and the sum of the rest.
func LimitPatterns(list []KeyPattern, n int) []KeyPattern {
	if len(list) <= n || n == 0 {
		return list[:min(len(list), n)]
	}

	// The entries from index n-1 on are summed. If the fastest growing pattern is among them, it takes the last place
	// before the sum.
	byGrowth := func(a, b KeyPattern) int { return cmp.Compare(a.Growth.Value, b.Growth.Value) }
	list = slices.Clone(list)
	if i := slices.Index(list, slices.MaxFunc(list, byGrowth)); i >= n-1 && n > 2 && list[i].Name != OtherPatterns {
		list[n-2], list[i] = list[i], list[n-2]
	}

	rest, expiring := KeyPattern{Name: OtherPatterns, Type: list[n-1].Type, Growth: KnownReading(0)}, 0.0
	for _, p := range list[n-1:] {
		rest.Type = ifElse(p.Type == rest.Type, p.Type, "mixed")
		rest.Keys += p.Keys
		rest.Bytes += p.Bytes
		rest.Growth = Reading{rest.Growth.Value + p.Growth.Value, p.Growth.Known}
		expiring += p.Keys * p.ExpiringShare.Value
		rest.ExpiringShare = Reading{expiring / max(rest.Keys, 1), rest.ExpiringShare.Known || p.ExpiringShare.Known}
	}
	return append(list[:n-1], rest)
}

var patternEntry = regexp.MustCompile(`^([\w:/|.#{}=*()-]{1,100}) ([\w.-]{1,40}) (\d{1,18}) (\d{1,18})B (\?|\d{1,3}(?:\.\d+)?%) (\?|[+-]\d{1,24}B)$`)

func parsePattern(entry string) (KeyPattern, error) {
	m := patternEntry.FindStringSubmatch(entry)
	if m == nil {
		return KeyPattern{}, fmt.Errorf("%q: want an entry such as \"user:*:cart hash 1000 250000B 100%% +5000B\"", entry)
	}
	number := func(text string) Reading {
		v, err := strconv.ParseFloat(strings.TrimRight(text, "%B"), 64)
		return Reading{Value: v, Known: err == nil}
	}
	p := KeyPattern{Name: m[1], Type: m[2], Keys: number(m[3]).Value, Bytes: number(m[4]).Value,
		ExpiringShare: number(m[5]), Growth: number(m[6])}
	p.ExpiringShare.Value = math.Min(p.ExpiringShare.Value/100, 1)
	return p, nil
}
