package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/host"
	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

var kubernetesImage = flag.String("kubernetes-image", "", "run the Kubernetes tests with this image (default: that of make image) on the cluster of $KUBECONFIG")

// kubeTimeout bounds each step. The lab's kubelet runs in an emulated machine.
const kubeTimeout = 20 * time.Minute

// kubeNamespace is a Kubernetes namespace that enforces the restricted Pod Security Standard.
type kubeNamespace struct{ name, image, dir string }

func newKubeNamespace(t *testing.T) *kubeNamespace {
	t.Helper()
	if *kubernetesImage == "" {
		t.Skip("needs -kubernetes-image; run make e2e-kubernetes")
	}
	if os.Getenv("KUBECONFIG") == "" {
		t.Fatal("set KUBECONFIG: these tests do not use the default cluster")
	}
	n := &kubeNamespace{name: "e2e-" + strings.ToLower(rand.Text()[:6]), image: *kubernetesImage, dir: scratchDir(t)}
	if n.image == "default" {
		n.image = host.DefaultImage
	}
	n.kubectl(t, "create", "namespace", n.name)
	t.Cleanup(func() { _ = exec.Command("kubectl", "delete", "namespace", n.name, "--wait=false").Run() })
	n.kubectl(t, "label", "namespace", n.name, "pod-security.kubernetes.io/enforce=restricted")
	return n
}

func (n *kubeNamespace) mustRun(t *testing.T, tool string, args ...string) string {
	t.Helper()
	out, code := runCommand(t, kubeTimeout, tool, append([]string{"--namespace", n.name}, args...)...)
	if code != 0 {
		events, _ := runCommand(t, time.Minute, "kubectl", "--namespace", n.name, "get", "events,pods")
		t.Fatalf("%s %q: exit code %d:\n%s\n%s", tool, args, code, out, events)
	}
	return out
}

func (n *kubeNamespace) kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return n.mustRun(t, "kubectl", args...)
}

func (n *kubeNamespace) await(t *testing.T, what string, done func() bool) {
	t.Helper()
	began := time.Now()
	for ; !done(); time.Sleep(2 * time.Second) {
		if time.Since(began) > kubeTimeout {
			t.Fatalf("timed out waiting for %s:\n%s", what, n.kubectl(t, "get", "events,pods"))
		}
	}
	t.Logf("%s took %v", what, time.Since(began).Round(time.Second))
}

// objects lists the objects that a benchmark has in the namespace.
func (n *kubeNamespace) objects(t *testing.T) string {
	t.Helper()
	return n.kubectl(t, "get", "jobs,statefulsets,pods,persistentvolumeclaims", "--selector=headroom/run", "--output=name")
}

// args returns the command line of a light load.
func (n *kubeNamespace) args(out string, more ...string) []string {
	return expect.LastFlags(append([]string{"run", "ycsb-a", "--kubernetes", n.name, "--image", n.image, "--out", filepath.Join(n.dir, out), "--rate", "5/s",
		"--set", "records=50", "--deadline", "1m", "--lanes", "1", "--clients", "1", "--warmup", "1s", "--read-back", "5m"}, more...))
}

// measure runs a load that may miss a target on a slow machine, but must not fail or lose a write.
func (n *kubeNamespace) measure(t *testing.T, out string, more ...string) (*result.Run, string) {
	t.Helper()
	text, code := runCommand(t, kubeTimeout, program("loadgen"), n.args(out, more...)...)
	t.Log(text)
	if code != 0 && code != 3 {
		t.Fatalf("exit code %d", code)
	}
	r, err := result.Open(filepath.Join(n.dir, out))
	if err != nil {
		t.Fatal(err)
	}
	checkAuditClean(t, r.Summary.Audit)
	return r, text
}

// slowHeartbeat keeps the pauses of an emulated machine from counting as failures.
const slowHeartbeat = "heartbeat-interval=2s"

