package serverstats

import (
	"context"
	"errors"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/probe"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/memcached"
	"headroom/loadgen/target/redis"
)

// errInfoRejected means that the user may not run INFO. It ends the polling of a server that has never responded.
var errInfoRejected = errors.New("the server rejects INFO; allow it for this user")

// source reads one server through the probe of its kind. It is used by one goroutine.
type source struct {
	read  func(context.Context) (*Reading, error)
	close func()
}

// newSource returns the source of the server at addr. The target must be of a kind that Start accepts.
func (c *Config) newSource(addr string) source {
	if cluster, ok := c.Target.(probe.AerospikeCluster); ok {
		return source{close: func() {}, read: func(ctx context.Context) (*Reading, error) {
			node, err := probe.ReadAerospike(ctx, cluster, addr, c.Spec.Namespace)
			if err != nil {
				return nil, err
			}
			return aerospikeReading(node, c.Limits), nil
		}}
	}

	servers := c.Target.(stream.QueryableTarget)
	if c.Spec.Scheme == result.ProductMemcached {
		conn := probe.NewMemcachedConn(func(ctx context.Context) (probe.MemcachedConsole, error) {
			conn, err := servers.Connect(ctx, addr)
			return memcached.NewConsole(conn), err
		})
		return source{close: conn.Close, read: func(ctx context.Context) (*Reading, error) {
			server, err := conn.Read(ctx)
			if err != nil {
				return nil, err
			}
			return memcachedReading(addr, server, c.Limits), nil
		}}
	}

	conn := probe.NewRedisConn(addr, func(ctx context.Context, addr string) (*redis.Console, error) {
		conn, err := servers.Connect(ctx, addr)
		return redis.NewConsole(conn), err
	})
	return source{close: conn.Close, read: func(ctx context.Context) (*Reading, error) {
		server := conn.ReadServer(ctx, probe.RedisOptions{Config: RedisConfigKeys})
		if target.IsPermanent(server.InfoErr) {
			return nil, errInfoRejected
		}
		if err := errors.Join(server.Err, server.InfoErr); err != nil {
			return nil, err
		}
		return RedisReading(server, c.Limits), nil
	}}
}
