package program

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// patience bounds every wait for a real server. Nothing takes that long unless a test fails.
const patience = 90 * time.Second

// server is a real Redis, Valkey, Sentinel, memcached or twemproxy process.
type server struct {
	t          *testing.T
	product    string // redis or valkey; empty for others
	host, port string
	cliFlags   []string
	process    *os.Process
}

func (s *server) addr() string { return net.JoinHostPort(s.host, s.port) }

// eachProduct runs a test against Redis and against Valkey.
func eachProduct(t *testing.T, test func(t *testing.T, product string)) {
	t.Parallel()
	for _, product := range []string{"redis", "valkey"} {
		t.Run(product, func(t *testing.T) {
			t.Parallel()
			test(t, product)
		})
	}
}

func await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); !ok(); <-time.After(20 * time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(free)
	_, port, _ := net.SplitHostPort(addrs[0])
	return port
}

func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// start runs a program until the test ends, and waits until it listens. It skips the test if the
// program or the loopback address is missing.
func (s *server) start(name string, args ...string) *server {
	s.t.Helper()
	testmark.Slow(s.t)
	path, err := exec.LookPath(name)
	if err != nil {
		if path, err = exec.LookPath("/usr/sbin/" + name); err != nil {
			s.t.Skipf("%s is not installed", name)
		}
	}
	l, err := net.Listen("tcp", net.JoinHostPort(s.host, "0"))
	if err != nil {
		s.t.Skip(err)
	}
	l.Close()
	cmd := exec.Command(path, args...)
	cmd.Dir, cmd.SysProcAttr = s.t.TempDir(), linux.KillWithParent(&syscall.SysProcAttr{})
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.process = cmd.Process
	s.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	await(s.t, name+" to listen", func() bool {
		c, err := net.Dial("tcp", s.addr())
		return err == nil && c.Close() == nil
	})
	return s
}

// startRedis starts Redis or Valkey on host with further lines of configuration, in which PORT
// stands for its port.
func startRedis(t *testing.T, product, host string, config ...string) *server {
	t.Helper()
	s := &server{t: t, product: product, host: host, port: freePort(t)}
	text := fmt.Sprintf("bind %s\nport PORT\n%s\n", host, strings.Join(config, "\n"))
	args := []string{tempFile(t, strings.ReplaceAll(text, "PORT", s.port)), "--save", "", "--repl-diskless-sync-delay", "0"}
	if strings.Contains(text, "sentinel monitor") {
		args = []string{args[0], "--sentinel"}
	}
	return s.start(product+"-server", args...)
}

// cli runs a command with the product's own client.
func (s *server) cli(words ...string) string {
	out, _ := exec.Command(s.product+"-cli", slices.Concat([]string{"-h", s.host, "-p", s.port, "--no-auth-warning"}, s.cliFlags, words)...).CombinedOutput()
	return strings.TrimSpace(string(out))
}

// keys returns how many keys a Redis or memcached server holds.
func (s *server) keys() int {
	s.t.Helper()
	if s.product != "" {
		n, _ := strconv.Atoi(s.cli("dbsize"))
		return n
	}
	c, err := net.Dial("tcp", s.addr())
	if err != nil {
		s.t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "stats\r\nquit\r\n")
	n := 0
	for lines := bufio.NewScanner(c); lines.Scan(); {
		_, _ = fmt.Sscanf(lines.Text(), "STAT curr_items %d", &n)
	}
	return n
}

func startMemcached(t *testing.T) *server {
	t.Helper()
	s := &server{t: t, host: "127.0.0.1", port: freePort(t)}
	return s.start("memcached", "-l", s.host, "-p", s.port, "-U", "0", "-t", "1", "-u", "nobody")
}

// startTwemproxy starts nutcracker in front of servers, with further settings of its pool.
func startTwemproxy(t *testing.T, settings string, servers ...*server) *server {
	t.Helper()
	s := &server{t: t, host: "127.0.0.1", port: freePort(t)}
	text := fmt.Sprintf("pool:\n  listen: %s\n  hash: murmur\n  redis: %t\n%s  servers:\n", s.addr(), servers[0].product != "", settings)
	for _, b := range servers {
		text += fmt.Sprintf("   - %s:1\n", b.addr())
	}
	return s.start("nutcracker", "-c", tempFile(t, text), "-a", s.host, "-s", freePort(t))
}

// clusterNode starts a node of a cluster that joinCluster has yet to form.
func clusterNode(t *testing.T, product, host string, config ...string) *server {
	t.Helper()
	return startRedis(t, product, host, append(config, "cluster-enabled yes", "cluster-announce-ip "+host, "cluster-port "+freePort(t))...)
}

// meet introduces a node to another.
func (s *server) meet(other *server) {
	s.cli("cluster", "meet", other.host, other.port, strings.Fields(other.cli("config", "get", "cluster-port"))[1])
}