// The clusters have two nodes, because three overload the emulated machine while they rebalance.
func TestKubernetesRunWithAPodKill(t *testing.T) {
	n := newKubeNamespace(t)
	r, out := n.measure(t, "run", "--pods", "nodes=2", "--pods", "memory=1Gi", "--set", slowHeartbeat, "--device", "file", "--set", "device-size=64MiB",
		"--duration", "150s", "--settle", "10m", "--fault", "kill node1 @5s", "--fault", "start node1 @45s", "--verbose")
	s := &r.Summary
	if len(s.Faults) != 2 || s.Faults[0].MaxResponseMS == nil || s.Faults[1].RedundancyRestoredSec == nil {
		t.Errorf("faults %+v, want a failover time and restored redundancy", s.Faults)
	}
	wantTexts(t, out, "CPU per host", "timestamped on the host")
	var hosts result.Hosts
	readDocument(t, filepath.Join(n.dir, "run", result.HostsFile), &hosts)
	if len(hosts.Hosts) != 3 || hosts.Hosts[0].Hardware.MemBytes != 1<<30 || hosts.Hosts[2].Machine == "" {
		t.Fatalf("hosts.json: %+v, want 3 pods with their memory limits and machines", hosts)
	}
	// The events are Kubernetes' own record that two pods had the name of node1.
	uids := strings.Fields(n.kubectl(t, "get", "events", "--field-selector=reason=Scheduled,involvedObject.name="+hosts.Hosts[0].Name, "--output=jsonpath={..involvedObject.uid}"))
	slices.Sort(uids)
	if len(slices.Compact(uids)) != 2 {
		t.Errorf("the pods of node1 had the UIDs %q, want two", uids)
	}
	if log, _ := os.ReadFile(filepath.Join(n.dir, "run", "nodes", "node1.log")); strings.Count(string(log), "node1 listens on") != 2 {
		t.Errorf("the log of node1 does not have both starts:\n%s", log)
	}
	if left := n.objects(t); left != "" {
		t.Errorf("left behind:\n%s", left)
	}
	checkRecomputable(t, filepath.Join(n.dir, "run"))
}

func TestKubernetesReportsWhyPodsDoNotStart(t *testing.T) {
	n := newKubeNamespace(t)
	f := func(want string, more ...string) {
		t.Helper()
		out, code := runCommand(t, kubeTimeout, program("loadgen"), n.args("run", append(more, "--pods", "nodes=1")...)...)
		t.Log(out)
		if code != 1 || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("exit code %d, want 1 and %q", code, want)
		}
		if left := n.objects(t); left != "" {
			t.Errorf("left behind:\n%s", left)
		}
	}
	f("is Pending .*Insufficient cpu", "--pods", "cpu=9000", "--pods", "generator-cpu=9000", "--pods", "pending-timeout=10s")
	f("(ErrImagePull|ImagePullBackOff): .*localhost:1/missing", "--image", "localhost:1/missing:1")
	n.kubectl(t, "create", "quota", "none", "--hard=pods=0")
	n.kubectl(t, "wait", "quota/none", "--for=jsonpath={.status.used.pods}=0", "--timeout=5m")
	f("cannot create the node pods: .*exceeded quota")
}

func TestKubernetesCleansUp(t *testing.T) {
	n := newKubeNamespace(t)
	for _, c := range []struct {
		name   string
		signal syscall.Signal
		after  string
		more   []string
	}{
		{"Ctrl-C", syscall.SIGINT, "generators ready", nil},
		{"kill -9", syscall.SIGKILL, "generators ready", []string{"--device", "file", "--set", "device-size=64MiB"}},
		{"kill -9 while pending", syscall.SIGKILL, "", []string{"--pods", "cpu=9000", "--pods", "generator-cpu=9000", "--pods", "pending-timeout=1h"}},
	} {
		log, err := os.CreateTemp(n.dir, "log")
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), program("loadgen"), n.args(c.name, append(c.more, "--pods", "nodes=1", "--duration", "1h")...)...)
		cmd.Stdout, cmd.Stderr = log, log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		n.await(t, "the start", func() bool {
			text, _ := os.ReadFile(log.Name())
			if strings.Contains(string(text), "headroom-loadgen: ") {
				t.Fatalf("%s", text)
			}
			return strings.Contains(string(text), c.after) && strings.Count(n.objects(t), "pod/") == 2
		})
		_, _, _ = cmd.Process.Signal(c.signal), cmd.Wait(), log.Close() // only the objects matter
		n.await(t, "the clean-up after "+c.name, func() bool { return n.objects(t) == "" })
	}
}

