package sim

import (
	"slices"
	"time"

	"headroom/node/cluster"
	redisgateway "headroom/node/gateway/redis"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
	"headroom/node/wire"
)

// redisKey is a key of Redis clients, with the history of its commands.
type redisKey struct {
	name           string
	namespaceIndex int
	digest         record.Digest
	commands       []*redisCommand
	numInDoubt     int
}

// redisCommand is one command as its client observed it.
type redisCommand struct {
	name       string   // in lower case
	args       []string // the arguments after the key
	start, end cluster.Instant
	outcome    opOutcome // outcomeDone, outcomeInDoubt or outcomeNoEffect
	reply      string    // in RESP2, if the outcome is outcomeDone
}

// redisCall is a command in flight. It stands for both the client and the gateway's worker, because the real one
// needs sockets and goroutines. It enters a node through the gateway's calls, and repeats a request by the gateway's rule.
type redisCall struct {
	*redisCommand
	c         *Client
	key       *redisKey
	encoded   []byte // the result of redis.Command.AppendCall
	request   redis.Request
	writes    bool
	isPartial bool // a read that the master runs
	done      func()

	link     *clientLink // the link of the attempt in flight, or nil
	onMaster bool        // a read has found an expired key, which only the master may report as missing
}

// redisRetryPause is the longest pause of the gateway between two attempts.
const redisRetryPause = 20 * time.Millisecond

// runRedis sends a command to any node, as a load balancer does. done is called when the outcome is in the key's history.
func (c *Client) runRedis(k *redisKey, cmd *redisCommand, done func()) {
	index, _ := redis.Find([]byte(cmd.name))
	command := redis.Commands[index]
	var args [][]byte
	for _, a := range cmd.args {
		args = append(args, []byte(a))
	}

	cmd.start, cmd.end = c.d.World.now, cluster.Never
	k.commands = append(k.commands, cmd)
	c.unfinishedOps++
	x := &redisCall{
		redisCommand: cmd, c: c, key: k, writes: command.Writes, isPartial: !command.ReturnsValue, done: done,
		encoded: command.AppendCall(nil, args),
		request: redis.Request{Dependency: command.DependencyOf(args), Key: []byte(k.name)},
	}

	c.d.World.After(opTimeout, func() {
		if x.link != nil && x.writes {
			x.finish(outcomeInDoubt, nil)
		}
		x.finish(outcomeNoEffect, nil)
	})
	x.attempt()
}

func (c *redisCall) attempt() {
	if c.end != cluster.Never {
		return
	}

	ids := c.c.sortedNodeIDs()
	l := c.c.nodes[ids[c.c.rand.IntN(len(ids))]].link
	if !l.servesNamespace(c.key.namespaceIndex) {
		c.retry()
		return
	}

	c.link = l
	l.send(&l.toNode, func() { c.submit(l.to.proc) })
}

func (c *redisCall) retry() {
	c.link = nil
	c.c.d.World.After(time.Duration(c.c.rand.Int64N(int64(redisRetryPause))), c.attempt)
}

func (c *redisCall) isGet() bool { return !c.writes && !c.onMaster }

// submit runs on the node, and hands it the request.
func (c *redisCall) submit(p *process) {
	nsIndex := c.link.namespaceNumbers[c.c.namespaceIndex(c.key.namespaceIndex)]
	q := &txn.Request{
		Request:     wire.Request{Namespace: nsIndex, Digest: c.key.digest, DeadlineMS: wire.TimeoutMS(opTimeout), TTL: wire.TTLNever},
		Kind:        wire.KindGet,
		FromGateway: true,
		From:        txn.RequestSource{Conn: c},
		Deadline:    p.core.Now().Mono.Add(opTimeout),
	}

	if !c.isGet() {
		q.Kind = wire.KindRedis
		q.Body = append(c.request.AppendHead(nil), c.encoded...)
	} else if r, _, ok := p.core.Lookup(int(nsIndex), &q.Digest, nil, true); ok {
		c.Replied(0, &r)
		return
	} else if c.isPartial {
		q.Selection = wire.SelectRedis
		q.Body = append(c.request.AppendHead(nil), c.encoded...)
	}
	p.core.Submit(q)
	p.scheduleSweep(true)
}

// Replied implements framing.LocalCaller. It passes the node's reply on to the client.
func (c *redisCall) Replied(_ uint64, r *wire.Reply) {
	l := c.link
	if l == nil {
		c.c.d.World.fail("a node replied twice to %s of key %s", c.name, c.key.name)
		return
	}
	if l.alive() {
		status := r.Status
		bins := slices.Clone(r.Bins)
		nowMS := l.to.proc.core.Now().WallMS
		l.send(&l.toClient, func() { c.handleReply(status, bins, nowMS) })
	}
}

// handleReply finishes or repeats the command. nowMS is the Unix time of the node that has replied.
func (c *redisCall) handleReply(s wire.Status, bins []byte, nowMS int64) {
	switch {
	case c.isGet() && (s == wire.StatusOK || s == wire.StatusNotFound):
		c.read(redis.Stored{Exists: s == wire.StatusOK, Bins: bins}, nowMS)
	case s.HasValue():
		reply, _, _ := redis.CutSized(bins)
		c.finish(outcomeDone, reply)
	case redisgateway.MayRepeat(s, c.writes):
		c.retry()
	case s == wire.StatusInDoubt:
		c.finish(outcomeInDoubt, nil)
	case s == wire.StatusStopWrites:
		c.finish(outcomeNoEffect, nil)
	default:
		c.c.d.World.fail("%s of key %s returned the unexpected status %v", c.name, c.key.name, s)
	}
}

// read runs the command on the result of a get.
func (c *redisCall) read(stored redis.Stored, nowMS int64) {
	var e redis.Executor
	expired := e.Load(stored, nowMS)
	if expired && !c.c.d.cfg.Namespaces[c.key.namespaceIndex].Available {
		c.onMaster = true
		c.retry()
		return
	}

	var w resp.Writer
	e.Run(&w, c.encoded)
	c.finish(outcomeDone, w.Buf)
}

// finish records the outcome, unless the command has ended already.
func (c *redisCall) finish(outcome opOutcome, reply []byte) {
	if c.end != cluster.Never {
		return
	}

	c.end = c.c.d.World.now
	c.outcome = outcome
	c.reply = string(reply)
	if outcome == outcomeInDoubt {
		c.key.numInDoubt++
	}
	c.c.d.World.addToTrace("redis", uint64(c.start), uint64(outcome), uint64(len(reply)))
	c.c.unfinishedOps--
	c.done()
}
