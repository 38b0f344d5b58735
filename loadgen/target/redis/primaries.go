package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/node/record"
)

// Primaries sends commands to the primaries that own their keys. It keeps its slot map until Reconnect and follows no
// redirect, because a scan is valid for only one topology. It is not safe for concurrent use.
type Primaries struct {
	Consoles []*Console      // one for each primary
	Slots    *stream.SlotMap // its Nodes are in the order of Consoles

	spec     *target.Spec
	servers  target.Target
	selected []int // the database of each console
}

// OpenPrimaries connects to a single server, to a cluster, or to the primary behind Sentinels. The context applies only
// to connecting.
func OpenPrimaries(ctx context.Context, s *target.Spec) (*Primaries, error) {
	if s.Dialect == dialectRESP3 { // it frames invalidations and scores differently
		return nil, errors.New("remove protocol=resp3 from the address: keys are copied over RESP2")
	}

	servers, err := discoverServers(ctx, s)
	if err != nil {
		return nil, err
	}

	p := &Primaries{spec: s, servers: servers, Slots: &stream.SlotMap{Nodes: s.Addrs}}
	if c, ok := servers.(*cluster); ok {
		p.Slots = c.Slots.Load()
	} else if len(s.Addrs) > 1 {
		p.Close()
		return nil, errors.New("these servers are no Redis Cluster, so the owner of a key is unknown: give one address")
	}

	if err := p.connectAll(ctx); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Reconnect replaces all connections, which an error leaves in an unknown state. It gets the current primaries from any
// known node, so the first address may be down. After an error, only Reconnect and Close may be called.
func (p *Primaries) Reconnect(ctx context.Context) error {
	p.closeConsoles()
	if c, ok := p.servers.(*cluster); ok {
		if p.spec.Sentinel == "" { // Sentinels are polled anyway
			c.fetchSlotsFromAny("")
		}
		p.Slots = c.Slots.Load()
	}
	return p.connectAll(ctx)
}

func (p *Primaries) connectAll(ctx context.Context) error {
	p.selected = slices.Repeat([]int{p.spec.DB}, len(p.Slots.Nodes))
	for _, addr := range p.Slots.Nodes {
		c, err := p.connect(ctx, addr)
		if err != nil {
			return err
		}
		p.Consoles = append(p.Consoles, c)
	}
	return nil
}

func (p *Primaries) connect(ctx context.Context, addr string) (*Console, error) {
	conn, err := p.servers.(stream.QueryableTarget).Connect(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", addr, err)
	}
	return NewConsole(conn), nil
}

func (p *Primaries) closeConsoles() {
	for _, c := range p.Consoles {
		c.Close()
	}
	p.Consoles = nil
}

// Close closes all connections.
func (p *Primaries) Close() {
	p.closeConsoles()
	p.servers.Close()
}

// Select selects a database on all primaries, and waits for their confirmation.
func (p *Primaries) Select(database int) error {
	return p.ForEach(func(i int, c *Console) error {
		if p.selected[i] == database {
			return nil
		}
		_, err := c.DoAll(SelectCommand(database))
		if err == nil {
			p.selected[i] = database
		}
		return err
	})
}

// SelectCommand returns the command that selects a database.
func SelectCommand(database int) []string { return []string{"SELECT", strconv.Itoa(database)} }

// A Request is a list of commands for one key.
type Request struct {
	Database int
	Key      string
	Commands [][]string
}

// Owner returns the index of the primary that owns a key. Any node rejects a slot without an owner.
func (p *Primaries) Owner(key string) int {
	return int(max(p.Slots.Owner[record.RedisSlot([]byte(key))], 0))
}

// Do sends one pipeline to each primary, all at once, and returns the replies to each request.
//
// The pipelines select the databases. If that fails, Do fails too, but the commands have run in another database. A
// write must therefore follow Select, or repeat SelectCommand inside its transaction.
func (p *Primaries) Do(requests []Request, limits ReplyLimits) ([][]Reply, error) {
	owned := make([][]int, len(p.Consoles)) // the indexes of each primary's requests
	for i, r := range requests {
		if len(r.Commands) > 0 {
			owner := p.Owner(r.Key)
			owned[owner] = append(owned[owner], i)
		}
	}

	replies := make([][]Reply, len(requests))
	return replies, p.ForEach(func(owner int, c *Console) error {
		var pipeline [][]string
		var starts []int // the position of each request in the pipeline
		for _, i := range owned[owner] {
			if database := requests[i].Database; database != p.selected[owner] {
				pipeline = append(pipeline, SelectCommand(database))
				p.selected[owner] = database
			}
			starts = append(starts, len(pipeline))
			pipeline = append(pipeline, requests[i].Commands...)
		}

		all, err := c.sendCommands(pipeline, limits)
		end := 0
		for n := 0; n < len(starts) && err == nil; n++ {
			i := owned[owner][n]
			err = FirstError(all[end:starts[n]]) // the reply to SELECT
			end = starts[n] + len(requests[i].Commands)
			replies[i] = all[starts[n]:end]
		}
		return err
	})
}

// ForEach calls f concurrently for all Consoles, and returns the first error.
func (p *Primaries) ForEach(f func(i int, c *Console) error) error {
	errs := make([]error, len(p.Consoles))
	var wg sync.WaitGroup
	for i, c := range p.Consoles {
		wg.Go(func() { errs[i] = f(i, c) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// CheckTopology returns an error if a slot is moving, or has another primary than in Slots.
func (p *Primaries) CheckTopology() error {
	c, ok := p.servers.(*cluster)
	if !ok {
		return nil
	}
	if c.Spec.Sentinel != "" {
		return p.checkOwners(c.Slots.Load())
	}

	return p.ForEach(func(_ int, c *Console) error {
		replies, err := c.DoAll([]string{"CLUSTER", "NODES"}, []string{"CLUSTER", "SLOTS"})
		if err != nil {
			return err
		}
		if hasMigratingSlot(replies[0].Text) {
			return fmt.Errorf("%s is migrating a slot", c.Addr)
		}

		now, err := parseSlots(respReply{elements: replies[1].elements}, c.Addr)
		if err != nil {
			return err
		}
		return p.checkOwners(now)
	})
}

// hasMigratingSlot reports whether a reply to CLUSTER NODES has an entry [SLOT->-NODE].
func hasMigratingSlot(nodes string) bool { return strings.Contains(nodes, "->-") }

func (p *Primaries) checkOwners(now *stream.SlotMap) error {
	// Nodes may know each other by different addresses, so IDs take precedence. Sentinels report none.
	samePrimaries := slices.Equal(now.IDs, p.Slots.IDs) && (now.IDs != nil || slices.Equal(now.Nodes, p.Slots.Nodes))
	if !samePrimaries || now.Owner != p.Slots.Owner {
		return errors.New("keys have moved to another primary")
	}
	return nil
}
