package headroom

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/wire"
)

const (
	// closeGracePeriod is how long Close waits for the calls in flight, regardless of their deadlines.
	closeGracePeriod = 5 * time.Second
	// spareCalls is the number of calls beyond a lane's in-flight limit. It allows for the calls whose operation
	// has completed while their callback is still running. There is at most one for each node's connection, and
	// one for the client's timer.
	spareCalls = 256
	// minLoopClients is the number of a lane's clients from which a closed loop usually finds input on several at once.
	minLoopClients = 16
)

// A session is one client with the lanes that use it.
type session struct {
	*client.Client
	site      int // zero unless sites are simulated
	responses nodeCounters

	mu    sync.Mutex // guards lanes
	lanes []*lane    // the lanes with an afterBurst function; replaced, never modified
}

// afterDone calls each lane's afterBurst function. The client calls it after a burst of completions.
func (s *session) afterDone() {
	s.mu.Lock()
	lanes := s.lanes
	s.mu.Unlock()
	for _, l := range lanes {
		l.afterBurst()
	}
}

// NewLane implements target.Target.
func (t *Target) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	return t.NewSharedLane(1, inFlight, complete), nil
}

// NewSharedLane implements target.Multiplexer.
func (t *Target) NewSharedLane(connections, inFlight int, complete func(*target.Result)) target.Lane {
	sessions := make([]*session, connections)
	for i := range sessions {
		sessions[i] = t.clients[int(t.numAssigned.Add(1)-1)%len(t.clients)]
	}

	l := &lane{target: t, client: sessions[0], group: newClientGroup(sessions, inFlight), onComplete: complete,
		maxInFlight: inFlight + spareCalls}
	l.workers = target.NewWorkers(min(inFlight, target.MaxWorkers), complete, l.executeScanOrBatch)
	return l
}

// lane submits operations to its clients and reuses their calls.
type lane struct {
	target       *Target
	client       *session // the first of group; it carries all scans and batches and counts all responses
	group        clientGroup
	onComplete   func(*target.Result)
	afterBurst   func()
	disableLoops func() // nil unless AfterBurst has enabled Target.loops
	maxInFlight  int
	workers      *target.Workers // executes scans and batches

	hasSeenOverload atomic.Bool // a call has ended with client.ErrBusy

	mu          sync.Mutex // guards all below; never held while calling out
	freeCalls   []*call
	activeCalls int           // calls whose callback has not returned
	drained     chan struct{} // set by Close, closed when activeCalls is zero
}

// call is a client.Call with its own memory for the body and the result.
type call struct {
	client.Call
	result        target.Result
	lane          *lane
	session       int // the index in lane.group
	kind          target.Kind
	bins          []record.Bin
	ops           []record.Op
	sampledStages client.Stages // the stages of a sampled operation
}

// acquireCall returns an unused call, or nil if the lane is full.
func (l *lane) acquireCall() *call {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.activeCalls == l.maxInFlight {
		return nil
	}
	l.activeCalls++

	if n := len(l.freeCalls); n > 0 {
		c := l.freeCalls[n-1]
		l.freeCalls = l.freeCalls[:n-1]
		return c
	}

	c := &call{lane: l}
	c.Namespace = l.target.namespaceID
	c.Queued = true
	c.Done = c.onDone
	return c
}

// freeCall makes c available to the next Submit.
func (l *lane) freeCall(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.freeCalls = append(l.freeCalls, c)
	l.activeCalls--
	if l.activeCalls == 0 && l.drained != nil {
		close(l.drained)
	}
}

// AfterBurst implements target.BurstLane. Only a closed loop calls it. On one core, an event loop then reads the connections
// of many clients, as it does in a node. An open loop would measure the event loop's batching as latency.
func (l *lane) AfterBurst(f func()) {
	if len(l.group.sessions) >= minLoopClients && runtime.GOMAXPROCS(0) == 1 {
		l.disableLoops = l.target.loops.Enable()
	}

	l.afterBurst = f
	for _, s := range l.group.sessions {
		s.mu.Lock()
		s.lanes = append(slices.Clip(s.lanes), l)
		s.mu.Unlock()
	}
}

// Prefetch implements target.Prefetcher.
func (l *lane) Prefetch(keys []uint64) { l.target.digests.prefetch(keys) }

// Submit implements target.Lane.
func (l *lane) Submit(op *target.Op) error {
	if op.Kind == target.Scan || op.Kind == target.BatchRead || op.Kind == target.BatchWrite {
		return l.workers.Submit(op)
	}
	c := l.acquireCall()
	if c == nil {
		return target.ErrFull
	}

	c.session = l.group.take()
	digest, err := l.target.digests.digestOf(l.target.set, op.Key)
	if err == nil {
		err = c.setRequest(op, digest)
	}
	if err == nil {
		err = l.group.sessions[c.session].Submit(&c.Call)
	}
	if err != nil {
		l.group.inFlight[c.session].Add(-1)
		l.freeCall(c)

		// The client also rejects a call if its buffers are full, for which a closed loop waits. It refuses calls as overloaded
		// only after some have failed.
		isClosedLoop := l.afterBurst != nil
		if errors.Is(err, client.ErrBusy) && isClosedLoop && !l.hasSeenOverload.Load() {
			return target.ErrFull
		}
	}
	return err
}

