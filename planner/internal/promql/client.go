// Package promql sends queries to the HTTP API of Prometheus or of a compatible server, such as Mimir or Thanos.
//
// Start reading at Client.
package promql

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
	"headroom/node/timer"
	"headroom/planner/internal/timeseries"
	"headroom/workloads/display"
)

// Step is the period over which rates and peaks are averaged.
const Step = 5 * time.Minute

const (
	// maxResponseBytes bounds a response, which has a series for each server or command.
	maxResponseBytes = 16 << 20
	// queryTimeout bounds one query.
	queryTimeout = 30 * time.Second
	// maxUnansweredQueries bounds the optional queries that get no response, because each can take queryTimeout.
	maxUnansweredQueries = 3
	// maxAttempts limits the attempts of one query. maxTotalWait limits the total time spent waiting to retry any queries.
	maxAttempts, maxTotalWait = 4, 2 * time.Minute
	// maxURLBytes is the longest URL of a GET request. Gateways reject longer ones, so those queries use POST.
	maxURLBytes = 2000
	// maxRedirects bounds the redirects of one query.
	maxRedirects = 10
	// maxWarnings and maxMessageLen bound the text from the server that is reported.
	maxWarnings, maxMessageLen = 3, 300
)

// Server is a Prometheus server that scrapes the system.
type Server struct {
	URL      string
	Selector Selector // picks one system
	GroupBy  string   // the label whose value names the system of a server; may be empty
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

// Series is one result of a query.
type Series struct {
	Labels map[string]string
	Value  float64
	Points []timeseries.Point // the result of a range query, which leaves Value unset
}

// Client runs the queries for one selector. It keeps the first error of a required query, and returns empty results
// after it.
type Client struct {
	Server
	http   *http.Client
	Period time.Duration // how far back the queries of the history reach
	Err    error         // the first error of a required query, or the error at which optional queries were abandoned

	Warnings          []string      // from the responses; the data may be incomplete
	FailedMetrics     []string      // the first metric of each optional query that failed
	OptionalQueryErr  error         // the first error of an optional query
	unansweredQueries int           // the optional queries that got no response
	totalRetryWait    time.Duration // the pauses before repeated queries
}

// NewClient returns a client whose history queries cover the given period. The caller must close it.
func (s *Server) NewClient(period time.Duration) *Client {
	return &Client{
		Server: *s,
		Period: period,
		http: &http.Client{
			Timeout:       queryTimeout,
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: s.TLS},
			CheckRedirect: checkRedirect,
		},
	}
}

// Close closes the connections, which cl shares with the results of WithSelector.
func (cl *Client) Close() { cl.http.CloseIdleConnections() }

// checkRedirect removes all headers from a request that is redirected to another host or port, or from HTTPS to HTTP.
func checkRedirect(req *http.Request, via []*http.Request) error {
	if len(via) >= maxRedirects {
		return fmt.Errorf("more than %d redirects", maxRedirects)
	}

	first := via[0].URL
	losesTLS := req.URL.Scheme != first.Scheme && req.URL.Scheme != "https"
	if losesTLS || req.URL.Host != first.Host {
		req.Header, req.Host = http.Header{}, ""
	}
	return nil
}

// WithSelector returns a client for another selector. It has the warnings and failures so far, and shares the connections.
func (cl *Client) WithSelector(sel Selector) *Client {
	c := *cl
	c.Selector = sel
	c.Warnings = slices.Clone(cl.Warnings)
	c.FailedMetrics = slices.Clone(cl.FailedMetrics)
	return &c
}

// Query runs a required instant query. The client keeps its error, and later queries then return no results.
func (cl *Client) Query(ctx context.Context, query string) (list []Series) {
	if cl.Err == nil {
		list, cl.Err = cl.send(ctx, "query", query, url.Values{})
	}
	return list
}

// OptionalQuery runs an instant query whose failure is recorded but not fatal. An empty query has no result.
func (cl *Client) OptionalQuery(ctx context.Context, query string) []Series {
	return cl.optionalRequest(ctx, "query", query, url.Values{})
}

