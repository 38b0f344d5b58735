package host

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

func podInventory(t *testing.T, settings ...string) *Inventory {
	t.Helper()
	inv, err := (&KubernetesFlags{Namespace: "bench", Settings: settings}).Inventory()
	if err != nil {
		t.Fatal(err)
	}
	return inv
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

func TestKubernetesFlagsRejectBadInput(t *testing.T) {
	f := func(want string, k KubernetesFlags) {
		t.Helper()
		if _, err := k.Inventory(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: error %v, want %q", k, err, want)
		}
	}
	f("need --kubernetes", KubernetesFlags{Image: "x"})
	f("name of a namespace", KubernetesFlags{Namespace: "--all-namespaces"})
	for setting, want := range map[string]string{"node=3": `did you mean "nodes"`, "nodes": "want KEY=VALUE", "nodes=0": "want 1 to 64",
		"memory=2GiB": "such as 8Gi", "selector=ssd": "LABEL=VALUE", "zones=4": "each of the 3 nodes",
		"pending-timeout=soon": "soon"} {
		f(want, KubernetesFlags{Namespace: "bench", Settings: []string{setting}})
	}
}

func TestDefaultImageIsThatOfTheChart(t *testing.T) {
	chart, err := os.ReadFile("../../hack/deploy/chart/Chart.yaml")
	if err != nil {
		t.Fatal(err)
	}
	wantAll(t, string(chart), "\nappVersion: "+strings.TrimPrefix(DefaultImage, "headroom:")+"\n")
}

func TestPodsAreCreatedReplacedAndRemoved(t *testing.T) {
	c, ctx := newFakeCluster(t, nil), t.Context()
	inv := podInventory(t, "nodes=2", "generators=2", "memory=1Gi", "storage-class=fast", `selector=a="b"`)
	f := Connect(ctx, inv.WithVolumes(Needs{Devices: true, DeviceBytes: 10 << 30}), nil)
	defer f.Close()
	if f.connectErr != nil || len(f.Nodes) != 2 || len(f.Generators) != 2 {
		t.Fatalf("%d nodes and %d generators: %v", len(f.Nodes), len(f.Generators), f.connectErr)
	}
	wantAll(t, c.read("Job"), `"completionMode":"Indexed"`, `"completions":2`, `"activeDeadlineSeconds":45`, `"ttlSecondsAfterFinished":5`,
		`"karpenter.sh/do-not-disrupt":"true"`)
	wantAll(t, c.read("StatefulSet"), `"uid":"uid-of-Job"`, `"limits":{"memory":"1Gi"}`, `"storageClassName":"fast"`, `"storage":"11776Mi"`, `"nodeSelector":{"a":"\"b\""}`)
	wantAll(t, c.read("calls"), `{"activeDeadlineSeconds":null}`)
	wantAll(t, strings.Join(f.sharedMachineWarnings(), ""), "share the machine m1")

	a := f.Nodes[1]
	if err := a.Call(ctx, "Agent.Put", map[string][]byte{"credentials/node.key": []byte("key")}, nil); err != nil {
		t.Fatal(err)
	}
	run := func(wantLog int) {
		t.Helper()
		_, err := a.Start(ctx, Command{Name: "node2", Path: c.path("kubectl"), Args: []string{"config"}}) // it prints a line
		if _, waitErr := a.Wait(ctx, "node2"); err != nil || waitErr != nil {
			t.Fatal(err, waitErr)
		}
		f.DeletePod(a)
		if log, err := a.Log(ctx, "node2", 1000); string(log) != strings.Repeat("fake\n", wantLog) {
			t.Errorf("log %q (%v), want %d lines", log, err, wantLog)
		}
		if err := f.AwaitPod(ctx, a); err != nil {
			t.Fatal(err)
		}
	}
	run(1)
	run(2)
	if key := c.read(filepath.Join(a.Name+".2", podSessionName, "credentials/node.key")); key != "key" || a.CurrentAddr() != "127.0.2.2:4300" || f.Err() != nil {
		t.Errorf("the third pod has the key %q and the address %s: %v", key, a.CurrentAddr(), f.Err())
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	prefix, selector := "--namespace=bench --context=fake delete ", " --selector=headroom/run="+f.pods.name
	wantAll(t, c.read("calls"), prefix+"jobs,statefulsets"+selector, prefix+"pods,persistentvolumeclaims"+selector)
}

const unschedulable = `{"phase":"Pending","conditions":[{"type":"PodScheduled","status":"False","message":"0/3 nodes are available: 3 Insufficient cpu."}]}`

func TestPodsThatCannotStartEndTheRunWithTheCause(t *testing.T) {
	testmark.Slow(t)
	for want, files := range map[string]map[string]string{
		"is Pending after 1ms: 0/3 nodes are available: 3 Insufficient cpu": {"status": unschedulable},
		"ImagePullBackOff: not found; push the image":                       {"status": `{"containerStatuses":[{"name":"agent","state":{"waiting":{"reason":"ImagePullBackOff","message":"not found"}}}]}`},
		"exited (Error): unknown flag --listen":                             {"status": `{"containerStatuses":[{"name":"agent","state":{"terminated":{"reason":"Error","message":"unknown flag --listen\n"}}}]}`},
		"make image ARCH=amd64":                                             {"status": `{"containerStatuses":[{"name":"agent","state":{"terminated":{"reason":"Error","message":"exec format error"}}}]}`},
		"injected container vault: CrashLoopBackOff": {"status": `{"initContainerStatuses":[{"name":"vault","state":{"waiting":{"reason":"CrashLoopBackOff"}}}],
			"containerStatuses":[{"name":"agent","state":{"waiting":{"reason":"PodInitializing"}}}]}`},
		"cannot create the node pods: exceeded quota: q": {"status": "none",
			"events": `{"involvedObject":{"name":"JOB-node"},"message":"exceeded quota: q"},{"involvedObject":{"name":"other"},"message":"unrelated"}`},
		"create it with: kubectl create namespace bench": {"refuse": `namespaces "bench" not found`},
		"kubectl create: error: jobs.batch is forbidden": {"refuse": "jobs.batch is forbidden"},
	} {
		c := newFakeCluster(t, files)
		f := Connect(t.Context(), podInventory(t, "pending-timeout=1ms"), nil)
		if _, err := f.Preflight(t.Context(), Needs{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
		if err := f.Close(); err != nil || strings.Contains(c.read("calls"), "delete jobs") != (files["refuse"] == "") {
			t.Errorf("%s: Close: %v, after the calls:\n%s", want, err, c.read("calls"))
		}
	}
}

func TestAPodWithAnInjectedInitContainerGetsTimeToStart(t *testing.T) {
	var p pod
	if err := json.Unmarshal([]byte(`{"spec":{"nodeName":"m1"},"status":{"phase":"Pending",
		"initContainerStatuses":[{"name":"istio-init","state":{"terminated":{"reason":"Completed"}}},{"name":"vault","state":{"running":{}}}],
		"containerStatuses":[{"name":"agent","state":{"waiting":{"reason":"PodInitializing"}}}]}}`), &p); err != nil {
		t.Fatal(err)
	}
	if o := newPodSet(podInventory(t)).whyNotRunning(&p, nil); p.isRunning() || o.gracePeriod != pullTimeout {
		t.Errorf("obstacle %+v, want a wait of %v", o, pullTimeout)
	}
}

func TestObjectsThatRemainAreReported(t *testing.T) {
	newFakeCluster(t, map[string]string{"status": unschedulable, "undeletable": "yes"})
	err := Connect(t.Context(), podInventory(t, "pending-timeout=1ms"), nil).Close()
	if err == nil || !strings.Contains(err.Error(), "may remain in namespace bench") {
		t.Errorf("Close: %v, want an error about the remaining objects", err)
	}
}

func TestAnInterruptedStartRemovesThePods(t *testing.T) {
	c := newFakeCluster(t, map[string]string{"status": unschedulable})
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for ctx.Err() == nil && !strings.Contains(c.read("calls"), "get events") {
			time.Sleep(10 * time.Millisecond)
		}
		cancel()
	}()
	f := Connect(ctx, podInventory(t, "pending-timeout=1h"), nil)
	if _, err := f.Preflight(ctx, Needs{}); !errors.Is(err, context.Canceled) || f.Close() != nil {
		t.Errorf("error %v, want the interruption", err)
	}
	wantAll(t, c.read("calls"), "delete jobs,statefulsets", "delete pods")
}

func TestCPUOfAContainerIsRelativeToItsLimit(t *testing.T) {
	dir := t.TempDir()
	read := func(limit, usedUS string, at int64) *Counters {
		if err := WriteFiles(dir, map[string][]byte{"cpu.max": []byte(limit + " 100000\n"), "cpu.stat": []byte("usage_usec " + usedUS + "\n")}); err != nil {
			t.Fatal(err)
		}
		c := &Counters{At: time.Unix(at, 0), BusySec: 7}
		c.useCPULimit(dir)
		return c
	}
	if pct := read("200000", "1500000", 101).usageSince(read("200000", "1000000", 100)).CPUPct; pct != 25 {
		t.Errorf("half a second of two cores is %v %%, want 25", pct)
	}
	if c := read("max", "1", 100); c.BusySec != 7 {
		t.Error("a container without a limit must report the machine's CPU")
	}
}
