package transport

import (
	"io"
	"runtime"
	"strings"
	"testing"
)

// The poller reports data and the end of the stream as one event if they arrive together.
func TestPollSeesTheEndOfAStreamThatArrivedWithData(t *testing.T) {
	for range 200 {
		near, far := tcpPair(t)
		ended := make(chan error, 1)
		var got strings.Builder
		go func() {
			ended <- near.poll(func() error {
				for b := make([]byte, 64); ; {
					n, err := near.Read(b)
					got.Write(b[:n])
					if err != nil {
						return err
					}
				}
			})
		}()
		runtime.Gosched()
		if _, err := far.Write([]byte("last words")); err != nil {
			t.Fatal(err)
		}
		far.Close()
		if err := receive(t, ended, "end of the stream"); err != io.EOF || got.String() != "last words" {
			t.Fatalf("read %q, %v", got.String(), err)
		}
		near.Close()
	}
}
