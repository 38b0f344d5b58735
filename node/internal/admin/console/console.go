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
	"headroom/node/server"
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
	node *server.Node
	mux  *http.ServeMux

	mu           sync.Mutex // guards all below; held while the nodes are polled
	poller       *poll.Poller
	recentRounds []health.PollRound // the results of the polls within the last rateWindow
	cachedJSON   []byte             // the cached document
	idleTimer    *time.Timer        // closes the poller after idleTimeout
	closed       bool
}

// New returns the console of a node. It has the signature of server.Config.Pages.
func New(n *server.Node) http.Handler {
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
func (p *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.mux.ServeHTTP(w, r) }

// Close ends the connections to the other nodes.
func (p *Handler) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	return p.closePollerLocked()
}

func (p *Handler) closePollerLocked() error {
	if p.poller == nil {
		return nil
	}
	p.idleTimer.Stop()
	err := p.poller.Close()
	p.poller, p.recentRounds, p.cachedJSON = nil, nil, nil
	return err
}

// closeIfIdle closes the connections if no request has arrived for idleTimeout.
func (p *Handler) closeIfIdle() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.recentRounds) > 0 && time.Since(p.recentRounds[len(p.recentRounds)-1].At) < idleTimeout {
		return // a request arrived after the timer expired
	}
	_ = p.closePollerLocked() // no request is in flight
}

// clusterDocument returns the cluster's state as JSON. It polls all nodes, unless the last round is recent.
func (p *Handler) clusterDocument(ctx context.Context) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, http.ErrServerClosed
	}
	if p.poller == nil {
		d, err := p.node.Dialer()
		if err != nil {
			return nil, err
		}
		p.poller = poll.New(d, p.node.Addr(), 0)
		p.idleTimer = time.AfterFunc(idleTimeout, p.closeIfIdle)
	}
	if n := len(p.recentRounds); n > 0 && time.Since(p.recentRounds[n-1].At) < cacheTTL {
		return p.cachedJSON, nil
	}
	now := p.poller.PollAll(context.WithoutCancel(ctx)) // other requests wait for this round too
	p.recentRounds = append(p.recentRounds, now)
	for len(p.recentRounds) > 2 && now.At.Sub(p.recentRounds[1].At) >= rateWindow {
		p.recentRounds = p.recentRounds[1:]
	}
	p.idleTimer.Reset(idleTimeout)
	var before health.PollRound
	if len(p.recentRounds) > 1 {
		before = p.recentRounds[0]
	}
	var err error
	p.cachedJSON, err = json.Marshal(health.Diagnose(before, now))
	return p.cachedJSON, err
}
