package redis

import (
	"headroom/node/gateway"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
	"headroom/node/wire"
)

// prefetchList collects records whose cache misses are to overlap.
type prefetchList struct {
	digests []record.Digest
	writes  bool
}

func (p *prefetchList) add(c *redis.Command, d record.Digest) {
	p.digests = append(p.digests, d)
	p.writes = p.writes || c.Writes
}

// flush prefetches the records, and empties the list.
func (p *prefetchList) flush(n Node) {
	kind := wire.KindGet
	if p.writes {
		kind = wire.KindRedis
	}
	n.Prefetch(kind, p.digests)
	*p = prefetchList{digests: p.digests[:0]}
}

// prefetchSteps prefetches the records of one pipeline.
func (w *worker) prefetchSteps(window []step) {
	for i := range window {
		if s := &window[i]; !s.done {
			w.prefetched.add(s.command, w.queues[s.queue].digest)
		}
	}
	w.prefetched.flush(w.gateway.node)
}

// Prefetch implements gateway.Prefetcher, for the clients that have sent a single command.
func (w *worker) Prefetch(inputs []gateway.Input) {
	for _, in := range inputs {
		args, rest, err := resp.Parse(w.args[:0], in.Data)
		w.args = args
		s, isKnown := in.Conn.Session.(*session)
		if !isKnown || err != nil || len(rest) > 0 || len(args) < 2 {
			continue
		}

		if i, ok := redis.Find(args[0]); ok && redis.Commands[i].HasKeys() {
			w.prefetched.add(redis.Commands[i], record.RedisDigest(s.database, args[1]))
		}
	}
	w.prefetched.flush(w.gateway.node)
}
