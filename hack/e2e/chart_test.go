package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/hack/release"
	"headroom/hack/testmark"
)

const chartDir = "../deploy/chart"

func needsHelm(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("needs helm")
	}
}

// renderChart runs helm template with a values file, in which Helm reads all numbers as floats.
func renderChart(t *testing.T, values string) (string, int) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(path, []byte(values), 0o600); err != nil {
		t.Fatal(err)
	}
	return runCommand(t, time.Minute, "helm", "template", "db", chartDir, "--values", path)
}

func TestTheChartPrintsNumbersExactly(t *testing.T) {
	needsHelm(t)
	out, code := renderChart(t, `
image: {tag: 20261226}
handoverSeconds: 2000000
podAnnotations: {build: 20261227, canary: true}
nodeSelector: {generation: 20261228}
tolerations: [{key: batch, value: 20261229}]
serviceMonitor: {enabled: true, labels: {release: 20261230}}
config: {migrate-rate: 50000000}
namespaces: {default: {device-size: 8589934592}}
resources: {limits: {memory: 2147483648}}
`)
	for _, want := range []string{`image: "headroom:20261226"`, "--drain-timeout=2000000s", `"build": "20261227"`, `"canary": "true"`, `"generation": "20261228"`,
		`"value":"20261229"`, `"release": "20261230"`, "migrate-rate: 50000000\n", "device-size: 8589934592\n", "memory: 2147483648\n",
		`path: "/readyz?probe=pod"`} {
		if code != 0 || !strings.Contains(out, want) {
			t.Fatalf("exit %d, and the output lacks %s:\n%s", code, want, out)
		}
	}
	if out, _ := renderChart(t, "image: {tag: 0}"); !strings.Contains(out, `image: "headroom:0"`) {
		t.Errorf("the tag 0 is not used:\n%s", out)
	}
	// YAML has already changed these tags when the chart sees them.
	for _, tag := range []string{"1.10", "1234e56", "12345678901234567890"} {
		if _, code := renderChart(t, "image: {tag: "+tag+"}"); code == 0 {
			t.Errorf("the unquoted tag %s is accepted", tag)
		}
	}
}

func TestTheChartLeavesTimeForTheHookAndTheHandover(t *testing.T) {
	needsHelm(t)
	for values, overridesConfig := range map[string]bool{
		"namespaces: {default: {device-size: null}}":                                true,
		"config: {drain-timeout: 1h}":                                               true,
		"config: {drain-timeout: 1h}\nnamespaces: {raw: {device: /dev/xvdb}}":       true,
		"config: {drain-timeout: 1h}\nnamespaces: {cache: {replication-factor: 2}}": false,
		"config: {drain-timeout: 1h}\nnamespaces: {default: {device-size: null}}":   false,
		"config: {drain-timeout: 1h}\nnamespaces: {default: {consistency: strong}}": false,
	} {
		out, _ := renderChart(t, "recoverySeconds: 1000000\nhandoverSeconds: 2000000\n"+values)
		wantTexts(t, out, "terminationGracePeriodSeconds: 5595600\n", "--unless-safe\n", "--wait=1000000s\n")
		if got := strings.Contains(out, "--drain-timeout=2000000s"); got != overridesConfig {
			t.Errorf("%s: handoverSeconds is the drain-timeout: %v, want %v", values, got, overridesConfig)
		}
	}

	// With --reuse-values, the values of an earlier release lack the newer keys.
	out, _ := renderChart(t, "{recoverySeconds: null, devices: null}")
	wantTexts(t, out, "terminationGracePeriodSeconds: 2599320\n", "--wait=3600s\n")
}

func TestTheChartRejectsOnlyImagesBefore010(t *testing.T) {
	needsHelm(t)
	for tag, isTooOld := range map[string]bool{"0.1.0": true, "v0.9": true, "0.10.0": false, "0.20.0": false, "latest": false} {
		out, code := renderChart(t, fmt.Sprintf("image: {tag: %q}", tag))
		if (code != 0) != isTooOld || strings.Contains(out, "use chart 0.10") != isTooOld {
			t.Errorf("tag %s: exit %d, want a rejection: %v\n%.300s", tag, code, isTooOld, out)
		}
	}
}

// With --reuse-values, Helm checks the defaults of the installed chart against the schema of the new one.
func TestTheChartAcceptsTheDefaultsOfThePreviousRelease(t *testing.T) {
	needsHelm(t)
	wantSuccessWith(t, "", "helm", "template", "db", chartDir, "--values", filepath.Join(previousChart(t), "values.yaml"))
}

