package redis

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/node/timer"
)

const (
	// sentinelPollInterval is the interval at which each Sentinel is polled. A Sentinel returns the new primary's
	// address before it publishes +switch-master, so polling detects a failover sooner than a subscription
	// does.
	sentinelPollInterval = 20 * time.Millisecond
	// pollsPerPeerQuery refreshes the list of Sentinels about once a second. They announce themselves every two seconds.
	pollsPerPeerQuery = 50
	// maxSentinels bounds the Sentinels that are polled; three or five are usual.
	maxSentinels = 16
)

// dialSentinel connects to the primary that a Sentinel reports, and follows failovers. The servers are
// modeled as a cluster in which one node owns all slots.
func dialSentinel(ctx context.Context, cfg *target.Spec) (target.Target, error) {
	c := newCluster(cfg, &stream.SlotMap{})
	primaries := make([]string, len(cfg.Addrs))
	peers := make([][]string, len(cfg.Addrs))
	errs := stream.ForEachAddr(ctx, cfg.Addrs, func(ctx context.Context, i int) error {
		err := c.Server(cfg.Addrs[i]).Exchange(ctx, func(rw *bufio.ReadWriter) (err error) {
			if primaries[i], err = querySentinel(rw, c.Spec); err == nil {
				peers[i] = c.queryPeerSentinels(rw)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("the Sentinel %s: %w", cfg.Addrs[i], err)
		}
		return c.confirmPrimary(ctx, primaries[i])
	})

	// One working Sentinel is enough. If there is none, prefer an error that the user must fix, such as a wrong password.
	at := slices.Index(errs, nil)
	if at < 0 {
		return nil, errs[max(0, slices.IndexFunc(errs, target.IsPermanent))]
	}

	// The zero value of Owner assigns every slot to the first node.
	c.Slots.Store(&stream.SlotMap{Nodes: primaries[at : at+1]})
	if err := c.requireReplicas(ctx); err != nil {
		return nil, err
	}

	c.addSentinels(slices.Concat(cfg.Addrs[at:at+1], cfg.Addrs, peers[at]))
	return c, nil
}

// addSentinels starts polling those of addrs that are new.
func (c *cluster) addSentinels(addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	primary := c.Slots.Load().Nodes[0]
	for _, addr := range addrs {
		if len(c.sentinels) < maxSentinels && !slices.Contains(c.sentinels, addr) {
			c.sentinels = append(c.sentinels, addr)
			c.wg.Go(func() { c.followSentinel(addr, primary) })
		}
	}
}

// dropSentinel removes a Sentinel that has failed if the list is full, as it is when Sentinels keep changing their
// addresses. It reports whether it did. The Sentinels of the Spec always stay.
func (c *cluster) dropSentinel(addr string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.sentinels) < maxSentinels || slices.Contains(c.Spec.Addrs, addr) {
		return false
	}
	c.sentinels = slices.DeleteFunc(c.sentinels, func(a string) bool { return a == addr })
	return true
}

// querySentinel logs in on a new connection and returns the address of the primary. If no Sentinel
// credentials are configured, it sends the primary's credentials, but only if the Sentinel requires
// authentication.
func querySentinel(rw *bufio.ReadWriter, spec *target.Spec) (string, error) {
	own := spec.SentinelLogin
	err := authenticate(rw, own.User, own.Password)
	if err != nil {
		return "", err
	}

	primary, err := queryPrimaryAddr(rw, spec)
	class := errorClass(err)
	needsLogin := class == classNoAuth || class == classNoPerm
	if !needsLogin || own != (target.Login{}) {
		return primary, err
	}

	if err = logIn(rw, spec); err == nil {
		primary, err = queryPrimaryAddr(rw, spec)
	}
	if target.IsPermanent(err) && !errors.Is(err, errNotMonitored) {
		err = fmt.Errorf("%w; give the Sentinel's own password with --target-sentinel-password-file", err)
	}
	return primary, err
}

var errNotMonitored = &target.PermanentError{Text: "it monitors no primary"}

// queryPrimaryAddr returns the address that a Sentinel gives for the primary.
func queryPrimaryAddr(rw *bufio.ReadWriter, spec *target.Spec) (string, error) {
	r, err := query(rw, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", spec.Sentinel)
	if stream.IsHangUp(err) {
		return "", stream.ErrHungUp
	}
	if err = cmp.Or(err, r.err); err != nil {
		return "", err
	}
	if len(r.elements) != 2 {
		return "", fmt.Errorf("%w named %q", errNotMonitored, spec.Sentinel)
	}
	return net.JoinHostPort(r.elements[0].text, r.elements[1].text), nil
}

// queryPeerSentinels returns the addresses of a Sentinel's live peers, or none if it denies the request.
func (c *cluster) queryPeerSentinels(rw *bufio.ReadWriter) (addrs []string) {
	r, _ := query(rw, "SENTINEL", "SENTINELS", c.Spec.Sentinel)
	for _, element := range r.elements {
		if peer := element.fields(); !strings.Contains(peer["flags"], "s_down") {
			addrs = append(addrs, net.JoinHostPort(peer["ip"], peer["port"]))
		}
	}
	return addrs
}

// confirmPrimary logs in at addr and checks that the server is not a replica, which it may be if a Sentinel's
// information is stale. A server that denies ROLE is assumed to be the primary.
func (c *cluster) confirmPrimary(ctx context.Context, addr string) error {
	s := c.Server(addr)
	err := s.Query(ctx, func(rw *bufio.ReadWriter) error {
		r, err := query(rw, "ROLE")
		if err == nil && len(r.elements) > 0 && r.elements[0].text != "master" {
			err = fmt.Errorf("its role is %.20q", r.elements[0].text)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the primary %s, as named by the Sentinel: %w", addr, err)
	}
	return nil
}

// followSentinel polls one Sentinel until the target is closed. known is the last primary that this Sentinel reported.
// Only a change from known causes a switch, so a lagging Sentinel cannot undo a failover.
func (c *cluster) followSentinel(addr, known string) {
	for open := true; open; open = timer.Sleep(c.ctx, stream.MaxRedialDelay) {
		known = c.pollSentinel(addr, known)
		if c.dropSentinel(addr) {
			return
		}
	}
}

// pollSentinel polls over one connection until an error occurs. It returns the last primary that
// the Sentinel named and that confirmed its role.
func (c *cluster) pollSentinel(addr, known string) string {
	s := c.Server(addr)
	dial, cancel := context.WithTimeout(c.ctx, s.OpenTimeout())
	defer cancel()
	conn, err := s.Dial(dial)
	if err != nil {
		return known
	}
	defer conn.Close()
	defer context.AfterFunc(c.ctx, func() { conn.Close() })()

	rw := bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	poll := querySentinel // only the first request logs in
	for round := 1; ; round++ {
		_ = conn.SetDeadline(time.Now().Add(s.OpenTimeout())) // the request reports any error
		primary, err := poll(rw, c.Spec)
		if err != nil {
			return known
		}
		poll = queryPrimaryAddr

		if primary != known && c.switchPrimary(primary) != nil {
			return known
		}
		known = primary
		if round%pollsPerPeerQuery == 0 {
			c.addSentinels(c.queryPeerSentinels(rw))
		}
		if !timer.Sleep(c.ctx, sentinelPollInterval) {
			return known
		}
	}
}

// switchPrimary makes addr the primary and resends the requests that wait for the previous one.
func (c *cluster) switchPrimary(addr string) error {
	if err := c.confirmPrimary(c.ctx, addr); err != nil {
		return err
	}
	c.Slots.Store(&stream.SlotMap{Nodes: []string{addr}})
	c.ResendWaiting()
	return nil
}