func TestKubernetesKeepsACluster(t *testing.T) {
	n := newKubeNamespace(t)
	r, out := n.measure(t, "run", "--pods", "nodes=1", "--pods", "generators=2", "--duration", "10s", "--keep")
	if len(r.Summary.MergedShards) != 2 {
		t.Errorf("the result has %d generators, want 2", len(r.Summary.MergedShards))
	}
	m := regexp.MustCompile(`kept node1 at (\S+); its log is in ([^:]+):(?s:.*)credentials are in ([^:]+):(\S+)(?s:.*)run: kubectl (.*)`).FindStringSubmatch(out)
	if m == nil {
		t.Fatal("the output does not say how to reach and remove the cluster")
	}
	time.Sleep(2 * host.LeaseTimeout) // without --keep, the agents would have exited by now
	wantTexts(t, n.kubectl(t, "exec", m[3], "--", "headroom-node", "status", "--addr", m[1], "--credentials", m[4], "--timeout", "1m"), "node1")
	n.kubectl(t, strings.Fields(m[5])...)
	n.await(t, "the removal", func() bool { return n.objects(t) == "" })
}

// runNodeCommand runs a command of headroom-node in a pod of the chart.
func (n *kubeNamespace) runNodeCommand(t *testing.T, ordinal int, args ...string) (string, int) {
	t.Helper()
	return runCommand(t, kubeTimeout, "kubectl", append([]string{"--namespace", n.name, "exec", fmt.Sprint("headroom-", ordinal), "--", "headroom-node"}, args...)...)
}

// install installs or upgrades the chart, and waits until node1 sees all nodes and no migration.
func (n *kubeNamespace) install(t *testing.T, replicas int, zone string) {
	t.Helper()
	colon := strings.LastIndexByte(n.image, ':')
	n.mustRun(t, "helm", "upgrade", "--install", "headroom", "../deploy/chart", "--wait", "--timeout", "19m", "--set", fmt.Sprint("antiAffinity=preferred,replicas=", replicas),
		"--set", "image.repository="+n.image[:colon], "--set-string", "image.tag="+n.image[colon+1:], "--set", "zones={elsewhere,"+zone+"}", "--set", "handoverSeconds=600",
		"--set", "resources.limits.memory=512Mi", "--set", "namespaces.default.device-size=64MiB", "--set", "config."+slowHeartbeat)
	n.await(t, fmt.Sprint("a cluster of ", replicas), func() bool {
		out, _ := n.runNodeCommand(t, 0, "status", "--json", "--timeout", "1m")
		return strings.Count(out, `"up": true`) == replicas
	})
}

func (n *kubeNamespace) wantRecord(t *testing.T, ordinal int) {
	t.Helper()
	n.await(t, "reading the record", func() bool {
		out, code := n.runNodeCommand(t, ordinal, "get", "7", "--timeout", "1m")
		if code == 0 && (!strings.Contains(out, "Ada") || strings.Contains(out, "quic-go")) {
			t.Fatalf("get: %s", out)
		}
		return code == 0
	})
}

