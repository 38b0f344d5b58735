package e2e

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/release"
	"headroom/hack/stored"
	"headroom/loadgen/result"
)

// earlierFiles has what the other programs of the earlier commit wrote: the
// folders of a run and of a device's qualification, a device profile, a model,
// a plan, and a node's metrics.
const earlierFiles = "testdata/earlier-files.tar.zst"

func TestFilesOfEarlierProgramsAreRead(t *testing.T) {
	if *remake {
		makeFiles(t)
	}
	dir := scratch(t)
	if err := stored.Unpack(earlierFiles, dir); err != nil {
		t.Fatal(err)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	run, err := result.Open(file("run"))
	if err != nil {
		t.Fatal(err)
	}
	clean(t, run.Summary.Audit)
	if len(run.Summary.Faults) != 2 || run.Summary.Operations["get"].Count == 0 {
		t.Errorf("the run has %d faults and operations %v", len(run.Summary.Faults), run.Summary.Operations)
	}
	recomputed(t, file("run"))
	recomputed(t, file("device"))
	for _, folder := range []string{"run", "device"} {
		succeeds(t, "", program("reports"), "html", file(folder), "-o", file(folder+".html"))
		selfContained(t, file(folder+".html"))
	}
	succeeds(t, "", program("planner"), "fit", file("run"), "--device", file("profile.yaml"), "-o", file("new-model.json"))
	succeeds(t, "", program("planner"), "plan", "profiles", "--model", file("model.json"), "--set", "catalog.types=i4i.4xlarge", "--set", "draws=200", "-o", file("new-plan.json"))
	succeeds(t, "", program("planner"), "whatif", "profiles", "--model", file("model.json"), "--provider", "aws", "--set", "draws=200", "--set", "redundancy.fail-nodes=2")
	succeeds(t, "", program("planner"), "diff", file("plan.json"), file("new-plan.json"))
	succeeds(t, "", program("reports"), "html", file("plan.json"), "-o", file("plan.html"))
	succeeds(t, "class", program("loadgen"), "device", "emulated:"+file("profile.yaml")+"@1:memory:64MiB", "--rate", "100/s", "--duration", "1s", "--slice", "1s", "--warmup", "0s",
		"--limit", "99%>30s", "--fit=false", "--out", file("again"))

	metrics, err := os.ReadFile(file("metrics.txt"))
	if err != nil {
		t.Fatal(err)
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(metrics) }))
	defer node.Close()
	if out, code := command(t, time.Minute, program("planner"), "drift", file("plan.json"), "--metrics", node.URL+"/metrics", "--interval", "1s"); code != 0 && code != 3 || !strings.Contains(out, "profiles") {
		t.Errorf("drift: exit code %d:\n%s", code, out)
	}
}

// makeFiles has the earlier programs write the files, and packs them.
func makeFiles(t *testing.T) {
	t.Helper()
	dir := scratch(t)
	out := filepath.Join(dir, "files")
	if err := os.Mkdir(out, 0o700); err != nil {
		t.Fatal(err)
	}
	earlier := func(line string, more ...string) {
		t.Helper()
		args := append(strings.Fields(line), more...)
		cmd := exec.Command(releasedProgram(t, release.First, args[0]))
		cmd.Args, cmd.Dir = append([]string{"headroom-" + args[0]}, args[1:]...), out // the files name no place of this machine
		if text, err := cmd.CombinedOutput(); err != nil && cmd.ProcessState.ExitCode() != 3 {
			t.Fatalf("%s: %v\n%s", line, err, text)
		}
	}
	earlier("loadgen run ycsb-b --local-nodes 3 --rate 300/s --warmup 1s --duration 14s --seed 1 --set replication-factor=2 --set records=1k"+
		" --set mix.get=70 --set mix.update=30 --out run", "--fault", "kill node3 @8s", "--fault", "start node3 @10s")
	earlier("loadgen device test.dev --size 64MiB --rate 300/s --duration 3s --slice 1s --warmup 1s --profile profile.yaml --out device")
	earlier("planner fit run --device profile.yaml -o model.json")
	earlier("planner plan profiles --model model.json -o plan.json")
	if err := os.WriteFile(filepath.Join(out, "metrics.txt"), earlierMetrics(t, dir), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := stored.Pack(earlierFiles, out); err != nil {
		t.Fatal(err)
	}
}

// earlierMetrics is the page of metrics of an earlier node.
func earlierMetrics(t *testing.T, dir string) []byte {
	t.Helper()
	addr := freeAddr(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, releasedProgram(t, release.First, "node"), "run", "--node-id", "1", "--insecure", "--listen", freeAddr(t), "--http", addr, "--data-dir", filepath.Join(dir, "data"))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Wait()
	defer cancel()
	for {
		text, err := get(ctx, "http://"+addr+"/metrics")
		if strings.Contains(string(text), "headroom_serving 1") {
			return text
		}
		if ctx.Err() != nil {
			t.Fatalf("no metrics within a minute: %v", err)
		}
		wait(t, 100*time.Millisecond)
	}
}

func get(ctx context.Context, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(io.LimitReader(resp.Body, 4<<20))
}
