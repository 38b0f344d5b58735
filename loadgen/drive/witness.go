package drive

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/node/timer"
)

const (
	// WitnessValue is the value of every witness. Their keys are random, so no other write can have stored it there.
	WitnessValue = "headroom-witness"
	// maxWitnesses bounds the witnesses of a Run, to about 3 MB on a Redis server. Longer runs get a longer interval.
	maxWitnesses = 20_000
	// maxWitnessCandidates bounds the search for keys on a shard that owns only a small part of the key space.
	maxWitnessCandidates = 50 * maxWitnesses
	// witnessLead is how long before the measured phase the witnesses begin, if the warm-up is that long.
	witnessLead = time.Second
	// witnessLifetime is how long after the Run the witnesses of a killed generator expire.
	witnessLifetime = time.Hour
	// witnessTick is the shortest interval between witnesses, and primaryPollInterval that between two lists of primaries.
	witnessTick, primaryPollInterval = 10 * time.Millisecond, 50 * time.Millisecond
	// maxWitnessEvents bounds each list in result.Witnesses.
	maxWitnessEvents = 1000
)

// witnessStream writes the witnesses of one Run; see result.Witnesses. It also watches the target's primaries and the
// generator's pauses. Without the audit it reads the keys instead, which still shows the outages of every shard.
//
// A cache may evict a witness before the end of the run, which looks like a loss. Each witness is therefore read as soon
// as the next one of its shard has been acknowledged. A failover loses the newest writes, and the next acknowledgment
// after it comes from the new primary, so this early read finds such a loss before an eviction can hide it.
//
// The witnesses of a killed generator expire an hour after the run, unless the server rejects a TTL. On a shard that the
// workload does not use, a recovery passes only if it is two intervals within the failover limit.
type witnessStream struct {
	clock    pace.Clock
	target   target.Target
	deadline time.Duration
	length   time.Duration // the time over which the witnesses of each shard are spread
	shards   []witnessShard
	lane     target.Lane
	// onlyReads is set without the audit. A witness then counts as acknowledged if its read is served.
	onlyReads bool

	mu          sync.Mutex // guards all below, and the contents of shards; not held while the lane is called
	ttl         time.Duration
	measureFrom time.Duration
	awake       instant  // the last time at which the generator was seen to run
	earlyReads  []uint64 // the tokens of the reads to send
	inFlight    int
	lastErr     error
	report      result.Witnesses
}

type witnessShard struct {
	firstPrimary string
	witnesses    []witness // in the order of sending
	next         int       // the index of the first witness that is neither sent nor skipped
	lastAcked    int       // the index of the witness that was acknowledged last, or -1
}

type witness struct {
	key         uint64
	sent, ended instant
	outcome     target.Outcome // zero if the witness was skipped
	// missedAt is when its early read did not find it. It is zero if that read did, and in the future until then.
	missedAt           time.Duration
	vanishedInFailover bool // see markFailoverLosses
}

// instant is a time on the driver's clock, with the total length of the generator's pauses before it.
type instant struct{ at, paused time.Duration }

// runningSince returns the time since an earlier instant in which the generator was running.
func (i instant) runningSince(from instant) time.Duration {
	return i.at - from.at - (i.paused - from.paused)
}

// A token holds the index of a shard in bits 32 and above, the index of a witness below, and this bit for a read.
const earlyReadBit = 1 << 31

// PlanWitnesses makes the next Run write a witness to each shard at the given interval, or at a longer one if they would
// be too many. It returns their number. With Config.NoAudit, they are only read. CheckWitnesses must follow the Run.
func (d *Driver) PlanWitnesses(interval time.Duration) (n int, err error) {
	w := &witnessStream{clock: d.clock, target: d.cfg.Target, deadline: d.cfg.Deadline, onlyReads: d.cfg.NoAudit}
	w.length = min(d.cfg.Warmup, witnessLead) + d.cfg.Duration
	w.ttl = w.length + witnessLifetime
	w.chooseKeys(int(w.length / max(interval, witnessTick)))

	// A shard that hangs must not keep the others' witnesses from being sent. Its writes and reads wait for their deadline,
	// and the limit is twice their number, because timeouts may be late.
	inFlight := 1
	for _, s := range w.shards {
		n += len(s.witnesses)
		inFlight += 4 * min(int(w.deadline/w.intervalOf(&s))+1, len(s.witnesses))
	}
	if w.lane, err = w.target.NewLane(inFlight, w.complete); err == nil {
		d.witnesses = w
	}
	return n, err
}

// chooseKeys finds up to perShard keys for each shard. A target that does not reveal its shards counts as one.
func (w *witnessStream) chooseKeys(perShard int) {
	numShards, primaryOf := 1, func(uint64) string { return "" }
	if t, ok := w.target.(target.Sharded); ok {
		numShards, primaryOf = max(len(t.Primaries()), 1), t.PrimaryOf
	}
	perShard = max(min(perShard, maxWitnesses/numShards), 1)

	// A random range keeps the witnesses apart from those of other runs, earlier or concurrent.
	first := target.FirstWitnessKey + rand.Uint64N(1<<50)
	indexes := map[string]int{}
	for key, missing := first, numShards*perShard; missing > 0 && key < first+maxWitnessCandidates; key++ {
		primary := primaryOf(key)
		if _, ok := indexes[primary]; !ok {
			indexes[primary] = len(w.shards)
			w.shards = append(w.shards, witnessShard{firstPrimary: primary, lastAcked: -1})
		}
		if s := &w.shards[indexes[primary]]; len(s.witnesses) < perShard {
			s.witnesses = append(s.witnesses, witness{key: key})
			missing--
		}
	}
}