// OptionalRange runs an optional range query that ends now. span is the length of the range, and interval is the time
// between its points.
func (cl *Client) OptionalRange(ctx context.Context, query string, span, interval time.Duration) []Series {
	end := time.Now().Unix()
	return cl.optionalRequest(ctx, "query_range", query, url.Values{
		"step":  {fmt.Sprintf("%.0f", interval.Seconds())},
		"start": {fmt.Sprint(end - int64(max(span, 0).Seconds()))},
		"end":   {fmt.Sprint(end)},
	})
}

// Value is like Query, but returns the value of the first series, or 0 if there is none.
func (cl *Client) Value(ctx context.Context, query string) float64 {
	return firstValue(cl.Query(ctx, query))
}

// OptionalValue is like Value, but a failure is not fatal.
func (cl *Client) OptionalValue(ctx context.Context, query string) float64 {
	return firstValue(cl.OptionalQuery(ctx, query))
}

func firstValue(list []Series) float64 {
	if len(list) == 0 {
		return 0
	}
	return list[0].Value
}

var metricPattern = regexp.MustCompile(`\w+\{`)

func (cl *Client) optionalRequest(ctx context.Context, route, query string, params url.Values) []Series {
	if cl.Err != nil || query == "" {
		return nil
	}
	list, err := cl.send(ctx, route, query, params)
	if err == nil {
		return list
	}
	if _, lost := errors.AsType[noResponseError](err); lost {
		cl.unansweredQueries++
	}
	if cl.unansweredQueries >= maxUnansweredQueries || ctx.Err() != nil {
		cl.Err = err
	}
	cl.OptionalQueryErr = cmp.Or(cl.OptionalQueryErr, err)
	cl.FailedMetrics = append(cl.FailedMetrics, strings.TrimSuffix(metricPattern.FindString(query), "{"))
	return nil
}

// expandQuery replaces $sel in a query by the selector, $period by the length of the history, and $step by Step,
// the window over which rates are computed.
func (cl *Client) expandQuery(query string) string {
	seconds := func(d time.Duration) string { return fmt.Sprintf("%.0fs", d.Seconds()) }
	return strings.NewReplacer("$sel", cl.Selector.String(), "$period", seconds(cl.Period), "$step", seconds(Step)).Replace(query)
}

// noResponseError is the failure of a connection, or a timeout.
type noResponseError struct{ error }

func (e noResponseError) Unwrap() error { return e.error }

// queryResponse is the body of a response to a query.
type queryResponse struct {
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

// do sends a request. While the server is overloaded, do retries after the delay that the server asks for.
func (cl *Client) do(ctx context.Context, endpoint, form string) (*http.Request, *http.Response, error) {
	method := http.MethodGet
	target, body := endpoint+"?"+form, ""
	if len(target) > maxURLBytes {
		method = http.MethodPost
		target, body = endpoint, form
	}

	for attempt := 1; ; attempt++ {
		req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
		if err != nil {
			return nil, nil, errors.New("this is not a valid URL") // the error would show the password
		}
		cl.setHeaders(req)
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		resp, err := cl.http.Do(req)
		if err != nil {
			return nil, nil, noResponseError{errors.Unwrap(err)} // the outer error would repeat the whole query
		}

		wait := retryDelay(resp, attempt)
		if !slices.Contains(overloadStatuses, resp.StatusCode) || attempt == maxAttempts || cl.totalRetryWait+wait > maxTotalWait {
			return req, resp, nil
		}
		resp.Body.Close()
		cl.totalRetryWait += wait
		timer.Sleep(ctx, wait)
	}
}

var overloadStatuses = []int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable}

// retryDelay returns the time in the Retry-After header, or else a second for each attempt so far.
func retryDelay(resp *http.Response, attempt int) time.Duration {
	header := resp.Header.Get("Retry-After")
	if at, err := http.ParseTime(header); err == nil {
		return max(time.Until(at), 0)
	}
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	return time.Duration(attempt) * time.Second
}

