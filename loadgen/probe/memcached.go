package probe

import (
	"context"
	"fmt"
	"io"

	"headroom/loadgen/serverinfo"
)

// Memcached is a snapshot of one memcached server.
type Memcached struct {
	// Instance changes with each start. Servers at different addresses can have the same one.
	Instance string
	Items    Count
	Evicted  Count // items, since the start
	MaxBytes Count // the memory for items

	Stats           serverinfo.Table
	Settings, Slabs serverinfo.Table // empty if the server rejects them, as a proxy does
}

// MemcachedConsole is a connection to memcached, such as a *memcached.Console.
type MemcachedConsole interface {
	io.Closer
	Stats(table string) (serverinfo.Table, error)
}

// ReadMemcached takes a snapshot over an open connection.
func ReadMemcached(c MemcachedConsole) (*Memcached, error) {
	stats, err := c.Stats("")
	if err != nil {
		return nil, err
	}

	// All containers have the same pid, so the start time is needed too. memcached computes "time" as its start time
	// plus its uptime, so the difference is exact.
	m := &Memcached{
		Instance: fmt.Sprint(stats["pid"], " ", stats.IntOrZero("time")-stats.IntOrZero("uptime")),
		Items:    countOf(stats, "curr_items"),
		Evicted:  countOf(stats, "evictions"),
		MaxBytes: countOf(stats, "limit_maxbytes"),
		Stats:    stats,
	}

	// A broken connection fails the next reading.
	m.Settings, _ = c.Stats("settings")
	m.Slabs, _ = c.Stats("slabs")
	return m, nil
}

// MemcachedConn is the probe of one memcached server. It is not safe for concurrent use.
type MemcachedConn struct{ conn[MemcachedConsole] }

// NewMemcachedConn returns a probe whose first reading connects. The caller must close it.
func NewMemcachedConn(connect func(context.Context) (MemcachedConsole, error)) *MemcachedConn {
	return &MemcachedConn{conn[MemcachedConsole]{connect: connect}}
}

// Read takes a snapshot.
func (c *MemcachedConn) Read(ctx context.Context) (m *Memcached, err error) {
	err = c.use(ctx, func() (err error) {
		m, err = ReadMemcached(c.console)
		return err
	})
	return m, err
}
