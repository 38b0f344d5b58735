// Package manifests validates the files in hack/deploy with the libraries of their consumers: the Kubernetes
// API types, and the Prometheus rule and query parsers. It is a separate module, so that these libraries are
// not dependencies of the project:
//
//	cd hack/manifests && go test .
package manifests

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"sigs.k8s.io/yaml"

	"headroom/node/server"
)

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile("../deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestKubernetesKnowsEveryFieldOfTheChart(t *testing.T) {
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip(err)
	}
	text, err := exec.Command("helm", "template", "db", "../deploy/chart", "--set", "zones={a,b},redis.enabled=true,redis.usersSecret=users",
		"--set", "devices.a.size=1Ti,devices.b.size=1Ti,devices.b.volumeMode=Filesystem").Output()
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[string]any{"Service": &corev1.Service{}, "PodDisruptionBudget": &policyv1.PodDisruptionBudget{}, "StatefulSet": &appsv1.StatefulSet{},
		"Secret": &corev1.Secret{}, "ConfigMap": &corev1.ConfigMap{}, "ServiceAccount": &corev1.ServiceAccount{},
		"Role": &rbacv1.Role{}, "RoleBinding": &rbacv1.RoleBinding{}, "ClusterRole": &rbacv1.ClusterRole{}, "ClusterRoleBinding": &rbacv1.ClusterRoleBinding{}}
	parts := bytes.Split(text, []byte("\n---\n"))
	kinds["Redis Service"] = &corev1.Service{}
	if len(parts) != len(kinds) {
		t.Errorf("%d documents, want %d", len(parts), len(kinds))
	}
	for _, part := range parts {
		var is struct{ Kind string }
		if err := yaml.Unmarshal(part, &is); err != nil || kinds[is.Kind] == nil {
			t.Fatalf("kind %q: %v", is.Kind, err)
		}
		if bytes.Contains(part, []byte("name: db-headroom-redis\n")) {
			is.Kind = "Redis " + is.Kind
		}
		if err := yaml.UnmarshalStrict(part, kinds[is.Kind]); err != nil {
			t.Errorf("%s: %v", is.Kind, err)
		}
	}
	set, service := kinds["StatefulSet"].(*appsv1.StatefulSet).Spec, kinds["Service"].(*corev1.Service)
	node := set.Template.Spec.Containers[0]
	for _, probe := range []*corev1.Probe{node.StartupProbe, node.LivenessProbe} {
		if grace := probe.TerminationGracePeriodSeconds; grace == nil || *grace > 60 {
			t.Errorf("after the probe %s fails, a hung node gets more than a minute to stop", probe.HTTPGet.Path)
		}
	}
	if set.ServiceName != service.Name || !maps.Equal(set.Template.Labels, service.Spec.Selector) ||
		!maps.Equal(set.Template.Labels, kinds["Redis Service"].(*corev1.Service).Spec.Selector) ||
		!maps.Equal(set.Template.Labels, kinds["PodDisruptionBudget"].(*policyv1.PodDisruptionBudget).Spec.Selector.MatchLabels) {
		t.Error("the Service, the StatefulSet and the disruption budget select different pods")
	}
}

