package requirements

import (
	"reflect"
	"slices"
)

// Keys returns all keys as Set takes them for a single namespace, without synonyms.
func Keys() (keys []string) {
	for _, f := range namespaceFields {
		keys = append(keys, f.name)
	}
	for _, f := range topLevelFields {
		keys = append(keys, f.name)
	}
	return keys
}

// IsNamespaceKey reports whether each namespace has its own value of a key.
func IsNamespaceKey(key string) bool {
	return slices.ContainsFunc(namespaceFields, func(f field[Namespace]) bool { return f.name == key })
}

// ChangedKeys returns the Keys whose values differ from their defaults, in any namespace.
func (r *Requirements) ChangedKeys() (keys []string) {
	top, namespace := Defaults(), namespaceDefaults()
	for _, f := range namespaceFields {
		if slices.ContainsFunc(r.Namespaces, func(n Namespace) bool { return f.differs(&n, &namespace) }) {
			keys = append(keys, f.name)
		}
	}
	for _, f := range topLevelFields {
		if f.differs(r, &top) {
			keys = append(keys, f.name)
		}
	}
	return keys
}

func (f *field[T]) differs(a, b *T) bool { return !reflect.DeepEqual(f.jsonValue(a), f.jsonValue(b)) }
