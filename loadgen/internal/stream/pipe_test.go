package stream

import (
	"bufio"
	"io"
	"net"
	"testing"
	"time"

	"headroom/loadgen/target"
)

// echoProtocol sends one byte per request, and expects it back.
type echoProtocol struct{ Protocol }

func (echoProtocol) NewCodec() Codec                      { return echoProtocol{} }
func (echoProtocol) CheckTTL(time.Duration) error         { return nil }
func (echoProtocol) Hello(*bufio.ReadWriter) error        { return nil }
func (echoProtocol) Encode(b []byte, _ *target.Op) []byte { return append(b, 0) }

func (echoProtocol) Decode(in *bufio.Reader, _ target.Kind, _ int, buf []byte, r *target.Result, _ func(*target.Result)) ([]byte, error) {
	_, err := in.ReadByte()
	r.Outcome = target.OK
	return buf, err
}

func TestIdleConnectionsRunNoTimer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	s := &Server{Spec: &target.Spec{Addrs: []string{listener.Addr().String()}}, Protocol: echoProtocol{}}
	completed := make(chan struct{}, 1)
	l := s.newLane(target.Pool{Connections: 3, Pipeline: 1}, 3, func(*target.Result) { completed <- struct{}{} })
	defer l.Close()
	if err := l.AwaitConnections(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := l.Submit(&target.Op{Kind: target.Read, Budget: 50 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	l.Flush()
	<-completed
	for _, p := range l.pipes {
		isIdle := func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.timerAt == never && !p.timer.Stop()
		}
		for began := time.Now(); !isIdle(); <-time.After(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("an idle connection keeps its timer running")
			}
		}
	}
}