// scraped starts a node with a device and an XDR link, scrapes it, and returns the label names of each metric.
func scraped(t *testing.T) map[string]map[string]bool {
	t.Helper()
	dir := t.TempDir()
	const addr = "127.0.0.1:0"
	remote, err := server.Start(t.Context(), server.Config{Listen: addr, HTTP: "off", Insecure: true, DataDir: t.TempDir(),
		Number: 2, Accepts: []server.AcceptConfig{{Cluster: 1}}, Namespaces: []server.NamespaceConfig{{Name: "default"}}})
	if err != nil {
		t.Fatal(err)
	}
	defer remote.Close()

	n, err := server.Start(t.Context(), server.Config{Listen: addr, HTTP: addr, DataDir: dir,
		RedisProtocol: addr, RedisNamespace: "default", ClientProtocol: addr,
		Number: 1, Links: []server.LinkConfig{{Name: "remote", Seeds: []string{remote.Addr()}}},
		Namespaces: []server.NamespaceConfig{
			{Name: "default"}, {Name: "orders", Devices: []string{filepath.Join(dir, "orders.dev")}, DeviceSize: 64 << 20}}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	// Some metrics appear only after the first view.
	for s := n.Status(); !s.Redundant || len(s.Links[0].Namespaces) == 0; s = n.Status() {
		time.Sleep(10 * time.Millisecond)
	}
	r, err := http.Get("http://" + n.HTTPAddr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	p := expfmt.NewTextParser(model.LegacyValidation)
	families, err := p.TextToMetricFamilies(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]map[string]bool{"up": {}}
	for name, f := range families {
		all[name] = map[string]bool{}
		for _, m := range f.Metric {
			for _, l := range m.Label {
				all[name][l.GetName()] = true
			}
			if m.Histogram != nil {
				all[name]["le"], all[name+"_bucket"], all[name+"_count"] = true, all[name], all[name]
			}
		}
	}
	addRecordedMetrics(t, all)
	return all
}

// addRecordedMetrics adds the metrics that appear only during a failure. The tests of the alerts have recorded them from nodes.
func addRecordedMetrics(t *testing.T, all map[string]map[string]bool) {
	t.Helper()
	recorded, err := os.ReadFile("../deploy/testdata/failures.yaml")
	if err != nil {
		t.Fatal(err)
	}

	labelName := regexp.MustCompile(`(\w+)="`)
	for _, series := range regexp.MustCompile(`series: '(\w+)\{(.*)\}'`).FindAllStringSubmatch(string(recorded), -1) {
		if all[series[1]] == nil {
			all[series[1]] = map[string]bool{}
		}
		for _, label := range labelName.FindAllStringSubmatch(series[2], -1) {
			all[series[1]][label[1]] = true
		}
	}
}

// check parses a PromQL query and fails the test if it uses a metric or label that is not in known.
func check(t *testing.T, where, query string, known map[string]map[string]bool) {
	t.Helper()
	query = strings.ReplaceAll(query, "$__rate_interval", "1m")
	expr, err := parser.NewParser(parser.Options{}).ParseExpr(query)
	if err != nil {
		t.Errorf("%s: %s: %v", where, query, err)
		return
	}
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		s, ok := n.(*parser.VectorSelector)
		if !ok {
			return nil
		}
		labels := known[s.Name]
		if labels == nil {
			t.Errorf("%s: the node has no metric %s", where, s.Name)
		}
		for _, m := range s.LabelMatchers {
			if m.Name != "__name__" && m.Name != "job" && m.Name != "cluster" && m.Name != "instance" && !labels[m.Name] {
				t.Errorf("%s: %s has no label %s", where, s.Name, m.Name)
			}
		}
		return nil
	})
}

func TestPrometheusUnderstandsTheRules(t *testing.T) {
	known := scraped(t)
	groups, errs := rulefmt.Parse(read(t, "alerts.yaml"), false, model.LegacyValidation,
		parser.NewParser(parser.Options{}), slog.New(slog.DiscardHandler))
	for _, err := range errs {
		t.Error(err)
	}
	if groups == nil {
		t.Fatal("no rules")
	}
	for _, r := range groups.Groups[0].Rules {
		check(t, r.Alert, r.Expr, known)
		if r.Annotations["summary"] == "" || r.Annotations["do"] == "" {
			t.Errorf("%s does not say what is wrong and what to do", r.Alert)
		}
	}
}

func TestTheDashboardAsksForWhatThereIs(t *testing.T) {
	known := scraped(t)
	var d struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(read(t, "dashboard.json"), &d); err != nil {
		t.Fatal(err)
	}
	if len(d.Panels) < 10 {
		t.Errorf("%d panels", len(d.Panels))
	}
	for _, p := range d.Panels {
		for _, q := range p.Targets {
			check(t, p.Title, q.Expr, known)
		}
	}
	for _, v := range d.Templating.List {
		if m := regexp.MustCompile(`^label_values\((.*), (\w+)\)$`).FindStringSubmatch(v.Query); m != nil {
			check(t, "variable", m[1], known)
		} else if v.Type == "query" {
			t.Errorf("variable %q", v.Query)
		}
	}
}

func TestTheChartRejectsValuesThatWouldFailOnACluster(t *testing.T) {
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip(err)
	}
	f := func(release, set, want string) {
		t.Helper()
		out, err := exec.Command("helm", "template", release, "../deploy/chart", "--set", set).CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte(want)) {
			t.Errorf("%s with %s: %v, want an error with %q:\n%.300s", release, set, err, want, out)
		}
	}
	f("my.db", "replicas=3", "Service name")
	f("1db", "replicas=3", "Service name")
	f("db", "namespaces.default.device-size=100GiB", "persistence.size")
	f("db", "resources.limits.memory=8GB", "memory")
}
