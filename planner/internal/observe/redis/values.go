package redis

import (
	"cmp"
	"math"
	"math/rand/v2"
	"strconv"

	"headroom/loadgen/target/redis"
	"headroom/node/record"
	"headroom/planner/internal/observe"
)

const (
	// keyHeaderBytes and elementHeaderBytes estimate the memory overhead of a key and of an element of a collection. They are
	// used if the server rejects MEMORY USAGE.
	keyHeaderBytes, elementHeaderBytes = 56, 8
	// largeElementBytes is the element size at which a collection's elements are no longer fetched. The overhead of
	// such a collection is negligible, so its memory use approximates the size of its contents.
	largeElementBytes = 64 << 10
	// numListRanges is the number of positions at which a long list is sampled.
	numListRanges = 8
)

// lengthCommandByType names the command that returns the bytes or the elements of a value of each type.
var lengthCommandByType = map[string]string{"string": "STRLEN", "hash": "HLEN", "list": "LLEN", "set": "SCARD", "zset": "ZCARD"}

// redisValue collects the facts about a key while it is inspected.
type redisValue struct {
	name, kind          string
	deleted             bool
	ttl                 float64 // seconds left, observe.NeverExpires or observe.UnknownTTL
	length, memoryBytes float64 // length counts bytes of a string or elements of a collection; negative if unknown
	replyBudget         float64 // the most bytes of elements to fetch; zero means no limit
	elementSizes        []int   // sizes of sampled elements; of a hash, fields and values alternate
	wantsBody           bool
	body                []byte // the record as a Headroom node would store it; nil if it was not read
}

// memoryUsage returns the command that measures the memory of a key. The server extrapolates a collection's size from a
// sample of its elements. The default sample of five is too small: it misses the payload field in the hash of a queued
// job, and depends on the first elements of a list.
func memoryUsage(key string) []string { return []string{"MEMORY", "USAGE", key, "SAMPLES", "1024"} }

// measureKeys returns the memory of those keys that still exist.
func (s *redisServer) measureKeys(names []string) (found []measuredKey, err error) {
	var commands [][]string
	for _, name := range names {
		commands = append(commands, memoryUsage(name))
	}
	replies, err := s.Request(commands...)
	if err != nil {
		return nil, err
	}

	var rejected []redisValue
	for i, r := range replies {
		if bytes, ok := replyInteger(r); ok {
			found = append(found, measuredKey{names[i], bytes})
		} else if r.Err != nil {
			rejected = append(rejected, redisValue{name: names[i]})
		}
	}
	items, err := s.inspectValues(rejected)
	for i, it := range items {
		if it.Weight > 0 {
			found = append(found, measuredKey{rejected[i].name, it.StoredBytes})
		}
	}
	return found, err
}

// inspectionStep is one round of commands that is sent for each inspected key.
type inspectionStep struct {
	commands func(*redisValue) [][]string
	parse    func(*redisValue, []redis.Reply)
	// replyBytes estimates the size of the replies about a key, if they hold its contents. Otherwise it is nil.
	replyBytes func(*redisValue) float64
	sizesOnly  bool // only the sizes of the replies' elements are kept
}

var inspectionSteps = []inspectionStep{
	{commands: (*redisValue).metadataCommands, parse: (*redisValue).parseMetadata},
	{commands: (*redisValue).ttlCommands, parse: (*redisValue).parseTTL},
	{commands: (*redisValue).lengthCommands, parse: (*redisValue).parseLength},
	{commands: (*redisValue).elementCommands, parse: (*redisValue).parseElements, replyBytes: (*redisValue).fetchedBytes, sizesOnly: true},
	{commands: (*redisValue).scanCommands, parse: (*redisValue).parseScan, replyBytes: (*redisValue).fetchedBytes, sizesOnly: true},
	bodyStep,
}

func (v *redisValue) fetchedBytes() float64 { return float64(v.elementsToFetch()) * v.elementBytes() }