func (cl *Client) send(ctx context.Context, route, query string, params url.Values) ([]Series, error) {
	params.Set("query", cl.expandQuery(query))
	req, resp, err := cl.do(ctx, strings.TrimSuffix(cl.URL, "/")+"/api/v1/"+route, params.Encode())
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	var response queryResponse
	err = json.NewDecoder(io.LimitReader(resp.Body, maxResponseBytes)).Decode(&response)
	status := fmt.Sprint(resp.StatusCode, " ", http.StatusText(resp.StatusCode))
	switch denied := resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden; {
	case denied && resp.Request.URL.Host != req.URL.Host:
		return nil, fmt.Errorf("%s after a redirect to %s, which gets no credentials: give that address if you trust it",
			status, cl.redact(resp.Request.URL.Host))
	case denied:
		return nil, fmt.Errorf("%s: give --target-user and --target-password-file, or only the latter with a bearer token; "+
			"a tenant needs --header", status)
	case response.Error != "":
		return nil, errors.New(cl.redact(response.Error))
	case err != nil || response.Status != "success":
		return nil, fmt.Errorf("this is not a Prometheus server, or it is overloaded: it responds to /api/v1/%s with %s and no result",
			route, status)
	}

	cl.addWarnings(&response)
	return response.results(), nil
}

func (cl *Client) setHeaders(req *http.Request) {
	for _, h := range cl.Headers {
		req.Header.Add(h.Name, h.Value.Reveal())
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	switch {
	case req.Header.Get("Authorization") != "":
	case cl.User != "":
		req.SetBasicAuth(cl.User, cl.Password.Reveal())
	case !cl.Password.Empty():
		req.Header.Set("Authorization", "Bearer "+cl.Password.Reveal())
	}
}

// annotationPattern matches the remarks of the query engine about a query, such as on the name of a counter. Prometheus 2
// lists them as warnings, but the data is complete.
var annotationPattern = regexp.MustCompile(`^PromQL info: `)

func (cl *Client) addWarnings(r *queryResponse) {
	if r.IsPartial {
		r.Warnings = append(r.Warnings, "partial response")
	}
	for _, text := range r.Warnings {
		text = cl.redact(text)
		if !annotationPattern.MatchString(text) && !slices.Contains(cl.Warnings, text) && len(cl.Warnings) < maxWarnings {
			cl.Warnings = append(cl.Warnings, text)
		}
	}
}

// redact prepares text from the server for a message. It hides the credentials, which a server may repeat.
func (cl *Client) redact(text string) string {
	secrets := []string{cl.Password.Reveal()}
	for _, h := range cl.Headers {
		value := h.Value.Reveal()
		secrets = append(secrets, value, value[strings.LastIndexAny(value, " =")+1:]) // also without a scheme such as Bearer
	}

	// Longer secrets are replaced first, because they may contain shorter ones.
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return display.Printable(strings.ToValidUTF8(text[:min(len(text), maxMessageLen)], ""))
}

// results returns the series that have a valid value.
func (r *queryResponse) results() (list []Series) {
	for _, result := range r.Data.Result {
		s := Series{Labels: result.Metric}
		for _, pair := range result.Values {
			if at, ok := parsePoint(pair); ok {
				s.Points = append(s.Points, at)
			}
		}
		if at, ok := parsePoint(result.Value); ok || len(s.Points) > 0 {
			s.Value = at.Value
			list = append(list, s)
		}
	}
	return list
}

// parsePoint reads a time and a value. It reports false unless the value is finite and not negative.
func parsePoint(pair [2]any) (timeseries.Point, bool) {
	at, _ := pair[0].(float64)
	text, _ := pair[1].(string)
	v, err := strconv.ParseFloat(text, 64)
	return timeseries.Point{At: at, Value: v}, err == nil && v >= 0 && !math.IsInf(v, 0)
}
