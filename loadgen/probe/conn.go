package probe

import (
	"cmp"
	"context"
	"io"
)

// conn is a connection to one server, which is reopened after an error. One goroutine uses it at a time.
type conn[C io.Closer] struct {
	connect func(context.Context) (C, error)
	console C // valid while isOpen
	isOpen  bool
}

// Close closes the connection. The next reading opens a new one.
func (c *conn[C]) Close() {
	if c.isOpen {
		c.console.Close()
		c.isOpen = false
	}
}

// IsOpen reports whether the connection has been opened, and has not failed since.
func (c *conn[C]) IsOpen() bool { return c.isOpen }

// use calls read while connected. If an old connection fails before ctx ends, as after a restart, it tries a new one.
func (c *conn[C]) use(ctx context.Context, read func() error) (err error) {
	for {
		isNew := !c.isOpen
		if isNew {
			if c.console, err = c.connect(ctx); err != nil {
				return err
			}
			c.isOpen = true
		}

		console := c.console
		stop := context.AfterFunc(ctx, func() { console.Close() }) // interrupts the request
		err = read()
		if !stop() || err != nil {
			c.Close()
		}
		if err == nil {
			return nil
		}
		if isNew || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
}
