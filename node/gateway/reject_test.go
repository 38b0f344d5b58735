package gateway

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"testing"

	"headroom/node/internal/fdlimit"
)

func startRejecting(t *testing.T, cfg Config, encrypted bool) (*Listener, *bytes.Buffer) {
	t.Helper()
	var log bytes.Buffer
	cfg.Listen, cfg.Log = "127.0.0.1:0", slog.New(slog.NewTextHandler(&log, nil))
	if encrypted {
		s := httptest.NewTLSServer(nil) // only for its certificate
		cfg.TLS = s.TLS
		s.Close()
	}

	ls, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ls.Serve(Protocol{NewHandler: func(w *Worker) Handler { return echo{w} }, OnTick: func() {}, Rejection: []byte("full")})
	t.Cleanup(ls.Close)
	return ls, &log
}

func expectRejection(t *testing.T, ls *Listener) {
	t.Helper()
	c := dial(t, ls)
	c.Write([]byte("request"))
	if got, _ := io.ReadAll(c); string(got) != "full" {
		t.Errorf("TLS %v: a rejected client reads %q, want the rejection", ls.TLS(), got)
	}
}

func TestAConnectionBeyondTheLimitIsToldSo(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		ls, log := startRejecting(t, Config{MaxConns: 1}, encrypted)
		first := dial(t, ls)
		roundTrip(t, first, 1)
		for range 3 {
			expectRejection(t, ls)
		}
		roundTrip(t, first, 1)

		ls.Close()
		if got := ls.Stats().Rejected.Load(); got != 3 {
			t.Errorf("%d rejections are counted, want 3", got)
		}
		if got := strings.Count(log.String(), "connection limit"); got != 1 {
			t.Errorf("%d warnings, want 1: %s", got, log)
		}
	}
}

func TestAConnectionWithoutAFreeDescriptorIsToldSo(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		guard := &fdlimit.Guard{Ceiling: func() uint64 { return 0 }, OnReject: func() {}}
		ls, _ := startRejecting(t, Config{FDGuard: guard}, encrypted)
		expectRejection(t, ls)
	}
}

func TestARejectionWithoutAFreeHandshakeOnlyCloses(t *testing.T) {
	ls, _ := startRejecting(t, Config{}, true)
	handshakes := make(chan struct{}, 1)
	handshakes <- struct{}{}

	client, server := net.Pipe()
	ls.reject(server, handshakes)
	if _, err := client.Write([]byte("hello")); err != io.ErrClosedPipe {
		t.Errorf("Write = %v, want a closed connection", err)
	}
}
