package program

import (
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	sdk "headroom/node/client"
	"headroom/node/record"
	nodeserver "headroom/node/server"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
)

// startQuickStartNode starts a node in a new working directory, as the quick start does. It returns its address.
func startQuickStartNode(t *testing.T, namespaces ...nodeserver.NamespaceConfig) string {
	t.Chdir(t.TempDir())
	n, err := nodeserver.Start(t.Context(), nodeserver.Config{Node: 1, Listen: "127.0.0.1:0", DataDir: "headroom-data", Namespaces: namespaces})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n.Addr()
}

// checkCommand runs a command line, and checks its exit code and a part of its output.
func checkCommand(t *testing.T, line string, wantCode int, want string) {
	t.Helper()
	code, stdout, stderr := runProgram(t.Context(), strings.Fields(line)...)
	if out := stdout + stderr; code != wantCode || !strings.Contains(out, want) || strings.Contains(out, "certs init") {
		t.Errorf("%s: exit code %d, want %d, %q and no new authority:\n%s", line, code, wantCode, want, out)
	}
}

func TestTheGeneratorFindsTheCredentialsOfTheQuickStart(t *testing.T) {
	addr := startQuickStartNode(t)
	load := "load ycsb-b --set records=10 --deadline 1m quic://" + addr
	checkCommand(t, load, command.ExitOK, "10 records are loaded")
	checkCommand(t, "clean "+addr, command.ExitOK, "removed 10 records")
	checkCommand(t, load+" --credentials nowhere", command.ExitFailed, "no credentials in nowhere")

	// A key that the user has not named stays on this machine.
	if err := os.WriteFile("hosts.yaml", []byte("generators: [local]\ndir: "+t.TempDir()), 0o600); err != nil {
		t.Fatal(err)
	}
	checkCommand(t, "run ycsb-b --rate 10/s --hosts hosts.yaml quic://"+addr, command.ExitUsage, "give --credentials DIR")

	t.Chdir(t.TempDir())
	checkCommand(t, load, command.ExitFailed, "no credentials in headroom-data/certs")
}

func TestTheCredentialsOfAnotherClusterAreNamed(t *testing.T) {
	testmark.Exhaustive(t) // the client retries until its timeout
	addr := startQuickStartNode(t)
	t.Chdir(t.TempDir())
	if _, err := certs.EnsureDevCredentials("headroom-data/certs", 1); err != nil {
		t.Fatal(err)
	}
	checkCommand(t, "load quic://"+addr, command.ExitFailed, "with the credentials in headroom-data/certs/client")
}

func TestOnlyALoadThatDoesNotFitTheNodeIsRefused(t *testing.T) {
	addr := startQuickStartNode(t, nodeserver.NamespaceConfig{Name: "default", MemoryLimit: 16 << 20})
	c, err := sdk.Dial(t.Context(), sdk.Config{Seeds: []string{addr}, Credentials: "headroom-data/certs/client", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Put(t.Context(), sdk.Key{Value: record.Int(7)}, []record.Bin{{Name: "name", Value: record.String("Ada")}}); err != nil {
		t.Fatal(err)
	}

	// Writes stop at 15.1 MB. A record takes 56 bytes for its body, and about 40 in the index.
	load := "load ycsb-b --credentials headroom-data/certs --deadline 1m --set value-size=41 quic://" + addr
	checkCommand(t, load+" --set records=170k", command.ExitFailed, "refusing to write")
	checkCommand(t, load+" --set records=115k", command.ExitOK, "115000 records are loaded")
}

func TestEveryTargetWorksAsAnArgument(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0)) // a device target raises it for the rest of the process
	t.Chdir(t.TempDir())
	for _, target := range []string{"null", "device:test.dev?size=64MiB"} {
		line := "run ycsb-c " + target + " --rate 50/s --duration 1s --warmup 0s --deadline 1m --set records=10 --replace -o out"
		if code, _, stderr := runProgram(t.Context(), strings.Fields(line)...); !completed(code, "out") {
			t.Errorf("%s: exit code %d: %s", line, code, stderr)
		}
	}
}
