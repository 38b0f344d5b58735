package sim

import (
	"slices"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// scanPatience is how long a scan goes on trying for a partition. Package
// client waits for ever, or as long as its caller says.
const scanPatience = 5 * opTimeout

// partitionScan is a scan of one partition, by the pages of package route. It counts as
// a get of each key of the partition: one that lives from beginning to end is visited,
// and one that is not visited was absent at some moment.
type partitionScan struct {
	c       *Client
	space   int
	pid     int
	slot    int
	page    int // records of one
	begin   cluster.Instant
	pages   route.Pages
	keys    []*key // of the partition
	visited map[*key]bool
	damaged []*key // that no copy can give
	pauses  uint8
	done    func()
}

// Scan reads all keys of a partition, page records at a time.
func (c *Client) Scan(space, slot, page int, done func()) *partitionScan {
	c.running++
	s := &partitionScan{c: c, space: space, pid: c.d.pids[slot], slot: slot, page: page, begin: c.d.W.now, visited: map[*key]bool{}, done: done}
	for _, k := range c.d.keys {
		if k.space == space && k.slot == slot {
			s.keys = append(s.keys, k)
		}
	}
	s.ask()
	return s
}

func (s *partitionScan) ask() {
	w := s.c.d.W
	if w.now.Sub(s.begin) > scanPatience { // what it has visited, it has seen; of the rest nothing is known
		s.end()
		return
	}
	m := s.c.masterOf(s.space, s.pid)
	q := wire.Scan{Namespace: uint8(s.space), Partition: uint16(s.pid), Cursor: s.pages.Cursor(m), Max: uint16(s.page)}
	if m == 0 || !s.c.submitTo(s.c.nodes[m], wire.KindScan, q.Append(nil), w.now.Add(opTimeout), s.answered) {
		s.again()
	}
}

func (s *partitionScan) again() {
	s.c.d.W.After(route.Backoff(s.pauses), s.ask)
	s.pauses++
}

// answered takes in one page; nil: none came.
func (s *partitionScan) answered(r *wire.Reply) {
	p := wire.ScanReply{Status: wire.StatusTimeout, Judged: true}
	if r != nil && !r.Status.Retryable() {
		if err := p.Parse(r.Bins); err != nil {
			s.c.d.W.fail("a scan's reply does not parse: %v", err)
			return
		}
	}
	if counts, _ := s.pages.Answered(p.Status, p.Next); !counts {
		s.again()
		return
	}
	for i := range p.Items {
		s.visit(&p.Items[i])
	}
	if s.pauses = 0; !p.Done {
		s.ask()
		return
	}
	for _, k := range s.keys {
		if !s.visited[k] {
			s.saw(k, wire.StatusNotFound, &wire.Reply{})
		}
	}
	s.c.d.Stats.Scans++
	s.end()
}

func (s *partitionScan) visit(it *wire.ScanItem) {
	i := slices.IndexFunc(s.keys, func(k *key) bool { return k.digest == it.Digest })
	if i < 0 {
		s.c.d.W.fail("a scan of partition %d finds a record that nobody wrote: %x", s.pid, it.Digest)
		return
	}
	k := s.keys[i]
	s.visited[k] = true
	if it.Unreadable {
		s.damaged = append(s.damaged, k)
		if !s.c.d.cfg.Breaks {
			s.c.d.W.fail("a scan is told that key %d is damaged", k.index)
		}
		return
	}
	s.saw(k, wire.StatusOK, &wire.Reply{Generation: it.Generation, Expiry: it.Expiry, Bins: record.Body(it.Body).RawBins()})
}

// saw notes what the scan found of a key, as a get that began with it.
func (s *partitionScan) saw(k *key, st wire.Status, r *wire.Reply) {
	a := s.c.d.newAct(k, verbGet)
	a.start = s.begin
	s.c.d.acted(a, st, r)
}

func (s *partitionScan) end() {
	s.c.running--
	s.done()
}
