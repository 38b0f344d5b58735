package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"headroom/hack/testmark"
)

// cautiousKuberc has defaults that would keep kubectl delete from deleting.
const cautiousKuberc = `apiVersion: kubectl.config.k8s.io/v1beta1
kind: Preference
defaults:
- command: delete
  options: [{name: interactive, default: "true"}, {name: dry-run, default: server}, {name: cascade, default: orphan}]
`

// The test acts as the controllers and the kubelet until the pods are running. The run then fails, because
// the pods have no machine to exec into, and must clean up.
func TestTheShippedRoleSufficesAndAKubercDoesNotStopTheCleanUp(t *testing.T) {
	testmark.Exhaustive(t)
	a := startAPIServer(t)
	a.kubectl("", "apply", "--filename=../deploy/benchmark-role.yaml")
	a.kubectl("", "create", "rolebinding", "bench", "--role=headroom-benchmark", "--user=bench")
	poll(t, "the Role is in effect", func() error {
		_, err := a.tryKubectl("", "auth", "can-i", "create", "jobs", "--as=bench")
		return err
	})
	a.write("kuberc", cautiousKuberc)
	var out strings.Builder
	run := exec.CommandContext(t.Context(), program("loadgen"), "run", "ycsb-b", "--kubernetes", "lab", "--pods", "nodes=1", "--pods", "pending-timeout=10m",
		"--device", "file", "--rate", "100/s", "--out", a.path("run"))
	run.Env, run.Stdout, run.Stderr = append(os.Environ(), "KUBECONFIG="+a.path("bench.conf"), "KUBERC="+a.path("kuberc")), &out, &out
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	var name string
	poll(t, "the StatefulSet exists", func() error {
		if name = a.kubectl("", "get", "statefulsets", "--output=jsonpath={.items[*].metadata.ownerReferences[0].name}"); name == "" {
			return errors.New("there is none")
		}
		return nil
	})
	a.kubectl(fmt.Sprintf(`{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "labels": {"headroom/run": %q}},
		"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}`, name), "create", "--filename=-")
	for _, role := range []string{"node", "generator"} {
		pod := name + "-" + role + "-0"
		a.kubectl("", "run", pod, "--image=none", "--labels=headroom/run="+name+",app.kubernetes.io/component="+role, "--annotations=batch.kubernetes.io/job-completion-index=0",
			`--overrides={"spec": {"containers": [{"name": "agent", "image": "none"}]}}`)
		a.kubectl("", "patch", "pod", pod, "--subresource=status", "--type=merge",
			`--patch={"status": {"phase": "Running", "podIP": "127.0.0.1", "containerStatuses": [{"name": "agent", "state": {"running": {}}}]}}`)
	}
	_ = run.Wait() // the output says why it failed
	wantTexts(t, out.String(), "does not have a host assigned")
	left := a.kubectl("", "get", "jobs,statefulsets,pods,persistentvolumeclaims", "--output=name")
	if text := strings.ToLower(out.String()); left != "" || strings.Contains(text, "forbidden") || strings.Contains(text, "remain") {
		t.Errorf("objects left: %q; output:\n%s", left, &out)
	}
}
