package observe

import (
	"fmt"

	"headroom/loadgen/target/memcached"
	"headroom/loadgen/target/redis"
)

// setDictionaryRatio sets the compression ratio of the records, unless too few of their values could be read.
func (s *Space) setDictionaryRatio(values *valueSample) {
	e, ok := values.estimate()
	if !ok {
		s.note("dictionary-ratio is not measured, because too few values could be read.")
		return
	}
	s.DictionaryRatio = Number{e.Ratio, fmt.Sprintf("Headroom's compression of %d sampled values with their stored keys", e.Records)}
	if e.UnreadShare >= 0.01 {
		s.DictionaryRatio.From += fmt.Sprintf("; %.0f %% of the data was not read, and counts as incompressible", 100*e.UnreadShare)
	}
}

// bodyBytes returns the size of a record without its framing.
func (it *item) bodyBytes() float64 {
	return it.valueBytes + it.binNameBytes + it.keyBytes + it.setNameBytes
}

// bodyStep reads a part of each string, and each small hash. Headroom does not serve the other types.
var bodyStep = inspectionStep{commands: (*redisValue).bodyCommands, parse: (*redisValue).parseBody,
	replyBytes: func(v *redisValue) float64 { return min(v.contentBytes(), maxSampledValueBytes) }}

// contentBytes estimates the size of a reply with the whole value.
func (v *redisValue) contentBytes() float64 {
	it := v.toItem()
	if v.kind == "hash" {
		return it.valueBytes + it.binNameBytes + 2*elementHeaderBytes*v.length
	}
	return it.valueBytes
}

func (v *redisValue) bodyCommands() [][]string {
	switch {
	case !v.wantsBody:
	case v.kind == "string" && v.length > 0:
		from, to := randomPart(int(v.length))
		return [][]string{{"GETRANGE", v.name, fmt.Sprint(from), fmt.Sprint(to - 1)}}
	case v.kind == "hash" && len(v.elementSizes) > 0 && v.contentBytes() <= maxSampledValueBytes:
		return [][]string{{"HGETALL", v.name}}
	}
	return nil
}

func (v *redisValue) parseBody(r []redis.Reply) {
	if fields := r[0].Words(); len(fields) > 0 {
		v.body = recordBody("", v.name, fields...)
	} else if r[0].Text != "" {
		v.body = recordBody("", v.name, "v", r[0].Text)
	}
}

// sampleBodies inspects keys and adds their values to the sample. A key that was listed twice is read once, because a
// dictionary that has learned a value compresses it too well.
func (db *database) sampleBodies(keys []inspectedKey, into *valueSample) ([]item, error) {
	values := make([]redisValue, len(keys))
	for i, key := range keys {
		values[i] = redisValue{name: key.name, wantsBody: !db.readKeys[key.name] && !into.Full()}
		db.readKeys[key.name] = true
	}
	items, err := db.server.inspectValues(values)
	for i, it := range items {
		if it.weight > 0 && (values[i].wantsBody || into.Full()) {
			into.Add(values[i].body, keys[i].weight*it.bodyBytes())
		}
	}
	return items, err
}

// maxPeekedBytes is the largest value that is read from memcached, which cannot return a part of a value.
const maxPeekedBytes = 2 * maxSampledValueBytes

// addMemcachedValues adds the values of keys to the sample.
func addMemcachedValues(c *memcached.Console, keys []string, into *valueSample) {
	values, _ := c.Peek(keys, maxPeekedBytes) // the next request reports a lost connection
	for i, v := range values {
		if v != "" {
			into.Add(recordBody("", keys[i], "v", v), float64(len(keys[i])+len(v)))
		}
	}
}
