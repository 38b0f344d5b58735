package program

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
)

// drillScript describes what the first command of a drill does to one shard of a drilledServer, and what else
// happens. Times count from that command.
type drillScript struct {
	shards      uint64
	front       front
	victim      uint64        // the index of that shard
	isIdle      bool          // the command does nothing
	delay, down time.Duration // the shard goes down after the delay
	hangs       bool          // requests wait while it is down, instead of failing
	servesReads bool          // it rejects only writes
	promotes    bool          // it returns with another primary
	restarts    bool          // without a promotion, it returns as a new process
	loses       time.Duration // it returns without the writes of this last period
	lacks       float64       // it returns without this share of the records

	memory, replicaMemory int // the bytes at which a shard evicts, before and after a promotion; zero for no limit
	policy                evictionPolicy

	// The old primary responds again at returnsAt, if that is set, and needs syncTime to get its data.
	returnsAt, syncTime time.Duration

	strayStallAt, strayStall time.Duration // all shards freeze for another reason
	pauseAt, pause           time.Duration // the generator does not run; pauseAt counts from the server's start
}

// front is the way in which clients reach a drilledServer.
type front int

const (
	routed   front = iota // the client knows each primary
	endpoint              // one address leads to the current primary
	proxied               // a proxy hides the servers
)

type evictionPolicy int

const (
	evictLRU evictionPolicy = iota
	evictLFU
	evictRandom
)

const (
	drillLength = 14 * time.Second
	drillLimit  = 3 * time.Second
	forever     = time.Hour
	keyOverhead = 60 // bytes
)

// drilledServer implements target.Simulated, target.Sharded and target.Evicter, and keeps its own record of the drill.
type drilledServer struct {
	drillScript
	started     time.Time
	stopSamples func()

	mu             sync.Mutex // guards all below, and the lanes' queues
	rng            *rand.Rand
	faultAt        time.Duration
	values         map[uint64]storedValue
	stores         []shardStore
	undoLog        []storedValue // the previous value of each write, with the key and time of the write
	hasFailed      bool
	lostWrites     int
	evictedWitness bool
	rejectsKeys    uint64 // if set, all requests from this key on fail
}

// shardStore is the memory of a shard's current primary.
type shardStore struct {
	keys       []uint64 // the candidates for eviction, including some that are gone
	usedBytes  int
	numEvicted int64
}

type storedValue struct {
	key             uint64
	at, usedAt, ttl time.Duration
	uses            int
	data            []byte
}

func newDrilledServer(script drillScript) *drilledServer {
	return &drilledServer{drillScript: script, started: time.Now(), faultAt: forever, values: map[uint64]storedValue{},
		rng: rand.New(rand.NewPCG(1, 2)), stores: make([]shardStore, script.shards)}
}

func (s *drilledServer) Now() time.Time {
	if time.Since(s.started) >= s.pauseAt {
		return time.Now().Add(s.pause)
	}
	return time.Now()
}

func (s *drilledServer) elapsed() time.Duration { return s.Now().Sub(s.started) }

func (s *drilledServer) Close() error {
	s.stopSamples()
	return nil
}

// isBackLocked reports whether the shard has failed and returned.
func (s *drilledServer) isBackLocked(shard uint64) bool {
	return shard == s.victim && !s.isIdle && s.elapsed() >= s.faultAt+s.delay+s.down
}

func (s *drilledServer) primaryLocked(shard uint64) string {
	if s.isBackLocked(shard) && s.promotes && s.front == routed {
		return fmt.Sprint("replica", shard)
	}
	return fmt.Sprint("primary", shard)
}

func (s *drilledServer) PrimaryOf(key uint64) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.primaryLocked(key % s.shards)
}

func (s *drilledServer) Primaries() (names []string) {
	for shard := range s.shards {
		names = append(names, s.PrimaryOf(shard))
	}
	return names
}

