package redis

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// Console sends administrative commands to one server. Do and DoSizes are safe for concurrent use.
type Console struct {
	*stream.Conn
	mu sync.Mutex // held during a query
}

// NewConsole returns a console that uses c.
func NewConsole(c *stream.Conn) *Console { return &Console{Conn: c} }

// OpenConsoles connects to each server that s names, or to each primary of a cluster. The caller must
// close them all. The context applies only to connecting.
func OpenConsoles(ctx context.Context, s *target.Spec) ([]*Console, error) {
	return stream.ConnectAll(ctx, s, target.Driver{Open: discoverServers}, NewConsole)
}

// Reply is a server's response to one command.
type Reply struct {
	Text     string // the text of a string or a number; empty for nil
	Err      error  // the server's error reply
	size     int    // as in respReply
	elements []respReply
}

// WrongType reports whether the command's key holds another type than the command needs.
func (r *Reply) WrongType() bool { return r.Err == target.ErrWrongType }

// Elements returns the elements of an array reply.
func (r *Reply) Elements() (list []Reply) {
	for _, e := range r.elements {
		list = append(list, Reply{e.text, e.err, e.size, e.elements})
	}
	return list
}

// Fields returns the contents of a reply that lists names and values alternately.
func (r *Reply) Fields() map[string]string { return respReply{elements: r.elements}.fields() }

// Words returns the text of every element of an array reply, including those of nested arrays.
func (r *Reply) Words() []string { return appendWords(nil, r.elements) }

func appendWords(all []string, list []respReply) []string {
	for _, r := range list {
		all = appendWords(append(all, r.text), r.elements)
	}
	return all
}

// Size returns the length of a bulk string, and -1 for nil and all other replies.
func (r *Reply) Size() int { return r.size }

// Sizes returns the length of every bulk string in an array reply, including those in nested arrays.
func (r *Reply) Sizes() []int { return appendSizes(nil, r.elements) }

func appendSizes(all []int, list []respReply) []int {
	for _, r := range list {
		if r.size >= 0 {
			all = append(all, r.size)
		}
		all = appendSizes(all, r.elements)
	}
	return all
}

// Do sends commands in one write and returns the reply to each.
func (c *Console) Do(commands ...[]string) ([]Reply, error) {
	return c.sendCommands(commands, ReplyLimits{Items: maxReplyItems, TextBytes: math.MaxInt})
}

// DoAll is like Do, but also fails at an error reply.
func (c *Console) DoAll(commands ...[]string) ([]Reply, error) {
	replies, err := c.Do(commands...)
	if err != nil {
		return nil, err
	}
	return replies, FirstError(replies)
}

// FirstError returns the first error reply, which may be an element of the reply to EXEC.
func FirstError(replies []Reply) error {
	for _, r := range replies {
		if r.Err != nil {
			return r.Err
		}
		for _, e := range r.elements {
			if e.err != nil {
				return e.err
			}
		}
	}
	return nil
}

// DoSizes is like Do, for replies of which only Reply.Sizes is needed. It keeps no string in memory,
// so the strings may have any size.
func (c *Console) DoSizes(commands ...[]string) ([]Reply, error) {
	return c.sendCommands(commands, ReplyLimits{Items: maxReplyItems})
}

func (c *Console) sendCommands(commands [][]string, limits ReplyLimits) ([]Reply, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.StartQuery(); err != nil {
		return nil, err
	}

	var b []byte
	for _, words := range commands {
		b = appendCommand(b, words)
	}
	if _, err := c.RW.Write(b); err != nil {
		return nil, err
	}
	if err := c.RW.Flush(); err != nil {
		return nil, err
	}

	list := make([]Reply, 0, len(commands))
	for range commands {
		budget := limits // each reply has its own
		r, err := readReply(c.RW.Reader, maxReplyDepth, &budget)
		if err != nil {
			return nil, err
		}
		list = append(list, Reply{r.text, r.err, r.size, r.elements})
	}
	return list, nil
}

// Monitor sends MONITOR to a Redis server and returns the stream of its output. The console
// takes no further commands; closing the stream closes the console.
func (c *Console) Monitor() (io.ReadCloser, error) {
	replies, err := c.Do([]string{"MONITOR"})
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
	}{c.RW, c.Conn}, c.Conn.SetDeadline(time.Time{})
}

// Connect connects to the server at addr with the credentials of s, which need not list that server. It does
// not discover other servers. The context applies only to connecting.
func Connect(ctx context.Context, s *target.Spec, addr string) (*Console, error) {
	return (&Deployment{Spec: s}).Connect(ctx, addr)
}