// joinCluster gives the nodes equal ranges of slots and waits until they agree.
func joinCluster(t *testing.T, nodes ...*server) {
	t.Helper()
	for i, s := range nodes {
		s.cli("cluster", "set-config-epoch", fmt.Sprint(i+1))
		s.cli("cluster", "addslotsrange", fmt.Sprint(i*16384/len(nodes)), fmt.Sprint((i+1)*16384/len(nodes)-1))
	}
	for i, s := range nodes {
		for _, other := range nodes[:i] {
			s.meet(other)
		}
	}
	for _, s := range nodes {
		await(t, "the cluster", func() bool { return strings.Contains(s.cli("cluster", "info"), "cluster_state:ok") })
	}
}

// authority is a certificate authority, whose certificate is in file.
type authority struct {
	t    *testing.T
	file string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t, cert: &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}}
	a.cert.Subject.CommonName = "authority"
	a.file, _ = a.sign(a.cert)
	return a
}

// sign returns the files of a certificate and its new key. The first one is the authority's own.
func (a *authority) sign(cert *x509.Certificate) (certFile, keyFile string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	if a.key == nil {
		a.key = key
	}
	cert.SerialNumber, cert.NotBefore, cert.NotAfter = big.NewInt(1), time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, cert, a.cert, key.Public(), a.key)
	private, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err != nil || keyErr != nil {
		a.t.Fatal(err, keyErr)
	}
	return tempFile(a.t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))),
		tempFile(a.t, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

// issue returns the files of a certificate for name, an IP address or a host name, and of its key.
func (a *authority) issue(name string) (certFile, keyFile string) {
	cert := &x509.Certificate{DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		cert = &x509.Certificate{IPAddresses: []net.IP{ip}}
	}
	cert.Subject.CommonName = "node"
	return a.sign(cert)
}

// node starts a cluster node on host whose certificate is for name.
func (a *authority) node(product, host, name string, config ...string) *server {
	certFile, keyFile := a.issue(name)
	s := clusterNode(a.t, product, host, append(config, "port 0", "tls-port PORT", "tls-cluster yes", "tls-auth-clients no",
		"tls-cert-file "+certFile, "tls-key-file "+keyFile, "tls-ca-cert-file "+a.file)...)
	s.cliFlags = []string{"--tls", "--cacert", a.file}
	return s
}

// testRecords is the size of the data set of a short run.
const testRecords = 200

// runArgs returns the arguments of a run in which no check depends on the machine's speed.
func runArgs(dir, to string, more ...string) []string {
	return expect.LastFlags(append([]string{"run", "ycsb-a", "--target", to, "--closed", "2", "--think", "2ms", "--lanes", "1", "--duration", "1s", "--warmup", "0s",
		"--deadline", "30s", "--set", fmt.Sprint("records=", testRecords), "--out", dir}, more...))
}

// everyOperation is a mix of all operations on strings.
var everyOperation = slices.Clip(strings.Fields("--set mix.get=30 --set mix.update=30 --set mix.operate=10 --set mix.touch=10 --set mix.batch-get=10 --set mix.batch-put=10"))

// cleanRun does a short run, in which nothing may fail or be lost.
func cleanRun(t *testing.T, to string, more ...string) *result.Summary {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runProgram(t.Context(), runArgs(dir, to, more...)...)
	r, err := result.Open(dir)
	if err != nil || !completed(code, dir) {
		t.Fatalf("run on %s: exit %d, %v\n%s%s", to, code, err, stdout, stderr)
	}
	s := &r.Summary
	if a := s.Audit; s.All.Failed+s.All.InDoubt+a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound > 0 || a.ReadBack == 0 {
		t.Errorf("run on %s:\n%s%s", to, stdout, stderr)
	}
	return s
}

// rejectedRun starts a short run that must end with an error that has all the given texts. It
// must not wait until the generator gives up on a target that completes nothing.
func rejectedRun(t *testing.T, texts []string, to string, more ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	code, _, stderr := runProgram(ctx, runArgs(filepath.Join(t.TempDir(), "run"), to, more...)...)
	if code != command.ExitFailed || strings.Contains(stderr, "completed nothing") ||
		slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(stderr, s) }) {
		t.Errorf("run on %s: exit %d, want 1 and %q:\n%s", to, code, texts, stderr)
	}
}

// holdAll checks that each server has some of the records, and that they have all of them together.
func holdAll(t *testing.T, servers ...*server) {
	t.Helper()
	sum := 0
	for _, s := range servers {
		n := s.keys()
		sum += n
		if n < testRecords/10 {
			t.Errorf("%s holds %d keys", s.addr(), n)
		}
	}
	if sum < testRecords {
		t.Errorf("the servers hold %d keys, want at least %d", sum, testRecords)
	}
}
