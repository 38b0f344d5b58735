package command

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// repeatableAnnotation marks the flags of AllowRepeats.
const repeatableAnnotation = "repeatable"

// AllowRepeats declares that the named flag adds each value to the earlier ones. pflag's own lists need no declaration.
func AllowRepeats(f *pflag.FlagSet, name string) {
	f.Lookup(name).Annotations = map[string][]string{repeatableAnnotation: {"true"}}
}

// ParseFlags is like f.Parse, but lets no value replace another. It rejects a repeated flag that takes one value, and a
// repeated key in a list of KEY=VALUE.
func ParseFlags(f *pflag.FlagSet, args []string) error {
	given := map[string]string{}
	return f.ParseAll(args, func(flag *pflag.Flag, value string) error {
		name := "--" + flag.Name
		_, isList := flag.Value.(pflag.SliceValue)
		mayRepeat := isList || flag.Annotations[repeatableAnnotation] != nil
		if placeholder, _ := pflag.UnquoteUsage(flag); placeholder == "KEY=VALUE" {
			key, _, hasKey := strings.Cut(value, "=")
			name += " " + strings.TrimSpace(key)
			// The flag's own parser rejects a value without a key. Advice to add a setting may repeat one that is there.
			mayRepeat = !hasKey || value == given[name]
		}

		// A switch has no value to lose, unless the two contradict each other. The error omits the values, which may be secret.
		earlier, isRepeated := given[name]
		isSameSwitch := flag.NoOptDefVal != "" && value == earlier
		if isRepeated && !mayRepeat && !isSameSwitch {
			return fmt.Errorf("%s is given twice, but takes one value", name)
		}
		given[name] = value
		return f.Set(flag.Name, value)
	})
}

// FlagRule states when some flags have an effect.
type FlagRule struct {
	names, reason string
	HasEffect     bool
}

// Rule returns the rule for the named flags, which are separated by spaces. A command need not have all of them. reason
// completes the error after a flag's name, such as "needs --hosts".
func Rule(names string, hasEffect bool, reason string) FlagRule {
	return FlagRule{names: names, reason: reason, HasEffect: hasEffect}
}

// CheckFlags returns a usage error for the first flag that is given although it would have no effect.
func CheckFlags(f *pflag.FlagSet, rules ...FlagRule) error {
	for _, rule := range rules {
		for name := range strings.FieldsSeq(rule.names) {
			if !rule.HasEffect && f.Changed(name) {
				return Usagef("--%s %s", name, rule.reason)
			}
		}
	}
	return nil
}
