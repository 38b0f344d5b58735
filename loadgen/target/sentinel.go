package target

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	// sentinelEvery is the interval at which each Sentinel is polled. A Sentinel names the new
	// primary before it publishes +switch-master, so polling follows a failover sooner than a
	// subscription does.
	sentinelEvery = 20 * time.Millisecond
	// maxSentinels bounds the Sentinels that are polled; deployments have three or five.
	maxSentinels = 16
)

// dialSentinel connects to the primary that a Sentinel names, and follows its failovers. To the
// client, it is a cluster in which one node has all slots.
func dialSentinel(ctx context.Context, cfg StreamConfig) (Target, error) {
	c := newRedisCluster(cfg, &slotMap{})
	primaries, peers := make([]string, len(cfg.Addrs)), make([][]string, len(cfg.Addrs))
	errs := eachAddr(ctx, cfg.Addrs, func(ctx context.Context, i int) error {
		err := c.node(cfg.Addrs[i]).ask(ctx, func(rw *bufio.ReadWriter) (err error) {
			if primaries[i], err = c.askSentinel(rw); err == nil {
				peers[i] = c.otherSentinels(rw)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("the Sentinel %s: %w", cfg.Addrs[i], err)
		}
		return c.confirmPrimary(ctx, primaries[i])
	})
	at := slices.Index(errs, nil)
	if at < 0 {
		return nil, errs[max(0, slices.IndexFunc(errs, isRefusal))]
	}
	c.slots.Store(&slotMap{nodes: primaries[at : at+1]})
	for _, addr := range slices.Concat(cfg.Addrs[at:at+1], cfg.Addrs, peers[at]) {
		if len(c.sentinels) < maxSentinels && !slices.Contains(c.sentinels, addr) {
			c.sentinels = append(c.sentinels, addr)
			c.wg.Go(func() { c.followSentinel(addr, primaries[at]) })
		}
	}
	return c, nil
}

// askSentinel logs in on a new connection and returns the address of the primary. A Sentinel
// without credentials of its own gets those of the primary only if it asks for some.
func (c *redisCluster) askSentinel(rw *bufio.ReadWriter) (string, error) {
	own := c.cfg.SentinelLogin
	err := redisAuth(rw, own.User, own.Password)
	if err != nil {
		return "", err
	}
	primary, err := c.namedPrimary(rw)
	if class := errorClass(err); own != (Login{}) || class != classNoAuth && class != classNoPerm {
		return primary, err
	}
	if err = redisLogin(rw, &c.cfg); err == nil {
		primary, err = c.namedPrimary(rw)
	}
	if isRefusal(err) {
		err = fmt.Errorf("%w; give the Sentinel's own password with --target-sentinel-password-file", err)
	}
	return primary, err
}

// namedPrimary returns the address that a Sentinel gives for the primary.
func (c *redisCluster) namedPrimary(rw *bufio.ReadWriter) (string, error) {
	r, err := redisAsk(rw, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", c.cfg.Sentinel)
	if hungUp(err) {
		return "", errHungUp
	}
	if err = cmp.Or(err, r.err); err != nil {
		return "", err
	}
	if len(r.list) != 2 {
		return "", &Refusal{fmt.Sprintf("it monitors no primary named %q", c.cfg.Sentinel)}
	}
	return net.JoinHostPort(r.list[0].text, r.list[1].text), nil
}

// otherSentinels returns the addresses of a Sentinel's peers, or none if it denies the request.
func (c *redisCluster) otherSentinels(rw *bufio.ReadWriter) (addrs []string) {
	r, _ := redisAsk(rw, "SENTINEL", "SENTINELS", c.cfg.Sentinel)
	for _, peer := range r.list {
		addrs = append(addrs, net.JoinHostPort(peer.field("ip"), peer.field("port")))
	}
	return addrs
}

// confirmPrimary logs in at addr and checks that it is not a replica, as it is when a Sentinel's
// information is out of date. A server that denies ROLE is believed.
func (c *redisCluster) confirmPrimary(ctx context.Context, addr string) error {
	s := c.node(addr)
	err := s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.codec().hello(rw); err != nil {
			return err
		}
		r, err := redisAsk(rw, "ROLE")
		if err == nil && len(r.list) > 0 && r.list[0].text != "master" {
			err = fmt.Errorf("its role is %.20q", r.list[0].text)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the primary %s, as named by the Sentinel: %w", addr, err)
	}
	return nil
}

// followSentinel polls one Sentinel until the target is closed. It switches only when that
// Sentinel's response changes from known, so a Sentinel that lags cannot undo a switch.
func (c *redisCluster) followSentinel(addr, known string) {
	for open := true; open; open = c.pause(redialMax) {
		known = c.pollSentinel(addr, known)
	}
}

// pollSentinel polls over one connection until an error occurs. It returns the last primary that
// the Sentinel named and that confirmed its role.
func (c *redisCluster) pollSentinel(addr, known string) string {
	dial, cancel := context.WithTimeout(c.life, openTimeout)
	defer cancel()
	conn, err := c.node(addr).dial(dial)
	if err != nil {
		return known
	}
	defer conn.Close()
	defer context.AfterFunc(c.life, func() { conn.Close() })()
	rw := bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	for ask := c.askSentinel; ; ask = c.namedPrimary {
		_ = conn.SetDeadline(time.Now().Add(openTimeout)) // an error shows at the request
		primary, err := ask(rw)
		if err != nil || primary != known && c.switchTo(primary) != nil {
			return known
		}
		if known = primary; !c.pause(sentinelEvery) {
			return known
		}
	}
}

// switchTo makes addr the primary and resends the requests that wait for the previous one.
func (c *redisCluster) switchTo(addr string) error {
	ctx, cancel := context.WithTimeout(c.life, openTimeout)
	defer cancel()
	if err := c.confirmPrimary(ctx, addr); err != nil {
		return err
	}
	c.slots.Store(&slotMap{nodes: []string{addr}})
	c.recall()
	return nil
}

// holds reports whether err says that the primary behind Sentinels has become a replica. The
// request was not executed, and waits until a Sentinel names the new primary.
func (c *redisCluster) holds(err error) bool {
	return err != nil && c.cfg.Sentinel != "" && errorClass(err) == classReadOnly
}

// heldTrip is a request that a former primary has rejected with err.
type heldTrip struct {
	*trip
	err error
}

// releaseHeld resends the held requests if the primary has changed, and fails those that are
// overdue or whose lane is closed. It reports whether any remain.
func (l *clusterLane) releaseHeld() (waiting bool) {
	var failed []Result
	l.mu.Lock()
	primary, held := l.c.slots.Load().node(0), len(l.held)
	l.held = slices.DeleteFunc(l.held, func(h heldTrip) bool {
		alive := !l.closed && time.Now().Before(h.until)
		if alive && h.addr == primary {
			return false
		}
		if !alive || l.sendLocked(h.trip, primary, false) != nil {
			h.hops = hopsMax // ended must not hold it again
			failed = append(failed, Result{Token: h.op.Token, Outcome: Failed, Err: h.err})
		}
		return true
	})
	waiting = len(l.held) > 0
	l.mu.Unlock()
	if held > 0 {
		l.Flush()
	}
	for i := range failed {
		l.ended(&failed[i])
	}
	return waiting
}
