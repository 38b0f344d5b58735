package valkey

import (
	"slices"

	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// The numbers in this file come from make bench-commands, on a shared machine with two cores. Each is the median of seven
// ratios to alternating runs of GET or SET, on 100 collections of 1,000 elements with pipelines of 100. A range holds a
// light, a typical and a heavy command: reads of 1, 10 and 100 elements, or scripts of 1, 3 and 10 commands. Its three
// values are sorted in ascending order.

// valkeyCommands was measured on Valkey 9.1.0.
var valkeyCommands = []store.CommandCost{
	{Kind: requirements.Hashes, Read: model.NewEstimate(1.6, 5.5, 52.6), Write: model.NewEstimate(1.1, 1.2, 6.4),
		ReadBytes: model.NewEstimate(39, 395, 3906), WriteBytes: model.NewEstimate(62, 89, 521), ElementMemory: 74},
	{Kind: requirements.Lists, Read: model.NewEstimate(1.1, 2.7, 11.4), Write: model.NewEstimate(1.0, 1.5, 2.6),
		ReadBytes: model.NewEstimate(39, 395, 3906), WriteBytes: model.NewEstimate(61, 87, 241), ElementMemory: 35},
	{Kind: requirements.Sets, Read: model.NewEstimate(2.0, 22.2, 161.4), Write: model.NewEstimate(1.0, 1.2, 4.7),
		ReadBytes: model.NewEstimate(4, 395, 3906), WriteBytes: model.NewEstimate(80, 80, 432), ElementMemory: 66},
	{Kind: requirements.SortedSets, Read: model.NewEstimate(1.6, 2.8, 17.3), Write: model.NewEstimate(1.5, 2.5, 19.2),
		ReadBytes: model.NewEstimate(9, 485, 4806), WriteBytes: model.NewEstimate(89, 97, 521), ElementMemory: 103},
	{Kind: requirements.Streams, Read: model.NewEstimate(2.5, 6.4, 42.5), Write: model.NewEstimate(1.6, 2.0, 4.4),
		ReadBytes: model.NewEstimate(80, 765, 7694), WriteBytes: model.NewEstimate(94, 123, 538), ElementMemory: 47},
	{Kind: requirements.Scripts, Read: model.NewEstimate(3.7, 7.4, 18.0), Write: model.NewEstimate(3.6, 7.3, 18.6)},
}

// redisCommands was measured on Redis 7.0.15.
var redisCommands = []store.CommandCost{
	{Kind: requirements.Hashes, Read: model.NewEstimate(1.2, 6.5, 38.7), Write: model.NewEstimate(0.6, 1.1, 5.9),
		ReadBytes: model.NewEstimate(39, 395, 3906), WriteBytes: model.NewEstimate(62, 89, 521), ElementMemory: 97},
	{Kind: requirements.Lists, Read: model.NewEstimate(0.6, 1.3, 6.7), Write: model.NewEstimate(0.6, 0.9, 1.6),
		ReadBytes: model.NewEstimate(39, 395, 3906), WriteBytes: model.NewEstimate(61, 87, 241), ElementMemory: 35},
	{Kind: requirements.Sets, Read: model.NewEstimate(1.1, 7.4, 42.6), Write: model.NewEstimate(1.0, 1.0, 5.1),
		ReadBytes: model.NewEstimate(4, 395, 3906), WriteBytes: model.NewEstimate(80, 80, 432), ElementMemory: 89},
	{Kind: requirements.SortedSets, Read: model.NewEstimate(1.6, 3.1, 22.0), Write: model.NewEstimate(1.3, 2.4, 17.8),
		ReadBytes: model.NewEstimate(9, 485, 4806), WriteBytes: model.NewEstimate(89, 97, 521), ElementMemory: 143},
	{Kind: requirements.Streams, Read: model.NewEstimate(1.4, 4.1, 25.3), Write: model.NewEstimate(1.1, 1.5, 3.0),
		ReadBytes: model.NewEstimate(80, 765, 7695), WriteBytes: model.NewEstimate(94, 123, 538), ElementMemory: 46},
	{Kind: requirements.Scripts, Read: model.NewEstimate(2.7, 5.6, 14.2), Write: model.NewEstimate(2.8, 5.6, 14.9)},
}

// commandCosts returns valkeyCommands or redisCommands, whichever was measured with the kind of hash table that s uses.
func (s *server) commandCosts() []store.CommandCost {
	costs := slices.Clone(redisCommands)
	if s.usesBuckets() {
		costs = slices.Clone(valkeyCommands)
	}
	for i := range costs {
		costs[i].Encoding = s.encoding(costs[i].Kind)
	}
	return costs
}

// encoding returns the layout of a kind of collection, with the server's default settings.
func (s *server) encoding(kind requirements.Feature) store.Encoding {
	// A listpack frames a short string with 2 bytes. The name of a field, or a score, is taken to be a small integer.
	const framing, integer = 2, 3
	switch {
	case kind == requirements.Hashes:
		return store.Encoding{CompactElements: 512, CompactOverhead: framing + integer}
	case kind == requirements.Streams:
		return store.Encoding{HeaderBytes: 150, BlockBytes: 4096}
	case kind == requirements.SortedSets:
		return store.Encoding{CompactElements: 128, CompactOverhead: framing + integer, HeaderBytes: 750}
	case (kind == requirements.Sets || kind == requirements.Lists) && s.release >= 702:
		return store.Encoding{CompactElements: 128, CompactOverhead: framing}
	}
	return store.Encoding{HeaderBytes: 100}
}

// connectionBytes is the memory of an active connection. It is the larger of the values measured on Valkey and
// Redis, plus 3.7 kB for the socket in Linux.
const connectionBytes = 38_100 + 3700

// aofCost returns the cost of an append-only file with the given appendfsync policy. Each number is the mean of
// the measurements on Valkey and Redis.
func aofCost(policy string) store.AOFCost {
	switch policy {
	case "":
		return store.AOFCost{}
	case "always":
		return store.AOFCost{Write: 0.6, Byte: 9.8, Flush: 5.8}
	}
	return store.AOFCost{Write: 0.6, Byte: 1.3}
}
