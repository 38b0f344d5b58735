package observe

import (
	"fmt"
	"regexp"
	"slices"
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

// ShellWord returns the matchers as one word of a shell command.
func (s Selector) ShellWord() string { return "'" + strings.ReplaceAll(s.String(), "'", `'\''`) + "'" }

func (s Selector) hasLabel(label string) bool {
	return slices.ContainsFunc(s.matchers, func(m matcher) bool { return m.label == label })
}

// matches reports whether a series with the given labels satisfies every matcher.
func (s Selector) matches(labels map[string]string) bool {
	return !slices.ContainsFunc(s.matchers, func(m matcher) bool {
		equal := labels[m.label] == m.value
		if strings.HasSuffix(m.op, "~") {
			equal, _ = regexp.MatchString("^(?:"+m.value+")$", labels[m.label]) // the server has accepted the expression
		}
		return equal == strings.HasPrefix(m.op, "!")
	})
}

func (s Selector) with(more ...matcher) Selector { return Selector{slices.Concat(s.matchers, more)} }

func (s Selector) without(label string) Selector {
	return Selector{slices.DeleteFunc(slices.Clone(s.matchers), func(m matcher) bool { return m.label == label })}
}

// instanceMatcher matches exactly the given instances.
func instanceMatcher(instances []string) matcher {
	instances = slices.Compact(slices.Sorted(slices.Values(instances)))
	if len(instances) == 1 {
		return matcher{"instance", "=", instances[0]}
	}
	for i, instance := range instances {
		instances[i] = regexp.QuoteMeta(instance)
	}
	return matcher{"instance", "=~", strings.Join(instances, "|")}
}
