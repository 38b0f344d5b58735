package catalog

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// azurePrefix begins the names in Azure's API, here in lower case. Azure's price pages and the catalog omit the prefix.
const azurePrefix = "standard_"

// renamedTypes maps the former names of types to their current ones.
var renamedTypes = map[string]string{"z3-highmem-88": "z3-highmem-88-standardlssd"}

// optionalPrefixes are those that people and tools omit from, or add to, the node types of managed services. Each option of a
// plan compares many names, so a regular expression would be too slow.
var optionalPrefixes = []string{
	"premium_", "enterprise_", "balanced_", "redis-", "redis_",
	"memoryoptimized_", "computeoptimized_", "flashoptimized_",
	"memory_optimized_", "compute_optimized_", "flash_optimized_",
}

// shortName returns a name without its optional prefix, and with underscores replaced by hyphens.
func shortName(name string) string {
	name = canonicalName(name)
	for _, prefix := range optionalPrefixes {
		if rest, ok := strings.CutPrefix(name, prefix); ok {
			name = rest
			break
		}
	}
	return strings.ReplaceAll(name, "_", "-")
}

var tierPattern = regexp.MustCompile(`^(standard|premium|enterprise|balanced|memory|compute|flash)`)

// hasTier reports whether the type belongs to the service tier with which name begins, such as "premium". It is true if
// name begins with no tier.
func (t *MachineType) hasTier(name string) bool {
	return strings.Contains(normalizeName(t.Name), tierPattern.FindString(normalizeName(name)))
}

// matchPattern is path.Match without its error. Most names differ from a pattern before its first wildcard, which
// path.Match takes much longer to find out.
func matchPattern(pattern, name string) bool {
	i := 0
	for i < min(len(pattern), len(name)) && pattern[i] == name[i] {
		i++
	}
	if i < len(pattern) && !strings.ContainsAny(pattern[:i+1], `*?[\`) {
		return false
	}
	ok, _ := path.Match(pattern, name)
	return ok
}

// TrimURL returns the name in a Google Cloud URL such as zones/us-east1-b/machineTypes/n2-highmem-4.
// It returns any other name unchanged.
func TrimURL(name string) string {
	if dir, last := path.Split(name); strings.HasSuffix(strings.ToLower(dir), "machinetypes/") {
		return last
	}
	return name
}

// normalizeName strips the URL from a type name or pattern, converts it to lower case, and replaces spaces with
// underscores. It maps a former name to the current name.
func normalizeName(name string) string {
	name = strings.ToLower(strings.ReplaceAll(TrimURL(strings.TrimSpace(name)), " ", "_"))
	if current, ok := renamedTypes[name]; ok {
		return current
	}
	return name
}

// SameName reports whether a and b are spellings of one type, such as "Standard_E4s_v5" and "e4s v5".
func SameName(a, b string) bool { return canonicalName(a) == canonicalName(b) }

func canonicalName(name string) string { return strings.TrimPrefix(normalizeName(name), azurePrefix) }

// IndexOfType returns the position of the named type in the list, or -1. It accepts every spelling, but
// prefers the exact one. A type with a network disk is also found by the name of its machine.
func IndexOfType(list []MachineType, name string) int {
	// A plan often has no measured or current type, and a miss would cost all three passes.
	if name == "" {
		return -1
	}

	const shortNamePass = 2 // shortName drops the tier, so this pass compares the tier separately
	for pass, spell := range []func(string) string{strings.TrimSpace, canonicalName, shortName} {
		want := spell(name)
		for i := range list {
			t := &list[i]
			matches := spell(t.Name) == want ||
				t.Volume != nil && (spell(t.MachineName()) == want || spell(t.MachineName()+anyDisk) == want)
			if matches && (pass != shortNamePass || t.hasTier(name)) {
				return i
			}
		}
	}
	return -1
}

// Match reports whether a spelling of the type's name matches one of the patterns, in which * stands for any
// characters. An empty list of patterns matches every type. A type with a network disk also matches by the name of its
// machine. A pattern that begins with * does not match types that are searched on request. The node of a managed
// service matches only a pattern that spells out the first word of its name.
func (t *MachineType) Match(patterns []string) bool {
	if len(patterns) == 0 {
		return true
	}

	names := []string{normalizeName(t.Name), normalizeName(t.MachineName())}
	if t.Volume != nil {
		names = append(names, names[1]+anyDisk)
	}

	return slices.ContainsFunc(patterns, func(pattern string) bool {
		pattern = normalizeName(pattern)
		if t.SearchedOnlyOnRequest() && strings.HasPrefix(pattern, "*") {
			return false
		}

		if t.Managed() {
			ok := matchPattern(pattern, names[0])
			matchesWithFirstWord := ok && pattern != azurePrefix+"*" && strings.HasPrefix(pattern, firstWordPattern.FindString(names[0]))
			isShortName := shortName(pattern) == shortName(t.Name) && t.hasTier(pattern)
			return matchesWithFirstWord || isShortName
		}

		return slices.ContainsFunc(names, func(name string) bool {
			if t.Provider == "azure" && strings.HasPrefix(pattern, azurePrefix) {
				name = azurePrefix + strings.TrimPrefix(name, azurePrefix)
			}
			ok := matchPattern(pattern, name) // a malformed pattern matches only itself
			return ok || SameName(pattern, name)
		})
	})
}

var firstWordPattern = regexp.MustCompile(`^[a-z]*`)

// anyDisk is the suffix with which a narrow table abbreviates the name of a network disk.
const anyDisk = "+disk"

// ec2NamePattern matches the family and size of an EC2 instance type.
const ec2NamePattern = `[a-z]{1,3}-?\d[a-z0-9-]*\.(nano|micro|small|medium|large|\d*xlarge|metal)`

// namingSchemes match the normalized names of each provider and service. The first match applies.
var namingSchemes = []struct {
	provider, service string
	pattern           *regexp.Regexp
}{
	{"aws", "ElastiCache", regexp.MustCompile(`^cache\.`)},
	{"aws", "MemoryDB", regexp.MustCompile(`^db\.` + ec2NamePattern + `$`)},
	{"aws", "", regexp.MustCompile(`^` + ec2NamePattern + `($|[-+])`)},
	{"azure", "Azure Cache for Redis", regexp.MustCompile(`^((basic|standard)_c|premium_p|enterprise_e|enterprise_?flash_f)\d+$`)},
	{"azure", "Azure Managed Redis", regexp.MustCompile(`^(balanced|(memory|compute|flash)_?optimized)_[abmx]\d+$`)},
	{"azure", "", regexp.MustCompile(`^standard_[a-z]{1,2}\d|^[a-z]{1,2}\d{1,3}(-\d+)?[a-z]*_v\d($|\+)`)},
	{"gcp", "Memorystore for Redis", regexp.MustCompile(`^redis-(basic|standard)-\d+gb$`)},
	{"gcp", "Memorystore", regexp.MustCompile(`^(redis[-_])?(shared[-_]core|standard|high(mem|cpu))[-_](nano|small|medium|\d?x?large)$`)},
	{"gcp", "", regexp.MustCompile(`^[a-z]\d[a-z]?-(standard|highcpu|[a-z]+mem|custom)-\d|^custom-\d+-\d+|^e2-(micro|small|medium)$`)},
}

// IdentifyProvider returns the provider and the managed service whose naming scheme matches name, whether or not a catalog has
// the type. Both are empty if the name follows no known scheme.
func IdentifyProvider(name string) (provider, service string) {
	for _, s := range namingSchemes {
		if s.pattern.MatchString(normalizeName(name)) {
			return s.provider, s.service
		}
	}
	return "", ""
}
