package daemon

import (
	"headroom/node/status"
	"slices"
	"strings"
	"testing"
)

func TestTheMetricSaysWhetherThePlannedFailuresFit(t *testing.T) {
	f := func(planned *status.PlannedFailures, want ...string) {
		t.Helper()
		n, _, _ := twoDoors(t, func(c *Config) {
			withRedisAndHTTP(c)
			c.PlannedFailures = planned
		})

		var got []string
		eventually(t, "migrations have ended", func() bool { return n.Status().Redundant })
		for line := range strings.Lines(scrapeMetrics(t, n)) {
			if sample, ok := strings.CutPrefix(line, "headroom_absorbs_failure"); ok {
				got = append(got, strings.TrimSpace(sample))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("a single node that is planned for %+v reports %q, want %q", planned, got, want)
		}
	}
	f(nil, `{failure="server",namespace="default"} 1`)
	f(&status.PlannedFailures{})
	f(&status.PlannedFailures{Servers: 1, Zones: 1}, `{failure="server",namespace="default"} 0`, `{failure="zone",namespace="default"} 0`)
}
