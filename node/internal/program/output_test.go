package program

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"headroom/hack/virtualtime"
	"headroom/loadgen/testbed"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/daemon"
)

func TestLinesBeyondTheQueueAreDroppedAndReported(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		q := newLineQueue(w)
		var want strings.Builder
		fmt.Fprintln(io.MultiWriter(q, &want), "blocked in the write")
		synctest.Wait()

		for i := range maxQueuedLines {
			fmt.Fprintln(io.MultiWriter(q, &want), i)
		}
		for range 7 {
			fmt.Fprintln(q, "too many")
		}

		go func() {
			q.close(t.Context())
			w.Close()
		}()
		var got strings.Builder
		var reports []string
		for lines := bufio.NewScanner(r); lines.Scan(); {
			if strings.Contains(lines.Text(), "dropped") {
				reports = append(reports, lines.Text())
			} else {
				fmt.Fprintln(&got, lines.Text())
			}
		}
		if got.String() != want.String() || len(reports) != 1 || !strings.HasSuffix(reports[0], " lines=7") {
			t.Errorf("got %d bytes and the reports %q, want %d bytes and 7 dropped lines", got.Len(), reports, want.Len())
		}
	})
}

// envArgs makes the test binary run this command line of headroom-node.
const envArgs = "HEADROOM_TEST_ARGS"

// startProcess runs a command line of headroom-node in a child process, with all its output going to out.
func startProcess(t *testing.T, out io.Writer, args string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), hangLimit)
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestTheNodeSurvivesItsSurroundings$")
	cmd.Env = append(os.Environ(), envArgs+"="+args+" --data-dir "+t.TempDir())
	cmd.Stdout, cmd.Stderr = out, out
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // the test may have waited already
	})
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd
}

// fullPipe returns a pipe in which any further write blocks.
func fullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })

	fd := int(w.Fd())
	for err = syscall.SetNonblock(fd, true); err == nil; {
		_, err = syscall.Write(fd, make([]byte, 512))
	}
	if !errors.Is(err, syscall.EAGAIN) || syscall.SetNonblock(fd, false) != nil {
		t.Fatal(err)
	}
	return r, w
}

func TestTheNodeSurvivesItsSurroundings(t *testing.T) {
	if args := os.Getenv(envArgs); args != "" {
		os.Exit(dispatch(strings.Fields(args), os.Stdout, os.Stderr))
	}
	t.Parallel()

	// survive checks that a node serves after each signal, and then stops cleanly. It returns the last status.
	survive := func(t *testing.T, out io.Writer, signals ...os.Signal) (s status.Status) {
		addrs, free, err := testbed.FreeAddrs(1)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(free)

		a := adminclient.Flags{Addr: addrs[0], Insecure: true, Timeout: hangLimit}
		cmd := startProcess(t, out, "run --insecure --http off --listen "+a.Addr)
		for _, signal := range append(signals, syscall.SIGTERM) {
			for s.State = ""; s.State != "serving"; {
				if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
					t.Fatalf("before %v: %v", signal, err)
				}
			}
			if err := cmd.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
		}
		if err := cmd.Wait(); err != nil {
			t.Errorf("the node ended with %v", err)
		}
		return s
	}

	t.Run("signals", func(t *testing.T) {
		var out bytes.Buffer
		survive(t, &out, syscall.SIGHUP, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGTTOU, syscall.SIGUSR1, syscall.SIGXFSZ)
		for _, want := range []string{"listens on", "SIGHUP is ignored", "stopping"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the output lacks %q:\n%s", want, &out)
			}
		}
	})
	t.Run("the reader has ended", func(t *testing.T) {
		r, w := fullPipe(t)
		r.Close()
		if s := survive(t, w, syscall.SIGHUP); s.DroppedLogLines == 0 {
			t.Error("the status counts no dropped line")
		}
	})
	if testing.Short() {
		return // the other cases wait for flushTimeout
	}
	t.Run("the reader stalls", func(t *testing.T) {
		_, w := fullPipe(t)
		survive(t, w, syscall.SIGHUP)
	})
	t.Run("the reader stalls and the node fails", func(t *testing.T) {
		_, w := fullPipe(t)
		cmd := startProcess(t, w, "run --rack none")
		if err := cmd.Wait(); cmd.ProcessState.ExitCode() != 2 {
			t.Errorf("the node ended with %v, want exit code 2", err)
		}
	})
}
