package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

// labHosts are the machines of an sshLab. Machine i has the address 10.77.0.(i+1).
var labHosts = []string{"db1", "db2", "db3", "load1", "load2", "jump"}

// sshLab is a set of network namespaces, each with an sshd that runs as the user nobody. The
// controller has a namespace of its own, from which it reaches only the jump host. The node
// hosts have CAP_NET_ADMIN. The path to db3 has the smallest supported MTU.
type sshLab struct {
	dir, tag string
}

const nobodyUID = 65534

func newSSHLab(t *testing.T) *sshLab {
	for _, tool := range []string{"ip", "nft", "ssh", "ssh-keygen", "/usr/sbin/sshd", "unshare", "setpriv"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s", tool)
		}
	}
	l := &sshLab{dir: scratchDir(t), tag: fmt.Sprintf("hrssh%d-", os.Getpid())}
	for _, name := range append([]string{"switch", "controller"}, labHosts...) {
		if out, err := exec.Command("ip", "netns", "add", l.tag+name).CombinedOutput(); err != nil {
			t.Skipf("needs network namespaces: %v: %s", err, out)
		}
		t.Cleanup(func() {
			for pid := range l.processes(name) { // all were started by this test
				syscall.Kill(pid, syscall.SIGKILL)
			}
			exec.Command("ip", "netns", "del", l.tag+name).Run()
		})
		l.ip(t, name, "link set lo up")
	}
	l.ip(t, "switch", "link add sw type bridge", "link set sw up")
	l.ip(t, "controller", "link add wan type veth peer name wan netns "+l.tag+"jump", "addr add 10.78.0.2/24 dev wan", "link set wan up")
	l.ip(t, "jump", "addr add 10.78.0.1/24 dev wan", "link set wan up")
	l.writeConfiguration(t)
	for i, name := range labHosts {
		l.ip(t, name, fmt.Sprintf("link add eth0 type veth peer name p%d netns %sswitch", i, l.tag), fmt.Sprintf("addr add 10.77.0.%d/24 dev eth0", i+1), "link set eth0 up")
		l.ip(t, "switch", fmt.Sprintf("link set p%d master sw up", i))
		l.startSSHD(t, name)
	}
	l.setMTU(t, "db3", 1280)
	return l
}

// setMTU limits the packets to and from a host. The switch drops larger ones silently.
func (l *sshLab) setMTU(t *testing.T, name string, mtu int) {
	l.ip(t, name, fmt.Sprint("link set eth0 mtu ", mtu))
	l.ip(t, "switch", fmt.Sprintf("link set p%d mtu %d", slices.Index(labHosts, name), mtu))
}

func (l *sshLab) ip(t *testing.T, name string, lines ...string) {
	t.Helper()
	cmd := exec.Command("ip", "-n", l.tag+name, "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("ip %v: %v: %s", lines, err, out)
	}
}

func (l *sshLab) path(name string) string { return filepath.Join(l.dir, name) }

