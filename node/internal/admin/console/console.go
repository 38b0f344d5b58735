// Package console presents the state of a cluster in three forms: the web console, the terminal
// dashboard (headroom-node top) and a list of problems (headroom-node diagnose). Package health
// finds the problems, and package adminclient queries the nodes.
//
// The console is read-only, and polls the nodes only while it is being viewed.
//
// Start reading at Pages, then Verbs in verbs.go.
package console

import (
	"context"
	_ "embed" // the page
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/admin/health"
	"headroom/node/server"
)

const (
	// fresh is how long an answer serves further browsers.
	fresh = 250 * time.Millisecond
	// window is how far back rates look.
	window = 5 * time.Second
	// idle is how long the connections to the other nodes are kept when nobody looks.
	idle = 15 * time.Second
)

//go:embed page.html
var page []byte

// Pages are the pages of one node: / and the document /cluster that it shows.
type Pages struct {
	node *server.Node
	mux  *http.ServeMux

	mu     sync.Mutex // guards all below; held while the nodes are asked
	poller *adminclient.Poller
	rounds []health.Round // of the last window
	answer []byte         // JSON of the last one
	unused *time.Timer    // closes the poller
	closed bool
}

// New makes the pages of a node. They fit server.Config.Pages.
func New(n *server.Node) http.Handler {
	p := &Pages{node: n, mux: http.NewServeMux()}
	p.mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; connect-src 'self'; img-src data:; frame-ancestors 'none'")
		_, _ = w.Write(page) // fails when the browser has gone
	})
	p.mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, r *http.Request) {
		b, err := p.cluster(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Cache-Control", "no-store")
		_, _ = w.Write(b) // likewise
	})
	return p
}

// ServeHTTP implements http.Handler.
func (p *Pages) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.mux.ServeHTTP(w, r) }

// Close ends the connections to the other nodes.
func (p *Pages) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	return p.restLocked()
}

func (p *Pages) restLocked() error {
	if p.poller == nil {
		return nil
	}
	p.unused.Stop()
	err := p.poller.Close()
	p.poller, p.rounds, p.answer = nil, nil, nil
	return err
}

// rest closes the connections after a while without a look.
func (p *Pages) rest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.rounds) > 0 && time.Since(p.rounds[len(p.rounds)-1].At) < idle {
		return // somebody looked meanwhile
	}
	_ = p.restLocked() // nothing is waited for
}

// cluster asks all nodes, unless that was just done.
func (p *Pages) cluster(ctx context.Context) ([]byte, error) {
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
		p.poller = adminclient.NewPoller(d, p.node.Addr())
		p.unused = time.AfterFunc(idle, p.rest)
	}
	if n := len(p.rounds); n > 0 && time.Since(p.rounds[n-1].At) < fresh {
		return p.answer, nil
	}
	now := p.poller.Round(context.WithoutCancel(ctx)) // others wait for it, too
	p.rounds = append(p.rounds, now)
	for len(p.rounds) > 2 && now.At.Sub(p.rounds[1].At) >= window {
		p.rounds = p.rounds[1:]
	}
	p.unused.Reset(idle)
	var before health.Round
	if len(p.rounds) > 1 {
		before = p.rounds[0]
	}
	var err error
	p.answer, err = json.Marshal(health.Examine(before, now))
	return p.answer, err
}
