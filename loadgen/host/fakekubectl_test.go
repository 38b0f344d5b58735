package host

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// fakeDir names the directory of the fake cluster's state in the environment of kubectl.
const fakeDir = "FAKE_KUBECTL_DIR"

// TestMain lets the test binary act as kubectl.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "kubectl" {
		os.Exit(m.Run())
	}
	if err := fakeCluster(os.Getenv(fakeDir)).kubectl(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "E0101 00:00:00.000000 1 memcache.go:265] noise\nerror:", err)
		os.Exit(1)
	}
}

// fakeCluster is a directory. Each created object is a file named after its kind. These files
// change the behavior: "status" replaces the status of all pods ("none": there are no pods),
// "events" is the list of warnings, "refuse" is the error of create, and "undeletable" makes delete
// do nothing.
type fakeCluster string

func newFakeCluster(t *testing.T, files map[string]string) fakeCluster {
	t.Helper()
	c := fakeCluster(t.TempDir())
	self, err := os.Executable()
	if err == nil {
		err = os.Symlink(self, c.path("kubectl"))
	}
	for name, text := range files {
		if err == nil {
			err = os.WriteFile(c.path(name), []byte(text), 0o600)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", string(c))
	t.Setenv(fakeDir, string(c))
	return c
}

func (c fakeCluster) path(name string) string { return filepath.Join(string(c), name) }

func (c fakeCluster) read(name string) string {
	text, _ := os.ReadFile(c.path(name)) // a missing file is empty
	return string(text)
}

func (c fakeCluster) append(name, line string) error {
	f, err := os.OpenFile(c.path(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(line + "\n")
	return err
}

type fakeObject struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct{ Replicas, Completions int }
}

func (c fakeCluster) kubectl(args []string) error {
	if err := c.append("calls", strings.Join(args, " ")); err != nil {
		return err
	}
	words := slices.DeleteFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") })
	switch words[0] {
	case "config":
		fmt.Println("fake")
	case "create":
		if text := c.read("refuse"); text != "" {
			return fmt.Errorf("%s", text)
		}
		var o fakeObject
		text, _ := io.ReadAll(os.Stdin) // Unmarshal fails on a part
		if err := json.Unmarshal(text, &o); err != nil {
			return err
		}
		fmt.Print("uid-of-", o.Kind)
		return os.WriteFile(c.path(o.Kind), text, 0o600)
	case "get":
		c.get(words[1])
	case "delete":
		if words[1] == "pod" {
			return c.append("deleted", words[2])
		}
		return c.append("removed", words[1])
	case "exec":
		return c.exec(words[1])
	}
	return nil
}

// generation counts the deletions of a pod.
func (c fakeCluster) generation(pod string) int { return strings.Count(c.read("deleted"), pod+"\n") }

func (c fakeCluster) get(kind string) {
	var job, set fakeObject
	_, _ = json.Unmarshal([]byte(c.read("Job")), &job), json.Unmarshal([]byte(c.read("StatefulSet")), &set) // either may be absent
	var items []string
	add := func(name, role, annotations string) {
		status := fmt.Sprintf(`{"podIP":"127.0.%d.%d","containerStatuses":[{"name":"a-sidecar","state":{"waiting":{}}},{"name":"agent","state":{"running":{}}}]}`, c.generation(name), len(items)+1)
		machine := "m1"
		if text := c.read("status"); text != "" {
			status, machine = text, ""
		}
		items = append(items, fmt.Sprintf(`{"metadata":{"name":%q,"uid":"%[1]s.%d","labels":{%q:%q},"annotations":{%s}},"spec":{"nodeName":%q},"status":%s}`,
			name, c.generation(name), roleLabel, role, annotations, machine, status))
	}
	if kind == "events" {
		items = append(items, strings.ReplaceAll(c.read("events"), "JOB", job.Metadata.Name))
	} else if c.read("status") != "none" && (c.read("removed") == "" || c.read("undeletable") != "") {
		for i := range set.Spec.Replicas {
			add(set.Metadata.Name+"-"+strconv.Itoa(i), nodeRole, "")
		}
		for i := range job.Spec.Completions {
			add(fmt.Sprintf("%s-%d-abcde", job.Metadata.Name, i), generatorRole, fmt.Sprintf(`%q:"%d"`, indexAnnotation, i))
		}
	}
	fmt.Printf(`{"items":[%s]}`, strings.Join(items, ","))
}

// exec is both the pod's main process and the relay, in a new emptyDir.
func (c fakeCluster) exec(pod string) error {
	dir := c.path(fmt.Sprint(pod, ".", c.generation(pod)))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chdir(dir); err != nil {
		return err
	}
	ctx := context.Background()
	go func() { _ = RelayToAgent(ctx, "socket", os.Stdin, os.Stdout) }() // a failure closes the connection
	conn, err := AcceptAgentConn(ctx, "socket")
	if err != nil {
		return err
	}
	return Serve(ctx, ServeConfig{In: conn, Out: conn, Pod: true})
}
