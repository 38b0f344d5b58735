package redis

import (
	"fmt"

	"headroom/loadgen/target/redis"
	"headroom/planner/internal/observe"
)

// bodyStep fetches values for the estimate of the compression ratio: a part of each string, and each small hash.
// Headroom does not serve the other types.
var bodyStep = inspectionStep{commands: (*redisValue).bodyCommands, parse: (*redisValue).parseBody,
	replyBytes: func(v *redisValue) float64 { return min(v.contentBytes(), observe.MaxSampledValueBytes) }}

// contentBytes estimates the size of a reply with the whole value.
func (v *redisValue) contentBytes() float64 {
	it := v.toItem()
	if v.kind == "hash" {
		return it.ValueBytes + it.BinNameBytes + 2*elementHeaderBytes*v.length
	}
	return it.ValueBytes
}

func (v *redisValue) bodyCommands() [][]string {
	switch {
	case !v.wantsBody:
	case v.kind == "string" && v.length > 0:
		from, to := observe.RandomValueRange(int(v.length))
		return [][]string{{"GETRANGE", v.name, fmt.Sprint(from), fmt.Sprint(to - 1)}}
	case v.kind == "hash" && len(v.elementSizes) > 0 && v.contentBytes() <= observe.MaxSampledValueBytes:
		return [][]string{{"HGETALL", v.name}}
	}
	return nil
}

func (v *redisValue) parseBody(r []redis.Reply) {
	if fields := r[0].Words(); len(fields) > 0 {
		v.body = observe.RecordBody("", v.name, fields...)
	} else if r[0].Text != "" {
		v.body = observe.RecordBody("", v.name, "v", r[0].Text)
	}
}

// sampleBodies inspects keys and adds their values to the sample. A key that was listed twice is read once, because a
// dictionary that has learned a value compresses it too well.
func (db *database) sampleBodies(keys []inspectedKey, into *observe.ValueSample) ([]observe.SampledRecord, error) {
	values := make([]redisValue, len(keys))
	for i, key := range keys {
		values[i] = redisValue{name: key.name, wantsBody: !db.sampledValueKeys[key.name] && !into.Full()}
		db.sampledValueKeys[key.name] = true
	}
	items, err := db.server.inspectValues(values)
	for i, it := range items {
		if it.Weight > 0 && (values[i].wantsBody || into.Full()) {
			into.Add(values[i].body, keys[i].weight*it.BodyBytes())
		}
	}
	return items, err
}
