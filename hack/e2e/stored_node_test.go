package e2e

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/workloads/expect"
)

// capturedRequests is the number of requests in an archived capture.
const capturedRequests = 300

// singleNode is a single node on the data in a directory.
type singleNode struct {
	*client.Client
	process       *exec.Cmd
	addr, gateway string
	log           bytes.Buffer // may be read only after stop
}

// singleNodeArgs are the arguments of a singleNode, other than its addresses.
var singleNodeArgs = []string{"run", "--node-id", "1", "--insecure", "--http", "off", "--replication-factor", "1",
	"--data-dir", "data", "--device", "device1", "--device-size", "8MiB", "--write-block-size", "128KiB", "--commit-to-device", "true"}

func startSingleNode(t *testing.T, program, dir string, flags ...string) *singleNode {
	t.Helper()
	n := &singleNode{addr: freeAddr(t), gateway: freeAddr(t)}
	n.process = exec.Command(program, expect.LastFlags(slices.Concat(singleNodeArgs, []string{"--listen", n.addr, "--client-protocol", n.gateway}, flags))...)
	n.process.Dir = dir
	n.process.Stderr = &n.log
	err := n.process.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.stop(syscall.SIGKILL) })
	if n.Client, err = client.Dial(t.Context(), client.Config{Seeds: []string{n.addr}, Insecure: true, Timeout: settleLimit}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

func (n *singleNode) stop(s syscall.Signal) {
	_ = n.process.Process.Signal(s) // it may have exited already
	_ = n.process.Wait()
}

// startNodeIn runs a node in the working directory dir, at most until the test ends.
func startNodeIn(t *testing.T, program, dir string, flags ...string) (kill func()) {
	var log strings.Builder
	cmd := exec.Command(program, append([]string{"run"}, flags...)...)
	cmd.Dir = dir
	cmd.Stderr = &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	kill = func() {
		_ = cmd.Process.Kill() // it may have exited already
		_ = cmd.Wait()
	}
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("the node in %s:\n%s", dir, &log)
		}
	})
	return kill
}

// awaitStatusWith waits until a node's status in JSON contains a text.
func awaitStatusWith(t *testing.T, text, program string, flags ...string) {
	t.Helper()
	poll(t, "the status has "+text, func() error {
		out, _ := runCommand(t, time.Minute, program, slices.Concat([]string{"status", "--json"}, flags)...)
		if !strings.Contains(out, text) {
			return fmt.Errorf("the status is %s", out)
		}
		return nil
	})
}

// dataSet returns the arguments of headroom-loadgen that select the node's data set.
func (n *singleNode) dataSet(subcommand string) []string {
	return []string{subcommand, "ycsb-c", "--target", "quic://" + n.addr, "--insecure", "--set", "records=100", "--set", "value-size=50B"}
}

func wantSuccessWith(t *testing.T, says, path string, args ...string) {
	t.Helper()
	if out, code := runCommand(t, 5*time.Minute, path, args...); code != 0 || !strings.Contains(out, says) {
		t.Errorf("%s %v: exit code %d, want 0 and %q:\n%s", filepath.Base(path), args, code, says, out)
	}
}

// TestStoredTruncationsAndDataSetsOpen reads the archives of kind "node". They hold the data
// directory and the device of a node with storedRecords and a data set of the load generator. The
// node was killed right after a truncate.
func TestStoredTruncationsAndDataSetsOpen(t *testing.T) {
	forEachArchive(t, "node", writeNode, checkStoredNode)
}

func checkStoredNode(t *testing.T, dir string) {
	// Later starts open what the current version wrote.
	for _, end := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		n := startSingleNode(t, program("node"), dir)
		for _, r := range storedRecords() {
			if err := r.check(t.Context(), n.Client); err != nil {
				dataError(t, "%v", err)
			}
		}
		if err := n.Scan(t.Context(), "counters", func(client.Record) error { return errors.New("a truncated record is back") }); err != nil {
			dataError(t, "%v", err)
		}
		wantSuccessWith(t, "; 0 were written", program("loadgen"), n.dataSet("load")...)
		n.stop(end)
	}
}

