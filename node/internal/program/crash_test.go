package program

import (
	"context"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"testing"

	"headroom/hack/testmark"
)

// envCrash selects the crash that the test binary performs as a child process.
const envCrash = "HEADROOM_TEST_CRASH"

var crashes = map[string]func(){
	"panic":       func() { panic("test") },
	"fatal error": func() { new(sync.Mutex).Unlock() },
	"out of memory": func() {
		size := 1 << 47 // a valid size that no address space has room for
		_, _ = io.Discard.Write(make([]byte, size))
	},
	"stack overflow": func() {
		debug.SetMaxStack(1 << 20)
		var recurse func() int
		recurse = func() int { return recurse() + 1 }
		recurse()
	},
	"SIGSEGV": func() { _ = syscall.Kill(os.Getpid(), syscall.SIGSEGV) },
	"SIGQUIT": func() { _ = syscall.Kill(os.Getpid(), syscall.SIGQUIT) },
}

// crashingWriter crashes the process when the node prints that it has started.
type crashingWriter func()

func (w crashingWriter) Write([]byte) (int, error) {
	go w()
	select {}
}

func TestACrashIsNotTakenForWrongUsage(t *testing.T) {
	testmark.Slow(t)
	if crash := crashes[os.Getenv(envCrash)]; crash != nil {
		args := []string{"headroom-node", "run", "--listen", "127.0.0.1:0", "--http", "off", "--insecure"}
		os.Exit(program().Main(context.Background(), args, crashingWriter(crash), os.Stderr))
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name := range crashes {
		cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$")
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), envCrash+"="+name, "GOTRACEBACK=")
		out, _ := cmd.CombinedOutput()
		status := cmd.ProcessState.Sys().(syscall.WaitStatus)
		if status.Signal() != syscall.SIGABRT || !strings.Contains(string(out), "goroutine ") {
			t.Errorf("%s: %v, want SIGABRT and a stack trace:\n%.500s", name, cmd.ProcessState, out)
		}
	}
}

func TestTheUnitRestartsAfterEverythingButWrongUsage(t *testing.T) {
	got := regexp.MustCompile(`(?m)^Restart\w*=.*`).FindAllString(deployed(t, "headroom-node.service"), -1)
	want := "Restart=on-failure, RestartSec=1, RestartForceExitStatus=SIGHUP SIGPIPE, RestartPreventExitStatus=2"
	if strings.Join(got, ", ") != want {
		t.Errorf("the unit has %q, want %s", got, want)
	}
}
