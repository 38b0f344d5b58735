package stream

import (
	"bufio"
	"context"
	"errors"
	"net"
	"time"

	"headroom/node/timer"
)

const (
	// minRedialDelay and MaxRedialDelay bound the backoff between connection attempts.
	minRedialDelay = 10 * time.Millisecond
	MaxRedialDelay = 200 * time.Millisecond
	// pipeReadSize is the read buffer of a connection of the default pool. Other pools may have
	// thousands of connections, and use poolReadSize.
	pipeReadSize = 64 << 10
	poolReadSize = 16 << 10
)

// errRetired ends a connection that is replaced on purpose: it has served Pool.ReconnectInterval requests, or its
// server has become a replica or lost its scripts.
var errRetired = errors.New("the connection was being replaced")

// run keeps a connection open and expires requests, until the pipe is closed and empty.
func (p *pipe) run() {
	defer close(p.done)
	defer p.timer.Stop()

	var delay time.Duration
	backoff := minRedialDelay
	for !p.isDrained() {
		loggedIn, err := p.superviseConnection(delay)
		if loggedIn {
			backoff = minRedialDelay
		}

		// A retired connection has not failed, so it is replaced at once.
		delay = 0
		if err != errRetired {
			p.lane.failure.Store(&err)
			delay = backoff
			backoff = min(2*backoff, MaxRedialDelay)
		}
		p.disconnect(err)
	}
}

// superviseConnection connects after a delay, and returns when that connection has failed or ended.
// Meanwhile it handles the pipe's timer.
func (p *pipe) superviseConnection(delay time.Duration) (loggedIn bool, err error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		loggedIn, err = p.connectAndRead(ctx, delay)
	}()

	for {
		select {
		case <-ended:
			return loggedIn, err
		case <-p.timer.C:
		case <-p.wake:
		}
		if p.expireOverdue() || p.isDrained() {
			cancel()
			<-ended
			return loggedIn, err
		}
		p.flush()
	}
}

// connectAndRead opens a connection and reads its replies. It returns the reason why the connection ended.
func (p *pipe) connectAndRead(ctx context.Context, delay time.Duration) (loggedIn bool, err error) {
	if !timer.Sleep(ctx, delay) {
		return false, ctx.Err()
	}
	var c net.Conn
	err = p.lane.server.dialLimiter.open(ctx, func(ctx context.Context) (err error) {
		c, err = p.logIn(ctx)
		return err
	})
	if err != nil {
		return false, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	out := newSender(c, p.codec, p.endBurst)
	defer out.sock.events.Stop()
	p.lane.failure.Store(nil)
	p.mu.Lock()
	p.conn = out
	p.counts.opened++
	if p.counts.opened == 1 {
		p.lane.numOpened.Add(1)
	}
	p.mu.Unlock()

	defer p.endBurst()
	return true, withoutAddresses(p.readReplies(out.sock))
}

// logIn opens a connection, attaches p.in to it and prepares it for requests.
func (p *pipe) logIn(ctx context.Context) (net.Conn, error) {
	isChurn := p.lane.pool.ReconnectInterval > 0 && p.counts.opened > 0 && !p.lane.isDown() // only this goroutine writes opened
	c, err := p.lane.server.Dial(ctx)
	if err != nil {
		return nil, err
	}

	// The login takes no context, so closing the connection interrupts it.
	stop := context.AfterFunc(ctx, func() { c.Close() })
	p.in.Reset(c)
	rw := bufio.NewReadWriter(p.in, bufio.NewWriter(c))
	if r, ok := p.codec.(Reauthenticator); ok && isChurn {
		err = r.Reauthenticate(rw)
	} else {
		err = p.codec.Handshake(rw)
	}
	preparer, _ := p.codec.(LoadPreparer)
	if preparer != nil && err == nil && p.lane.pool.ReadReplicas {
		err = preparer.AllowReplicaReads(rw)
	}

	// The server may be new, restarted or promoted, and scripts are neither saved nor replicated.
	if preparer != nil && err == nil && !p.lane.server.Proxy && (!isChurn || p.lacksScripts) {
		err = preparer.LoadScripts(rw)
		p.lacksScripts = false
	}

	if !stop() {
		err = errors.New("the login timed out")
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}
