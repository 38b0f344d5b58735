package promql

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"headroom/workloads/display"
)

// Selector is a list of PromQL label matchers. The zero Selector matches everything.
type Selector struct{ Matchers []Matcher }

// Matcher compares a label with a value. Op is =, !=, =~ or !~.
type Matcher struct{ Label, Op, Value string }

// matcherPattern reads one matcher and the comma after it. Quotes are optional, because a shell
// removes them from job="sessions". The groups are the label, the operator, and the value in double quotes (3), in
// single quotes (4) or without quotes (5).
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
		s.Matchers = append(s.Matchers, Matcher{m[1], m[2], value})
		rest = rest[len(m[0]):]
	}
	return s, nil
}

// String returns the matchers as PromQL, without braces.
func (s Selector) String() string {
	var list []string
	for _, m := range s.Matchers {
		list = append(list, m.Label+m.Op+strconv.Quote(m.Value))
	}
	return strings.Join(list, ",")
}

// ShellQuoted returns the matchers as one word of a shell command.
func (s Selector) ShellQuoted() string { return display.ShellQuote(s.String()) }

// HasLabel reports whether a matcher names the label.
func (s Selector) HasLabel(label string) bool {
	return slices.ContainsFunc(s.Matchers, func(m Matcher) bool { return m.Label == label })
}

// Matches reports whether a series with the given labels satisfies every matcher.
func (s Selector) Matches(labels map[string]string) bool {
	for _, m := range s.Matchers {
		equal := labels[m.Label] == m.Value
		if strings.HasSuffix(m.Op, "~") {
			equal, _ = regexp.MatchString("^(?:"+m.Value+")$", labels[m.Label]) // the server has accepted the expression
		}
		if wantsEqual := !strings.HasPrefix(m.Op, "!"); equal != wantsEqual {
			return false
		}
	}
	return true
}

// With returns s with further matchers.
func (s Selector) With(more ...Matcher) Selector { return Selector{slices.Concat(s.Matchers, more)} }

// Without returns s without the matchers of a label.
func (s Selector) Without(label string) Selector {
	return Selector{slices.DeleteFunc(slices.Clone(s.Matchers), func(m Matcher) bool { return m.Label == label })}
}

// InstanceMatcher matches exactly the given instances.
func InstanceMatcher(instances []string) Matcher {
	instances = slices.Compact(slices.Sorted(slices.Values(instances)))
	if len(instances) == 1 {
		return Matcher{"instance", "=", instances[0]}
	}
	for i, instance := range instances {
		instances[i] = regexp.QuoteMeta(instance)
	}
	return Matcher{"instance", "=~", strings.Join(instances, "|")}
}
