package redis

import (
	"bytes"
	"cmp"

	"headroom/node/gateway"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

// pipeline holds the commands that a worker has read but not replied to. It does not alias the input.
type pipeline struct {
	steps         []step // in the order of the replies
	emitted       int    // the number of steps whose replies are in the output
	queues        []keyQueue
	queueByDigest map[record.Digest]int // indexes into queues, except for the first maxSearchedQueues
	isRunning     bool                  // drain has begun, so no step may be added
	transactionID int                   // the value of step.transactionID for new steps

	calls, replies []byte // the memory of the steps' slices
	heldReplyBytes int    // the size of the replies that wait for earlier ones

	combined combinedReply
}

// step is the part of a command for one key, or a reply that is already known.
type step struct {
	command       *redis.Command // nil for a known reply
	call          []byte         // the result of AppendCall
	dependency    redis.Dependency
	queue         int // the index of its keyQueue
	next          int // the next step of that queue, or noStep
	transactionID int // if not zero, the steps of a queue that share it must run in one request
	parts         int // in the first step of a command with several keys, the number of keys

	done  bool
	reply []byte
}

const noStep = -1

// maxSearchedQueues is the number of queues that are quicker to search than to keep in a map.
const maxSearchedQueues = 32

// keyQueue lists the unfinished steps of one key.
type keyQueue struct {
	key        []byte
	database   uint8
	digest     record.Digest
	head, tail int // indexes into pipeline.steps; head is noStep if the queue is empty
	// unmerged makes each command a request of its own, so that a rejection affects only the command that causes it.
	unmerged bool
	// onMaster sends reads to the master as if they were writes.
	onMaster bool
	// needsBody means that the record's header was not enough for a read.
	needsBody bool
}

// argsPerKey returns the number of arguments, starting with the key, that belong to each key of a command.
func argsPerKey(c *redis.Command, args [][]byte) int { return cmp.Or(c.KeyStep, len(args)) }

// addCommand adds a command that names keys. args follow its name.
func (w *worker) addCommand(c *redis.Command, args [][]byte) {
	first := len(w.steps)
	for n := argsPerKey(c, args); len(args) > 0; args = args[n:] {
		w.countWrite(c)
		w.addStep(c, w.queueForClient(args[0]), args[1:n])
	}
	if c.KeyStep != 0 {
		w.steps[first].parts = len(w.steps) - first
	}
}

// queueForClient is like queueFor, for a key that the client has named. It samples the key.
func (w *worker) queueForClient(key []byte) int {
	queue := w.queueFor(record.RedisDigest(w.session.database, key), key)
	if w.keySampler.Next() {
		w.gateway.cfg.Requests.HotKeys.Add(&w.queues[queue].digest)
	}
	return queue
}

// queueFor returns the index of the queue for a key of the selected database.
func (w *worker) queueFor(d record.Digest, key []byte) int {
	p := &w.pipeline
	for i := range min(len(p.queues), maxSearchedQueues) {
		if other := &p.queues[i].digest; other.Place() == d.Place() && *other == d {
			return i
		}
	}

	if len(p.queues) >= maxSearchedQueues {
		if i, ok := p.queueByDigest[d]; ok {
			return i
		}
		if p.queueByDigest == nil {
			p.queueByDigest = map[record.Digest]int{}
		}
		p.queueByDigest[d] = len(p.queues)
	}
	return w.addQueue(d, key)
}

// addQueue adds the queue for a key that has none, and returns its index.
func (w *worker) addQueue(d record.Digest, key []byte) int {
	p := &w.pipeline
	p.calls = append(p.calls, key...)
	p.queues = append(p.queues, keyQueue{key: p.calls[len(p.calls)-len(key):], database: w.session.database, digest: d, head: noStep})
	return len(p.queues) - 1
}

func (p *pipeline) addStep(c *redis.Command, queue int, args [][]byte) {
	q := &p.queues[queue]
	if q.head == noStep {
		q.head = len(p.steps)
	} else {
		p.steps[q.tail].next = len(p.steps)
	}
	q.tail = len(p.steps)

	start := len(p.calls)
	p.calls = c.AppendCall(p.calls, args)
	p.steps = append(p.steps, step{
		command: c, call: p.calls[start:], dependency: c.DependencyOf(args), queue: queue, next: noStep, transactionID: p.transactionID,
	})
}

// replyWriter returns a Writer for one reply, which the caller passes to addReply or finishHead.
func (w *worker) replyWriter() resp.Writer {
	if len(w.replies) > gateway.FlushThreshold {
		w.replies = nil // the array is freed once its replies are emitted
	}
	return resp.Writer{Buf: w.replies, RESP3: w.session.resp3}
}

func (p *pipeline) setReply(s *step, out resp.Writer) {
	s.reply = out.Buf[len(p.replies):]
	s.done = true
	p.replies = out.Buf
	p.heldReplyBytes += len(s.reply)
}

func (p *pipeline) addReply(out resp.Writer) {
	p.steps = append(p.steps, step{})
	p.setReply(&p.steps[len(p.steps)-1], out)
}

func (w *worker) addStatus(text string) {
	out := w.replyWriter()
	out.Status(text)
	w.addReply(out)
}

func (w *worker) addError(err resp.Error) {
	out := w.replyWriter()
	out.Error(err)
	w.addReply(out)
}

// finishHead sets the reply of a queue's first step.
func (p *pipeline) finishHead(q *keyQueue, out resp.Writer) {
	s := &p.steps[q.head]
	p.setReply(s, out)
	q.head = s.next
}

// drain runs the pipeline, and appends its replies to the output.
func (w *worker) drain() error { return w.drainTo(w.emit) }

// drainTo runs the pipeline, and passes the finished steps to emit in order.
func (w *worker) drainTo(emit func(*step) error) error {
	for len(w.steps) > 0 {
		if err := w.finishWave(); err != nil {
			return err
		}
		w.PendingReplies.Set(w.gateway.cfg.Budget, w.heldReplyBytes)

		for ; w.emitted < len(w.steps) && w.steps[w.emitted].done; w.emitted++ {
			s := &w.steps[w.emitted]
			if err := emit(s); err != nil {
				return err
			}
			w.heldReplyBytes -= len(s.reply)
			s.reply = nil
		}

		if w.emitted == len(w.steps) {
			w.resetPipeline()
		} else {
			w.startWave()
		}
	}
	return nil
}

func (w *worker) resetPipeline() {
	w.PendingReplies.Set(w.gateway.cfg.Budget, 0)
	w.FreeBudget()
	w.wave.reset()

	p := &w.pipeline

	// The buffers of an unusually long pipeline are not kept for reuse.
	if len(p.steps) > 2*maxWaveSteps {
		*p = pipeline{}
		return
	}

	clear(p.steps)
	clear(p.queues)
	clear(p.queueByDigest)
	*p = pipeline{steps: p.steps[:0], queues: p.queues[:0], queueByDigest: p.queueByDigest, calls: p.calls[:0], replies: p.replies[:0]}
}

// combinedReply builds the reply of a command with several keys from those of its steps.
type combinedReply struct {
	partsLeft int
	start     int    // the position of the reply in the output; negative once a part of it was sent
	sum       int64  // the number of parts whose reply was the integer 1
	failure   []byte // the first error, and after the last part the error of the command
	hadEffect bool   // some part of a write was or may have been applied
}

// emit appends the reply of a step to the output.
func (w *worker) emit(s *step) error {
	c := &w.combined
	if err := w.FlushIfFull(); err != nil {
		return err
	}
	if len(w.Out) == 0 {
		c.start = -1
	}
	if s.parts == 0 && c.partsLeft == 0 {
		w.gateway.countReply(s.reply)
		return w.Respond(s.reply)
	}

	out := resp.Writer{Buf: w.Out}
	c.add(&out, s)
	w.Out = out.Buf
	if c.partsLeft == 0 {
		w.gateway.countReply(c.failure)
	}
	return nil
}

// add merges the reply of one step into the command's reply. MGET replies with an array, MSET with OK, and the other
// commands with a count. An encoded reply that begins with '-' is an error.
func (c *combinedReply) add(out *resp.Writer, s *step) {
	isArray := s.command.Name == "mget"
	if s.parts > 0 {
		*c = combinedReply{partsLeft: s.parts, start: len(out.Buf)}
		if isArray {
			out.Array(s.parts)
		}
	}

	failed := s.reply[0] == '-'
	if failed && c.failure == nil {
		c.failure = s.reply
	}
	if s.command.Writes && (!failed || bytes.HasPrefix(s.reply[1:], []byte(errInDoubt))) {
		c.hadEffect = true
	}
	if isArray {
		out.Buf = append(out.Buf, s.reply...)
	} else if string(s.reply) == ":1\r\n" {
		c.sum++
	}

	c.partsLeft--
	switch {
	case c.partsLeft > 0:
	case isArray:
		if c.failure != nil && c.start >= 0 { // otherwise errors remain as elements
			out.Buf = append(out.Buf[:c.start], c.failure...)
		}
	case c.failure != nil && c.hadEffect:
		start := len(out.Buf)
		out.Error(errorf("INDOUBT the command may have been applied to only some keys: %s", bytes.TrimSpace(c.failure[1:])))
		c.failure = out.Buf[start:]
	case c.failure != nil:
		out.Buf = append(out.Buf, c.failure...)
	case s.command.Name == "mset":
		out.OK()
	default:
		out.Int(c.sum)
	}
}
