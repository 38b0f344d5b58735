package drift

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"headroom/node/health"
	"headroom/node/health/poll"
	"headroom/node/server"
	"headroom/node/timer"
	"headroom/planner/analysis"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/headroom"
	"headroom/workloads/exit"
)

const (
	maxURLs        = 1000
	requestTimeout = 10 * time.Second
)

// readHeadroom measures the cluster that cfg names.
func readHeadroom(ctx context.Context, cfg Config) (analysis.ObservedCluster, error) {
	switch hasURLs := len(cfg.MetricsURLs) > 0; {
	case hasURLs && cfg.System == nil:
		return readURLs(ctx, cfg.MetricsURLs, cfg.Interval)
	case !hasURLs && cfg.System != nil && cfg.System.Target.Scheme == "quic":
		return readTarget(ctx, cfg.System, cfg.Interval)
	}
	return analysis.ObservedCluster{}, exit.Usagef("the plan is for Headroom: give --metrics with the URL of each node's metrics, " +
		"or a TARGET such as quic://10.0.0.1:4300")
}

// A roundReader polls all nodes of a Headroom cluster once.
type roundReader func(context.Context) (health.PollRound, error)

// readNodes polls the nodes twice, an interval apart, and adds them up.
func readNodes(ctx context.Context, read roundReader, interval time.Duration) (analysis.ObservedCluster, error) {
	first, err := read(ctx)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	if !timer.Sleep(ctx, interval) {
		return analysis.ObservedCluster{}, ctx.Err()
	}
	second, err := read(ctx)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	return sumRounds(first, second)
}

// readTarget is like readNodes, for the cluster of the node that cfg names.
func readTarget(ctx context.Context, cfg *observe.Config, interval time.Duration) (analysis.ObservedCluster, error) {
	poller, err := headroom.NewPoller(cfg)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	defer poller.Close()

	return readNodes(ctx, func(ctx context.Context) (health.PollRound, error) {
		round := poller.PollAll(ctx)
		if !round.AnyResponded() {
			return round, cmp.Or(poller.SeedError(), errors.New("no node responds"))
		}
		for _, r := range round.Responses {
			if r.Status == nil && headroom.IsMember(&round, r.Node) {
				return round, fmt.Errorf("%s at %s is a member but does not respond, so the totals would be too low", r.Node, r.Addr)
			}
		}
		return round, nil
	}, interval)
}

// readURLs is like readNodes, for the nodes that serve their metrics at the URLs. It reads the /status page beside each.
func readURLs(ctx context.Context, metricsURLs []string, interval time.Duration) (analysis.ObservedCluster, error) {
	if len(metricsURLs) > maxURLs {
		return analysis.ObservedCluster{}, exit.Usagef("--metrics has %d URLs, want at most %d", len(metricsURLs), maxURLs)
	}
	r := &urlReader{}
	for _, text := range metricsURLs {
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return analysis.ObservedCluster{}, exit.Usagef("--metrics %s: want a URL such as http://127.0.0.1:9310/metrics", text)
		}
		r.urls = append(r.urls, u)
	}
	return readNodes(ctx, r.read, interval)
}

// urlReader polls the nodes behind a list of URLs.
type urlReader struct {
	urls  []*url.URL // of the metrics
	nodes []string   // the node that each URL reached in the first round
}

// read polls each URL, and checks that the responses cover one cluster exactly once.
func (r *urlReader) read(ctx context.Context) (health.PollRound, error) {
	var round health.PollRound
	members := 0
	for i, u := range r.urls {
		response, err := readStatusBeside(ctx, u)
		if err != nil {
			return round, fmt.Errorf("metrics of %s: %w", u.Redacted(), err)
		}
		if i == len(r.nodes) {
			r.nodes = append(r.nodes, response.Node)
		}
		round.Responses = append(round.Responses, response)
		members = max(members, len(response.Status.Members))

		const ownAddress = "list each node once, by its own address and not through a load balancer"
		if r.nodes[i] != response.Node {
			return round, exit.Usagef("--metrics: %s reached two different nodes: %s", u.Redacted(), ownAddress)
		}
		if other := slices.Index(r.nodes, response.Node); other < i {
			return round, exit.Usagef("--metrics: %s and %s reach the same node: %s", r.urls[other].Redacted(), u.Redacted(), ownAddress)
		}
		if areDifferentClusters(round.Responses[0].Status, response.Status) {
			return round, exit.Usagef("--metrics: %s and %s are nodes of different clusters", r.urls[0].Redacted(), u.Redacted())
		}
	}
	if len(r.urls) < members {
		return round, exit.Usagef("the cluster has %d members, but --metrics names only %d: list all of them, or the totals would be too low",
			members, len(r.urls))
	}

	slices.SortFunc(round.Responses, func(a, b health.Response) int { return cmp.Compare(a.Node, b.Node) })
	round.At = time.Now()
	return round, nil
}

func readStatusBeside(ctx context.Context, metrics *url.URL) (health.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	status := *metrics
	status.Path = strings.TrimSuffix(strings.TrimSuffix(status.Path, "/"), "/metrics") + "/status"
	return poll.HTTP(ctx, status.String())
}

// areDifferentClusters reports whether two nodes are known to belong to different clusters.
func areDifferentClusters(a, b *server.Status) bool {
	haveIDs := a.ClusterID != "" && b.ClusterID != ""
	return a.ClusterName != b.ClusterName || haveIDs && a.ClusterID != b.ClusterID
}
