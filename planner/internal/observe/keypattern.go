package observe

import (
	"cmp"
	"regexp"
	"strings"
)

const (
	// keySeparators divide a key into segments. Any other byte belongs to a segment.
	keySeparators = ":/|._-#{}="
	// wildcard replaces one or more segments that may identify something.
	wildcard = "*"
	// maxPatternBytes and maxSegments bound the start of a key from which its pattern is derived.
	maxPatternBytes, maxSegments = 60, 16
	// minPatternSupport is the number of keys that must share a word before it can be taken as part of their structure.
	minPatternSupport = 20
	// maxPrefixes is the most uncommon words that keys can start with. More are taken to be the names of users or tenants.
	maxPrefixes = 24
)

var (
	emailAddress = regexp.MustCompile(`[^:/|#{}=@]*@[^:/|#{}=]*`)
	// leadingWord matches a word, or a word and a number such as user17. Longer or mixed text is an identifier.
	leadingWord = regexp.MustCompile(`^([A-Za-z]{2,24})(?:$|\d)`)
)

// scopeWords are the common words that group keys of several kinds, so an application's own word may follow them.
var scopeWords = wordSet(`api app cache cached data db dev development prod production redis stage staging svc v1 v2 v3 v4`)

// commonWords are the words that can appear in a pattern however few keys have them. None is a usual name of a person.
var commonWords = wordSet(`access account active activity address alert analytics archive article asset attempt audit auth avatar backlog
	balance basket batch blob block blog body booking bucket buffer bull by campaign cart catalog category celery channel chat check
	checkout click client code comment company completed config connection contact content conversation count counter coupon critical
	cursor customer daily dead dedup default delayed detail device doc document domain done driver email entity entry error event export
	failed favorite feature feed file filter flag follower following fragment friend game geo group hash high history hit hourly html
	id idempotency idx image import inbox index info inventory invoice ip item job json key kombu last latest leaderboard like limit
	limiter line link list listing live location lock log login low mail map media member message meta metadata metric model msg name
	node nonce notification oauth object obj offer online order org otp outbox page payload payment pending permission player post
	pref preference presence price priority process processing product profile project query queue quota rank ranking rate ratelimit
	rating recent recommendation record ref refresh region report request reserved response resque result retry review role room route
	rq sale schedule scheduled score search seen sensor sess session set setting shard shop sidekiq site sku snapshot stat state status
	stock store stream subscription summary tag task team temp template tenant thread throttle thumbnail ticket timeline tmp token
	topic total trace transaction unacked unread upload url usage user value version video view visit visitor vote wait waiting webhook
	wishlist worker zset`)

func wordSet(words string) map[string]bool {
	set := map[string]bool{}
	for _, word := range strings.Fields(words) {
		set[word] = true
	}
	return set
}

func isCommonWord(word string) bool {
	word = strings.ToLower(strings.TrimSuffix(word, wildcard))
	return commonWords[word] || scopeWords[word] || commonWords[strings.TrimSuffix(word, "s")]
}

// keyParser reads the segments of one key.
type keyParser struct {
	index      int // in the list of names
	name, rest string
	// These describe the current segment: the separators before it, and its text if that may be a word.
	separator, word string
}

// next moves to the next segment. It reports false at the end of the key.
func (k *keyParser) next() bool {
	text := strings.TrimLeft(k.rest, keySeparators)
	k.separator = k.rest[:min(len(k.rest)-len(text), 3)]
	end := strings.IndexAny(text, keySeparators)
	if end < 0 {
		end = len(text)
	}
	segment, isFirst := text[:end], len(k.rest) == len(k.name)
	k.rest, k.word = text[end:], ""
	if scopeWords[segment] {
		k.word = segment
	} else if m := leadingWord.FindStringSubmatch(segment); m != nil && m[1] == segment {
		k.word = segment
	} else if m != nil && len(m[1]) > 2 && strings.Trim(segment, "0123456789abcdefABCDEF") != "" {
		k.word = m[1] + wildcard
	}
	if isFirst && !isCommonWord(k.word) {
		k.word = cmp.Or(commonPrefix(segment), k.word)
	}
	return segment != ""
}

