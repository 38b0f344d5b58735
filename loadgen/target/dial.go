package target

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

const (
	// dialStagger is how long an address may take before the next one is tried
	// beside it (RFC 8305, section 5).
	dialStagger = 250 * time.Millisecond
	// handshakeTimeout is how long a server may take to prove itself: one that
	// speaks no TLS may wait for ever for the end of what it takes for a question.
	handshakeTimeout = 3 * time.Second
	// addressesMax bounds the addresses of one name that are tried.
	addressesMax = 32
)

// dialAny connects to the first of the addresses that answers, host:port each.
// All addresses of a name are tried, of both families: net.Dialer would spend
// the whole second of a reconnect on one that is dead.
func dialAny(ctx context.Context, addrs []string, secure *tls.Config) (net.Conn, error) {
	list, err := resolve(ctx, addrs)
	if len(list) == 0 {
		return nil, err
	}
	c, at, err := race(ctx, list)
	if err != nil || secure == nil {
		return c, err
	}
	cfg := secure
	if cfg.ServerName == "" {
		cfg = secure.Clone()
		cfg.ServerName = list[at].host
	}
	t := tls.Client(c, cfg)
	shake, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := t.HandshakeContext(shake); err != nil {
		c.Close()
		return nil, tlsError(err)
	}
	return t, nil
}

// place is one address of a host.
type place struct{ host, addr string }

// resolve lists the addresses of all hosts. The error is of the last host that
// has none.
func resolve(ctx context.Context, addrs []string) (list []place, err error) {
	for _, a := range addrs {
		host, port, serr := net.SplitHostPort(a)
		if serr != nil {
			return nil, serr
		}
		ips, lerr := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if lerr != nil {
			err = lerr
			continue
		}
		for _, ip := range ips[:min(len(ips), addressesMax)] {
			p := place{host, net.JoinHostPort(ip.Unmap().String(), port)}
			if !slices.Contains(list, p) {
				list = append(list, p)
			}
		}
	}
	return list, err
}

// race tries one address after the other, the next one when the last failed or
// is slow, and returns the first connection and which it is of.
func race(ctx context.Context, list []place) (net.Conn, int, error) {
	type end struct {
		c   net.Conn
		at  int
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ends := make(chan end, len(list))
	var dialer net.Dialer
	var first error
	next, open := 0, 0
	start := func() {
		at := next
		next++
		open++
		go func() {
			c, err := dialer.DialContext(ctx, "tcp", list[at].addr)
			ends <- end{c, at, err}
		}()
	}
	start()
	stagger := time.NewTicker(dialStagger)
	defer stagger.Stop()
	for open > 0 {
		select {
		case <-stagger.C:
			if next < len(list) {
				start()
			}
		case e := <-ends:
			open--
			if e.err == nil {
				go func() { // those that were under way
					for range open {
						if late := <-ends; late.c != nil {
							late.c.Close()
						}
					}
				}()
				return e.c, e.at, nil
			}
			if first == nil {
				first = e.err
			}
			if next < len(list) {
				start()
			}
		}
	}
	return nil, 0, first
}

// tlsError says what to do about a failed handshake.
func tlsError(err error) error {
	var record tls.RecordHeaderError
	var verify *tls.CertificateVerificationError
	switch {
	case errors.As(err, &record):
		return &Refusal{"the server does not speak TLS on this port"}
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New("the TLS handshake timed out; check that this port uses TLS")
	case errors.As(err, &verify):
		return &Refusal{err.Error() + ": give the authority's certificate with --target-ca, or the name in the server's with --target-server-name"}
	}
	return fmt.Errorf("TLS: %w", err)
}
