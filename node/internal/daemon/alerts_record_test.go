package daemon

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

var recordAlerts = flag.Bool("record-alerts", false, "rewrite the promtool tests in hack/deploy/testdata")

const (
	deployDir      = "../../../hack/deploy/"
	recordedHeader = `# Written by: go test ./node/internal/daemon -run RecordAlerts -record-alerts
# Nodes were scraped twice. Gauges keep their second value, and counters continue at the measured rate.
rule_files: [../alerts.yaml]
evaluation_interval: %s
tests:
`
)

// TestRecordAlerts turns the metrics of running nodes into tests of the alert rules, which package hack runs.
func TestRecordAlerts(t *testing.T) {
	if !*recordAlerts {
		t.Skip("does not apply: needs -record-alerts")
	}

	failures := fmt.Sprintf(recordedHeader, "5m")
	for _, c := range alertCases {
		t.Run(c.name, func(t *testing.T) {
			var r recording
			c.run(t, &r)
			failures += promtoolTest(c.name, c.alerts, 1, 70, r.series(70))
		})
	}
	noError(t, os.WriteFile(deployDir+"testdata/failures.yaml", []byte(failures), 0o644))

	var r recording
	during(3, smallDevices, func(b *bubble) {
		b.fill(500)
		b.check(500, same)
	})(t, &r)
	days := fmt.Sprintf(recordedHeader, "2h") + promtoolTest("three healthy days", "", 1, 72*60, r.series(72*60))
	noError(t, os.WriteFile(deployDir+"testdata/days.yaml", []byte(days+usageTests()), 0o644))
}

// usageTests returns the tests of the forecast. Their curves are computed, not recorded.
func usageTests() (text string) {
	const hours = 96
	cycle := func(h float64) float64 { return 0.1 * math.Sin(h*math.Pi/12) }
	for _, c := range []struct {
		name, alerts string
		usage        func(hour float64) float64
	}{
		{"first load", "", func(h float64) float64 { return 0.7 * min(h/20, 1) }},
		{"later load", "", func(h float64) float64 { return 0.3 + 0.5*min(max(h-50, 0)/10, 1) }},
		{"daily cycle", "", func(h float64) float64 { return 0.7 + cycle(h) }},
		{"cache with TTLs", "", func(h float64) float64 { return 0.8 * (1 - math.Exp(-h/8)) }},
		{"LRU cache", "", func(h float64) float64 { return 0.85 * h / hours }},
		{"slow growth", "", func(h float64) float64 { return 0.8 + 0.01*h/24 }},
		{"growth", "FullInAWeek", func(h float64) float64 { return 0.7 + 0.04*h/24 }},
		{"growth with a daily cycle", "FullInAWeek", func(h float64) float64 { return 0.6 + 0.04*h/24 + cycle(h) }},
	} {
		var values []string
		for h := range hours + 1 {
			values = append(values, fmt.Sprintf("%.3f", c.usage(float64(h))))
		}
		text += promtoolTest("computed usage of "+c.name, c.alerts, 60, hours*60, map[string]string{
			`headroom_usage_ratio{namespace="n",resource="memory"}`: strings.Join(values, " "),
			`headroom_eviction_lru{namespace="n"}`:                  fmt.Sprintf("%dx%d", boolToInt(c.name == "LRU cache"), hours),
		})
	}
	return text
}

// promtoolTest returns a test that exactly the given alerts fire at some time.
func promtoolTest(name, alerts string, stepMinutes, minutes int, series map[string]string) string {
	text := fmt.Sprintf("- name: %s\n  interval: %dm\n  promql_expr_test:\n", name, stepMinutes)
	text += "  - expr: group by (alertname) (count_over_time(ALERTS{alertstate=\"firing\"}[1w]))\n"
	text += fmt.Sprintf("    eval_time: %dm\n    exp_samples:\n", minutes)
	for alert := range strings.FieldsSeq(alerts) {
		text += fmt.Sprintf("    - {labels: '{alertname=\"Headroom%s\"}', value: 1}\n", alert)
	}

	text += "  input_series:\n"
	for _, s := range slices.Sorted(maps.Keys(series)) {
		text += fmt.Sprintf("  - {series: '%s', values: %s}\n", s, series[s])
	}
	return text
}

// samples maps each series of a cluster to its value.
type samples map[string]float64

// recording holds the metrics of a cluster before a failure, and at two moments of it.
type recording struct {
	healthy, first, second samples
	between                time.Duration
}

func (r *recording) measure(t *testing.T, nodes map[byte]*Node, f func()) {
	began := time.Now()
	r.first = scrapeAll(t, nodes)
	f()
	r.second = scrapeAll(t, nodes)
	r.between = time.Since(began)
}

var (
	samplePattern = regexp.MustCompile(`(?m)^(\w+)\{?(.*?)\}? (\S+)$`)
	growingSeries = regexp.MustCompile(`_(total|bucket|count|lag_seconds)\{`)
	// bulkySeries are left out while they do not change.
	bulkySeries = regexp.MustCompile(`_(bucket|count|errors_total)\{`)
)

// series returns the values of each series for every minute, in promtool's notation.
func (r *recording) series(minutes int) map[string]string {
	all := map[string]string{}
	for s, v := range r.healthy { // these remain only for nodes that have died
		if strings.HasPrefix(s, "up{") {
			all[s] = fmt.Sprintf("1 0x%d", minutes)
		} else if strings.HasPrefix(s, "headroom_serving{") {
			all[s] = fmt.Sprintf("%g stale", v)
		}
	}

	for s, v := range r.second {
		// An empty bucket of a histogram that is in use gives the next bucket its lower bound.
		total := regexp.MustCompile(`le=".*?"`).ReplaceAllString(s, `le="+Inf"`)
		value := strconv.FormatFloat(v, 'f', -1, 64)
		switch {
		case bulkySeries.MatchString(s) && r.second[total] == r.first[total]:
		case growingSeries.MatchString(s):
			all[s] = fmt.Sprintf("%s+%.2fx%d", value, max(v-r.first[s], 0)/r.between.Minutes(), minutes)
		default:
			all[s] = fmt.Sprintf("%sx%d", value, minutes)
		}
	}
	return all
}

// scrapeAll returns the metrics that the rules use.
func scrapeAll(t *testing.T, nodes map[byte]*Node) samples {
	rules, err := os.ReadFile(deployDir + "alerts.yaml")
	noError(t, err)

	all := samples{}
	for id, n := range nodes {
		registry := prometheus.NewRegistry()
		registry.MustRegister(metricsCollector{n})
		response := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(response, httptest.NewRequest("GET", "/metrics", nil))

		for _, m := range samplePattern.FindAllStringSubmatch(response.Body.String()+"up 1\n", -1) {
			v, _ := strconv.ParseFloat(m[3], 64)
			if m[1] == "headroom_certificate_ends_seconds" {
				v -= float64(time.Now().Unix()) // promtool's clock starts at zero
			}
			if strings.Contains(string(rules), m[1]) {
				all[fmt.Sprintf(`%s{instance="%d",%s}`, m[1], id, m[2])] = v
			}
		}
	}
	return all
}
