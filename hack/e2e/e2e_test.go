package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/client"
)

// scratchDir returns a temporary directory that is kept if the test fails.
func scratchDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "headroom-e2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("kept: %s", dir)
			return
		}
		os.RemoveAll(dir)
	})
	return dir
}

// runCommand runs a program until it exits, and returns its output and exit code. The limit only guards against
// a hang. It is extended for slow machines, where a plan can take ten times as long as usual.
func runCommand(t *testing.T, limit time.Duration, name string, args ...string) (string, int) {
	t.Helper()
	limit += 4 * time.Minute
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.WaitDelay = 5 * time.Second
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("%s %v did not end within %v:\n%s", name, args, limit, out)
	}
	if err != nil && cmd.ProcessState == nil {
		t.Fatalf("%s: %v", name, err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// dial returns a client of c whose timeouts are long enough for CPU-starved nodes to agree on a view again.
func dial(ctx context.Context, t *testing.T, c *testbed.Cluster) *client.Client {
	t.Helper()
	cl, err := client.Dial(ctx, client.Config{Seeds: c.Addrs(), Credentials: filepath.Join(c.CredentialsDir(), "client"),
		Timeout: settleLimit, DialTimeout: settleLimit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

// mountSmallDisk mounts a tmpfs of the given size. It skips the test if the mount fails, as it does without root.
func mountSmallDisk(t *testing.T, size string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := syscall.Mount("headroom-e2e", dir, "tmpfs", 0, "size="+size); err != nil {
		t.Skipf("mount: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) }) // a killed node's io_uring keeps the mount busy for a while
	return dir
}

// dataError fails the test for lost, stale or corrupt data, with a prefix that stands out in a log.
func dataError(t *testing.T, format string, args ...any) {
	t.Helper()
	t.Errorf("DATA ERROR: "+format, args...)
}

// checkAuditClean fails the test unless the audit found nothing.
func checkAuditClean(t *testing.T, a result.Audit) {
	t.Helper()
	t.Logf("audit: %d writes acknowledged, %d in doubt; lost %d, stale %d, corrupt %d, false not found %d; %d of %d written keys read back",
		a.AcknowledgedWrites, a.InDoubtWrites, a.Lost, a.StaleReads, a.Corrupt, a.FalseNotFound, a.ReadBack, a.KeysWritten)
	if !a.Enabled || a.AcknowledgedWrites == 0 {
		t.Errorf("the audit saw no acknowledged write (enabled %v: %s)", a.Enabled, a.Why)
	}
	if a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound != 0 {
		dataError(t, "lost %d, stale reads %d, corrupt %d, false not found %d; want none", a.Lost, a.StaleReads, a.Corrupt, a.FalseNotFound)
	}
	if a.ReadBackFailed > 0 || a.ReadBack != a.KeysWritten {
		dataError(t, "%d of %d written keys could be read back", a.ReadBack, a.KeysWritten)
	}
}

// The Makefile selects this test by name, and go test passes if a name matches nothing.
var _ = TestARunSurvivesAKill

func TestARunSurvivesAKill(t *testing.T) {
	dir := scratchDir(t)
	run, page := filepath.Join(dir, "run"), filepath.Join(dir, "report.html")
	out, code := runCommand(t, 2*time.Minute, program("loadgen"), "run", "ycsb-b", "--local-nodes", "4", "--rate", "1k/s",
		"--warmup", "1s", "--duration", "10s", "--seed", "1", "--set", "replication-factor=2", "--set", "records=5k",
		"--set", "mix.get=50", "--set", "mix.update=50", "--fault", "kill node3 @3s", "--fault", "start node3 @7s", "--out", run)
	t.Log(out)
	checkExitCode(t, code, run)
	r, err := result.Open(run)
	if err != nil {
		t.Fatal(err)
	}
	checkAuditClean(t, r.Summary.Audit)
	if len(r.Summary.Faults) != 2 {
		t.Fatalf("%d faults were injected, want 2", len(r.Summary.Faults))
	}
	for _, f := range r.Summary.Faults {
		t.Logf("%s %s: gap %s ms, one view %s ms, redundancy %s s", f.Action, f.Node, formatOptional(f.MaxResponseMS), formatOptional(f.ViewAgreedMS),
			formatOptional(f.RedundancyRestoredSec))
		if f.RedundancyRestoredSec == nil {
			t.Errorf("redundancy was not restored after %s %s", f.Action, f.Node)
		}
	}
	if out, code := runCommand(t, time.Minute, program("reports"), "show", run, "-o", page); code != 0 {
		t.Fatalf("report: exit code %d:\n%s", code, out)
	}
	checkSelfContained(t, page)
	checkRecomputable(t, run)
}

// checkRecomputable fails the test unless every result of a run can be recomputed from its raw files, and
// its documents match their schemas.
func checkRecomputable(t *testing.T, run string) {
	t.Helper()
	checkSchemas(t, run)
	out, code := runCommand(t, time.Minute, program("reports"), "verify", run)
	if code != 0 || !strings.Contains(out, ", 0 differ") || strings.Contains(out, "no raw file") {
		t.Errorf("headroom-reports verify: exit code %d:\n%s", code, out)
	}
}

// checkSelfContained checks that an HTML page refers to no external resources.
func checkSelfContained(t *testing.T, path string) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), "</html>") {
		t.Errorf("%s is no complete page", path)
	}
	for _, bad := range []string{`src="http`, `href="http`, `src="//`, `href="//`, "@import", "url(http"} {
		if strings.Contains(string(text), bad) {
			t.Errorf("the report refers to something outside itself: %s", bad)
		}
	}
}

func formatOptional(v *float64) string {
	if v == nil {
		return "unknown"
	}
	return fmt.Sprintf("%.1f", *v)
}

// slowHeartbeats is a heartbeat-interval that tolerates a stall of three seconds. With the default,
// nodes on a starved machine declare each other dead. That is a network partition, in which an AP
// namespace may serve stale records and fail operations.
const slowHeartbeats = "500ms"

// inMemoryConfig describes four nodes without devices, and their load.
func inMemoryConfig() rig.Config {
	return rig.Config{Binary: program("node"), Nodes: 4, Rate: 2000, Seed: 1, Deadline: drive.DefaultDeadline,
		Flags:             map[string]string{"replication-factor": "2", "heartbeat-interval": slowHeartbeats},
		WorkloadOverrides: []string{"records", "20k", "value-size", "500B"}}
}

// startScenario starts the nodes of inMemoryConfig under load, for a long test.
func startScenario(t *testing.T) *rig.Rig {
	t.Helper()
	return startScenarioWithDeadline(t, drive.DefaultDeadline)
}

// startScenarioWithDeadline is like startScenario, but sets the deadline of each operation.
func startScenarioWithDeadline(t *testing.T, deadline time.Duration) *rig.Rig {
	t.Helper()
	cfg := inMemoryConfig()
	cfg.Deadline = deadline
	return startUnderLoad(t, cfg)
}

// startUnderLoad starts a rig, loads its records and starts the background load. The nodes' logs and data are kept
// if the test fails.
func startUnderLoad(t *testing.T, cfg rig.Config) *rig.Rig {
	t.Helper()
	r, err := rig.Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			r.KeepDir()
			t.Logf("kept: %s", r.Dir())
		}
		r.Close()
	})
	if err := r.LoadRecords(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.StartLoad(t.Context()); err != nil {
		t.Fatal(err)
	}
	wait(t, 2*time.Second)
	return r
}

// wait sleeps for d. The tests drive real processes, so there is no fake clock to advance.
func wait(t *testing.T, d time.Duration) {
	t.Helper()
	if err := rig.Sleep(t.Context(), d); err != nil {
		t.Fatal(err)
	}
}

// redundancyTimeout is the timeout for restoring full redundancy. It only guards against a hang; the actual recovery
// time is reported separately.
const redundancyTimeout = 4 * time.Minute

func injectFault(t *testing.T, r *rig.Rig, a testbed.Action, node string) rig.Fault {
	t.Helper()
	f, err := r.InjectFault(t.Context(), a, node)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func awaitRedundancy(t *testing.T, r *rig.Rig) {
	t.Helper()
	if err := r.AwaitRedundancy(t.Context(), redundancyTimeout); err != nil {
		t.Fatal(err, statusOfAll(t, r))
	}
}

// statusOfAll returns the status output of every node, for use in a failure message.
func statusOfAll(t *testing.T, r *rig.Rig) string {
	t.Helper()
	var b strings.Builder
	for _, addr := range r.Cluster.Addrs() {
		out, _ := runCommand(t, 10*time.Second, program("node"), "status", "--addr", addr, "--credentials", r.Cluster.CredentialsDir())
		fmt.Fprintf(&b, "\n--- %s\n%s", addr, out)
	}
	return b.String()
}

// finishLoad stops the load, reads all written keys back, checks the audit, and logs the impact of each fault. It
// returns the numbers of failed and in-doubt operations.
func finishLoad(t *testing.T, r *rig.Rig, faults []rig.Fault) (failed, inDoubt int64) {
	t.Helper()
	_, failed, inDoubt = finishLoadWithReport(t, r, faults)
	return failed, inDoubt
}

// finishLoadWithReport is like finishLoad, but also returns the driver's report.
func finishLoadWithReport(t *testing.T, r *rig.Rig, faults []rig.Fault) (report *drive.Report, failed, inDoubt int64) {
	t.Helper()
	report, err := r.StopLoad()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Driver.ReadBack(t.Context(), time.Minute, nil); err != nil {
		t.Fatal(err)
	}
	for _, f := range faults {
		g, o := r.ServiceGap(report, f), r.RecoveryTimes(f)
		t.Logf("%s %s: gap %v, failed %d, in doubt %d, one view %v, redundancy %v", f.Action, f.Node, g.MaxResponseTime.Round(time.Millisecond),
			g.Failed, g.InDoubt, o.ViewAgreedAfter, o.RestoredAfter.Round(10*time.Millisecond))
	}
	var count int64
	for name, op := range report.Operations {
		t.Logf("%s: %d, failed %d, in doubt %d, p99 %s us, max %s us", name, op.Count, op.Failed, op.InDoubt, formatOptional(op.Response.P99), formatOptional(op.Response.Max))
		count, failed, inDoubt = count+op.Count, failed+op.Failed, inDoubt+op.InDoubt
	}
	for text, n := range r.Driver.ErrorCounts() {
		t.Logf("%d x %s", n, text)
	}
	for _, f := range r.Driver.TakeFindings() {
		t.Logf("finding: %s", f.Text)
	}
	if count == 0 {
		t.Error("nothing was measured")
	}
	checkAuditClean(t, r.Driver.Audit())
	return report, failed, inDoubt
}

// nodeStatus is the part of headroom-status/1 that the tests read.
type nodeStatus struct {
	Node    string `json:"node"`
	State   string `json:"state"`
	Problem string `json:"problem"`
	ViewKey string `json:"view_key"`
	Members []struct {
		Node string `json:"node"`
		Up   bool   `json:"up"`
	} `json:"members"`
	Namespaces []struct {
		Migrations struct {
			PartitionsLeft int64 `json:"partitions_left"`
		} `json:"migrations"`
		ConflictsDiscarded int64 `json:"conflicts_discarded"`
	} `json:"namespaces"`
}

func parseStatus(out string) (nodeStatus, error) {
	var s nodeStatus
	err := json.Unmarshal([]byte(out), &s)
	return s, err
}