// start runs the stream until the returned function is called. That function waits for the operations in flight. A nil
// stream does nothing.
func (w *witnessStream) start(window runWindow) (stop func()) {
	if w == nil {
		return func() {}
	}
	w.measureFrom, w.awake = window.measureFrom, instant{at: window.start}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer w.lane.Close()
		var primaries []string
		for tick := 0; ctx.Err() == nil; tick++ {
			if t, ok := w.target.(target.Sharded); ok && tick%int(primaryPollInterval/witnessTick) == 0 {
				primaries = w.recordReplacements(primaries, t.Primaries())
			}
			w.send(w.takeDueOps(window.end - w.length))
			timer.Sleep(ctx, witnessTick-(w.clock.Now()-window.start)%witnessTick)
		}
		for end := w.clock.Now() + w.deadline; w.isWaiting() && w.clock.Now() < end; {
			time.Sleep(witnessTick)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (w *witnessStream) isWaiting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nowLocked()
	return w.inFlight > 0
}

// nowLocked returns the time, and records the pause that has just ended, if any. It is called at every tick.
func (w *witnessStream) nowLocked() instant {
	now := w.clock.Now()
	pause := max(now-w.awake.at-2*witnessTick, 0) // a timer may be a tick late
	if pause >= result.StallThreshold && len(w.report.Pauses) < maxWitnessEvents {
		w.report.Pauses = append(w.report.Pauses, result.Pause{FromSec: w.seconds(w.awake.at), ToSec: w.seconds(now)})
	}
	w.awake = instant{now, w.awake.paused + pause}
	return w.awake
}

// seconds converts a time of the driver's clock to that of the run folder.
func (w *witnessStream) seconds(at time.Duration) float64 { return toSeconds(at - w.measureFrom) }

func toSeconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e6 }

// recordReplacements records the primaries that have left the list, and returns the list for the next call.
func (w *witnessStream) recordReplacements(before, now []string) []string {
	if len(now) == 0 { // the client has lost touch with the cluster
		return before
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range before {
		if !slices.Contains(now, name) && len(w.report.Replacements) < maxWitnessEvents {
			r := result.Replacement{AtSec: w.seconds(w.nowLocked().at), Primary: name}
			w.report.Replacements = append(w.report.Replacements, r)
		}
	}
	return now
}

// takeDueOps returns the early reads, and the witness of each shard that is due in a stream that began at from.
func (w *witnessStream) takeDueOps(from time.Duration) (ops []target.Op) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.nowLocked()
	for _, token := range w.earlyReads {
		_, x := w.findLocked(token)
		ops = append(ops, target.Op{Kind: target.Read, Key: x.key, Token: token | earlyReadBit})
	}
	w.earlyReads = nil

	for i := range w.shards {
		// The witnesses that were due during a pause are skipped, because they would all be written at once.
		s := &w.shards[i]
		due := int((now.at - from) / w.intervalOf(s))
		if now.at >= from && s.next <= due && due < len(s.witnesses) {
			s.next = due + 1
			x := &s.witnesses[due]
			x.sent, x.ended, x.outcome, x.missedAt = now, now, target.InDoubt, now.at+w.length+witnessLifetime
			op := target.Op{Kind: target.Read, Key: x.key, Token: uint64(i)<<32 | uint64(due)}
			if !w.onlyReads {
				op.Kind, op.Value, op.TTL = target.Write, []byte(WitnessValue), w.ttl
			}
			ops = append(ops, op)
		}
	}
	w.inFlight += len(ops)
	return ops
}

func (w *witnessStream) intervalOf(s *witnessShard) time.Duration {
	return max(w.length/time.Duration(len(s.witnesses)), witnessTick)
}

func (w *witnessStream) findLocked(token uint64) (*witnessShard, *witness) {
	s := &w.shards[token>>32]
	return s, &s.witnesses[token%earlyReadBit]
}

func (w *witnessStream) send(ops []target.Op) {
	for _, op := range ops {
		op.Timeout = w.deadline
		if err := w.lane.Submit(&op); err != nil {
			w.complete(&target.Result{Token: op.Token, Outcome: target.Failed, Err: err})
		}
	}
	w.lane.Flush()
}

// complete is the lane's callback.
func (w *witnessStream) complete(r *target.Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight--
	s, x := w.findLocked(r.Token)
	if r.Token&earlyReadBit != 0 {
		switch {
		case holdsWitness(r):
			x.missedAt = 0
		case isServed(r):
			x.missedAt = w.clock.Now()
		case !target.IsPermanent(r.Err) && len(w.earlyReads) < 2*len(w.shards):
			w.earlyReads = append(w.earlyReads, r.Token)
		}
		return
	}

	x.ended, x.outcome = w.nowLocked(), r.Outcome
	w.lastErr = cmp.Or(r.Err, w.lastErr)
	switch {
	case w.onlyReads && isServed(r):
		x.outcome, s.lastAcked = target.OK, int(r.Token%earlyReadBit)
	case r.Outcome == target.OK:
		if s.lastAcked >= 0 {
			w.earlyReads = append(w.earlyReads, r.Token>>32<<32|uint64(s.lastAcked))
		}
		s.lastAcked = int(r.Token % earlyReadBit)
	case s.lastAcked < 0 && target.IsPermanent(r.Err): // Aerospike rejects a TTL unless the namespace expires records
		w.ttl = target.NoExpiry
	}
}

func holdsWitness(r *target.Result) bool {
	return r.Outcome == target.OK && string(r.Value) == WitnessValue
}
