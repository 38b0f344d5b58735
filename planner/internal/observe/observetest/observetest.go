// Package observetest starts servers and checks requirements for the tests of package observe and its sources.
//
// Start reading at StartServer.
package observetest

import (
	"fmt"
	"math"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/testbed"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

// observation holds the methods of *observe.Observation that this package uses. Importing observe would be a cycle in its tests.
type observation interface {
	Requirements(time.Time) []byte
	AllWarnings() []string
}

// StartServer runs an installed program on a loopback port, which replaces PORT in its arguments. It skips the test if
// the program is missing.
func StartServer(t *testing.T, program string, args ...string) (addr string) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: starts a real server")
	}
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip(program + " is not installed")
	}
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	cmd := exec.Command(path)
	for _, arg := range args {
		cmd.Args = append(cmd.Args, strings.ReplaceAll(arg, "PORT", port))
	}
	cmd.Dir = t.TempDir()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait(); free() })
	Await(t, program+" listens", func() bool {
		c, err := net.Dial("tcp", addrs[0])
		return err == nil && c.Close() == nil
	})
	return addrs[0]
}

// Await waits until ok reports true.
func Await(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within a minute: %s", what)
		}
	}
}

// SpecOf parses the URL of a target.
func SpecOf(t *testing.T, url string) target.Spec {
	t.Helper()
	spec, err := drivers.Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	return spec
}

// TotalBytes returns the bytes of all values.
func TotalBytes(n *requirements.Namespace) float64 { return n.Records.P50 * MeanValueBytes(n) }

// WantNear checks that got differs from want by at most the fraction off. It logs a smaller difference, for
// planner/docs/accuracy.md.
func WantNear(t *testing.T, what string, got, want, off float64) {
	t.Helper()
	if !(math.Abs(got-want) <= off*math.Abs(want)) {
		t.Errorf("%s: %g, want %g within %g %%", what, got, want, off*100)
	} else if got != want {
		t.Logf("%s: %+.1f %%", what, 100*(got/want-1))
	}
}

// WantText checks that text contains every part.
func WantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// Warnings returns the warnings of an observation, one on each line.
func Warnings(s observation) string { return strings.Join(s.AllWarnings(), "\n") }

// ParsedRequirements writes an observation as a requirements file, and parses that file.
func ParsedRequirements(t *testing.T, s observation) *requirements.Requirements {
	t.Helper()
	text := s.Requirements(time.Now())
	r, err := requirements.Parse("seen.yaml", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		given := strings.ContainsAny(value, "0123456789") && !strings.Contains(value, `"`) && key != "version" && !strings.HasSuffix(key, "B")
		if given && !strings.HasPrefix(key, "#") && !strings.Contains(value, "# ") {
			t.Errorf("a number without its origin: %s", line)
		}
	}
	return r
}

// MeanValueBytes returns the mean size of a value.
func MeanValueBytes(n *requirements.Namespace) float64 {
	if len(n.ValueSizes) == 0 {
		return n.ValueBytes.P50
	}
	sum := 0.0
	for _, s := range n.ValueSizes {
		sum += s.Bytes * s.Share
	}
	return sum
}

// ParseTable parses statistics of the form "key:value key:value".
func ParseTable(text string) serverinfo.Table {
	return serverinfo.Parse(strings.Join(strings.Fields(text), " "), " ", ":")
}

// WantCounts checks the counters in want, and ignores the others.
func WantCounts[C ~map[K]float64, K comparable](t *testing.T, got, want C) {
	t.Helper()
	for k, v := range want {
		expect.EqualSixDigits(t, fmt.Sprint("counter ", k), got[k], v)
	}
}
