package program

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/node/client"
	"headroom/node/record"
)

func TestOverridesAreListedUntilTheFileHasThem(t *testing.T) {
	config := "listen: 127.0.0.1:0\nhttp: off\ninsecure: true\ndata-dir: " + t.TempDir() + "\nnamespaces:\n- name: a.b\n  consistency: available\n  memory-limit: 1GiB\n"
	path := write(t, config)
	n := startNode(t, path)
	f := func(want map[string]string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		if code := dispatch(append(args, "--addr", n.Addr(), "--insecure", "--timeout", "1m"), &out, &out); code != 0 {
			t.Fatalf("%v: exit %d, %s", args, code, &out)
		}
		if got := n.Status().Set; !maps.Equal(got, want) {
			t.Fatalf("after %v: overrides %v, want %v", args, got, want)
		}
	}
	f(nil, "set", "memory-limit=1024MiB", "log-level=info", "compression=false")
	f(map[string]string{"a.b.memory-limit": "2GiB"}, "set", "memory-limit=2GiB", "--namespace", "a.b")
	f(nil, "set", "memory-limit=1GiB")
	all := map[string]string{"compression": "true", "evict-used": "70", "log-level": "warn", "memory-limit": "2GiB",
		"migrate-fill-delay": "1m", "migrate-rate": "5MiB/s"}
	args := []string{"set"}
	for k, v := range all {
		args = append(args, k+"="+v)
	}
	f(all, args...)

	if err := os.WriteFile(path, []byte(config+"  compression: true\nmigrate-rate: 5MiB/s\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	delete(all, "compression")
	delete(all, "migrate-rate")
	for end := time.Now().Add(time.Minute); !maps.Equal(n.Status().Set, all); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("after the file was edited: overrides %v, want %v", n.Status().Set, all)
		}
	}
	f(nil, "reload")
}

// openTerminal returns a pseudo-terminal on which the text has been typed.
func openTerminal(t *testing.T, typed string) *os.File {
	t.Helper()
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { keyboard.Close() })
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { terminal.Close() })
	fmt.Fprint(keyboard, typed)
	return terminal
}

func TestSetAsksOnATerminalBeforeItLowersALimitBelowTheUsage(t *testing.T) {
	const config = "listen: 127.0.0.1:0\nhttp: off\ninsecure: true\nnamespaces:\n- name: default\n  consistency: available\n  memory-limit: 20MiB\ndata-dir: "
	n := startNode(t, write(t, config+t.TempDir()))
	cfg := client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: time.Minute, DialTimeout: time.Minute}
	c, err := client.Dial(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 100<<10))}}
	for i := range int64(40) { // about 4 MiB
		if err := c.Put(t.Context(), client.Key{Value: record.Int(i)}, bins); err != nil {
			t.Fatal(err)
		}
	}
	defer func(saved *os.File) { os.Stdin = saved }(os.Stdin)
	flags := []string{"--addr", n.Addr(), "--insecure", "--timeout", "1m"}
	f := func(applied bool, typed, line string) {
		t.Helper()
		var errs bytes.Buffer
		os.Stdin = openTerminal(t, typed)
		out := os.Stdin
		line, redirected := strings.CutSuffix(line, " >/dev/null")
		if redirected {
			out, _ = os.OpenFile(os.DevNull, os.O_WRONLY, 0)
			defer out.Close()
		}
		code := dispatch(append(strings.Fields(line), flags...), out, &errs)
		if set := n.Status().Set; (code == 0) != applied || (len(set) > 0) != applied {
			t.Errorf("%s with input %q: exit %d, overrides %v, %s; want applied: %v", line, typed, code, set, &errs, applied)
		}
		dispatch(append([]string{"reload"}, flags...), &errs, &errs)
	}
	f(false, "n\n", "set memory-limit=2MiB")
	f(false, "\n", "set log-level=warn memory-limit=2MiB --all")
	f(false, "n\n", "set evict-used=8 --namespace default")
	f(false, "y\n", "set memory-limit=2MiB evict-used=x")
	f(false, "y\n", "set memory-limit=2MiB evict-usd=80")
	f(true, "y\n", "set memory-limit=2MiB")
	f(true, "n\n", "set memory-limit=2MiB --yes")
	f(true, "n\n", "set memory-limit=2MiB --all >/dev/null")
	f(true, "n\n", "set memory-limit=10MiB evict-used=80")
}
