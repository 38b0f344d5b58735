package hack

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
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
	files, _ := filepath.Glob("deploy/testdata/*.yaml")
	if out, err := exec.Command("promtool", append([]string{"test", "rules", "deploy/alerts_test.yaml"}, files...)...).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

func TestEveryAlertFiresInARecording(t *testing.T) {
	recorded := readPage(t, "hack/deploy/testdata/failures.yaml") + readPage(t, "hack/deploy/testdata/days.yaml")
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(readPage(t, "hack/deploy/alerts.yaml"), -1) {
		if !strings.Contains(recorded, `"`+m[1]+`"`) {
			t.Errorf("%s never fires: add its failure to node/internal/daemon/alerts_test.go", m[1])
		}
	}
}

func TestTheChartInstallsTheAlertRules(t *testing.T) {
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip(err)
	}
	out, err := exec.Command("helm", "template", "db", "deploy/chart", "--set=prometheusRule.enabled=true").CombinedOutput()
	want := "spec:\n  " + strings.ReplaceAll(strings.TrimSpace(readPage(t, "hack/deploy/alerts.yaml")), "\n", "\n  ")
	if err != nil || !strings.Contains(string(out), want) {
		t.Errorf("the manifests lack the rules: %v\n%s", err, out)
	}
}

// The rules tell clusters apart by job and cluster, and the job has the same name in every Kubernetes namespace.
func TestReleasesInTwoNamespacesHaveDifferentClusterLabels(t *testing.T) {
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip(err)
	}
	for _, namespace := range []string{"staging", "production"} {
		out, err := exec.Command("helm", "template", "db", "deploy/chart", "-n", namespace, "--set=serviceMonitor.enabled=true").CombinedOutput()
		if want := `targetLabel: cluster, replacement: "` + namespace + "/db"; err != nil || !strings.Contains(string(out), want) {
			t.Errorf("the manifests lack %s: %v\n%s", want, err, out)
		}
	}

	for _, labels := range regexp.MustCompile(`\b(?:by|on) \((.*?)\)`).FindAllStringSubmatch(readPage(t, "hack/deploy/alerts.yaml"), -1) {
		if !strings.HasPrefix(labels[1], "job, cluster") && labels[1] != "job, instance" {
			t.Errorf("a rule mixes clusters in %s", labels[0])
		}
	}
}
