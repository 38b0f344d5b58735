package observe

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/planner/requirements"
)

const (
	// maxPromResponseBytes bounds a response, which has a series for each server or command.
	maxPromResponseBytes = 16 << 20
	// promTimeout bounds one query.
	promTimeout = 30 * time.Second
	// maxLostQueries bounds the optional queries that get no response, because each can take promTimeout.
	maxLostQueries = 3
	// maxRedirects bounds the redirects of one query.
	maxRedirects = 10
	// maxPromWarnings and maxPromMessageLen bound the text from the server that is reported.
	maxPromWarnings, maxPromMessageLen = 3, 300
)

// Prometheus is a Prometheus server that scrapes the system.
type Prometheus struct {
	URL      string
	Selector Selector // picks one system
	// User and Password are sent with basic authentication. A Password without a User is sent
	// as a bearer token.
	User     string
	Password address.Secret
	Headers  []Header    // sent with each query; they take precedence over User and Password
	TLS      *tls.Config // nil: the system's defaults
}

// Header is an HTTP header whose value may be a secret.
type Header struct {
	Name  string
	Value address.Secret
}

var headerPattern = regexp.MustCompile(`^([\w-]+):[ \t]*([!-~][ -~]*)$`)

// ParseHeader parses "NAME: VALUE". Its error does not quote the text.
func ParseHeader(text string) (Header, error) {
	m := headerPattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return Header{}, errors.New("want NAME: VALUE in printable ASCII, such as X-Scope-OrgID: team-a")
	}
	return Header{m[1], address.NewSecret(m[2])}, nil
}

// series is one result of a query.
type series struct {
	labels map[string]string
	value  float64
	points []point // the result of a range query, which leaves value unset
}

// promClient runs the queries for one selector. It keeps the first error of a required query, and returns empty results
// after it.
type promClient struct {
	Prometheus
	http   *http.Client
	period time.Duration // how far back the queries of the history reach
	err    error

	warnings      []string // from the responses; the data may be incomplete
	failedMetrics []string // the first metric of each optional query that failed
	failure       error    // the first error of an optional query
	lostQueries   int      // the optional queries that got no response
}

func (p *Prometheus) newClient() *promClient {
	return &promClient{
		Prometheus: *p,
		period:     historyPeriods[0],
		http: &http.Client{
			Timeout:       promTimeout,
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: p.TLS},
			CheckRedirect: checkRedirect,
		},
	}
}

// checkRedirect removes all headers from a request that is redirected to another host or port, or from HTTPS to HTTP.
func checkRedirect(req *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return fmt.Errorf("more than %d redirects", maxRedirects)
	}
	if first := via[0].URL; req.URL.Host != first.Host || req.URL.Scheme != first.Scheme && req.URL.Scheme != "https" {
		req.Header, req.Host = http.Header{}, ""
	}
	return nil
}

// withSelector returns a client for another selector. It has the warnings and failures so far, and shares the connections.
func (p *promClient) withSelector(sel Selector) *promClient {
	c := *p
	c.Selector, c.warnings, c.failedMetrics = sel, slices.Clone(p.warnings), slices.Clone(p.failedMetrics)
	return &c
}

// query runs an instant query without which the requirements would be wrong.
func (p *promClient) query(ctx context.Context, query string) (list []series) {
	if p.err == nil {
		list, p.err = p.send(ctx, "query", query, url.Values{})
	}
	return list
}

// optionalQuery runs an instant query whose failure is only reported. An empty query has no result.
func (p *promClient) optionalQuery(ctx context.Context, query string) []series {
	return p.optionalRequest(ctx, "query", query, url.Values{})
}

// optionalRange runs an optional range query that ends now.
func (p *promClient) optionalRange(ctx context.Context, query string, long, every time.Duration) []series {
	end := time.Now().Unix()
	return p.optionalRequest(ctx, "query_range", query, url.Values{
		"step":  {fmt.Sprintf("%.0f", every.Seconds())},
		"start": {fmt.Sprint(end - int64(max(long, 0).Seconds()))},
		"end":   {fmt.Sprint(end)},
	})
}

// firstValue returns the value of the first series, or 0 if there is none.
func firstValue(list []series) float64 {
	if len(list) == 0 {
		return 0
	}
	return list[0].value
}

var metricPattern = regexp.MustCompile(`\w+\{`)

func (p *promClient) optionalRequest(ctx context.Context, route, query string, params url.Values) []series {
	if p.err != nil || query == "" {
		return nil
	}
	list, err := p.send(ctx, route, query, params)
	if err == nil {
		return list
	}
	if _, lost := errors.AsType[noResponseError](err); lost {
		p.lostQueries++
	}
	if p.lostQueries >= maxLostQueries || ctx.Err() != nil {
		p.err = err
	}
	p.failure = cmp.Or(p.failure, err)
	p.failedMetrics = append(p.failedMetrics, strings.TrimSuffix(metricPattern.FindString(query), "{"))
	return nil
}

