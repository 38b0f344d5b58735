package target

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"time"
)

// Console is a logged-in connection to one server for queries. Only Redis and RedisSizes are
// safe for concurrent use.
type Console struct {
	Addr   string // host:port
	conn   net.Conn
	rw     *bufio.ReadWriter
	mu     sync.Mutex // held during a Redis query
	binary bool       // memcached that wants a SASL login speaks no text
}

// Reply is what a Redis server answers to one command.
type Reply struct {
	Text string // of a string or a number; empty also for nil
	Err  error  // what the server refused
	list []respReply
}

// Words lists all texts of a reply that is a list, and of those within it.
func (r *Reply) Words() []string { return words(nil, r.list) }

func words(all []string, list []respReply) []string {
	for _, r := range list {
		all = words(append(all, r.text), r.list)
	}
	return all
}

// Sizes lists the sizes of all strings in a reply that is a list, and in the lists within it.
func (r *Reply) Sizes() []int { return sizes(nil, r.list) }

func sizes(all []int, list []respReply) []int {
	for _, r := range list {
		if r.size >= 0 {
			all = append(all, r.size)
		}
		all = sizes(all, r.list)
	}
	return all
}

// answerTimeout is how long a server may take for the answers to a question.
const answerTimeout = 10 * time.Second

// Consoles connects to each Redis or memcached server that s names, or to each primary of a
// cluster. The caller must close them all. ctx applies only to connecting.
func (s *Spec) Consoles(ctx context.Context) ([]*Console, error) {
	t, err := s.Open(ctx, HeadroomConfig{})
	if err != nil {
		return nil, err
	}
	defer t.Close()
	var streams []*Stream
	switch t := t.(type) {
	case *Stream:
		streams = []*Stream{t}
	case *redisCluster:
		for _, addr := range t.slots.Load().nodes {
			streams = append(streams, t.node(addr))
		}
	default:
		return nil, fmt.Errorf("%s takes no questions", s.Scheme)
	}
	var list []*Console
	for _, stream := range streams {
		c, err := stream.console(ctx)
		if err != nil {
			for _, open := range list {
				open.Close()
			}
			return nil, fmt.Errorf("%s: %w", strings.Join(stream.cfg.Addrs, ","), err)
		}
		list = append(list, c)
	}
	return list, nil
}

func (s *Stream) console(ctx context.Context) (*Console, error) {
	if s.proxy {
		return nil, ErrProxy
	}
	conn, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	c := &Console{Addr: s.cfg.Addrs[0], conn: conn, rw: bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))}
	defer context.AfterFunc(ctx, func() { conn.Close() })() // interrupts the login
	codec := s.codec()
	_, c.binary = codec.(*memcachedBinary)
	if err = c.begin(); err == nil {
		err = codec.hello(c.rw)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// Close ends the connection.
func (c *Console) Close() error { return c.conn.Close() }

// Host returns the address of the server, without a port.
func (c *Console) Host() string {
	host, _, _ := net.SplitHostPort(c.conn.RemoteAddr().String())
	return host
}

func (c *Console) begin() error { return c.conn.SetDeadline(time.Now().Add(answerTimeout)) }

// Redis sends commands in one write and returns the reply to each.
func (c *Console) Redis(commands ...[]string) ([]Reply, error) { return c.redis(commands, true) }

// RedisSizes is Redis for replies of which only Reply.Sizes is needed. It keeps no string in
// memory, so the strings may have any size.
func (c *Console) RedisSizes(commands ...[]string) ([]Reply, error) { return c.redis(commands, false) }

func (c *Console) redis(commands [][]string, keep bool) ([]Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.begin(); err != nil {
		return nil, err
	}
	var b []byte
	for _, words := range commands {
		b = appendCommand(b, words)
	}
	if _, err := c.rw.Write(b); err != nil {
		return nil, err
	}
	if err := c.rw.Flush(); err != nil {
		return nil, err
	}
	list := make([]Reply, 0, len(commands))
	for range commands {
		room := respItems
		r, err := readRespText(c.rw.Reader, respDepth, &room, keep)
		if err != nil {
			return nil, err
		}
		list = append(list, Reply{r.text, r.err, r.list})
	}
	return list, nil
}

// Monitor sends MONITOR to a Redis server and returns the stream of its output. The console
// takes no further commands; closing the stream closes the console.
func (c *Console) Monitor() (io.ReadCloser, error) {
	replies, err := c.Redis([]string{"MONITOR"})
	if err != nil {
		return nil, err
	}
	if err := replies[0].Err; errorClass(err) == classNoPerm {
		return nil, fmt.Errorf("the user may not run MONITOR; permit it with ACL SETUSER NAME +monitor: %w", err)
	} else if err != nil {
		return nil, fmt.Errorf("the server rejects MONITOR: %w", err)
	}
	return struct {
		io.Reader
		io.Closer
	}{c.rw, c.conn}, c.conn.SetDeadline(time.Time{})
}

// Stats returns one of the tables of a memcached server by key: "" is the general
// one, "items" that of its classes of sizes.
func (c *Console) Stats(table string) (map[string]string, error) {
	if err := c.begin(); err != nil {
		return nil, err
	}
	all, stats := map[string]string{}, textStats
	if c.binary {
		stats = binaryStats
	}
	return all, stats(c.rw, table, func(key, value string) { all[key] = value })
}

// Dump lists at most n items of a class as memcached tells them: "ITEM key [300 b;
// 1790000000 s]" with the bytes of the value and when it expires. In the binary
// protocol there is no such list.
func (c *Console) Dump(class string, n int) (items []string, err error) {
	if c.binary {
		return nil, nil
	}
	if err := c.begin(); err != nil {
		return nil, err
	}
	err = textLines(c.rw, fmt.Sprintf("stats cachedump %s %d", class, n), func(line string) { items = append(items, line) })
	return items, err
}

// RedisCommands sends commands to one Redis server over a new connection. Unlike a Console,
// it also works while the server is loading its data set.
func RedisCommands(ctx context.Context, addr, password string, commands ...[]string) ([]Reply, error) {
	s := &Stream{cfg: StreamConfig{Addrs: []string{addr}}}
	conn, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c := &Console{Addr: addr, conn: conn, rw: bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))}
	replies, err := c.Redis([]string{"AUTH", password}) // a server limits the size of requests before the login
	if err != nil {
		return nil, err
	}
	if replies[0].Err != nil {
		return nil, replies[0].Err
	}
	return c.Redis(commands...)
}
