package testbed

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"headroom/loadgen/address"
	"headroom/loadgen/probe"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
)

// AgentServices returns the services that the stores need in a host's agent, by name.
func AgentServices() map[string]any { return map[string]any{"Redis": RedisRelay{}} }

// RedisRelay is a service of a host's agent. It contacts the servers on that host, which the controller may be unable to
// reach. Each call uses a new connection, because an old one may lead to a process that was killed.
type RedisRelay struct{}

// RedisRequest is the argument of the methods of RedisRelay.
type RedisRequest struct {
	Addr, Password string
	Commands       [][]string // for Do
	Config         []string   // the settings that ReadServer reads
}

// use calls f with the probe of the server. The server may be loading its data.
func (r RedisRequest) use(f func(context.Context, *probe.RedisConn) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	c := probe.NewRedisConn(r.Addr, r.connect)
	defer c.Close()
	return f(ctx, c)
}

func (r RedisRequest) connect(ctx context.Context, addr string) (*redis.Console, error) {
	return redis.Connect(ctx, &target.Spec{Password: address.NewSecret(r.Password), AcceptFailing: true}, addr)
}

// ReadServer takes a snapshot of a server.
func (RedisRelay) ReadServer(r RedisRequest, out *probe.RedisServer) error {
	return r.use(func(ctx context.Context, c *probe.RedisConn) error {
		*out = *c.ReadServer(ctx, probe.RedisOptions{Config: r.Config})
		if out.Cluster != nil {
			out.Cluster.Err = nil // an error cannot be sent between hosts; the view is empty while the server is loading
		}
		return cmp.Or(out.Err, out.InfoErr)
	})
}

// ReadSentinel takes a snapshot of a Sentinel.
func (RedisRelay) ReadSentinel(r RedisRequest, out *probe.Sentinel) error {
	return r.use(func(ctx context.Context, c *probe.RedisConn) error {
		*out = c.ReadSentinel(ctx, sentinelName, probe.RedisOptions{})
		return out.Err
	})
}

// Do sends the commands, and fails if the server rejects one.
func (RedisRelay) Do(r RedisRequest, _ *bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	c, err := r.connect(ctx, r.Addr)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	replies, err := c.Do(r.Commands...)
	for i, reply := range replies {
		if words := r.Commands[i]; reply.Err != nil {
			return fmt.Errorf("%s: %w", strings.Join(words[:min(2, len(words))], " "), reply.Err)
		}
	}
	return err
}

// callRelay calls a method of RedisRelay for s, on its host if it has one. name is the name of the method.
func callRelay[T any](ctx context.Context, v *valkey, s *server, name string, method func(RedisRequest, *T) error, r RedisRequest) (*T, error) {
	r.Addr, r.Password = s.addr, v.password
	out := new(T)
	var err error
	if on := s.node.host; on != nil {
		err = on.Call(ctx, "Redis."+name, r, out)
	} else {
		err = method(r, out)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.name, err)
	}
	return out, nil
}

func (v *valkey) runCommands(ctx context.Context, s *server, commands ...[]string) error {
	_, err := callRelay(ctx, v, s, "Do", RedisRelay{}.Do, RedisRequest{Commands: commands})
	return err
}

func (v *valkey) readServer(ctx context.Context, s *server, config ...string) (*probe.RedisServer, error) {
	return callRelay(ctx, v, s, "ReadServer", RedisRelay{}.ReadServer, RedisRequest{Config: config})
}