func (s *drilledServer) EvictionCount(context.Context) (sum int64, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, store := range s.stores {
		sum += store.numEvicted
	}
	return sum, nil
}

// State lists a primary and a replica for each shard.
func (s *drilledServer) State() (state result.TargetState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.front == proxied {
		return result.TargetState{IsProxy: true}
	}

	sinceFault := s.elapsed() - s.faultAt
	for shard := range s.shards {
		primary := result.ServerState{Addr: s.primaryLocked(shard), ProcessID: "first", UptimeSec: 1000, IsPrimary: true,
			UsedBytes: int64(s.stores[shard].usedBytes)}
		replica := result.ServerState{Addr: fmt.Sprint("replica", shard)}
		hasReplica := true
		switch {
		case s.isBackLocked(shard) && s.promotes:
			primary.ProcessID, replica.Addr = "second", fmt.Sprint("primary", shard)
			if s.front == endpoint {
				replica.Addr = "behind the endpoint"
			}
			if sinceFault < s.returnsAt+s.syncTime {
				replica.Problem = "has no keys"
			}
			hasReplica = s.returnsAt > 0 && sinceFault >= s.returnsAt
		case s.isBackLocked(shard) && s.restarts:
			primary.ProcessID, primary.UptimeSec = "restarted", int64((sinceFault-s.delay)/time.Second)+1 // rounded up, as it may be
		}

		state.Servers = append(state.Servers, primary)
		if hasReplica {
			state.Servers = append(state.Servers, replica)
		}
	}
	return state
}

// SendSamples samples each shard's first primary once a second.
func (s *drilledServer) SendSamples(to func(testbed.Sample)) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	s.stopSamples = func() {
		cancel()
		wg.Wait()
	}
	sample := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for shard := range s.shards {
			isDown := shard == s.victim && s.hasFailed && (s.promotes || !s.isBackLocked(shard))
			to(testbed.Sample{At: s.Now(), Node: fmt.Sprint("primary", shard), Up: !isDown, PartitionsLeft: -1, Evicted: s.stores[shard].numEvicted})
		}
	}
	if s.front != proxied {
		sample()
		wg.Go(func() {
			for timer.Sleep(ctx, time.Second) {
				sample()
			}
		})
	}
}

// storeLocked replaces a value, which is a deletion if its data is nil.
func (s *drilledServer) storeLocked(v storedValue) {
	store := &s.stores[v.key%s.shards]
	old, existed := s.values[v.key]
	if existed {
		store.usedBytes -= keyOverhead + len(old.data)
		delete(s.values, v.key)
	}
	if v.data == nil {
		return
	}

	store.usedBytes += keyOverhead + len(v.data)
	s.values[v.key] = v
	if !existed {
		store.keys = append(store.keys, v.key)
	}
}

// evictLocked evicts the worst of five random keys until the shard is within its limit, as Redis does.
func (s *drilledServer) evictLocked(shard uint64) {
	store, limit := &s.stores[shard], s.memory
	if s.isBackLocked(shard) && s.promotes {
		limit = s.replicaMemory
	}
	for limit > 0 && store.usedBytes > limit {
		var candidates []storedValue
		for len(candidates) < 5 {
			i := s.rng.IntN(len(store.keys))
			if v, ok := s.values[store.keys[i]]; ok {
				candidates = append(candidates, v)
			} else {
				store.keys = slices.Delete(store.keys, i, i+1)
			}
		}
		rank := func(v storedValue) int {
			return []int{evictLRU: int(v.usedAt), evictLFU: v.uses, evictRandom: 0}[s.policy]
		}
		key := slices.MinFunc(candidates, func(a, b storedValue) int { return rank(a) - rank(b) }).key
		s.storeLocked(storedValue{key: key})
		s.evictedWitness = s.evictedWitness || key >= target.FirstWitnessKey
		store.numEvicted++
	}
}

