package gateway

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/wire"
)

// repeater responds to the line "3 ab" with "ababab", which a node returns from another goroutine. The line "quit" closes
// the connection, and "drain" drains it. Any other line is malformed.
type repeater struct{ echo }

func newRepeater(w *Worker) Handler { return repeater{echo{w}} }

func (r repeater) HandleInput(in []byte) ([]byte, error) {
	end := bytes.LastIndexByte(in, '\n') + 1
	for line := range strings.Lines(string(in[:end])) {
		var count int
		var text []byte
		switch _, err := fmt.Sscan(line, &count, &text); {
		case line == "quit\n":
			return nil, io.EOF
		case line == "drain\n":
			r.Conn.sock.drain()
		case err != nil:
			return nil, ErrMalformed
		}

		go r.Inbox.Replied(r.Inbox.BeginRound(1), &wire.Reply{Bins: text})
		r.Inbox.Wait(time.Minute, nil)
		r.Out = append(r.Out, bytes.Repeat(r.Inbox.Reply(0).Bins, count)...)
	}
	return in[end:], nil
}

// randomPipeline returns requests for a repeater, and their responses.
func randomPipeline(r *rand.Rand) (requests, responses []byte) {
	for i := range 1 + r.IntN(8) {
		text := bytes.Repeat([]byte{'a' + byte(i)}, 1+r.IntN(1<<r.IntN(18)))
		count := 1 + r.IntN(1<<r.IntN(24))/len(text)
		requests = fmt.Appendf(requests, "%d %s\n", count, text)
		responses = append(responses, bytes.Repeat(text, count)...)
	}
	return requests, responses
}

func TestClosingDeliversTheEarlierResponses(t *testing.T) {
	testmark.Slow(t)
	unread := strings.Repeat("1 unread\n", 30_000)
	endings := []string{"quit\n", "quit\n" + unread, "bad\n", "bad\n" + unread, "drain\n", "", "1 incomplete"}

	for _, encrypted := range []bool{false, true} {
		ls := startListener(t, encrypted, newRepeater)
		for seed := range 3 * len(endings) {
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			requests, want := randomPipeline(r)
			ending := endings[seed%len(endings)]

			c := dial(t, ls)
			for rest := append(requests, ending...); len(rest) > 0; {
				n, err := c.Write(rest[:1+r.IntN(len(rest))])
				if err != nil {
					t.Fatalf("seed %d with TLS %v: %v", seed, encrypted, err)
				}
				rest = rest[n:]
			}
			if !strings.HasSuffix(ending, "\n") {
				c.CloseWrite()
			}

			if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("seed %d with TLS %v: got %d of %d bytes, and %v", seed, encrypted, len(got), len(want), err)
			}
			c.Close()
		}
		eventually(t, "all is released", func() bool { return ls.Conns() == 0 && ls.cfg.Budget.Stats().Used == 0 })
	}
}

// The response fits into the node's socket buffer, but not into the client's.
func TestLateInputDoesNotDestroyResponsesThatAreOnTheirWay(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	var clients []clientConn
	for _, encrypted := range []bool{false, true} {
		ls := startListener(t, encrypted, newRepeater)
		for _, ending := range []string{"quit", "bad", "drain"} {
			c := dial(t, ls)
			fmt.Fprintf(c, "%d x\n%s\n", size, ending)
			clients = append(clients, c)
		}
	}

	time.Sleep(3 * lingerInterval)
	for i, c := range clients {
		c.Write([]byte("late"))
		if got, err := io.Copy(io.Discard, c); got != size || err != nil {
			t.Errorf("client %d got %d of %d bytes, and %v", i, got, size, err)
		}
	}
}

func TestAPipelineIsReadInLargeBatches(t *testing.T) {
	c := new(Listener).NewConn(bytes.NewBuffer(make([]byte, largeReadSize+2*SmallReadSize)))
	for _, want := range []int{largeReadSize, 2 * SmallReadSize} {
		if in, err := c.readMore(nil); len(in) != want || cap(in) > largeReadSize || err != nil {
			t.Errorf("read %d bytes into a buffer of %d, and %v; want %d bytes", len(in), cap(in), err, want)
		}
	}
}

func TestABufferHasTheRequestedSizeWhateverWasRecycled(t *testing.T) {
	var p bufferPools
	b := []byte("kept")
	for _, kib := range []int{4, 12, 8, 4, 64, 128, 32, 64, 24, 16, 8} {
		if b = p.resize(b, kib<<10); cap(b) != kib<<10 || string(b) != "kept" {
			t.Errorf("got %q in %d bytes, want %d KiB", b, cap(b), kib)
		}
	}
}

func TestARequestThatFillsTheBufferDoesNotWaitForMore(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		_, c := connect(t, encrypted)
		for size := 4 * largeReadSize; size >= SmallReadSize; size /= 2 {
			roundTrip(t, c, size)
		}
	}
}

func TestAWaitForRepliesCanTimeOutRepeatedly(t *testing.T) {
	var in Inbox
	for range 2 {
		in.BeginRound(1)
		if in.Wait(time.Millisecond, nil) {
			t.Error("Wait reports a reply that has not arrived")
		}
	}
}