// writeNode makes a release write an archive of kind "node" to dir.
func writeNode(t *testing.T, dir string) {
	n := startSingleNode(t, previousProgram(t, "node"), dir)
	for i, r := range storedRecords() {
		counter := client.Key{Set: "counters", Value: record.Int(int64(i))}
		if err := errors.Join(r.write(t.Context(), n.Client), n.Put(t.Context(), counter, r.bins[:1])); err != nil {
			t.Fatal(err)
		}
	}
	wantSuccessWith(t, "100 were written", previousProgram(t, "loadgen"), n.dataSet("load")...)
	truncateCounters(t, n.gateway)
	n.stop(syscall.SIGKILL)
}

// TestStoredCapturesAndSizingFoldersAreRead reads the archives of kind "sizing", which hold a
// capture and a sizing folder.
func TestStoredCapturesAndSizingFoldersAreRead(t *testing.T) {
	forEachArchive(t, "sizing", writeSizing, checkStoredSizing)
}

func checkStoredSizing(t *testing.T, dir string) {
	file := func(name string) string { return filepath.Join(dir, name) }
	wantSuccessWith(t, fmt.Sprint(capturedRequests, " requests"), program("loadgen"), "convert", file("capture.csv"), "-o", file("workload.yaml"))
	wantSuccessWith(t, "", program("reports"), "show", file("sizing/plan.json"), "-o", file("report.html"))
	checkSelfContained(t, file("report.html"))
	checkConversion(t, file("sizing/plan.json"))
	wantSuccessWith(t, "Do: ", program("planner"), "plan", "local", "--model", file("sizing/model.json"), "-o", file("plan.json"))
	wantSuccessWith(t, "", program("planner"), "diff", file("sizing/plan.json"), file("plan.json"))
	runs, _ := filepath.Glob(file("sizing/*/*/run.json"))
	rounds, _ := filepath.Glob(file("sizing/runs/*/*/run.json"))
	runs = append(runs, rounds...)
	if len(runs) < 5 {
		t.Fatalf("the sizing folder has only the runs %v", runs)
	}
	for _, path := range runs {
		if _, err := result.Open(filepath.Dir(path)); err != nil {
			t.Error(err)
		}
	}
	wantSuccessWith(t, "", program("planner"), "fit", file("sizing/runs"), "-o", file("model.json"))
}

// writeSizing makes a release write an archive of kind "sizing" to dir.
func writeSizing(t *testing.T, dir string) {
	bin := t.TempDir()
	for _, name := range []string{"node", "loadgen", "planner"} {
		if err := os.Symlink(previousProgram(t, name), filepath.Join(bin, "headroom-"+name)); err != nil {
			t.Fatal(err)
		}
	}
	redis := startRedisConsole(t)
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Chdir(dir) // so that the files name no directory of this machine
	capture := exec.Command("headroom-loadgen", "capture", "redis://"+redis.Addr, "--duration", "5s", "-o", "capture.csv")
	messages, err := capture.StderrPipe()
	if err != nil || capture.Start() != nil {
		t.Fatal("start the capture: ", err)
	}
	for lines := bufio.NewScanner(messages); lines.Scan() && !strings.HasPrefix(lines.Text(), "recording"); {
	}
	collections := 0
	for ; collections < 20; collections += 2 {
		redis.do("ZADD", "private:board", "1", fmt.Sprint("private", collections))
		redis.do("HSET", "private:cart", fmt.Sprint("private", collections), "private")
	}
	knownLoad(redis, capturedRequests-collections)
	if rest, _ := io.ReadAll(messages); capture.Wait() != nil {
		t.Fatalf("capture: %s", rest)
	}
	if out, code := runCommand(t, 20*time.Minute, "headroom-planner", "size", "local", "--device", "dram", "--quick", "--out", "sizing"); code != 0 && code != 3 {
		t.Fatal(out)
	}
	if err := os.Remove("sizing/report.html"); err != nil {
		t.Fatal(err)
	}
}