// failLocked removes the data that the victim returns without.
func (s *drilledServer) failLocked() {
	s.hasFailed = true
	for _, old := range slices.Backward(s.undoLog) {
		if old.key%s.shards == s.victim && old.at > s.faultAt+s.delay-s.loses {
			s.storeLocked(old)
			s.lostWrites++
		}
	}
	for _, key := range s.stores[s.victim].keys {
		if key < target.FirstWitnessKey && s.rng.Float64() < s.lacks {
			s.storeLocked(storedValue{key: key})
		}
	}
	if s.promotes {
		s.stores[s.victim].numEvicted = 0
	}
}

// serveLocked executes a request, and returns false if it has to wait.
func (s *drilledServer) serveLocked(op *target.Op, r *target.Result) bool {
	now := s.elapsed()
	sinceFailure := now - s.faultAt - s.delay
	if !s.isIdle && sinceFailure >= 0 && !s.hasFailed {
		s.failLocked()
	}

	isDown := s.hasFailed && sinceFailure < s.down && op.Key%s.shards == s.victim && (op.Kind != target.Read || !s.servesReads)
	sinceStall := now - s.faultAt - s.strayStallAt
	if (isDown && s.hangs) || (0 <= sinceStall && sinceStall < s.strayStall) {
		return false
	}

	v := s.values[op.Key]
	switch {
	case isDown, s.rejectsKeys > 0 && op.Key >= s.rejectsKeys:
		r.Outcome, r.Err = target.Failed, targettest.ErrInjected
	case op.Kind == target.Write:
		s.undoLog = append(s.undoLog, storedValue{key: op.Key, at: now, data: v.data})
		s.storeLocked(storedValue{key: op.Key, at: now, usedAt: now, ttl: op.TTL, uses: v.uses, data: op.Value})
	case op.Kind == target.Delete:
		s.storeLocked(storedValue{key: op.Key})
	case v.data == nil || (v.ttl > 0 && now > v.at+v.ttl):
		r.Outcome = target.NotFound
	default:
		r.Value = v.data
		v.usedAt, v.uses = now, v.uses+1
		s.values[op.Key] = v
	}
	s.evictLocked(op.Key % s.shards)
	return true
}

// drilledLane serves its queue every few milliseconds.
type drilledLane struct {
	server  *drilledServer
	queue   []target.Op // Timeout holds the deadline
	closing bool
	wg      sync.WaitGroup
}

func (s *drilledServer) NewLane(_ int, complete func(*target.Result)) (target.Lane, error) {
	l := &drilledLane{server: s}
	l.wg.Go(func() {
		for isOpen := true; isOpen; {
			time.Sleep(4 * ms)
			var results []target.Result
			s.mu.Lock()
			isOpen = !l.closing
			l.queue = slices.DeleteFunc(l.queue, func(op target.Op) bool {
				r := target.Result{Token: op.Token, Outcome: target.OK}
				if !isOpen || s.elapsed() > op.Timeout {
					r.Outcome, r.Err = target.InDoubt, targettest.ErrInjected
				} else if !s.serveLocked(&op, &r) {
					return false
				}
				results = append(results, r)
				return true
			})
			s.mu.Unlock()
			for i := range results {
				complete(&results[i])
			}
		}
	})
	return l, nil
}

func (l *drilledLane) Submit(op *target.Op) error {
	l.server.mu.Lock()
	defer l.server.mu.Unlock()
	deadline := l.server.elapsed() + op.Timeout
	l.queue = append(l.queue, target.Op{Kind: op.Kind, Key: op.Key, Token: op.Token, Value: bytes.Clone(op.Value), TTL: op.TTL, Timeout: deadline})
	return nil
}

func (l *drilledLane) Flush() {}

func (l *drilledLane) Close() error {
	l.server.mu.Lock()
	l.closing = true
	l.server.mu.Unlock()
	l.wg.Wait()
	return nil
}