func (l *sshLab) write(t *testing.T, name, text string) string {
	t.Helper()
	if err := os.WriteFile(l.path(name), []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return l.path(name)
}

func (l *sshLab) writeConfiguration(t *testing.T) {
	for _, key := range []string{"host-key", "user-key"} {
		if out, code := runCommand(t, time.Minute, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", l.path(key)); code != 0 {
			t.Fatal(out)
		}
	}
	hostKey, err := os.ReadFile(l.path("host-key.pub"))
	if err != nil {
		t.Fatal(err)
	}
	os.Chmod(l.dir, 0o755)
	os.Chmod(l.path("user-key.pub"), 0o644)
	os.Chown(l.path("host-key"), nobodyUID, nobodyUID)
	l.write(t, "nsswitch.conf", "passwd: files\ngroup: files\nshadow: files\nhosts: files\n") // only the lab's passwd file counts
	l.write(t, "known_hosts", "lab "+string(hostKey))
	l.write(t, "sshd_config", fmt.Sprintf("Port 2222\nHostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nPidFile none\nUsePAM no\nPasswordAuthentication no\n",
		l.path("host-key"), l.path("user-key.pub")))
	config := "Host jump\nHostName 10.78.0.1\nHost closed\nHostName 10.78.0.1\nPort 2223\n"
	for i, name := range labHosts[:5] {
		config += fmt.Sprintf("Host %s\nHostName 10.77.0.%d\nProxyJump jump\n", name, i+1)
	}
	l.write(t, "ssh_config", config+fmt.Sprintf("Host *\nUser nobody\nPort 2222\nIdentityFile %s\nIdentitiesOnly yes\nIdentityAgent none\nHostKeyAlias lab\n"+
		"UserKnownHostsFile %s\nStrictHostKeyChecking yes\nUpdateHostKeys no\nKexAlgorithms curve25519-sha256\n", l.path("user-key"), l.path("known_hosts")))
}

// startSSHD gives nobody a shell and a home directory in a mount namespace of the server's own.
func (l *sshLab) startSSHD(t *testing.T, name string) {
	if err := os.Mkdir(l.path(name), 0o700); err != nil {
		t.Fatal(err)
	}
	os.Chown(l.path(name), nobodyUID, nobodyUID)
	passwd := l.write(t, name+".passwd", fmt.Sprintf("root:x:0:0::/:/bin/false\nnobody:*:%d:%[1]d::%s:/bin/sh\n", nobodyUID, l.path(name)))
	caps := "-all"
	if strings.HasPrefix(name, "db") {
		caps = "+net_admin"
	}
	const script = `mount --bind "$1" /etc/passwd && mount --bind "$4" /etc/nsswitch.conf &&
exec setpriv --reuid 65534 --regid 65534 --clear-groups --inh-caps "$2" --ambient-caps "$2" /usr/sbin/sshd -D -e -f "$3"`
	cmd := l.commandOn(name, "unshare", "--mount", "--propagation", "private", "sh", "-c", script, "sh", passwd, caps, l.path("sshd_config"), l.path("nsswitch.conf"))
	log := l.start(t, cmd, name+".log")
	l.await(t, "sshd on "+name, time.Minute, func() bool { return strings.Contains(log(), "Server listening") })
}

func (l *sshLab) commandOn(name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", l.tag + name}, args...)...)
}

// start starts a process that ends with the test, and returns a reader of its output.
func (l *sshLab) start(t *testing.T, cmd *exec.Cmd, log string) (output func() string) {
	t.Helper()
	f, err := os.Create(l.path(log))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	cmd.Stdout, cmd.Stderr = f, f
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	return func() string { text, _ := os.ReadFile(l.path(log)); return string(text) }
}

// runOnController runs a program on the controller.
func (l *sshLab) runOnController(t *testing.T, name string, args ...string) (string, int) {
	t.Helper()
	return runCommand(t, 15*time.Minute, "ip", append([]string{"netns", "exec", l.tag + "controller", program(name)}, args...)...)
}

func (l *sshLab) await(t *testing.T, what string, limit time.Duration, done func() bool) {
	t.Helper()
	for began := time.Now(); !done(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > limit {
			t.Fatalf("waited %v for %s; left: %v", limit, what, l.leftovers())
		}
	}
}

// processes returns the command lines in a namespace by process ID.
func (l *sshLab) processes(name string) map[int]string {
	out, _ := exec.Command("ip", "netns", "pids", l.tag+name).Output()
	all := map[int]string{}
	for _, word := range strings.Fields(string(out)) {
		pid, _ := strconv.Atoi(word)
		if line, err := os.ReadFile("/proc/" + word + "/cmdline"); err == nil && len(line) > 0 {
			all[pid] = strings.ReplaceAll(string(line), "\x00", " ")
		}
	}
	return all
}

// leftovers lists the processes, firewall tables and session directories on the hosts.
func (l *sshLab) leftovers() (list []string) {
	for _, name := range labHosts[:5] {
		for _, line := range l.processes(name) {
			if !strings.Contains(line, "sshd") {
				list = append(list, name+": "+line)
			}
		}
		if tables, _ := l.commandOn(name, "nft", "list", "tables").Output(); len(tables) > 0 {
			list = append(list, name+": "+string(tables))
		}
		dirs, _ := filepath.Glob(filepath.Join(l.path(name), "*", "headroom-run-*"))
		list = slices.Concat(list, dirs)
	}
	return list
}
