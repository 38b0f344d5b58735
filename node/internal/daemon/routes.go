package daemon

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"headroom/node/contention"
	"headroom/node/status"
	"headroom/workloads/loopback"
)

// addRoutes registers all HTTP paths, once the node has started. On loopback, the console and /status check the Host
// header. Probes and metrics do not, as scrapers may use any name of the machine.
func (n *Node) addRoutes() {
	if n.web.ln == nil {
		return
	}
	guard := func(h http.Handler) http.Handler { return h }
	if loopback.Is(n.HTTPAddr()) {
		guard = func(h http.Handler) http.Handler { return loopback.Guard(h, n.cfg.HTTP) }
	}

	reg := prometheus.NewRegistry()
	reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), metricsCollector{n})
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", withPodProbe(healthz, n.control.whyHung))
	mux.HandleFunc("GET /readyz", withPodProbe(n.readyz, n.join.whyPodNotReady))
	mux.Handle("GET /status", guard(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(n.Status()) // fails when the client has gone
	})))
	if contention.Enabled {
		mux.Handle("GET "+contention.HTTPPath, guard(http.HandlerFunc(n.namespaces.serveSerialSections)))
	}
	if n.cfg.Pages != nil {
		n.web.pages = n.cfg.Pages(n)
		mux.Handle("/", guard(n.web.pages))
	}
	n.web.routes.Store(mux)
}

// withPodProbe returns a handler that responds to the query probe=pod with the result of whyNot, and passes other
// requests to next.
func withPodProbe(next http.HandlerFunc, whyNot func() string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("probe") != "pod" {
			next(w, r)
		} else if why := whyNot(); why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
		} else {
			fmt.Fprintln(w, "ok")
		}
	}
}

// readyz responds with 200 if the node passes the requested check, and otherwise with 503 and the
// reason. Further lines give the verdict, unless it is healthy, and name the failed devices.
func (n *Node) readyz(w http.ResponseWriter, r *http.Request) {
	check := r.URL.Query().Get("check")
	if check != checkRejoined && check != checkServing && check != checkRedundant {
		http.Error(w, "check must be serving or redundant", http.StatusBadRequest)
		return
	}

	why := n.ready.whyNotReady(check)
	s := n.Status()

	// whyNotReady leaves these two cases out, because a node's start must not wait for the nodes that start after it.
	// A pod that serves another namespace must also stay ready without a majority; see whyPodNotReady.
	switch {
	case check == checkRejoined && s.Health.Verdict == status.NoMajority:
		why = cmp.Or(why, s.Health.Reason)
	case check == checkRedundant && !s.Redundant:
		why = cmp.Or(why, s.DescribeRedundancy())
	}

	if why != "" {
		http.Error(w, why, http.StatusServiceUnavailable)
	} else {
		fmt.Fprintln(w, "ready")
	}
	if s.Health.Verdict != status.Healthy {
		fmt.Fprintln(w, "health:", s.Health)
	}
	for _, d := range s.Devices {
		if d.Error != "" {
			fmt.Fprintf(w, "device %s failed: %s\n", d.Path, d.Error)
		}
	}
}