// runStep runs a step in one round trip, for as many of the values as the budget allows and at least one. It returns their number.
func (s *redisServer) runStep(step inspectionStep, values []redisValue, budget float64) (int, error) {
	var commands [][]string
	ends := []int{0} // the commands of values[i] are commands[ends[i]:ends[i+1]]
	for i := range values {
		v := &values[i]
		var own [][]string
		if !v.deleted {
			own = step.commands(v)
		}
		budget -= float64(len(own) * (len(v.name) + commandBytes))
		if step.replyBytes != nil && len(own) > 0 {
			budget -= step.replyBytes(v)
		}
		if budget < 0 && len(commands) > 0 {
			break
		}
		commands = append(commands, own...)
		ends = append(ends, len(commands))
	}

	request := s.Request
	if step.sizesOnly {
		request = s.RequestSizes
	}
	replies, err := request(commands...)
	if err != nil {
		return 0, err
	}

	for i := range len(ends) - 1 {
		if ends[i] < ends[i+1] {
			step.parse(&values[i], replies[ends[i]:ends[i+1]])
		}
	}
	return len(ends) - 1, nil
}

// inspectValues fills in the named values, and returns an item for each. Its weight is zero if the key no longer exists.
func (s *redisServer) inspectValues(values []redisValue) ([]observe.SampledRecord, error) {
	budget := s.replyBudget()
	for i, v := range values {
		values[i] = redisValue{name: v.name, wantsBody: v.wantsBody, ttl: observe.UnknownTTL, length: -1, memoryBytes: -1,
			replyBudget: budget}
	}
	for _, step := range inspectionSteps {
		for rest := values; len(rest) > 0; {
			n, err := s.runStep(step, rest, budget)
			if err != nil {
				return nil, err
			}
			rest = rest[n:]
		}
	}
	items := make([]observe.SampledRecord, len(values))
	for i := range values {
		items[i] = values[i].toItem()
	}
	return items, nil
}

func (v *redisValue) metadataCommands() [][]string {
	return [][]string{{"TYPE", v.name}, {"PTTL", v.name}, memoryUsage(v.name)}
}

func (v *redisValue) parseMetadata(r []redis.Reply) {
	v.kind, v.deleted = r[0].Text, r[0].Text == "none"
	v.setTTL(r[1], 0.001)
	if bytes, ok := replyInteger(r[2]); ok {
		v.memoryBytes = bytes
	}
}

func (v *redisValue) ttlCommands() [][]string {
	if v.ttl != observe.UnknownTTL {
		return nil
	}
	return [][]string{{"TTL", v.name}}
}

func (v *redisValue) parseTTL(r []redis.Reply) { v.setTTL(r[0], 1) }

// setTTL reads a reply to TTL or PTTL, whose unit is given in seconds. The server replies -1 for a key without a TTL,
// and -2 for a key that does not exist.
func (v *redisValue) setTTL(r redis.Reply, unit float64) {
	switch left, ok := replyInteger(r); {
	case !ok:
	case left == -1:
		v.ttl = observe.NeverExpires
	case left < 0:
		v.deleted = true
	default:
		v.ttl = max(left*unit, 1)
	}
}

// possibleKinds is the type of the key or, if the server rejects TYPE, all types with a length.
func (v *redisValue) possibleKinds() []string {
	if v.kind == "" {
		return []string{"string", "hash", "list", "set", "zset"}
	} else if lengthCommandByType[v.kind] == "" {
		return nil
	}
	return []string{v.kind}
}

func (v *redisValue) lengthCommands() (commands [][]string) {
	for _, kind := range v.possibleKinds() {
		commands = append(commands, []string{lengthCommandByType[kind], v.name})
	}
	return commands
}

func (v *redisValue) parseLength(r []redis.Reply) {
	for i, kind := range v.possibleKinds() {
		if n, ok := replyInteger(r[i]); ok {
			v.kind = kind
			v.length = n
			v.deleted = n == 0 && kind != "string" // of these types, only a string can exist and be empty
			return
		}
	}
}

// elementBytes estimates the size of an element of a collection.
func (v *redisValue) elementBytes() float64 {
	const assumed = 1 << 10
	if v.memoryBytes < 0 {
		return assumed
	}
	return v.memoryBytes / v.length
}

// elementsToFetch returns how many elements of a collection to sample. The number grows with the collection, as far as
// the reply budget allows.
func (v *redisValue) elementsToFetch() int {
	each := v.elementBytes()
	if v.kind == "string" || v.length <= 0 || each > largeElementBytes {
		return 0
	}

	// The sample is limited both in elements and in bytes. Each limit has a fixed part, a part that grows with the
	// collection, and a cap. If MEMORY USAGE gave no size, a lower limit on the elements replaces both.
	maxElements := min(32+v.length/100, 2000)
	maxBytes := 16<<10 + min(v.memoryBytes/16, 2<<20)
	n := math.Ceil(min(v.length, maxElements, maxBytes/each))
	if v.memoryBytes < 0 {
		n = min(v.length, 16+v.length/1000, 256)
	}
	return int(min(n, cmp.Or(v.replyBudget, math.Inf(1))/each))
}