// previousChart returns the directory of the chart from which an upgrade starts.
func previousChart(t *testing.T) string {
	t.Helper()
	source, err := release.Newest().SourceDir()
	if err != nil {
		t.Skip(err)
	}
	return filepath.Join(source, "hack/deploy/chart")
}

func TestTheChartClaimsAVolumeForEachDevice(t *testing.T) {
	needsHelm(t)
	const devices = "devices: {a: {size: 1700Gi, storageClass: local}, b: {size: 2Ti, volumeMode: Filesystem}}\n"
	out, _ := renderChart(t, devices+"namespaces: {default: {device: [/devices/a, /devices/b/file], device-size: null}}")
	wantTexts(t, out, "{name: dev-a, devicePath: /devices/a}", "{name: dev-b, mountPath: /devices/b}",
		"volumeMode: Block\n        storageClassName: \"local\"", `storage: "1700Gi"`, "volumeMode: Filesystem", `storage: "2Ti"`)

	if out, code := renderChart(t, devices+"namespaces: {default: {device: /devices/c}}"); code == 0 || !strings.Contains(out, "/devices/c, which") {
		t.Errorf("exit %d, want a failure for a device without a volume:\n%.300s", code, out)
	}
}

func TestTheChartWarnsOfVolumesWithoutSpaceForTheIndex(t *testing.T) {
	needsHelm(t)
	for values, want := range map[string]string{
		"replicas=3":                          "",
		"namespaces.default.device-size=9GiB": "persistence.size=11Gi", // and 1.5 GiB of memory
		"resources.limits.memory=64Gi":        "persistence.size=12Gi", // half of the device

		"resources.limits.memory=64Gi,namespaces.default.device-size=null": "persistence.size=96Gi", // the log
	} {
		out, code := runCommand(t, time.Minute, "helm", "install", "db", chartDir, "--dry-run=client", "--set", values)
		if got := regexp.MustCompile(`persistence.size=\w+`).FindString(out); code != 0 || got != want {
			t.Errorf("%s: exit %d and the advice %q, want %q\n%.300s", values, code, got, want, out)
		}
	}
}

func TestTheChartRejectsAnUpgradeOfPodsBefore010(t *testing.T) {
	testmark.Exhaustive(t)
	needsHelm(t)
	a := startAPIServer(t)
	install := []string{"--namespace=lab", "upgrade", "--install", "headroom", chartDir}

	a.kubectl("", "run", "headroom-1", "--image=headroom:0.9.0")
	out, code := runCommand(t, time.Minute, "helm", install...)
	if code == 0 {
		t.Fatalf("the upgrade was accepted:\n%s", out)
	}
	wantTexts(t, out, "pod headroom-1", "to chart and image 0.10", "delete statefulset headroom")

	a.kubectl("", "delete", "pod", "headroom-1")
	wantSuccessWith(t, "", "helm", install...)
}

// The test runs the commands that the chart prints. It plays the parts of the controllers and of
// the storage driver itself.
func TestTheChartGuidesThroughGrowingTheVolumes(t *testing.T) {
	testmark.Exhaustive(t)
	needsHelm(t)
	a := startAPIServer(t)
	helm := func(args ...string) (string, int) {
		return runCommand(t, 2*time.Minute, "helm", append([]string{"--namespace=lab", "upgrade", "--install", "headroom", chartDir}, args...)...)
	}
	for range 2 { // the API server normalizes this size, which must not count as a change
		if out, code := helm("--set=replicas=2,persistence.size=9.9Gi"); code != 0 {
			t.Fatal(out)
		}
	}
	a.createClaims(2)
	config := func() string {
		return a.kubectl("", "get", "configmap", "headroom", `-o=jsonpath={.data.node\.yaml}`)
	}
	grow := []string{"--reuse-values", "--set=persistence.size=20Gi,namespaces.default.device-size=16GiB"}
	rejected := func(want string) string {
		t.Helper()
		out, code := helm(grow...)
		if code == 0 || !strings.Contains(out, want) || !strings.Contains(config(), "device-size: 8GiB") {
			t.Fatalf("exit %d, want a failure with %q and an unchanged configuration:\n%s\n%s", code, want, out, config())
		}
		return out
	}
	for _, step := range regexp.MustCompile(`(?m)^ +kubectl [^#\n]*`).FindAllString(rejected("patch pvc data-headroom-1"), -1) {
		if strings.Contains(step, " delete ") {
			step += " --wait=false"
		}
		if out, code := runCommand(t, time.Minute, "sh", "-c", step); code != 0 {
			t.Fatalf("%s: %s", step, out)
		}
	}
	a.finishOrphaning()
	a.setCapacity(0, "20Gi")
	rejected("wait until data-headroom-1 has grown from 10Gi to 20Gi")
	a.setCapacity(1, "20Gi")
	if out, code := helm(grow...); code != 0 {
		t.Fatal(out)
	}
	template := a.kubectl("", "get", "statefulset", "headroom", "-o=jsonpath={.spec.volumeClaimTemplates[0].spec.resources.requests.storage}")
	if template != "20Gi" || !strings.Contains(config(), "device-size: 16GiB") {
		t.Errorf("new volumes have %s, with the configuration\n%s", template, config())
	}
	if out, code := helm("--reuse-values", "--set=persistence.storageClass=other"); code == 0 || !strings.Contains(out, "--cascade=orphan") {
		t.Errorf("another storage class: exit %d, %s", code, out)
	}
}