func TestKubernetesChart(t *testing.T) {
	n := newKubeNamespace(t)
	t.Cleanup(func() { _ = exec.Command("helm", "--namespace", n.name, "uninstall", "headroom").Run() }) // it has a ClusterRole
	zone := n.kubectl(t, "get", "nodes", `--output=jsonpath={.items[0].metadata.labels.topology\.kubernetes\.io/zone}`)
	n.install(t, 1, zone)
	if out, code := n.runNodeCommand(t, 0, "put", "7", "name=Ada", "--timeout", "1m"); code != 0 {
		t.Fatalf("put: %s", out)
	}
	status, _ := n.runNodeCommand(t, 0, "status", "--json", "--timeout", "1m")
	wantTexts(t, status, `"memory_bytes": 536870912`, `"rack": 2`)

	began := time.Now()
	n.kubectl(t, "delete", "pod", "headroom-0")
	if took := time.Since(began); took >= 600*time.Second {
		t.Errorf("the only pod took %v to stop: it waited for a node to take over", took)
	}
	n.install(t, 2, zone) // this fails if the certificate authority changes
	n.wantRecord(t, 1)
	n.checkKeyIsolation(t)

	n.kubectl(t, "delete", "pod", "headroom-0") // it hands its partitions over
	n.wantRecord(t, 1)
	n.install(t, 2, zone)
	n.measure(t, "target", "--target", "quic://headroom:4300", "--credentials", n.clientCredentials(t), "--duration", "10s")
	if events := n.kubectl(t, "get", "events", "--field-selector=reason=FailedPreStopHook", "--output=name"); events != "" {
		t.Errorf("a preStop hook failed:\n%s", n.kubectl(t, "get", "events"))
	}
}

// checkKeyIsolation checks each node's mounts, and from inside that it cannot issue certificates.
func (n *kubeNamespace) checkKeyIsolation(t *testing.T) {
	var list struct {
		Items []struct {
			Spec struct {
				Containers []struct{ VolumeMounts []struct{ Name string } }
				Volumes    []map[string]any
			}
		}
	}
	if err := json.Unmarshal([]byte(n.kubectl(t, "get", "pods", "--output=json")), &list); err != nil || len(list.Items) != 2 {
		t.Fatalf("%d pods: %v", len(list.Items), err)
	}
	for i, p := range list.Items {
		for _, c := range p.Spec.Containers {
			for _, mount := range c.VolumeMounts {
				v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v map[string]any) bool { return v["name"] == mount.Name })]
				if v["emptyDir"] == nil && v["persistentVolumeClaim"] == nil {
					t.Errorf("pod %d mounts %v, which other pods can share", i, v)
				}
			}
		}
		wantTexts(t, n.kubectl(t, "logs", fmt.Sprint("headroom-", i), "--container=init"), fmt.Sprint("credentials of node", i+1))
	}
	for dir, want := range map[string]string{"/ca": "no certificate authority", "/pod/headroom-data/certs": "ca.key"} {
		if out, code := n.runNodeCommand(t, 0, "certs", "node", "--ca", dir, "--node-id", "2", "--out", "/data/node2"); code == 0 || !strings.Contains(out, want) {
			t.Errorf("issuing a certificate from %s: exit code %d: %s", dir, code, out)
		}
	}
}

// clientCredentials issues a client certificate as the chart's notes describe.
func (n *kubeNamespace) clientCredentials(t *testing.T) string {
	files := map[string][]byte{}
	for _, name := range []string{"ca.crt", "ca.key", "secret"} {
		data, err := base64.StdEncoding.DecodeString(n.kubectl(t, "get", "secret", "headroom-ca", fmt.Sprintf(`--output=go-template={{index .data %q}}`, name)))
		files[name] = data
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, app := filepath.Join(n.dir, "ca"), filepath.Join(n.dir, "app")
	if err := host.WriteFiles(ca, files); err != nil {
		t.Fatal(err)
	}
	if out, code := runCommand(t, time.Minute, program("node"), "certs", "client", "--ca", ca, "--name", "app", "--out", app); code != 0 {
		t.Fatal(out)
	}
	return app
}
