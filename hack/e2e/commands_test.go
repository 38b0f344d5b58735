package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/hack/isolate"
	"headroom/hack/pages"
	"headroom/hack/testmark"
)

// networkShell names the environment variable that makes this test binary run a shell script instead of
// tests, in a separate network namespace.
const networkShell = "HEADROOM_NETWORK_SHELL"

// runAsNetworkShell brings up the loopback device of a new network namespace and assigns it 10.0.0.0/8, which the
// documentation uses. It then replaces this process with a shell that runs script.
func runAsNetworkShell(script string) error {
	if err := isolate.LoopbackUp(); err != nil {
		return err
	}
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	more, err := unix.NewIfreq("lo:1")
	if err != nil {
		return err
	}
	if err := more.SetInet4Addr(net.IPv4(10, 77, 0, 1).To4()); err != nil {
		return err
	}
	if err := unix.IoctlIfreq(s, unix.SIOCSIFADDR, more); err != nil {
		return fmt.Errorf("add an address: %w", err)
	}
	return syscall.Exec("/bin/bash", []string{"bash", script}, os.Environ())
}

// TestCommandsOfPagesRun runs the marked shell blocks of each documentation page in order. Each page gets an
// empty directory and a network namespace in which all ports are free. Blocks marked e2e count as exhaustive,
// except those of the README.
func TestCommandsOfPagesRun(t *testing.T) {
	list, err := pages.Read(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	ran := 0
	for i := range list {
		p := &list[i]
		script := pageScript(p, p.Path == "README.md" || testmark.IsExhaustive)
		if !strings.Contains(script, "\nstep ") {
			continue
		}
		ran++
		t.Run(strings.ReplaceAll(p.Path, "/", "-"), func(t *testing.T) { runPage(t, p, script) })
	}
	if ran < 4 {
		t.Errorf("%d pages have commands to run", ran)
	}
}

func runPage(t *testing.T, p *pages.Page, script string) {
	if _, err := exec.LookPath("valkey-server"); err != nil && strings.Contains(script, "\nstart_valkey 1") {
		t.Skip(err)
	}
	t.Parallel() // each page has its own network namespace, and no timing is asserted
	dir := scratchDir(t)
	if err := os.Symlink(bin, filepath.Join(dir, "bin")); err != nil {
		t.Fatal(err)
	}
	for _, b := range p.Blocks {
		if name := b.TagValue("file"); name != "" {
			if err := os.WriteFile(filepath.Join(dir, filepath.Base(name)), []byte(b.Text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	runScript(t, dir, p, script)
	checkSchemas(t, dir)
}

// runScript runs the script of a page in dir, in a network of its own.
func runScript(t *testing.T, dir string, p *pages.Page, script string) {
	file := filepath.Join(dir, ".page.sh")
	if err := os.WriteFile(file, []byte(script), 0o600); err != nil {
		t.Fatal(err)
	}
	const limit = 30 * time.Minute // the tutorial measures two stores, which takes long on a busy machine
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), networkShell+"="+file, "PATH="+bin+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = isolate.NewNetworkAttr()
	cmd.SysProcAttr.Setpgid = true
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	if err := cmd.Start(); err != nil {
		t.Skipf("this machine forbids networks of one's own: %v", err)
	}
	if err := cmd.Wait(); err != nil {
		text := out.String()
		t.Errorf("%s: %v\n%s", p.Path, err, text[max(0, len(text)-4000):])
	}
}

// scriptPrelude starts the script of every page. It accepts exit code 3, which reports a missed target. Servers run
// in the background, and the script waits for their first output.
const scriptPrelude = `set -o pipefail
servers=()
finish() { code=$?; for p in "${servers[@]}"; do kill "$p" 2>/dev/null || true; done; wait; exit $code; }
trap finish EXIT
step() { echo "$1: $2"; }
ended() { [ "$1" = 0 ] || [ "$1" = 3 ] || { echo "exit code $1"; exit 1; }; }
speaks() {
	for ((i = 0; i < 1200; i++)); do
		[ -s "$1" ] && return
		kill -0 "${servers[-1]}" 2>/dev/null || break
		sleep 0.05
	done
	cat "$1" "$1.err"; echo "it does not serve"; exit 1
}
start_valkey() {
	valkey-server --bind "$1" --port "$2" --protected-mode no --save '' --loglevel warning &
	servers+=($!)
	until valkey-cli -h "$1" -p "$2" ping >/dev/null 2>&1; do
		kill -0 "${servers[-1]}" || exit 1
		sleep 0.05
	done
}
`

// pageScript returns a script that runs the blocks of a page that are marked run, and with whole also those
// marked e2e.
func pageScript(p *pages.Page, whole bool) string {
	var s strings.Builder
	s.WriteString(scriptPrelude)
	started := map[string]bool{}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if !b.HasTag("run") && (!b.HasTag("e2e") || !whole) {
			continue
		}
		if b.HasTag("valkey") {
			startValkeyServers(&s, b, started)
		}
		for _, c := range b.Commands() {
			fmt.Fprintf(&s, "step %d %s\n", c.Line, quote(c.Text))
			calls := pages.Invocations(c.Text)
			if len(calls) == 1 && len(calls[0].Args) > 0 && startsServer(&calls[0]) {
				text, _, _ := strings.Cut(c.Text, " #")
				fmt.Fprintf(&s, "%s >.out.%d 2>.out.%d.err &\nservers+=($!)\nspeaks .out.%d\n", text, c.Line, c.Line, c.Line)
				continue
			}
			fmt.Fprintf(&s, "%s\nended $?\n", c.Text)
		}
	}
	return s.String()
}

// redisAddress matches the address of a server in a page's network namespace.
var redisAddress = regexp.MustCompile(`redis://(127\.0\.0\.1|10\.[\d.]+):(\d+)`)

// startValkeyServers adds the commands that start a server at each address of b that is not in started. The server of a
// capture also gets some traffic.
func startValkeyServers(s *strings.Builder, b *pages.Block, started map[string]bool) {
	for _, c := range b.Commands() {
		for _, m := range redisAddress.FindAllStringSubmatch(c.Text, -1) {
			if !started[m[0]] {
				started[m[0]] = true
				fmt.Fprintf(s, "start_valkey %s %s\n", m[1], m[2])
			}
			if strings.Contains(c.Text, " capture ") {
				fmt.Fprintf(s, "valkey-cli -h %s -p %s -r -1 -i 0.02 set user:1 x >/dev/null &\nservers+=($!)\n", m[1], m[2])
			}
		}
	}
}

func startsServer(c *pages.Invocation) bool {
	return c.Program == "node" && c.Args[0] == "run" || c.Program == "reports" && c.Args[0] == "serve"
}

func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
