package requirements

import (
	"reflect"
	"slices"
	"strings"
)

// Some keys have two spellings, which are listed here in pairs. The field tables and all JSON documents use the first.
// Examples and messages use the second. Input may use either, because plans suggest settings in the first. Add no pair.
var toDisplayedKey, toCanonicalKey = replacers(
	"redundancy.racks", "redundancy.zones",
	"fail-racks", "fail-zones",
	"rack-mttf", "zone-mttf",
	"fail-nodes", "fail-servers",
	"node-mttf", "server-mttf",
	"node-downtime", "server-downtime",
	"max-nodes", "max-servers",
)

// replacers returns a replacer for pairs of texts, and its inverse.
func replacers(pairs ...string) (forward, inverse *strings.Replacer) {
	forward = strings.NewReplacer(pairs...)
	slices.Reverse(pairs)
	return forward, strings.NewReplacer(pairs...)
}

// DisplayedKey returns a key or a setting in the spelling that examples and messages use, such as fail-zones for fail-racks.
func DisplayedKey(text string) string { return toDisplayedKey.Replace(text) }

// canonicalKey returns the name under which a key is in the tables of fields.
func canonicalKey(key string) string { return toCanonicalKey.Replace(key) }

// Keys returns all keys as Set takes them for a single namespace, in their stored spelling.
func Keys() (keys []string) {
	for _, f := range slices.Concat(new(Namespace).fields(), new(Requirements).fields()) {
		keys = append(keys, f.name)
	}
	return keys
}

// IsNamespaceKey reports whether each namespace has its own value of a key.
func IsNamespaceKey(key string) bool {
	return findField(new(Namespace).fields(), key) != nil
}

// ChangedKeys returns the Keys whose values differ from their defaults, in any namespace.
func (r *Requirements) ChangedKeys() (keys []string) {
	var namespaces [][]field
	for i := range r.Namespaces {
		namespaces = append(namespaces, r.Namespaces[i].fields())
	}
	add := func(defaults []field, values ...[]field) {
		for i, f := range defaults {
			if slices.ContainsFunc(values, func(list []field) bool { return f.differs(list[i]) }) {
				keys = append(keys, f.name)
			}
		}
	}
	add(new(NamespaceDefaults()).fields(), namespaces...)
	add(new(Defaults()).fields(), r.fields())
	return keys
}

func (f *field) differs(g field) bool { return !reflect.DeepEqual(f.jsonValue(), g.jsonValue()) }
