package target

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// probeTimeout is how long each of several servers may take to respond at first, so that a seed
// that is down does not use up the caller's deadline.
const probeTimeout = 5 * time.Second

// at returns the configuration of the one server at addr.
func (cfg StreamConfig) at(addr string) StreamConfig {
	cfg.Addrs = []string{addr}
	return cfg
}

// eachAddr calls f concurrently with the index of each address, and returns the errors by index.
func eachAddr(ctx context.Context, addrs []string, f func(ctx context.Context, i int) error) []error {
	if len(addrs) > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, probeTimeout)
		defer cancel()
	}
	errs := make([]error, len(addrs))
	var wg sync.WaitGroup
	for i := range addrs {
		wg.Go(func() { errs[i] = f(ctx, i) })
	}
	wg.Wait()
	return errs
}

// shardOver returns the target for independent servers, given the error of connecting to each.
// Several servers get equal ranges of hash slots, in the sorted order of their addresses, so that
// every command finds a key on the same server however the list is ordered.
func shardOver(cfg StreamConfig, servers []*Stream, errs []error) (Target, error) {
	if len(servers) == 1 {
		return servers[0], errs[0]
	}
	shards := map[string]*Stream{}
	for i, addr := range cfg.Addrs {
		if errs[i] != nil {
			return nil, fmt.Errorf("%s: %w", addr, errs[i])
		}
		shards[addr] = servers[i]
	}
	m := &slotMap{nodes: slices.Sorted(maps.Keys(shards))}
	for slot := range m.owner {
		m.owner[slot] = int16(slot * len(m.nodes) / redisSlots)
	}
	c := newRedisCluster(cfg, m)
	c.shards = shards
	return c, nil
}
