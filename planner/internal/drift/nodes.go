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
	"headroom/node/timer"
	"headroom/node/wire"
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

// readTwice calls read twice, an interval apart.
func readTwice[T any](ctx context.Context, read func(context.Context) (T, error), interval time.Duration) (first, second T, err error) {
	if first, err = read(ctx); err != nil {
		return first, second, err
	}
	if !timer.Sleep(ctx, interval) {
		return first, second, ctx.Err()
	}
	second, err = read(ctx)
	return first, second, err
}

// readTarget measures the cluster of the node that cfg names.
func readTarget(ctx context.Context, cfg *observe.Config, interval time.Duration) (analysis.ObservedCluster, error) {
	poller, err := headroom.NewPoller(cfg)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	defer poller.Close()

	first, second, err := readTwice(ctx, func(ctx context.Context) (health.PollRound, error) {
		round := poller.PollAll(ctx)
		if !round.AnyResponded() {
			return round, cmp.Or(cfg.Headroom.ExplainRejection(poller.SeedError()), errors.New("no node responds"))
		}
		if err := round.CheckReleases(); err != nil {
			return round, err
		}
		for _, r := range round.Responses {
			if r.Status == nil && headroom.IsMember(&round, r.Node) {
				return round, fmt.Errorf("%s at %s is a member but does not respond, so the totals would be too low", r.Node, r.Addr)
			}
		}
		return round, nil
	}, interval)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	return sumStatuses(first, second)
}

// readURLs measures the nodes that serve their metrics at the URLs. The findings need the /status page beside each,
// which a proxy may not pass on.
func readURLs(ctx context.Context, metricsURLs []string, interval time.Duration) (analysis.ObservedCluster, error) {
	if len(metricsURLs) > maxURLs {
		return analysis.ObservedCluster{}, exit.Usagef("--metrics has %d URLs, want at most %d", len(metricsURLs), maxURLs)
	}
	r := &urlReader{}
	for _, text := range metricsURLs {
		u, err := url.Parse(text)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
			return analysis.ObservedCluster{}, exit.Usagef("--metrics %s: want a URL such as http://127.0.0.1:9310/metrics", text)
		}
		r.urls = append(r.urls, u)
	}

	first, second, err := readTwice(ctx, r.read, interval)
	if err != nil {
		return analysis.ObservedCluster{}, err
	}
	if r.statusErr == nil {
		return sumStatuses(first.statuses, second.statuses)
	}
	o, err := sumRounds(first.metrics, second.metrics)
	o.StatusError = r.statusErr
	return o, err
}

// urlReader polls the nodes behind a list of URLs.
type urlReader struct {
	urls      []*url.URL // the URL of each node's metrics
	nodes     []string   // the node that each URL reached in the first round
	statusErr error      // the first failure to read a status
}

// urlRound holds the responses to one poll of each URL. The statuses are complete only if urlReader.statusErr is nil.
type urlRound struct{ metrics, statuses health.PollRound }

// read polls each URL, and checks that the responses cover one cluster exactly once.
func (r *urlReader) read(ctx context.Context) (round urlRound, _ error) {
	members, firstCluster := 0, ""
	for i, u := range r.urls {
		fromMetrics, fromStatus, err := r.readNode(ctx, u)
		if err != nil {
			return round, fmt.Errorf("metrics of %s: %w", u.Redacted(), err)
		}
		round.metrics.Responses = append(round.metrics.Responses, fromMetrics)
		round.statuses.Responses = append(round.statuses.Responses, fromStatus)

		node, s := fromMetrics.Node, fromMetrics.Status
		if i == len(r.nodes) { // the first round
			r.nodes = append(r.nodes, node)
		}
		members = max(members, len(s.Members))
		firstCluster = cmp.Or(firstCluster, s.ClusterID)

		const ownAddress = "list each node once, by its own address and not through a load balancer"
		if r.nodes[i] != node {
			return round, exit.Usagef("--metrics: %s reached two different nodes: %s", u.Redacted(), ownAddress)
		}
		if other := slices.Index(r.nodes, node); other < i {
			return round, exit.Usagef("--metrics: %s and %s reach the same node: %s", r.urls[other].Redacted(), u.Redacted(), ownAddress)
		}
		if s.ClusterID != "" && s.ClusterID != firstCluster {
			return round, exit.Usagef("--metrics: %s and the URLs before it are nodes of different clusters", u.Redacted())
		}
	}
	if len(r.urls) < members {
		return round, exit.Usagef("the cluster has %d members, but --metrics names only %d: list all of them, or the totals would be too low",
			members, len(r.urls))
	}

	slices.SortFunc(round.statuses.Responses, func(a, b health.Response) int { return cmp.Compare(a.Node, b.Node) })
	round.statuses.At = time.Now()
	return round, nil
}

// readNode reads a node's metrics, and tries the status beside them. A failure of the latter only sets r.statusErr,
// unless the node is too old.
func (r *urlReader) readNode(ctx context.Context, u *url.URL) (fromMetrics, fromStatus health.Response, _ error) {
	m, err := fetchMetrics(ctx, u)
	if err != nil {
		return fromMetrics, fromStatus, err
	}
	s := m.status()
	fromMetrics = health.Response{Node: s.Node, At: time.Now(), Status: s}
	if r.statusErr != nil { // each further attempt could take until its timeout
		return fromMetrics, fromStatus, nil
	}

	fromStatus, r.statusErr = readStatusBeside(ctx, u)
	if errors.Is(r.statusErr, wire.ErrTooOld) {
		return fromMetrics, fromStatus, r.statusErr
	}
	if r.statusErr == nil && fromStatus.Node != s.Node {
		r.statusErr = fmt.Errorf("the status beside %s is that of another node", u.Redacted())
	}
	return fromMetrics, fromStatus, nil
}

func readStatusBeside(ctx context.Context, metricsURL *url.URL) (health.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	u := *metricsURL
	u.Path = strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/metrics") + "/status"
	return poll.HTTP(ctx, u.String())
}
