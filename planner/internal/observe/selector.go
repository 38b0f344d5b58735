package observe

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Selector is a list of PromQL label matchers. The zero Selector matches everything.
type Selector struct{ matchers []matcher }

type matcher struct{ label, op, value string }

// matcherPattern reads one matcher and the comma after it. Quotes are optional, because a shell
// removes them from job="sessions".
var matcherPattern = regexp.MustCompile(`^\s*([a-zA-Z_]\w*)\s*(=~|!~|!=|=)\s*(?:("(?:[^"\\]|\\.)*")|'([^']*)'|([^,"'{}\s]+))\s*(?:,|$)`)

// ParseSelector reads matchers such as `job="sessions",env=~"prod.*"`, with or without braces.
func ParseSelector(text string) (s Selector, err error) {
	rest := strings.TrimSpace(text)
	if strings.HasPrefix(rest, "{") && strings.HasSuffix(rest, "}") {
		rest = strings.TrimSpace(rest[1 : len(rest)-1])
	}
	for rest != "" {
		m := matcherPattern.FindStringSubmatch(rest)
		if m == nil {
			return s, fmt.Errorf(`%q: want label matchers, such as job="sessions",env=~"prod.*"`, text)
		}
		value := m[4] + m[5]
		if m[3] != "" {
			if value, err = strconv.Unquote(m[3]); err != nil {
				return s, fmt.Errorf("%s: %w", m[3], err)
			}
		}
		s.matchers = append(s.matchers, matcher{m[1], m[2], value})
		rest = rest[len(m[0]):]
	}
	return s, nil
}

// String returns the matchers as PromQL, without braces.
func (s Selector) String() string {
	var list []string
	for _, m := range s.matchers {
		list = append(list, m.label+m.op+strconv.Quote(m.value))
	}
	return strings.Join(list, ",")
}

func (s Selector) hasLabel(label string) bool {
	for _, m := range s.matchers {
		if m.label == label {
			return true
		}
	}
	return false
}
