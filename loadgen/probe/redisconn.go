package probe

import (
	"context"
	"errors"
	"maps"
	"slices"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
)

// RedisConn is the probe of one server or Sentinel. It is not safe for concurrent use.
type RedisConn struct {
	conn[*redis.Console]
	addr string

	// denied has the error of each command that was rejected and has never succeeded. Such a command is not sent
	// again, because the server would log and count each attempt.
	denied   map[string]error
	accepted map[string]bool
}

// NewRedisConn returns the probe of the server at addr. The first reading connects. The caller must close the probe.
func NewRedisConn(addr string, connect func(ctx context.Context, addr string) (*redis.Console, error)) *RedisConn {
	c := &RedisConn{addr: addr, denied: map[string]error{}, accepted: map[string]bool{}}
	c.connect = func(ctx context.Context) (*redis.Console, error) { return connect(ctx, addr) }
	return c
}

// Console returns the current connection, which changes if a reading has reconnected.
func (c *RedisConn) Console() *redis.Console { return c.console }

// Denied returns the names of the commands that the server has always rejected.
func (c *RedisConn) Denied() []string { return slices.Collect(maps.Keys(c.denied)) }

var errDisconnected = errors.New("the connection was lost")

// Request sends commands in one round trip, over the connection of the last reading. A command that the server rejects
// has Reply.Err set. The returned error is a failure of the connection.
func (c *RedisConn) Request(commands ...[]string) ([]redis.Reply, error) {
	return c.send((*redis.Console).Do, commands)
}

// RequestSizes is like Request, but keeps only the sizes of strings. See redis.Console.DoSizes.
func (c *RedisConn) RequestSizes(commands ...[]string) ([]redis.Reply, error) {
	return c.send((*redis.Console).DoSizes, commands)
}

func (c *RedisConn) send(do func(*redis.Console, ...[]string) ([]redis.Reply, error), commands [][]string) ([]redis.Reply, error) {
	if !c.isOpen {
		return nil, errDisconnected
	}
	allowed := slices.DeleteFunc(slices.Clone(commands), func(words []string) bool { return c.denied[commandName(words)] != nil })
	received, err := do(c.console, allowed...)
	if err != nil {
		c.Close() // replies may still arrive
		return nil, err
	}

	replies := make([]redis.Reply, len(commands))
	for i, words := range commands {
		name := commandName(words)
		if replies[i].Err = c.denied[name]; replies[i].Err == nil {
			replies[i], received = received[0], received[1:]
			c.accepted[name] = c.accepted[name] || !redis.IsDenial(replies[i].Err)
		}
	}

	// New denials are recorded last, because the loop above must skip exactly the commands that were not sent.
	for i, words := range commands {
		if name := commandName(words); !c.accepted[name] {
			c.denied[name] = replies[i].Err
		}
	}
	return replies, nil
}

// commandName returns the name under which a server allows or denies a command.
func commandName(words []string) string {
	if len(words) > 1 && slices.Contains([]string{"ACL", "CLIENT", "CLUSTER", "COMMAND", "SENTINEL"}, words[0]) {
		return words[0] + " " + words[1]
	}
	return words[0]
}

// ReadServer takes a snapshot of the server. It ignores opts.Timeout, so ctx must limit the time.
func (c *RedisConn) ReadServer(ctx context.Context, opts RedisOptions) (s *RedisServer) {
	err := c.use(ctx, func() (err error) {
		s, err = c.readServer(opts)
		return err
	})
	if err != nil {
		return &RedisServer{Addr: c.addr, Err: err}
	}
	return s
}

func (c *RedisConn) readServer(opts RedisOptions) (*RedisServer, error) {
	commands := [][]string{{"INFO"}}
	if opts.CommandStats {
		commands[0] = []string{"INFO", "all"}
	}
	for _, pattern := range opts.Config { // servers before 7.0 take only one
		commands = append(commands, []string{"CONFIG", "GET", pattern})
	}
	replies, err := c.Request(commands...)
	if err != nil {
		return nil, err
	}

	s := ParseRedisServer(c.addr, replies[0].Text)
	s.Host = c.console.Host()
	s.InfoErr = replies[0].Err
	s.Config, s.PeerLogin = parseConfig(replies[1:], "masteruser", "masterauth")

	if s.Role == RoleUnknown {
		if s.Role, err = c.readRole(); err != nil {
			return nil, err
		}
	}
	mayBeInCluster := s.Info["cluster_enabled"] == "1" || s.InfoErr != nil && opts.isCluster
	if mayBeInCluster && !opts.SkipCluster {
		if s.Cluster, err = c.ReadClusterView(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// readRole is for a server whose INFO has no role. No ACL can deny HELLO, but servers before Redis 6.2 have only ROLE.
func (c *RedisConn) readRole() (Role, error) {
	replies, err := c.Request([]string{"HELLO"})
	if err != nil {
		return RoleUnknown, err
	}
	if name := replies[0].Fields()["role"]; name != "" {
		return rolesByName[name], nil
	}

	if replies, err = c.Request([]string{"ROLE"}); err != nil || len(replies[0].Words()) == 0 {
		return RoleUnknown, err
	}
	return rolesByName[replies[0].Words()[0]], nil
}

// ReadClusterView reads only RedisServer.Cluster, over the connection of the last reading.
func (c *RedisConn) ReadClusterView() (*ClusterView, error) {
	replies, err := c.Request([]string{"CLUSTER", "NODES"}, []string{"CLUSTER", "INFO"})
	if err != nil {
		return nil, err
	}
	return &ClusterView{
		Nodes: ParseClusterNodes(replies[0].Text),
		Info:  serverinfo.ParseRedis(replies[1].Text),
		Err:   redis.FirstError(replies),
	}, nil
}
