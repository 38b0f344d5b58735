package main

import (
	"maps"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"headroom/hack/release"
	"headroom/hack/rig"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
)

// peerServers lists the servers that Headroom is compared with. All but Kvrocks run one thread, without persistence.
var peerServers = []string{"valkey", "valkey-tls", "redis", "redis-tls", "memcached", kvrocksName}

// kvrocksName is a peer only for the tail latency on a file.
const kvrocksName = "kvrocks"

// A version is a build of Headroom.
type version struct {
	nodeBinary string // the path of headroom-node
	sourceDir  string // the directory of its module; empty if unknown
}

func (b *bench) currentVersion() version {
	return version{nodeBinary: b.programPath("node"), sourceDir: "."}
}

// baseVersion returns the version that --base names. If --base is a commit, the first call builds that commit.
func (b *bench) baseVersion() version {
	node := filepath.Join(b.base, "headroom-node")
	if _, err := os.Stat(node); err == nil {
		return version{nodeBinary: node}
	}
	hash, err := commandOutput(b.ctx, "git", "rev-parse", "--verify", "--end-of-options", b.base+"^{commit}")
	if err != nil {
		failf("--base %s is neither a commit nor a directory with a headroom-node", b.base)
	}
	commit := release.Commit(strings.TrimSpace(string(hash)))
	return version{nodeBinary: must(commit.ProgramPath("node")), sourceDir: must(commit.SourceDir())}
}

// addDefaultSides adds this checkout and the servers to compare it with: the version that --base names
// or, for a single node, other products' servers.
func (c *comparison) addDefaultSides() {
	c.addNodes(headroomName, c.currentVersion(), nil)
	if c.base != "" {
		c.addNodes(baseName, c.baseVersion(), nil)
	}
	if c.includeTCP && c.nodes > 1 {
		c.addNodes(tcpName, c.currentVersion(), map[string]string{"node-transport": "tcp"})
	}
	if c.base == "" && c.nodes == 1 && c.sdkMode == "" {
		for _, name := range c.peers {
			if name != kvrocksName {
				c.addPeer(name)
			}
		}
	}
}

func (c *comparison) addStrongSides() {
	c.addNodes(headroomName+", strong", c.currentVersion(), defaultModes)
	c.addNodes(headroomName+", AP", c.currentVersion(), nil)
}

// addNodes starts a cluster of a version and adds its side.
func (c *comparison) addNodes(name string, v version, flags map[string]string) *testbed.Cluster {
	cluster := c.startNodes(v, flags)
	s := clusterServer(name, cluster)
	if c.sdkMode == "" {
		c.addGenerator(s, strings.Join(cluster.Addrs(), ","), cluster.CredentialsDir())
		return cluster
	}
	program := c.buildSDKBench(v)
	c.sides = append(c.sides, &side{server: s, client: "SDK", measure: func() roundSample { return c.runSDK(program, c.sdkMode, cluster) }})
	return cluster
}

func clusterServer(name string, c *testbed.Cluster) server {
	return server{name: name, cpuTime: c.CPUTime, cores: runtime.NumCPU()}
}

// startNodes starts the setup's cluster. Each node may use all cores, as it does by default.
func (c *comparison) startNodes(v version, flags map[string]string) *testbed.Cluster {
	cfg := rig.Config{Binary: v.nodeBinary, Nodes: c.nodes, Flags: map[string]string{}, Schedulers: runtime.NumCPU(), NodesOnly: true}
	if c.onDevice {
		cfg.Flags["device-size"] = "4GiB"
	}
	maps.Copy(cfg.Flags, flags)
	if c.roundTrip > 0 {
		cfg.Advertise = c.startDelayRelay
	}
	return c.startCluster(cfg).Cluster
}

// addPeer starts another product's server, if it is installed, and adds its sides.
func (c *comparison) addPeer(name string) {
	addr := c.freeAddr()
	product, useTLS := strings.CutSuffix(name, "-tls")
	program := product + "-server"
	scheme := "redis"
	if name == "memcached" {
		program, scheme = name, name
	}
	if !checkInstalled(program) {
		return
	}

	ca := ""
	if useTLS {
		scheme = "rediss"
		ca = c.createCertificate()
	}
	args := append(c.redisServerArgs(addr, ca), "--save", "", "--appendonly", "no", "--maxmemory", "2gb")
	if name == "memcached" {
		host, port, _ := net.SplitHostPort(addr)
		args = []string{"-u", must(user.Current()).Username, "-l", host, "-p", port, "-U", "0", "-t", "1", "-m", "2048"}
	}

	s := server{name: name, cpuTime: processCPU(c.startServer(addr, program, args...)), cores: 1}
	if c.roundTrip > 0 {
		addr = must(c.startDelayRelay(addr))
	}
	url := scheme + "://" + addr
	c.addGenerator(s, url, ca)
	if c.runPeerBenchmarks && name != "memcached" && checkInstalled(product+"-benchmark") {
		c.addPeerBenchmark(s, product+"-benchmark", url, ca)
	}
}

// createCertificate returns the path of a new self-signed certificate for 127.0.0.1. Its key has the suffix ".key".
func (b *bench) createCertificate() string {
	path := filepath.Join(b.tempDir(), "crt")
	must(commandOutput(b.ctx, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1",
		"-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", path+".key", "-out", path))
	return path
}

// redisServerArgs returns the arguments that give Valkey, Redis or Kvrocks an address and a new directory. With a
// certificate, clients and replicas must use TLS.
func (b *bench) redisServerArgs(addr, certificate string) []string {
	host, port, _ := net.SplitHostPort(addr)
	args := []string{"--bind", host, "--dir", b.tempDir()}
	if certificate == "" {
		return append(args, "--port", port)
	}
	return append(args, "--port", "0", "--tls-port", port, "--tls-auth-clients", "no", "--tls-replication", "yes",
		"--tls-cert-file", certificate, "--tls-key-file", certificate+".key", "--tls-ca-cert-file", certificate)
}

// startDelayRelay starts a relay in front of the server at back, and returns its address. The relay is a separate process,
// so that its CPU time does not count as the generator's. Package testbed calls this function, so it returns an error
// instead of failing the case. Its cleanups run at the end of the caller's scope.
func (c *comparison) startDelayRelay(back string) (front string, err error) {
	defer c.recoverFailure(&err)
	front = c.freeAddr()
	delayClients := strconv.FormatBool(c.nodes == 1)
	c.startServer(front, must(os.Executable()), delayCommand, front, back, c.roundTrip.String(), delayClients)
	return front, nil
}

func (b *bench) freeAddr() string {
	list, free, err := testbed.FreeAddrs(1)
	check(err)
	b.cleanup(free)
	return list[0]
}

// startServer runs a program for the current scope. It returns when the program listens at addr.
func (b *bench) startServer(addr, program string, args ...string) (pid int) {
	var log strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &log, &log
	check(cmd.Start())
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // the error adds nothing: the cleanup kills the process, and a failed start reports the log
	}()
	b.cleanup(func() {
		_ = cmd.Process.Kill() // it may have exited
		<-exited
	})
	b.await(program+" to listen at "+addr, func() bool {
		select {
		case <-exited:
			failf("%s exited: %s", program, &log)
		default:
		}
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return cmd.Process.Pid
}

// processCPU returns a function that reads the CPU time of a process.
func processCPU(pid int) func() time.Duration {
	return func() time.Duration { return linux.ProcessCPU(pid) }
}