func (v *redisValue) elementCommands() (commands [][]string) {
	n := v.elementsToFetch()
	switch {
	case n == 0:
		return nil
	case v.kind == "hash":
		return [][]string{{"HRANDFIELD", v.name, strconv.Itoa(n), "WITHVALUES"}}
	case v.kind == "set":
		return [][]string{{"SRANDMEMBER", v.name, strconv.Itoa(n)}}
	}

	// A list or sorted set is divided into equal spans, and a range at a random position is read from each span.
	command, ranges := map[string]string{"list": "LRANGE", "zset": "ZRANGE"}[v.kind], min(numListRanges, n)
	if n == int(v.length) {
		ranges = 1
	}
	span, each := int(v.length)/ranges, n/ranges
	for i := range ranges {
		first := i*span + rand.IntN(span-each+1)
		commands = append(commands, []string{command, v.name, strconv.Itoa(first), strconv.Itoa(first + each - 1)})
	}
	return commands
}

func (v *redisValue) parseElements(replies []redis.Reply) {
	for _, r := range replies {
		v.elementSizes = append(v.elementSizes, r.Sizes()...)
	}
}

// scanCommands returns an HSCAN or SSCAN if no random elements could be fetched, because the server rejected the
// command or is older than version 6.2.
func (v *redisValue) scanCommands() [][]string {
	command := map[string]string{"hash": "HSCAN", "set": "SSCAN"}[v.kind]
	if len(v.elementSizes) > 0 || v.elementsToFetch() == 0 || command == "" {
		return nil
	}
	return [][]string{{command, v.name, "0", "COUNT", strconv.Itoa(v.elementsToFetch())}}
}

func (v *redisValue) parseScan(r []redis.Reply) {
	if sizes := r[0].Sizes(); len(sizes) > 0 {
		v.elementSizes = sizes[1:] // the first is the cursor
	}
}

// toItem returns the key as a record. A hash becomes a record with a bin for each field, if
// Headroom's limits allow that. Every other value is one bin.
func (v *redisValue) toItem() observe.SampledRecord {
	if v.deleted {
		return observe.SampledRecord{}
	}
	it := observe.SampledRecord{Weight: 1, NumBins: 1, KeyBytes: float64(len(v.name)), TTL: v.ttl, Kind: cmp.Or(v.kind, "unknown")}

	var sums [2]float64 // the bytes of the elements at even and at odd positions
	longestField := 0
	for i, size := range v.elementSizes {
		sums[i%2] += float64(size)
		if i%2 == 0 {
			longestField = max(longestField, size)
		}
	}

	// The sampled elements stand for all. A hash lists names and values in turn, so each of its fields has two sizes.
	scale := v.length / float64(len(v.elementSizes))
	elements := max(v.length, 0)
	switch {
	case v.kind == "string" && v.length >= 0:
		it.ValueBytes, elements = v.length, 0
	case len(v.elementSizes) == 0 && v.memoryBytes >= 0:
		it.ValueBytes = max(v.memoryBytes-it.KeyBytes-keyHeaderBytes, 1)
		it.Kind += " (sized by MEMORY USAGE)"
	case len(v.elementSizes) == 0:
		it.SizeUnknown, elements = true, 0
	case v.kind == "hash" && v.length <= record.MaxBins && longestField <= record.MaxBinName:
		it.NumBins = v.length
		it.BinNameBytes = 2 * scale * sums[0]
		it.ValueBytes = 2 * scale * sums[1]
	case v.kind == "hash":
		it.ValueBytes = 2 * scale * (sums[0] + sums[1])
	case v.kind == "zset":
		it.ValueBytes = scale*(sums[0]+sums[1]) + 8*v.length // each score takes 8 bytes
	default:
		it.ValueBytes = scale * (sums[0] + sums[1])
	}
	if v.kind == "hash" {
		it.Fields = elements
	}

	it.StoredBytes = v.memoryBytes
	if v.memoryBytes < 0 { // MEMORY USAGE gave no size
		it.StoredBytes = keyHeaderBytes + it.KeyBytes + it.BinNameBytes + it.ValueBytes + elementHeaderBytes*elements
	}
	return it
}