// commonPrefix returns the pattern of a common word that is joined to other text, such as user* for useralice, or "".
func commonPrefix(segment string) string {
	const shortest, longest = 4, 14
	for n := min(len(segment)-1, longest); n >= shortest; n-- {
		if commonWords[strings.ToLower(segment[:n])] && leadingWord.FindString(segment[:n]) == segment[:n] {
			return segment[:n] + wildcard
		}
	}
	return ""
}

// keyPatterns returns the pattern of each key, such as user:*:cart. Patterns contain only letters, separators and
// wildcards. When in doubt, a segment becomes a wildcard; see structuralWords.
func keyPatterns(names []string) []string {
	keys, patterns := make([]*keyParser, len(names)), make([]string, len(names))
	for i, name := range names {
		if strings.Contains(name, "@") {
			name = emailAddress.ReplaceAllString(name, "@")
		}
		keys[i] = &keyParser{index: i, name: name, rest: name}
	}
	for groups, depth := map[string][]*keyParser{"": keys}, 0; len(groups) > 0; depth++ {
		longer := map[string][]*keyParser{}
		for prefix, group := range groups {
			open := group[:0]
			for _, k := range group {
				if more := k.next(); more && depth < maxSegments && len(prefix) < maxPatternBytes {
					open = append(open, k)
				} else {
					patterns[k.index] = finishPattern(prefix, more)
				}
			}
			words := structuralWords(prefix, open)
			for _, k := range open {
				next := prefix
				if words[k.word] {
					next += k.separator + k.word
				} else if !strings.HasSuffix(prefix, wildcard) {
					next += identifierSeparator(k.separator) + wildcard
				}
				longer[next] = append(longer[next], k)
			}
		}
		groups = longer
	}
	return patterns
}

// identifierSeparator drops the separators that are more likely the start of an identifier, as in Base64.
func identifierSeparator(s string) string {
	if len(s) < 2 {
		return s
	}
	return s[:1] + strings.TrimRight(s[1:], "/._-=")
}

// finishPattern completes a pattern. truncated means that the key has more segments.
func finishPattern(prefix string, truncated bool) string {
	if prefix == "" || truncated && !strings.HasSuffix(prefix, wildcard) {
		prefix += wildcard
	}
	if strings.Count(prefix, "{") > strings.Count(prefix, "}") {
		prefix += "}"
	}
	return prefix
}

// structuralWords returns the current words of the keys that describe their structure. All keys have the given prefix.
// A common word qualifies, unless it is a rare one among many others. An application's own word needs minPatternSupport keys,
// and must not look like a name: it may not follow a word such as "user", nor be one of several alternatives.
func structuralWords(prefix string, keys []*keyParser) map[string]bool {
	afterWildcard := strings.HasSuffix(prefix, wildcard)
	support := map[string]map[string]bool{} // by word: its keys or, after a wildcard, their different identifiers
	for _, k := range keys {
		witness := k.name
		if afterWildcard {
			witness = k.name[:len(k.name)-len(k.rest)]
		}
		if support[k.word] == nil {
			support[k.word] = map[string]bool{}
		}
		if len(support[k.word]) < minPatternSupport {
			support[k.word][witness] = true
		}
	}
	delete(support, "")
	own, repeated := 0, 0
	for word, keys := range support {
		if !isCommonWord(word) {
			own++
			repeated += min(len(keys)/(minPatternSupport/4), 1)
		}
	}
	previous := strings.ToLower(prefix[strings.LastIndexAny(prefix, keySeparators)+1:])
	allowsOwn := own == 1 && (scopeWords[previous] || !isCommonWord(previous))
	if prefix == "" {
		allowsOwn = repeated <= maxPrefixes
	}
	words := map[string]bool{}
	for word, keys := range support {
		frequent := len(keys) == minPatternSupport
		if isCommonWord(word) {
			words[word] = frequent || prefix == "" || own <= maxPrefixes
		} else {
			words[word] = frequent && allowsOwn
		}
	}
	if prefix == "" {
		dropTenants(words, keys)
	}
	return words
}

// dropTenants removes the uncommon first words that are followed by the same word as another, as in ann:cart and bob:cart.
func dropTenants(words map[string]bool, keys []*keyParser) {
	first := map[string]string{} // by second word
	for _, k := range keys {
		second := *k
		if k.word == "" || isCommonWord(k.word) || !second.next() || !isCommonWord(second.word) {
			continue
		}
		if other, ok := first[second.word]; ok && other != k.word {
			words[other], words[k.word] = false, false
		}
		first[second.word] = k.word
	}
}