// reportGaps warns of partial responses and failed queries.
func (p *promClient) reportGaps(seen *Seen) {
	if len(p.warnings) > 0 {
		seen.markUnknown(requirements.UnknownTopology)
		seen.warn("Prometheus reports that its responses may be incomplete, so servers or parts of the history may be missing: %s",
			strings.Join(p.warnings, "; "))
	}
	if p.failure != nil {
		names := slices.Compact(slices.Sorted(slices.Values(p.failedMetrics)))
		seen.warn("Queries of %s failed, so their results are not measured: %v", strings.Join(names, ", "), p.failure)
	}
}

// expandQuery replaces $sel in a query by the selector, $period by the length of the history, and $step by historyStep,
// the window over which rates are computed.
func (p *promClient) expandQuery(query string) string {
	seconds := func(d time.Duration) string { return fmt.Sprintf("%.0fs", d.Seconds()) }
	return strings.NewReplacer("$sel", p.Selector.String(), "$period", seconds(p.period), "$step", seconds(historyStep)).Replace(query)
}

// noResponseError is the failure of a connection, or a timeout.
type noResponseError struct{ error }

func (e noResponseError) Unwrap() error { return e.error }

// promResponse is the body of a response to a query.
type promResponse struct {
	Status, Error string
	Warnings      []string
	IsPartial     bool // VictoriaMetrics sets it instead of a warning
	Data          struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any
			Values [][2]any
		}
	}
}

func (p *promClient) send(ctx context.Context, route, query string, params url.Values) ([]series, error) {
	params.Set("query", p.expandQuery(query))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(p.URL, "/")+"/api/v1/"+route+"?"+params.Encode(), nil)
	if err != nil {
		return nil, errors.New("this is not a valid URL") // the error would show the password
	}
	p.setHeaders(req)
	resp, err := p.http.Do(req)
	if err != nil {
		return nil, noResponseError{errors.Unwrap(err)} // the outer error would repeat the whole query
	}
	defer resp.Body.Close()
	var response promResponse
	err = json.NewDecoder(io.LimitReader(resp.Body, maxPromResponseBytes)).Decode(&response)
	status := fmt.Sprint(resp.StatusCode, " ", http.StatusText(resp.StatusCode))
	switch denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden; {
	case denied && resp.Request.URL.Host != req.URL.Host:
		return nil, fmt.Errorf("%s after a redirect to %s, which gets no credentials: give that address if you trust it",
			status, p.redact(resp.Request.URL.Host))
	case denied:
		return nil, fmt.Errorf("%s: give --target-user and --target-password-file, or only the latter with a bearer token; "+
			"a tenant needs --header", status)
	case response.Error != "":
		return nil, errors.New(p.redact(response.Error))
	case err != nil || response.Status != "success":
		return nil, fmt.Errorf("this is not a Prometheus server, or it is overloaded: it responds to /api/v1/%s with %s and no result",
			route, status)
	}
	p.addWarnings(&response)
	return response.series(), nil
}

func (p *promClient) setHeaders(req *http.Request) {
	for _, h := range p.Headers {
		req.Header.Add(h.Name, h.Value.Reveal())
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	switch {
	case req.Header.Get("Authorization") != "":
	case p.User != "":
		req.SetBasicAuth(p.User, p.Password.Reveal())
	case !p.Password.Empty():
		req.Header.Set("Authorization", "Bearer "+p.Password.Reveal())
	}
}

// annotationPattern matches the remarks of the query engine about a query, such as on the name of a counter. Prometheus 2
// lists them as warnings, but the data is complete.
var annotationPattern = regexp.MustCompile(`^PromQL info: `)

func (p *promClient) addWarnings(r *promResponse) {
	if r.IsPartial {
		r.Warnings = append(r.Warnings, "partial response")
	}
	for _, text := range r.Warnings {
		text = p.redact(text)
		if !annotationPattern.MatchString(text) && !slices.Contains(p.warnings, text) && len(p.warnings) < maxPromWarnings {
			p.warnings = append(p.warnings, text)
		}
	}
}

// redact prepares text from the server for a message. It hides the credentials, which a server may repeat.
func (p *promClient) redact(text string) string {
	secrets := []string{p.Password.Reveal()}
	for _, h := range p.Headers {
		value := h.Value.Reveal()
		secrets = append(secrets, value, value[strings.LastIndexAny(value, " =")+1:]) // also without a scheme such as Bearer
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return sanitizeLine(strings.ToValidUTF8(text[:min(len(text), maxPromMessageLen)], ""))
}

// series returns the results that have a valid value.
func (r *promResponse) series() (list []series) {
	for _, result := range r.Data.Result {
		s := series{labels: result.Metric}
		for _, pair := range result.Values {
			if at, ok := parsePoint(pair); ok {
				s.points = append(s.points, at)
			}
		}
		if at, ok := parsePoint(result.Value); ok || len(s.points) > 0 {
			s.value = at.value
			list = append(list, s)
		}
	}
	return list
}

// parsePoint reads a time and a value. It reports false unless the value is finite and not negative.
func parsePoint(pair [2]any) (point, bool) {
	at, _ := pair[0].(float64)
	text, _ := pair[1].(string)
	v, err := strconv.ParseFloat(text, 64)
	return point{at, v}, err == nil && v >= 0 && !math.IsInf(v, 0)
}