// createClaims creates the bound claims of the first pods, with 10 GiB each, in a class that allows expansion.
func (a *apiServer) createClaims(count int) {
	a.kubectl(`{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "fast"}, "provisioner": "lab.invalid/disk", "allowVolumeExpansion": true}`, "create", "-f-")
	for i := range count {
		a.kubectl(fmt.Sprintf(`{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-headroom-%d"},
			"spec": {"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}}`, i), "create", "-f-")
		a.setCapacity(i, "10Gi")
	}
}

func (a *apiServer) setCapacity(claim int, size string) {
	a.kubectl("", "patch", "pvc", fmt.Sprint("data-headroom-", claim), "--subresource=status", "--type=merge",
		"-p", `{"status": {"phase": "Bound", "capacity": {"storage": "`+size+`"}}}`)
}

// finishOrphaning completes the deletion of the StatefulSet, as the garbage collector would.
func (a *apiServer) finishOrphaning() {
	a.kubectl("", "patch", "statefulset", "headroom", "--type=json", "-p", `[{"op": "test", "path": "/metadata/finalizers", "value": ["orphan"]}, {"op": "remove", "path": "/metadata/finalizers"}]`)
}

// No controller runs, so the commands cannot wait for pods or for a deletion.
func TestTheManualRotatesTheCAAndGrowsTheVolumes(t *testing.T) {
	testmark.Exhaustive(t)
	needsHelm(t)
	a := startAPIServer(t)
	chart := quote(filepath.Join(sourceRoot, "hack/deploy/chart"))
	t.Setenv("PATH", filepath.Dir(program("node"))+":"+os.Getenv("PATH"))
	sh := func(script string) {
		t.Helper()
		wantSuccessWith(t, "", "sh", "-exc", "cd "+quote(a.dir)+"\n"+script)
	}
	statefulSet := func(path string) string {
		return a.kubectl("", "get", "statefulset", "headroom", "-o=jsonpath={"+path+"}")
	}
	sh("kubectl config set-context --current --namespace=lab")
	sh(pageCommands(t, "node/docs/kubernetes.md", "certs init"))
	sh(pageCommands(t, "node/docs/kubernetes.md", "my-ca"))
	sh("helm install headroom " + chart + " --set existingCASecret=my-ca")
	sh(pageCommands(t, "node/docs/kubernetes.md", "new-ca"))
	sh(pageCommands(t, "node/docs/kubernetes.md", "existingCASecret", "hack/deploy/chart", chart, " --wait", ""))
	wantTexts(t, statefulSet(".spec.template.spec.volumes"), `"ca-1"`)

	a.createClaims(3)
	sh(pageCommands(t, "node/docs/kubernetes.md", " pvc"))
	for i := range 3 {
		a.setCapacity(i, a.kubectl("", "get", "pvc", fmt.Sprint("data-headroom-", i), "-o=jsonpath={.spec.resources.requests.storage}"))
	}
	sh(pageCommands(t, "node/docs/kubernetes.md", "delete statefulset", "=orphan", "=orphan --wait=false"))
	a.finishOrphaning()
	sh(pageCommands(t, "node/docs/kubernetes.md", "persistence.size", "hack/deploy/chart", chart))
	wantTexts(t, statefulSet(".spec.volumeClaimTemplates[0].spec.resources.requests.storage"), "20Gi")
}
