package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
)

func TestRevocationsCrossAnUpgrade(t *testing.T) {
	testmark.Exhaustive(t)
	old, current := previousProgram(t, "node"), program("node")
	t.Chdir(scratchDir(t))
	run := func(name string, args ...string) {
		t.Helper()
		if out, code := runCommand(t, time.Minute, name, args...); code != 0 {
			t.Fatalf("%v: %s", args, out)
		}
	}
	run(old, "certs", "init")
	for _, name := range []string{"admin", "former"} {
		run(old, "certs", "client", "--name", name, "--out", name)
	}
	addrs := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	for i := range addrs {
		run(old, "certs", "node", "--node-id", fmt.Sprint(i+1), "--out", fmt.Sprint("node", i+1))
	}
	// start returns a function that kills the node.
	start := func(name string, id int) func() {
		cmd := exec.Command(name, "run", "--listen", addrs[id-1], "--seed", addrs[0], "--http", "off", "--credentials", fmt.Sprint("node", id), "--data-dir", fmt.Sprint("data", id))
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		kill := func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }
		t.Cleanup(kill)
		return kill
	}
	status := func(id int, client string) (string, int) {
		return runCommand(t, time.Minute, current, "status", "--addr", addrs[id-1], "--credentials", client, "--timeout", "20s")
	}
	await := func(id int, client, want string) {
		t.Helper()
		poll(t, fmt.Sprintf("node%d says %q to %s", id, want, client), func() error {
			if out, _ := status(id, client); !strings.Contains(out, want) {
				return errors.New(out)
			}
			return nil
		})
	}
	const rejected = "does not accept the certificates"
	kill := start(old, 1)
	await(1, "former", "node1 in cluster")
	run(old, "certs", "revoke", "--name", "former", "--addr", addrs[0], "--credentials", "admin", "--timeout", "20s")
	kill()
	kill = start(current, 1) // it reads the older release's file
	start(old, 2)
	start(current, 3)
	for id := 1; id <= 3; id++ {
		await(id, "former", rejected)
		await(id, "admin", fmt.Sprintf("node%d in cluster", id))
	}
	kill()
	start(old, 1) // the older release reads the new file
	await(1, "former", rejected)
}