// setRequest fills in c's request from op.
func (c *call) setRequest(op *target.Op, digest record.Digest) (err error) {
	c.Token = op.Token
	c.kind = op.Kind
	c.Digest = digest
	c.Deadline = op.Timeout
	c.TTL = wire.TTLDefault
	c.Body = c.Body[:0]
	c.Stages = nil
	if op.SampleStages {
		c.Stages = &c.sampledStages
	}

	switch op.Kind {
	case target.Read, target.ReadCounter, target.ReadHash:
		c.Kind = wire.KindGet
	case target.Delete, target.DeleteCounter:
		c.Kind = wire.KindDelete
	case target.Touch, target.TouchCounter:
		c.Kind, c.TTL = wire.KindTouch, wireTTL(op)
	case target.Operate:
		c.Kind, c.TTL = wire.KindOperate, wire.TTLKeep
		c.Body = append(c.Body, c.lane.target.incrementBody...)
	case target.Write:
		return c.setPut(op, append(c.bins[:0], record.Bin{Name: target.ValueBin, Value: record.Bytes(op.Value)}))
	case target.WriteCounter:
		return c.setPut(op, append(c.bins[:0], record.Bin{Name: target.CounterBin, Value: record.Int(1)}))
	case target.WriteHash:
		c.bins = c.bins[:0]
		for i := range op.Fields {
			c.bins = append(c.bins, fieldBin(&op.Fields[i]))
		}
		return c.setPut(op, c.bins)
	default: // an operation on some fields of a hash
		if op.Kind == target.ReadFields && len(op.Fields) > record.MaxOps { // too many fields for one request
			c.Kind = wire.KindGet
			break
		}
		c.Kind, c.TTL = wire.KindOperate, wire.TTLKeep
		if op.Kind == target.WriteFields {
			c.TTL = wireTTL(op)
		}
		c.ops = appendFieldOps(c.ops[:0], op)
		c.Body, err = wire.AppendOps(c.Body, c.lane.target.set, record.Value{}, c.ops)
	}
	return err
}

// setPut fills in c's request with a put that replaces the record's bins.
func (c *call) setPut(op *target.Op, bins []record.Bin) (err error) {
	c.Kind = wire.KindPut
	c.TTL = wireTTL(op)
	c.bins = bins
	c.Body, err = record.AppendBody(c.Body, c.lane.target.set, record.Value{}, bins)
	return err
}

// wireTTL returns the TTL of a write or touch in Headroom's protocol.
func wireTTL(op *target.Op) uint32 {
	if op.KeepTTL {
		return wire.TTLKeep
	}
	return encodeTTL(op.TTL)
}

// encodeTTL converts a TTL to the wire format. Zero selects the namespace's default.
func encodeTTL(ttl time.Duration) uint32 {
	switch ttl {
	case 0:
		return wire.TTLDefault
	case target.NoExpiry:
		return wire.TTLNever
	}
	return target.TTLSeconds(ttl)
}

// onDone is the client's callback. The result points into the connection's buffer.
func (c *call) onDone(*client.Call) {
	l := c.lane
	r := &c.result
	*r = target.Result{Token: c.Token, Outcome: outcomeOf(c.Err), Fields: r.Fields[:0], InBurst: true}
	if r.Outcome == target.OK || r.Outcome == target.NotFound {
		l.client.responses.add(c.Node)
		if l.target.sites != nil {
			r.Site = l.target.sites.SiteOfNode(uint64(c.Node))
		}
	} else {
		r.Err = c.Err
		if errors.Is(c.Err, client.ErrBusy) {
			l.hasSeenOverload.Store(true)
		}
	}

	switch {
	case r.Outcome != target.OK:
	case c.Kind == wire.KindGet:
		setBins(r, c.Bins)
		r.FindCounter(c.kind)
	case c.kind == target.ReadFields:
		setReadBins(r, c.Bins)
	case c.kind == target.Operate:
		if bin, _, err := record.ReadBin(c.Bins); err == nil {
			r.Count, _ = bin.Value.Int()
		}
	}
	if c.Stages != nil && c.Stages.Known {
		stages := convertStages(c.Stages)
		r.Stages = &stages
	}

	l.group.inFlight[c.session].Add(-1) // first, because the completion allows the next call
	l.onComplete(r)
	l.freeCall(c)
}

func convertStages(s *client.Stages) target.Stages {
	n := &s.Node
	return target.Stages{
		Node: s.From.String(),
		Durations: [target.NumStages]time.Duration{
			target.StageWait:        s.Wait,
			target.StageSend:        s.Send,
			target.StageQueue:       n.Queue,
			target.StageAdmission:   n.Admission,
			target.StageStorage:     n.Storage,
			target.StageReplication: n.Replication,
			target.StageDurable:     n.Durable,
			target.StageForward:     n.Forward,
			target.StageReply:       n.Reply,
			target.StageNetwork:     s.Network,
			target.StageReceive:     s.Receive,
		},
	}
}

// outcomeOf converts the error of a client.Call to an outcome.
func outcomeOf(err error) target.Outcome {
	switch {
	case err == nil:
		return target.OK
	case errors.Is(err, client.ErrNotFound):
		return target.NotFound
	case errors.Is(err, client.ErrInDoubt):
		return target.InDoubt
	}
	return target.Failed
}

// Site implements target.SiteLane.
func (l *lane) Site() int { return l.client.site }

// Flush implements target.Lane.
func (l *lane) Flush() { l.group.flush() }

// Close implements target.Lane. It returns an error if calls are still in flight after closeGracePeriod.
func (l *lane) Close() error {
	l.workers.Close()
	if l.disableLoops != nil {
		l.disableLoops()
	}
	for _, s := range l.group.sessions {
		s.mu.Lock()
		s.lanes = slices.DeleteFunc(slices.Clone(s.lanes), func(other *lane) bool { return other == l })
		s.mu.Unlock()
	}

	l.mu.Lock()
	drain := make(chan struct{})
	l.drained = drain
	if l.activeCalls == 0 {
		close(drain)
	}
	l.mu.Unlock()

	select {
	case <-drain:
		return nil
	case <-time.After(closeGracePeriod):
		return errors.New("target: the client did not complete all operations")
	}
}
