package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/status"
)

// generousDeadline is the deadline of an operation in tests that allow no operation to fail. On a busy
// machine, even a healthy cluster takes longer than the default of 2 s for some.
const generousDeadline = 30 * time.Second

// upgradeTest is a cluster under load whose nodes are started through a symbolic link, so that the test can
// switch the binary between restarts.
type upgradeTest struct {
	*rig.Rig
	link     string
	old, new string // paths of the two binaries
	faults   []rig.Fault
}

// startUpgradeTest starts four nodes of the previous release under load. cfg may set Device, Flags and RedisAddrs.
func startUpgradeTest(t *testing.T, cfg rig.Config) *upgradeTest {
	t.Helper()
	u := &upgradeTest{link: filepath.Join(scratchDir(t), "headroom-node"), old: previousProgram(t, "node"), new: program("node")}
	u.install(t, u.old)

	flags := map[string]string{"replication-factor": "2", "heartbeat-interval": slowHeartbeats}
	if cfg.Device != nil {
		flags["device-size"] = "96MiB"
	}
	maps.Copy(flags, cfg.Flags)
	u.Rig = startUnderLoad(t, rig.Config{Binary: u.link, Nodes: 4, Device: cfg.Device, Flags: flags, RedisAddrs: cfg.RedisAddrs,
		Rate: 500, Seed: 1, Deadline: generousDeadline,
		WorkloadOverrides: []string{"records", "10k", "value-size", "500B"}})
	return u
}

// install points the symbolic link at path, so that nodes started afterwards run that binary.
func (u *upgradeTest) install(t *testing.T, path string) {
	t.Helper()
	next := u.link + ".next"
	if err := os.Symlink(path, next); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(next, u.link); err != nil {
		t.Fatal(err)
	}
}

// replace stops a node once that is safe, restarts it on the same data with the binary at path, and waits for
// full redundancy.
func (u *upgradeTest) replace(t *testing.T, node, path string) {
	t.Helper()
	u.awaitSafeToStop(t, node)
	u.faults = append(u.faults, injectFault(t, u.Rig, testbed.Term, node))
	u.install(t, path)
	u.faults = append(u.faults, injectFault(t, u.Rig, testbed.Restart, node))
	awaitRedundancy(t, u.Rig)
	pid, err := u.PID(node)
	if err != nil {
		t.Fatal(err)
	}
	if runs, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err != nil || runs != path {
		t.Fatalf("%s runs %s, want %s (%v)", node, runs, path, err)
	}
}

// awaitSafeToStop polls "headroom-node safe-to-stop" until it succeeds for the node, as an operator would.
func (u *upgradeTest) awaitSafeToStop(t *testing.T, node string) {
	t.Helper()
	said := ""
	defer func() {
		if t.Failed() {
			t.Logf("%s says last: %s", node, said)
		}
	}()
	for i, name := range u.Cluster.Names() {
		if name == node {
			pollUntil(t, u.Rig, node+" may be stopped", func() bool {
				code := 0
				said, code = runCommand(t, 30*time.Second, u.new, "safe-to-stop", "--addr", u.Cluster.Addrs()[i], "--credentials", u.Cluster.CredentialsDir(), "--timeout", "10s")
				return code == 0
			})
		}
	}
}

// awaitOneView waits until all nodes report the same view with the given number of members, and no pending
// migrations.
func (u *upgradeTest) awaitOneView(t *testing.T, members int) {
	t.Helper()
	pollUntil(t, u.Rig, fmt.Sprintf("one View of %d nodes", members), func() bool {
		key := ""
		for _, name := range u.Cluster.Names() {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			s, err := testbed.FetchStatus(ctx, u.Cluster.HTTPAddr(name))
			cancel()
			if err != nil || s.State != "serving" || len(s.Members) != members || key != "" && s.ViewKey != key {
				return false
			}
			for _, n := range s.Namespaces {
				if n.Migrations.PartitionsLeft > 0 {
					return false
				}
			}
			key = s.ViewKey
		}
		return true
	})
}

// checkNothingFailed stops the load and checks that every operation succeeded and no write was lost.
func (u *upgradeTest) checkNothingFailed(t *testing.T) {
	t.Helper()
	if failed, doubt := finishLoad(t, u.Rig, u.faults); failed+doubt != 0 {
		t.Errorf("%d operations failed and %d are in doubt, want none", failed, doubt)
	}
}

func TestARollingUpgradeWithDefaultSettingsEndsStrongAndDurable(t *testing.T) {
	for name, device := range map[string]*string{"in memory": nil, "on devices": new(string)} {
		t.Run(name, func(t *testing.T) {
			if device != nil {
				testmark.Exhaustive(t)
			}
			asLargeMachines(t)
			u := startUpgradeTest(t, rig.Config{Device: device})
			u.replace(t, "node1", u.new)
			u.replace(t, "node1", u.old) // an unfinished upgrade can be rolled back
			u.upgrade(t)
			u.awaitStrong(t)
			wait(t, 2*time.Second)
			u.checkNothingFailed(t)

			injectFault(t, u.Rig, testbed.Kill, "all")
			injectFault(t, u.Rig, testbed.Restart, "all")
			u.awaitStrong(t)
			found, _, err := u.Driver.ReadBackFrom(t.Context(), u.Target, time.Minute, nil)
			if err != nil || found.Keys == 0 || found.Lost+found.Diverged+found.Unreadable > 0 {
				t.Errorf("after a crash of all nodes: %+v, %v", found, err)
			}
		})
	}
}

