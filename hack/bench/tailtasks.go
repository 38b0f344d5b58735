package main

import (
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	nodestatus "headroom/node/status"
)

// A backgroundTask is work that a node does beside the measured load.
type backgroundTask struct {
	unit string
	// start runs the task until the current scope ends. It is nil if the load itself causes the task.
	start func()
	// progress returns a counter of the task's work.
	progress func() (work float64, hasEnded bool)
}

// startUnderLoad starts the task, keeps the side's load running until the task has done some work, and returns its counter.
func (t *backgroundTask) startUnderLoad(s *tailSide) float64 {
	before, _ := t.progress()
	if t.start == nil {
		return before
	}

	t.start()
	work := before
	s.await("the task to start", func() bool {
		s.offer(s.rate, 0, tailWarmup)
		work, _ = t.progress()
		return work > before
	})
	return work
}

func (s *redisServer) status() (status nodestatus.Status) {
	check(s.getJSON(s.rig, firstNode, "/status", &status))
	return status
}

// defragmentation returns nil for a node without a device.
func defragmentation(s *redisServer) *backgroundTask {
	if !s.data.onFile {
		return nil
	}
	return &backgroundTask{unit: "MB defragmented", progress: func() (float64, bool) {
		return float64(s.status().Devices[0].MovedBytes) / 1e6, false
	}}
}

// eviction starts a second node, which has space for about 80 % of the records.
func eviction(s *redisServer) (*redisServer, *backgroundTask) {
	data := s.data

	// All records would fill half of the node's limit (see tailDataSet), so 40 % of the limit holds 80 % of them.
	data.flags = map[string]string{"evict-policy": "lru", "evict-used": "40"}
	maps.Copy(data.flags, s.data.flags)
	cache := s.startRedisNode(data, s.name, s.currentVersion())

	return cache, &backgroundTask{unit: "records evicted", progress: func() (float64, bool) {
		return float64(cache.status().Namespaces[0].Evicted), false
	}}
}

// rebuild replaces the second node by an empty one in each round.
func rebuild(s *redisServer) (*redisServer, *backgroundTask) {
	cluster := s.rig.Cluster
	start := func() {
		must(cluster.Inject(s.ctx, testbed.Fault{Action: testbed.Kill, Node: secondNode}, nil))
		s.await("the node to leave", func() bool { return len(s.status().Members) == 1 })
		for _, path := range append(cluster.Devices(secondNode), filepath.Join(cluster.Dir(), secondNode)) {
			check(os.RemoveAll(path))
		}

		must(cluster.Inject(s.ctx, testbed.Fault{Action: testbed.Restart, Node: secondNode}, nil))
		s.cleanup(s.awaitIdle)
	}

	return s, &backgroundTask{unit: "MB migrated", start: start, progress: func() (float64, bool) {
		m := s.status().Namespaces[0].Migrations
		return float64(m.BytesMoved) / 1e6, m.PartitionsLeft == 0
	}}
}

func scan(s *redisServer) (*redisServer, *backgroundTask) {
	outputBytes := 0
	for key := range uint64(s.data.records) {
		outputBytes += target.DefaultKeySpace.NameLen(key, target.Read) + len("\n")
	}
	bytesPerKey := float64(outputBytes) / float64(s.data.records)

	host, port, _ := net.SplitHostPort(s.addr)
	return s, s.repeat("keys", bytesPerKey, "valkey-cli", "-h", host, "-p", port, "--scan", "--count", "100")
}

func backup(s *redisServer) (*redisServer, *backgroundTask) {
	cluster := s.rig.Cluster
	return s, s.repeat("MB of backup files", 1e6, must(filepath.Abs(s.programPath("node"))), "backup", "--out", "backup",
		"--addr", cluster.Addrs()[0], "--credentials", cluster.CredentialsDir())
}

// repeat returns a task that repeats a command, each time in a new directory on tmpfs. Its work is the size of its
// output. The client's core is never idle, so the command runs on the server's core, at idle priority.
func (s *redisServer) repeat(unit string, bytesPerUnit float64, command ...string) *backgroundTask {
	const loop = `while cd "$(mktemp -d -p "$0")" && "$@" >out; do :; done`
	s.setenv("TMPDIR", tmpfsDir)
	var dir string

	start := func() {
		dir = s.tempDir()
		args := []string{"--cpu-list", strconv.Itoa(s.data.cpus[0]), "chrt", "--idle", "0", "sh", "-c", loop, dir}
		cmd := exec.Command("taskset", append(args, command...)...)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		check(cmd.Start())
		s.cleanup(func() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the loop may have ended
			_ = cmd.Wait()                                      // it reports the signal
		})
	}

	return &backgroundTask{unit: unit, start: start, progress: func() (work float64, hasEnded bool) {
		_ = filepath.Walk(dir, func(_ string, file fs.FileInfo, err error) error { // a file may be renamed meanwhile
			if err == nil && !file.IsDir() {
				work += float64(file.Size()) / bytesPerUnit
			}
			return nil
		})
		return work, false
	}}
}
