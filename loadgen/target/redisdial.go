package target

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/address"
)

// redirectProbes is how many keys are read to detect a cluster that denies CLUSTER SLOTS. One
// of two nodes owns all of them with a probability of 2^-16.
const redirectProbes = 16

// DialRedis connects to Redis or Valkey (RESP 2). The addresses may be those of Sentinels, seed
// nodes of one cluster, or independent servers or proxies, over which the keys are sharded.
//
// Records are strings. A batch is one MGET or MSET, or SETs in one write if records expire.
// Operate is an INCR of a key beside the record.
func DialRedis(ctx context.Context, cfg StreamConfig) (Target, error) {
	cfg.Connections = max(cfg.Connections, 1)
	if cfg.Sentinel != "" {
		return dialSentinel(ctx, cfg)
	}
	servers, maps := make([]*Stream, len(cfg.Addrs)), make([]*slotMap, len(cfg.Addrs))
	errs := eachAddr(ctx, cfg.Addrs, func(ctx context.Context, i int) (err error) {
		servers[i] = newRedisStream(cfg.at(cfg.Addrs[i]), false)
		maps[i], err = servers[i].identifyRedis(ctx)
		return err
	})
	first := slices.IndexFunc(maps, func(m *slotMap) bool { return m != nil })
	if first < 0 {
		return shardOver(cfg, servers, errs)
	}
	for i, m := range maps {
		if errs[i] == nil && (m == nil || !m.sameCluster(maps[first])) { // a seed may be down
			return nil, fmt.Errorf("%s does not belong to the cluster of %s: give nodes of one cluster, or only independent servers", cfg.Addrs[i], cfg.Addrs[first])
		}
	}
	c := newRedisCluster(cfg, maps[first])
	c.source = cfg.Addrs[first]
	if err := c.checkPrimaries(ctx); err != nil {
		return nil, err
	}
	c.wg.Go(c.watchStalls)
	return c, nil
}

// newRedisStream returns one server. See redis.singly for singly.
func newRedisStream(cfg StreamConfig, singly bool) *Stream {
	return &Stream{cfg: cfg, refuse: refuseRedis, codec: func() codec { return &redis{cfg: cfg, singly: singly} }, evicted: redisEvicted}
}

// identifyRedis logs in and returns the server's slot map, which is nil outside a cluster. It
// sets s.proxy.
func (s *Stream) identifyRedis(ctx context.Context) (m *slotMap, err error) {
	err = s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.codec().hello(rw); err != nil {
			return err
		}
		reply, err := redisAsk(rw, "CLUSTER", "SLOTS")
		switch {
		case hungUp(err): // twemproxy closes the connection at a command that it does not support
			s.proxy = true
			return nil
		case err != nil:
			return err
		case reply.err == nil:
			m, err = parseSlots(reply, s.cfg.Addrs[0])
			return err
		case isRefusal(reply.err) && redirects(rw, s.cfg.KeySpace):
			return &Refusal{fmt.Sprintf("this is a node of a cluster, and clients need CLUSTER SLOTS (ACL rule +cluster|slots) to find the others: %v", reply.err)}
		}
		return nil
	})
	return m, err
}

// redirects reports whether the server sends the client to another node for any of a few keys.
func redirects(rw *bufio.ReadWriter, names KeySpace) bool {
	for key := range uint64(redirectProbes) {
		r, err := redisAsk(rw, "GET", string(names.appendName(nil, key, Read)))
		if err != nil || r.err != nil {
			_, moved := errors.AsType[*redirect](r.err)
			return moved
		}
	}
	return false
}

// checkPrimaries logs in at every primary, so that a wrong certificate, password or announced
// address is reported before the load starts.
func (c *redisCluster) checkPrimaries(ctx context.Context) error {
	nodes := c.slots.Load().nodes
	for i, err := range eachAddr(ctx, nodes, func(ctx context.Context, i int) error {
		s := c.node(nodes[i])
		return s.ask(ctx, s.codec().hello)
	}) {
		if err != nil {
			return fmt.Errorf("the cluster's primary %s: %w", nodes[i], err)
		}
	}
	return nil
}

// hello logs in, selects the database and checks that the server responds.
func (c *redis) hello(rw *bufio.ReadWriter) error {
	if err := redisLogin(rw, &c.cfg); err != nil {
		return err
	}
	if c.cfg.DB != 0 {
		if err := redisExpect(rw, "OK", "SELECT", strconv.Itoa(c.cfg.DB)); err == errHungUp {
			return &Refusal{"the server closed the connection at SELECT: a proxy has no numbered databases, and a TLS port needs --target-tls"}
		} else if err != nil {
			return fmt.Errorf("database %d: %w", c.cfg.DB, err)
		}
	}
	if err := redisExpect(rw, "PONG", "PING"); errorClass(err) != classNoPerm { // a restricted user does not need PING
		return err
	}
	return nil
}

// redisLogin authenticates, if cfg has a user or a password.
func redisLogin(rw *bufio.ReadWriter, cfg *StreamConfig) error {
	if cfg.User == "" || !cfg.Password.Empty() {
		return redisAuth(rw, cfg.User, cfg.Password)
	}
	// redis-cli reads redis://WORD@host as a password. WORD may also be a user without one.
	err := redisAuth(rw, "", address.NewSecret(cfg.User))
	if isRefusal(err) && redisAuth(rw, cfg.User, cfg.Password) == nil {
		return nil
	}
	return err
}

// redisAuth sends AUTH, unless both user and password are empty.
func redisAuth(rw *bufio.ReadWriter, user string, password address.Secret) error {
	var err error
	switch {
	case user != "":
		err = redisExpect(rw, "OK", "AUTH", user, password.Reveal())
	case !password.Empty():
		err = redisExpect(rw, "OK", "AUTH", password.Reveal())
	}
	if e, ok := errors.AsType[*redisReplyError](err); ok { // every error response to AUTH is permanent
		text := e.text
		if e.class == classErr && !password.Empty() { // a proxy may quote the request
			text = strings.ReplaceAll(text, password.Reveal(), address.Hidden)
		}
		return &redisReplyError{class: e.class, text: text, permanent: true}
	}
	return err
}

// redisExpect sends a command whose reply must be the given status.
func redisExpect(rw *bufio.ReadWriter, status string, words ...string) error {
	r, err := redisAsk(rw, words...)
	if hungUp(err) {
		return errHungUp
	}
	if err = cmp.Or(err, r.err); err == nil && r.text != status {
		return fmt.Errorf("not a Redis server: it responds with %.40q to %s", r.text, words[0])
	}
	return err
}
