package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/internal/fdlimit"
)

// webServer is the node's HTTP server: /metrics, /healthz, /readyz and /status. It exposes no records
// and accepts no commands.
type webServer struct {
	*environment
	files    *fileShortage
	progress *storeProgress
	wg       *sync.WaitGroup

	ln     net.Listener                  // nil if HTTP is off
	routes atomic.Pointer[http.ServeMux] // holds only the probes while the node starts
	srv    *http.Server
	pages  http.Handler // the result of Config.Pages, or nil
}

// start starts the HTTP server, with only the health and readiness probes. It runs before the devices are opened,
// which can take minutes.
func (w *webServer) start() error {
	if w.cfg.HTTP == "off" {
		return nil
	}
	ln, err := net.Listen("tcp", w.cfg.HTTP)
	if err != nil {
		return fmt.Errorf("http: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", healthz)
	mux.HandleFunc("/", func(rw http.ResponseWriter, _ *http.Request) {
		http.Error(rw, w.progress.describeStart(), http.StatusServiceUnavailable)
	})

	w.ln = ln
	w.routes.Store(mux)
	w.srv = &http.Server{
		Handler:           w,
		ReadHeaderTimeout: 5 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       10 * time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(w.cfg.Log.Handler(), slog.LevelWarn), // the default blocks on standard error
	}
	w.wg.Go(func() {
		err := w.srv.Serve(fdlimit.Listener{TCPListener: ln.(*net.TCPListener), Guard: w.files.httpFDGuard()})
		if !errors.Is(err, http.ErrServerClosed) {
			w.cfg.Log.Error("HTTP server stopped", "err", err)
		}
	})
	return nil
}

func (w *webServer) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	w.routes.Load().ServeHTTP(rw, r)
}

func healthz(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") }

func (w *webServer) close() {
	if w.ln == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if w.srv.Shutdown(ctx) != nil {
		w.srv.Close()
	}
	if c, ok := w.pages.(io.Closer); ok {
		_ = c.Close() // an error is harmless, because the HTTP server has stopped
	}
}
