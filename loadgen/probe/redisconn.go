package probe

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
)

// redisConn is the connection to one server or Sentinel, which is reopened after an error. One goroutine uses it at a time.
type redisConn struct {
	connect func(context.Context) (*redis.Console, error)
	console *redis.Console // nil while disconnected
	// denied has the error of each command that the server does not allow. The command is not sent again on this
	// connection, because the server would log and count each attempt.
	denied map[string]error
}

func (c *redisConn) close() {
	if c.console != nil {
		c.console.Close()
		c.console = nil
	}
}

// use calls read while connected. If an old connection fails early, as after a restart, it tries a new one.
func (c *redisConn) use(ctx context.Context, timeout time.Duration, read func() error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for {
		isNew := c.console == nil
		if isNew {
			if c.console, err = c.connect(ctx); err != nil {
				return err
			}
			c.denied = map[string]error{}
		}

		console := c.console
		stop := context.AfterFunc(ctx, func() { console.Close() }) // interrupts the request
		err = read()
		if !stop() || err != nil {
			c.close()
		}
		if err == nil {
			return nil
		}
		if isNew || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

// request sends commands in one round trip. The error is a failure of the connection.
func (c *redisConn) request(commands ...[]string) ([]redis.Reply, error) {
	replies := make([]redis.Reply, len(commands))
	var allowed [][]string
	for i, words := range commands {
		if replies[i].Err = c.denied[strings.Join(words, " ")]; replies[i].Err == nil {
			allowed = append(allowed, words)
		}
	}
	received, err := c.console.Do(allowed...)
	if err != nil {
		return nil, err
	}

	for i, words := range commands {
		if replies[i].Err != nil {
			continue
		}
		replies[i], received = received[0], received[1:]
		if redis.IsDenial(replies[i].Err) {
			c.denied[strings.Join(words, " ")] = replies[i].Err
		}
	}
	return replies, nil
}

// readServer takes a snapshot of a server. The error is a failure of the connection.
func readServer(c *redisConn, opts RedisOptions, isCluster bool) (*RedisServer, error) {
	commands := [][]string{{"INFO"}}
	if opts.CommandStats {
		commands[0] = []string{"INFO", "all"}
	}
	for _, pattern := range opts.Config { // servers before 7.0 take only one
		commands = append(commands, []string{"CONFIG", "GET", pattern})
	}
	replies, err := c.request(commands...)
	if err != nil {
		return nil, err
	}

	s := ParseRedisServer(c.console.Addr, replies[0].Text)
	s.Host = c.console.Host()
	s.InfoErr = replies[0].Err
	s.Config = serverinfo.Table{}
	for _, r := range replies[1:] {
		for name, value := range r.Fields() {
			s.Config[name] = value
		}
	}

	if s.Role == RoleUnknown {
		if s.Role, err = readRole(c); err != nil {
			return nil, err
		}
	}
	if isCluster || s.Info["cluster_enabled"] == "1" {
		if s.Cluster, err = readClusterView(c); err != nil {
			return nil, err
		}
	}
	if opts.DBSize && s.Product != ProductKvrocks {
		if replies, err = c.request([]string{"DBSIZE"}); err != nil {
			return nil, err
		}
		if n, err := strconv.ParseInt(replies[0].Text, 10, 64); err == nil {
			s.DBSize = Count{n, true}
		}
	}
	return s, nil
}

// readRole is for a server whose INFO has no role. No ACL can deny HELLO, but servers before Redis 6 have only ROLE.
func readRole(c *redisConn) (Role, error) {
	replies, err := c.request([]string{"HELLO"})
	if err != nil {
		return RoleUnknown, err
	}
	if name := replies[0].Fields()["role"]; name != "" {
		return rolesByName[name], nil
	}

	if replies, err = c.request([]string{"ROLE"}); err != nil || len(replies[0].Words()) == 0 {
		return RoleUnknown, err
	}
	return rolesByName[replies[0].Words()[0]], nil
}

func readClusterView(c *redisConn) (*ClusterView, error) {
	replies, err := c.request([]string{"CLUSTER", "NODES"}, []string{"CLUSTER", "INFO"})
	if err != nil {
		return nil, err
	}
	return &ClusterView{
		Nodes: ParseClusterNodes(replies[0].Text),
		Info:  serverinfo.ParseRedis(replies[1].Text),
		Err:   redis.FirstError(replies),
	}, nil
}
