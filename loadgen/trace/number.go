package trace

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"

	"headroom/workloads"
)

const (
	// preloadedBit marks the number of a key to preload, until the final numbers are known.
	preloadedBit = 1 << 31
	// maxUnexplained is how much the server's read count may differ from the trace's, as a fraction of the
	// latter. Beyond it, the server's hit ratio is not attributed to the trace.
	maxUnexplained = 0.02
)

// partition holds the keys of one hash partition in memory.
type partition struct {
	spool *spool
	end   int64 // offset in spool at which the accesses end and the requests begin
	index map[uint64]int32
	keys  []keyState
}

// each calls visit for each access, and stops at its first error.
func (p *partition) each(ctx context.Context, visit func(*access) error) error {
	in := p.spool.reader(0, p.end)
	var a access
	for {
		b, err := nextRecord(in)
		if err == io.EOF {
			return context.Cause(ctx)
		} else if err != nil {
			return err
		}
		a.decode(b)
		if err := visit(&a); err != nil {
			return err
		}
	}
}

// learn reads the accesses in s and returns a partition with the inferred state of their keys.
func (x *indexer) learn(ctx context.Context, s *spool) (*partition, error) {
	p, fields := &partition{spool: s, end: s.size, index: map[uint64]int32{}}, 0
	if err := s.flush(); err != nil {
		return nil, err
	}
	return p, p.each(ctx, func(a *access) error {
		i, ok := p.index[a.hash]
		if !ok {
			i, p.keys = int32(len(p.keys)), append(p.keys, keyState{})
			p.index[a.hash] = i
		}
		k := &p.keys[i]
		fields -= k.fields()
		k.learn(a)
		if fields += k.fields(); len(p.keys)+fields > MaxKeys/partitions {
			return fmt.Errorf("%s has more than %d distinct keys and fields; replay a part of it", x.Info.File, MaxKeys)
		}
		return nil
	})
}

func (k *keyState) fields() int {
	if k.hash == nil {
		return 0
	}
	return len(k.hash.fields)
}

// simulate calls emit with the request for each access. Every key must have been through keyState.settle.
func (p *partition) simulate(ctx context.Context, s *simulator, emit func(*Request)) error {
	var r Request
	return p.each(ctx, func(a *access) error {
		if !a.op.isLookup() {
			s.apply(&p.keys[p.index[a.hash]], a, &r)
			emit(&r)
		}
		return nil
	})
}

func (x *indexer) sizeRules() sizeRules {
	s := sizeRules{
		value: cmp.Or(x.valueSize.mean(), defaultSize),
		field: cmp.Or(x.fieldSize.mean(), defaultSize),
		limit: workloads.MaxValueSize,
	}
	if x.hashes {
		s.limit -= workloads.MaxFields * workloads.FieldOverhead
	}
	return s
}

// calibrate returns a guesser that makes the trace miss as often as the server did. To count the misses that
// do not depend on a guess, it simulates the trace with all guessed keys present.
func (x *indexer) calibrate(ctx context.Context) (guesser, error) {
	if !x.server.counted {
		return guesser{missing: [2]float64{1, 0}}, nil
	}
	g, sizes := guesser{counted: true}, x.sizeRules()
	s := simulator{limit: sizes.limit}
	for _, spool := range x.parts {
		if spool == nil {
			continue
		}
		p, err := x.learn(ctx, spool)
		if err != nil {
			return g, err
		}
		for i := range p.keys {
			p.keys[i].settle(g.exists(&p.keys[i]), sizes)
		}
		if err := p.simulate(ctx, &s, func(*Request) {}); err != nil {
			return g, err
		}
	}
	// The server's counts include the reads of skipped commands. The server counts a hit if the key exists,
	// even if the field does not.
	all := x.server.hits + x.server.misses
	others := max(0, all-x.reads)
	if tolerated := int64(maxUnexplained * float64(x.reads)); all > 0 && max(all-x.reads, x.reads-all) <= tolerated {
		x.Info.HitRatio = new(float64(max(0, x.server.hits-s.fieldMisses)) / float64(all))
	}
	return g.calibrated(x.server.misses-others-s.misses, x.server.misses-s.misses), nil
}

// number assigns numbers to the keys of each partition, and returns a reader of each partition's requests.
func (x *indexer) number(ctx context.Context) (requests *[partitions]*bufio.Reader, err error) {
	g, err := x.calibrate(ctx)
	if err != nil {
		return nil, err
	}
	requests = new([partitions]*bufio.Reader)
	sizes := x.sizeRules()
	s := simulator{limit: sizes.limit, unconditional: x.opts.skips(opTouch), deviations: x.Info.Deviations}
	for i, spool := range x.parts {
		if spool == nil {
			continue
		}
		p, err := x.learn(ctx, spool)
		if err != nil {
			return nil, err
		}
		for i := range p.keys {
			x.assign(&p.keys[i], &g, &s)
		}
		err = p.simulate(ctx, &s, func(r *Request) {
			x.ops[r.Op]++
			spool.writeRecord(r.append(spool.scratch()))
		})
		if err = cmp.Or(err, spool.flush()); err != nil {
			return nil, err
		}
		requests[i] = spool.reader(p.end, spool.size)
	}
	s.deviations.GuessedReads = g.reads[0] + g.reads[1]
	x.Info.Deviations, x.Info.Truncated = s.deviations, x.Info.Truncated+s.truncated
	return requests, cmp.Or(x.preloads.flush(), x.preloadEnds.flush())
}

// assign numbers a key and decides whether to preload it.
func (x *indexer) assign(k *keyState, g *guesser, s *simulator) {
	if k.requests == 0 {
		return
	}
	if k.settle(g.exists(k), x.sizeRules()) {
		x.Info.AssumedSizes++
	}
	x.Info.Keys++
	x.keys.add(k)
	s.deviations.RetypedKeys += bit(k.reset)
	if !k.expiryKnown && !k.retimed && (k.live || k.start == unknown && k.refilled) {
		s.deviations.UnknownTTLs++
	}
	if !k.live {
		if k.guessed() {
			s.deviations.GuessedMisses += k.earlyReads
		}
		k.number = x.others
		x.others++
		return
	}
	k.number = uint32(x.Info.Preloaded) | preloadedBit
	x.Info.Preloaded++
	x.Info.Expiring += bit(k.expiry > 0)
	r := k.preload()
	x.preloads.write(r.append(x.preloads.scratch()))
	x.preloadEnds.write(le.AppendUint64(x.preloadEnds.scratch(), uint64(x.preloads.size)))
}
