package serverstats

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

const (
	// pollInterval is the interval between polls of a server, and the timeout of each.
	pollInterval = time.Second
	// maxServers bounds the servers that are polled; a Redis Cluster has at most 1,000.
	maxServers = 1024
)

// Config configures a Monitor.
type Config struct {
	Target target.Target
	Spec   *target.Spec // the spec from which Target was opened
	Limits Limits
	// OnSample receives each sample, without TSec. Calls do not overlap. If the server reports its CPU usage as the mean
	// of an earlier period, cpuSince is the earliest time at which that period may have begun. Otherwise it is zero.
	OnSample func(at, cpuSince time.Time, server string, s result.NodeSample)
}

// Monitor polls every server of a Redis, memcached or Aerospike target once a second.
type Monitor struct {
	cfg        Config
	openSource func(addr string) source
	cancel     context.CancelFunc
	wg         sync.WaitGroup

	mu      sync.Mutex              // guards servers; held while cfg.OnSample is called
	servers map[string]*serverState // by address; nil for an alias of another address
}

// serverState is the latest state of one server.
type serverState struct {
	lastReading     *Reading // nil until the first response
	lastReadingAt   time.Time
	cpuChangedAfter time.Time // the time of the last reading that had another CPU usage than lastReading
	err             error     // the error of the last poll
}

// cpuSince returns the earliest time at which the averaging period of r's CPU usage may have begun, or
// zero if the server does not report an average. The period ended after cpuChangedAfter, and at most one
// period length ago. It began one period length before its end.
func (s *serverState) cpuSince(now time.Time, r *Reading) time.Time {
	if r.cpuPeriod == 0 {
		return time.Time{}
	}
	if s.lastReading != nil && s.lastReading.Gauges.CPUPct != r.Gauges.CPUPct {
		s.cpuChangedAfter = s.lastReadingAt
	}
	if now.Sub(s.cpuChangedAfter) < r.cpuPeriod {
		return s.cpuChangedAfter.Add(-r.cpuPeriod)
	}
	return now.Add(-2 * r.cpuPeriod)
}

// Start starts polling; Close stops it. It returns nil for other kinds of target.
func Start(cfg Config) *Monitor {
	servers, ok := cfg.Target.(interface{ Servers() []string }) // Aerospike, or a stream.QueryableTarget
	if !ok {
		return nil
	}

	m := &Monitor{cfg: cfg, openSource: cfg.newSource, servers: map[string]*serverState{}}
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel = cancel
	m.wg.Go(func() {
		runEverySecond(ctx, func() bool {
			m.startPolling(ctx, servers.Servers())
			return true
		})
	})
	return m
}

// Close stops polling. It must be called before the target is closed.
func (m *Monitor) Close() {
	m.cancel()
	m.wg.Wait()
}

// runEverySecond calls f until it returns false or ctx ends.
func runEverySecond(ctx context.Context, f func() bool) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for f() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// startPolling starts polling the addresses that are new.
func (m *Monitor) startPolling(ctx context.Context, addrs []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, addr := range addrs {
		if _, known := m.servers[addr]; !known && len(m.servers) < maxServers {
			m.servers[addr] = &serverState{}
			m.wg.Go(func() { m.poll(ctx, addr) })
		}
	}
}

const (
	// firstPollTimeout is the timeout of a poll while the server's round-trip time is unknown.
	firstPollTimeout = 10 * time.Second
	// roundTripsPerPoll is the maximum number of round trips in a poll. A poll needs that many on a new TLS connection.
	roundTripsPerPoll = 8
)

func (m *Monitor) poll(ctx context.Context, addr string) {
	src := m.openSource(addr)
	defer src.close()
	timeout := firstPollTimeout
	runEverySecond(ctx, func() bool {
		sent := time.Now()
		limit, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		r, err := src.read(limit)
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			return m.recordError(addr, sent, err)
		}

		timeout = min(timeout, pollInterval+roundTripsPerPoll*time.Since(sent))
		m.startPolling(ctx, r.Peers)
		return m.record(addr, r)
	})
}

// recordError records a failed poll, and reports whether to keep polling. A server that has never
// responded is not sampled as down, because it may only be withholding its statistics.
func (m *Monitor) recordError(addr string, sent time.Time, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.servers[addr]
	s.err = err
	if s.lastReading != nil {
		m.cfg.OnSample(sent, time.Time{}, result.ServerName(addr), result.NodeSample{})
		return true
	}
	return !errors.Is(err, errInfoRejected) && !errors.Is(err, stream.ErrProxy)
}

// record stores a server's reading, and reports whether to keep polling. It returns false if the same server is already
// polled at another address.
func (m *Monitor) record(addr string, r *Reading) bool {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.servers[addr]
	if s.lastReading == nil && r.Instance != "" {
		for _, other := range m.servers {
			if other != nil && other.lastReading != nil && other.lastReading.Instance == r.Instance {
				m.servers[addr] = nil
				return false
			}
		}
	}

	m.cfg.OnSample(now, s.cpuSince(now, r), result.ServerName(addr), r.Sample(s.lastReading, now.Sub(s.lastReadingAt), m.cfg.Limits))
	s.lastReading = r
	s.lastReadingAt = now
	s.err = nil
	return true
}

// Servers describes the servers, in order of address.
func (m *Monitor) Servers() (list []result.Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, addr := range slices.Sorted(maps.Keys(m.servers)) {
		s := m.servers[addr]
		if s == nil {
			continue
		}
		d := result.Server{Product: m.cfg.Spec.Scheme, NotMeasured: []string{result.NoStatisticsPrefix + "the server has not responded"}}
		if s.lastReading != nil {
			d = s.lastReading.Server
		} else if s.err != nil {
			d.NotMeasured = []string{result.NoStatisticsPrefix + s.err.Error()}
		}
		d.Name, d.Addr = result.ServerName(addr), addr
		list = append(list, d)
	}
	return list
}

// RawStats returns each server's last statistics as a JSON object, by name.
func (m *Monitor) RawStats() map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	raw := map[string][]byte{}
	for addr, s := range m.servers {
		if s != nil && s.lastReading != nil {
			raw[result.ServerName(addr)], _ = json.MarshalIndent(s.lastReading.Raw, "", "  ") // cannot fail for strings
		}
	}
	return raw
}
