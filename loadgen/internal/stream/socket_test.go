package stream

import (
	"io"
	"net"
	"testing"
	"time"

	"headroom/loadgen/target"
	"headroom/workloads/expect"
)

// A steppedPipe is one connection whose server is the test. Its reader stops in each result until the test resumes it.
type steppedPipe struct {
	t        *testing.T
	lane     *serverLane
	listener *net.TCPListener
	server   *net.TCPConn
	results  chan target.Result
	resume   chan struct{}
}

// patience is the time after which a test concludes that an event was missed. Requests have a longer timeout.
const patience = time.Minute

func newSteppedPipe(t *testing.T) *steppedPipe {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	p := &steppedPipe{t: t, listener: listener, results: make(chan target.Result), resume: make(chan struct{})}
	s := &Server{Spec: &target.Spec{Addrs: []string{listener.Addr().String()}}, Protocol: echoProtocol{}}
	p.lane = s.newLane(target.Pool{Connections: 1, Pipeline: 64}, 64, func(r *target.Result) {
		p.results <- *r
		<-p.resume
	})
	p.accept()
	return p
}

func (p *steppedPipe) accept() {
	p.t.Helper()
	_ = p.listener.SetDeadline(time.Now().Add(patience))
	c, err := p.listener.AcceptTCP()
	if err != nil {
		p.t.Fatal("the pipe did not connect:", err)
	}
	p.t.Cleanup(func() { c.Close() })
	p.server = c
}

func (p *steppedPipe) send(requests int) {
	p.t.Helper()
	for range requests {
		if err := p.lane.Submit(&target.Op{Kind: target.Write, Timeout: time.Hour}); err != nil {
			p.t.Fatal(err)
		}
	}
	p.lane.Flush()
}

// serve reads requests, and sends some replies in one write.
func (p *steppedPipe) serve(requests, replies int) {
	p.t.Helper()
	if _, err := io.ReadFull(p.server, make([]byte, requests)); err != nil {
		p.t.Fatal(err)
	}
	_, _ = p.server.Write(make([]byte, replies)) // after an error, the results are missing
}

// next returns the next result, in whose callback the reader then waits.
func (p *steppedPipe) next() (r target.Result) {
	p.t.Helper()
	select {
	case r = <-p.results:
	case <-time.After(patience):
		p.t.Fatal("no result")
	}
	return r
}

func (p *steppedPipe) nextAndResume() target.Result {
	p.t.Helper()
	r := p.next()
	p.resume <- struct{}{}
	return r
}

// The last reply and the end of the connection arrive while the reader is busy, so that they cause only one event.
func TestAnEndThatArrivesWithTheLastReplyIsNoticed(t *testing.T) {
	for name, c := range map[string]struct {
		isReset    bool
		unanswered int
	}{
		"closed when idle":      {},
		"closed with a request": {unanswered: 1},
		"reset when idle":       {isReset: true},
		"reset with a request":  {isReset: true, unanswered: 1},
	} {
		t.Run(name, func(t *testing.T) {
			p := newSteppedPipe(t)
			p.send(1)
			p.serve(1, 1)
			p.next()

			p.send(1 + c.unanswered)
			p.serve(1+c.unanswered, 1)
			if c.isReset {
				_ = p.server.SetLinger(0)
			}
			p.server.Close()
			p.resume <- struct{}{}

			expect.Equal(t, "the request with the last reply", p.nextAndResume().Outcome, target.OK)
			for range c.unanswered {
				expect.Equal(t, "the request without a reply", p.nextAndResume().Outcome, target.InDoubt)
			}

			// Only a write reveals the reset of an idle connection.
			if c.isReset && c.unanswered == 0 {
				p.send(1)
				p.accept()
			} else {
				p.accept()
				p.send(1)
			}
			p.serve(1, 1)
			expect.Equal(t, "the request after the end", p.nextAndResume().Outcome, target.OK)
			p.lane.Close()
		})
	}
}

func TestOnlyAFewRepliesOfOneReadShareTheirTime(t *testing.T) {
	p := newSteppedPipe(t)
	for _, replies := range []int{1, 1, 3, 2*maxRepliesPerTime + 1, 2} {
		p.send(replies)
		p.serve(replies, replies)
		for i := range replies {
			if got, want := p.nextAndResume().ArrivedWithPrevious, i%maxRepliesPerTime > 0; got != want {
				t.Errorf("reply %d of %d: ArrivedWithPrevious = %v, want %v", i, replies, got, want)
			}
		}
	}
	p.lane.Close()
}
