package store

import (
	"slices"
	"strings"
)

// IgnoresKey reports whether a key of the requirements describes a feature that the store lacks or does not model. A
// key that belongs to a namespace may be prefixed with the namespace's name and a dot.
func IgnoresKey(s Store, key string) bool {
	t := s.Traits()
	_, sharded := s.(Sharder)
	is := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return key == name || strings.HasSuffix(key, "."+name) })
	}
	switch {
	case is("commit"):
		return !t.Replication.Sync
	case is("memory-only"):
		return !t.Storage.Log
	case is("targets.rebuild", "traffic.read-from"):
		return !Replicates(s)
	case is("redundancy.migrate-fill-delay"):
		return !t.Replication.FillDelay
	case is("redundancy.witness"):
		return !t.Replication.Witness
	case is("cache.full"):
		return !t.Storage.Eviction
	case is("dictionary-ratio"):
		return !HasDictionary(s)
	case is("limits.drive-writes-per-day"):
		return !t.Storage.Flash
	case is("limits.device", "limits.device-iops", "limits.device-bandwidth"):
		return !t.Storage.Flash && !t.Storage.Snapshots
	case is("application.protocol", "application.commands", "application.rare-commands"):
		return !t.API.RedisGateway
	case is("application.modules"):
		return !sharded
	}
	return is(t.IgnoredKeys...)
}
