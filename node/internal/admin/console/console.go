// Package console presents the state of a cluster in three forms: the web console, the terminal
// dashboard (headroom-node top) and a list of problems (headroom-node diagnose). Package health
// finds the problems, and package adminclient queries the nodes.
//
// The console is read-only, and polls the nodes only while it is being viewed.
//
// Start reading at Handler, then Commands in verbs.go.
package console

import (
	"context"
	_ "embed" // for page.html
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/internal/daemon"
)

const (
	// cacheTTL is how long the result of polling all nodes is reused for further requests.
	cacheTTL = 250 * time.Millisecond
	// rateWindow is the period over which rates are computed.
	rateWindow = 5 * time.Second
	// idleTimeout is how long the connections to the other nodes stay open without a request.
	idleTimeout = 15 * time.Second
)

//go:embed page.html
var pageHTML []byte

// Handler serves a node's web console: the page at /, and the JSON document at /cluster that it shows.
type Handler struct {
	node *daemon.Node
	mux  *http.ServeMux

	mu           sync.Mutex // guards all below; held while the nodes are polled
	poller       *poll.Poller
	recentRounds []health.PollRound // the results of the polls within the last rateWindow
	cachedJSON   []byte             // the cached document
	idleTimer    *time.Timer        // closes the poller after idleTimeout
	closed       bool
}

// New returns the console of a node. It has the signature of daemon.Config.Pages.
func New(n *daemon.Node) http.Handler {
	p := &Handler{node: n, mux: http.NewServeMux()}
	p.mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy",
			"default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; img-src data:; frame-ancestors 'none'")
		_, _ = w.Write(pageHTML) // fails when the browser has gone
	})
	p.mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, r *http.Request) {
		b, err := p.clusterDocument(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_, _ = w.Write(b) // fails when the browser has gone
	})
	return p
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.mux.ServeHTTP(w, r) }

// Close ends the connections to the other nodes.
func (h *Handler) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	return h.closePollerLocked()
}

func (h *Handler) closePollerLocked() error {
	if h.poller == nil {
		return nil
	}
	h.idleTimer.Stop()
	err := h.poller.Close()
	h.poller = nil
	h.recentRounds = nil
	h.cachedJSON = nil
	return err
}

// closeIfIdle closes the connections if no request has arrived for idleTimeout.
func (h *Handler) closeIfIdle() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.recentRounds) > 0 && time.Since(h.recentRounds[len(h.recentRounds)-1].At) < idleTimeout {
		return // a request arrived after the timer expired
	}
	_ = h.closePollerLocked() // no request is in flight
}

// clusterDocument returns the cluster's state as JSON. It polls all nodes, unless the last round is recent.
func (h *Handler) clusterDocument(ctx context.Context) ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return nil, http.ErrServerClosed
	}

	if h.poller == nil {
		d, err := h.node.Dialer()
		if err != nil {
			return nil, err
		}
		h.poller = poll.New(d, h.node.Addr(), 0)
		h.idleTimer = time.AfterFunc(idleTimeout, h.closeIfIdle)
	}
	if n := len(h.recentRounds); n > 0 && time.Since(h.recentRounds[n-1].At) < cacheTTL {
		return h.cachedJSON, nil
	}

	now := h.poller.PollAll(context.WithoutCancel(ctx)) // other requests wait for this round too
	h.recentRounds = append(h.recentRounds, now)

	// Drop the oldest round as long as the remaining ones still span rateWindow.
	for len(h.recentRounds) > 2 && now.At.Sub(h.recentRounds[1].At) >= rateWindow {
		h.recentRounds = h.recentRounds[1:]
	}
	h.idleTimer.Reset(idleTimeout)

	// Rates are computed against the oldest round that is kept.
	var before health.PollRound
	if len(h.recentRounds) > 1 {
		before = h.recentRounds[0]
	}
	var err error
	h.cachedJSON, err = json.Marshal(health.Diagnose(before, now))
	return h.cachedJSON, err
}
