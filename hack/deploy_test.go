package hack

import (
	"os/exec"
	"regexp"
	"testing"
)

var histogramSuffix = regexp.MustCompile(`_(bucket|count)$`)

// An alert or a panel that uses a nonexistent metric reports no error; it just never fires or shows data.
func TestRulesAndDashboardNameMetricsThatExist(t *testing.T) {
	known := nodeMetrics(t)
	for _, name := range []string{"hack/deploy/alerts.yaml", "hack/deploy/dashboard.json"} {
		found := regexp.MustCompile(`headroom_[a-z0-9_]+`).FindAllString(readPage(t, name), -1)
		if len(found) < 10 {
			t.Errorf("%s names %d metrics only", name, len(found))
		}
		for _, m := range found {
			if _, ok := known[histogramSuffix.ReplaceAllString(m, "")]; !ok {
				t.Errorf("%s: the node has no metric %s", name, m)
			}
		}
	}
}

func TestAlertsFireOnlyWhenTheyShould(t *testing.T) {
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip(err)
	}
	if out, err := exec.Command("promtool", "test", "rules", "deploy/alerts_test.yaml").CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