// awaitStrong waits until all nodes serve their namespace with strong consistency.
func (u *upgradeTest) awaitStrong(t *testing.T) {
	t.Helper()
	for _, name := range u.Cluster.Names() {
		pollUntil(t, u.Rig, name+" serves with strong consistency", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			s, err := testbed.FetchStatus(ctx, u.Cluster.HTTPAddr(name))
			return err == nil && s.Namespaces[0].Strong != nil && s.Namespaces[0].Strong.Open && s.Namespaces[0].Unavailable == 0
		})
	}
}

// staysAP returns the setting that keeps the way back to the previous release open.
func staysAP() map[string]string { return map[string]string{"consistency": "available"} }

func TestARollingUpgradeAndRollbackInMemoryFailNoOperation(t *testing.T) {
	testmark.Exhaustive(t)
	asLargeMachines(t)
	u := startUpgradeTest(t, rig.Config{Flags: staysAP()})
	u.upgradeAndRollBack(t)
	u.checkNothingFailed(t)
}

func TestARollingUpgradeAndRollbackOnDevicesFailNoOperation(t *testing.T) {
	u := startUpgradeTest(t, rig.Config{Device: new(string), Flags: staysAP()})
	u.upgradeAndRollBack(t)
	u.checkNothingFailed(t)
}

func TestARollingUpgradeAndRollbackOfAStrongNamespaceAreLinearizable(t *testing.T) {
	u := startUpgradeTest(t, rig.Config{Device: new(string), Flags: map[string]string{"consistency": "strong"}})
	u.upgradeAndRollBack(t)
	if failed, doubt := checkLinearizable(t, u.Rig, u.faults); failed+doubt != 0 {
		t.Errorf("%d operations failed and %d are in doubt, want none", failed, doubt)
	}
}

// A Redis client loses its connection to each node that stops, and with it the commands in flight.
func TestARollingUpgradeAndRollbackLoseNoRedisWrite(t *testing.T) {
	testmark.Exhaustive(t)
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t), freeAddr(t)}
	u := startUpgradeTest(t, rig.Config{Device: new(string), RedisAddrs: addrs, Flags: staysAP()})
	u.upgradeAndRollBack(t)
	finishLoad(t, u.Rig, u.faults)
}

// upgradeAndRollBack replaces all nodes one at a time, and then replaces them again by the previous release.
func (u *upgradeTest) upgradeAndRollBack(t *testing.T) {
	u.upgrade(t)
	for _, node := range u.Cluster.Names() {
		u.replace(t, node, u.old)
	}
	u.awaitOneView(t, 4)
	wait(t, 2*time.Second)
}

func (u *upgradeTest) upgrade(t *testing.T) {
	for i, node := range u.Cluster.Names() {
		u.replace(t, node, u.new)
		if i == 1 { // an old node may restart among new ones
			u.replace(t, "node4", u.old)
		}
	}
	u.awaitOneView(t, 4)
	wait(t, 2*time.Second)
}

func TestANewNodeJoinsAnOldClusterAndLeavesAgain(t *testing.T) {
	testmark.Exhaustive(t)
	u := startUpgradeTest(t, rig.Config{})
	log, err := os.Create(filepath.Join(u.Dir(), "node5.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(u.new, "run", "--node-id", "5", "--cluster-name", "local", "--listen", freeAddr(t), "--http", "off",
		"--seed", strings.Join(u.Cluster.Addrs(), ","), "--data-dir", filepath.Join(u.Dir(), "node5"), "--credentials", u.Cluster.CredentialsDir(), "--replication-factor", "2")
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill() }) // it may have exited already
	u.awaitOneView(t, 5)
	wait(t, 3*time.Second)
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the node did not leave in order: %v", err)
	}
	u.awaitOneView(t, 4)
	wait(t, 2*time.Second)
	u.checkNothingFailed(t)
}

// The generator of the previous release starts, monitors, kills and restarts current nodes, and audits them with its client.
func TestThePreviousGeneratorDrivesCurrentNodes(t *testing.T) {
	mixed := scratchDir(t) // the generator starts the node that is in its own directory
	generator, dir := filepath.Join(mixed, "headroom-loadgen"), filepath.Join(mixed, "run")
	err := errors.Join(os.WriteFile(generator, readFile(t, previousProgram(t, "loadgen")), 0o700),
		os.Symlink(program("node"), filepath.Join(mixed, "headroom-node")))
	if err != nil {
		t.Fatal(err)
	}

	out, code := runCommand(t, 2*time.Minute, generator, "run", "ycsb-a", "--local-nodes", "3",
		"--rate", "300/s", "--warmup", "1s", "--duration", "8s", "--set", "replication-factor=2", "--set", "records=1k",
		"--fault", "kill node3 @2s", "--fault", "start node3 @5s", "--out", dir)
	t.Log(out)
	checkExitCode(t, code, dir)

	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	checkAuditClean(t, run.Summary.Audit)
	if faults := run.Summary.Faults; len(faults) != 2 || faults[1].RedundancyRestoredSec == nil {
		t.Errorf("faults %+v, want a kill, a start and restored redundancy", faults)
	}
}

func TestARollbackKeepsRemovalsAndAbsences(t *testing.T) {
	old, dir, addr := previousProgram(t, "node"), t.TempDir(), freeAddr(t)
	writeMembersWith(t, program("node"), dir)

	startMemoryNode(t, old, filepath.Join(dir, "node1"), "--node-id", "1", "--listen", addr, "--consistency", "strong")
	awaitMemberStates(t, old, addr, map[string]string{"node2": status.MemberAbsent, "node3": status.MemberRemoved})
}
