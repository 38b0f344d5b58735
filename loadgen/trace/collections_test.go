package trace

import (
	"fmt"
	"strings"
	"testing"

	"headroom/workloads"
)

// readCommands reads commands as the output of MONITOR.
func readCommands(t *testing.T, commands ...string) (*Trace, *workloads.Workload) {
	t.Helper()
	var text strings.Builder
	for i, c := range commands {
		fmt.Fprintf(&text, "1.%06d [0 10.0.0.1:5] \"%s\"\n", i+1, strings.Join(strings.Fields(c), `" "`))
	}
	trace, err := Read(t.Context(), "t", strings.NewReader(text.String()), Options{ReplayCollections: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(trace.Close)
	w, err := trace.FootprintWorkload("t")
	if err != nil {
		t.Fatal(err)
	}
	return trace, w
}

func TestCollectionsKeepTheirOrderKeysAndForm(t *testing.T) {
	trace, w := readCommands(t, "zadd a nx 5 0123456789", "GET s", "LRANGE a 0 -1", "ZADD b NX 6 0123456789", "ZADD a NX 7 0123456789",
		"ZRANGE a 5 6 BYSCORE", "XADD x 17-1 f v", "XADD x MAXLEN 9 * f vv", "LPOP a secret")
	var got []string
	for c := trace.Cursor(0, 1, false); ; {
		r, ok := c.Next()
		if !ok {
			break
		}
		got = append(got, fmt.Sprint(r.At.Microseconds(), " ", w.OpName(r.Op), " ", r.Key))
	}
	if got, want := strings.Join(got, ", "), "0 ZADD 0, 1 get 0, 2 LRANGE 0, 3 ZADD 1, 4 ZADD 0, 7 XADD 0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for _, want := range []string{
		"ZADD zset:{zset} NX {int} {filler:3B}{zset-member#2}", "LRANGE list:{list} 0 -1", "MAXLEN 9 * {value:1B} {value:2B}",
	} {
		if !strings.Contains(string(w.YAML()), want) {
			t.Errorf("%q is missing from:\n%s", want, w.YAML())
		}
	}
	if n := w.LoadStepsTotal(); n != assumedLength || trace.Info.Skipped.Total() != 3 {
		t.Errorf("%d elements to load; skipped %v", n, trace.Info.Skipped)
	}
}

func TestRareFormsUseTheMostFrequentFormOfTheirCommand(t *testing.T) {
	if len(collectionCommands) > workloads.MaxCommands {
		t.Fatalf("%d commands do not fit in a workload", len(collectionCommands))
	}
	var commands []string
	for i := range 40 {
		commands = append(commands, fmt.Sprint("LINDEX a ", i))
	}
	trace, w := readCommands(t, append(commands, "SCARD b")...)
	if len(w.Commands) != workloads.MaxCommands || trace.Info.Deviations.ApproximatedRequests != 9 || !strings.Contains(w.MixText(), "SCARD:") {
		t.Errorf("%d similar requests in %s", trace.Info.Deviations.ApproximatedRequests, w.MixText())
	}
}
