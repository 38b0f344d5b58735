package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
)

// TestDataScripts runs testdata/data/*.txt, in the format of TestScripts, on clusters with the data
// plane and two clients. The output contains no times, so it changes only when behavior does.
//
//	data N [rf=R] [seed=S] [rate=RECORDS/s] [racks=R,R…] [consistency=available]
//	                                      start of every script; all nodes start and all keys are written; AP is in memory
//	load WRITES PAUSE                     share of puts, mean pause of each of 16 workers
//	start|crash|pause|resume|leave ID…    leave waits until the node is down
//	split A,B C,D, heal all, slow DELAY ID…
//	run DURATION, settle DURATION         settle: until redundancy is complete
//	handed-over ID DURATION               until a quiesced node is master of nothing and no replica is left to fill
//	revive ID, kept ID                    accept the loss of data; print the unavailable partitions and served keys
//	owners                                masters and replicas per member, and partitions with two replicas in a rack
//	failed                                operations that failed since the previous failed command
//	stop, check                           the end of every script
func TestDataScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/data/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, f := range files {
		t.Run(strings.TrimSuffix(filepath.Base(f), ".txt"), func(t *testing.T) {
			in, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			got := runDataScript(t, string(in))
			if *rewrite {
				if err := os.WriteFile(f, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(in) && goldenCounts {
				t.Errorf("the output of %s has changed; review the diff after go test ./node/internal/sim -run TestDataScripts -rewrite\ngot:\n%s", f, got)
			}
		})
	}
}

func runDataScript(t *testing.T, in string) string {
	var out strings.Builder
	log := func(format string, args ...any) { fmt.Fprintf(&out, "    "+format+"\n", args...) }
	var s *dataScript
	for line := range strings.SplitSeq(strings.TrimSuffix(in, "\n"), "\n") {
		if strings.HasPrefix(line, "    ") {
			continue
		}
		fmt.Fprintln(&out, line)
		f := strings.Fields(line)
		if len(f) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		if f[0] == "data" {
			s = newDataScript(t, f[1:], log)
			defer s.d.Close()
			continue
		}
		if s == nil {
			t.Fatalf("script must begin with data, not %q", line)
		}
		s.command(f)
		if err := s.d.World.Err; err != nil {
			log("%v", err)
			t.Errorf("%q: %v", line, err)
			break
		}
	}
	return out.String()
}

type dataScript struct {
	t      *testing.T
	d      *DataPlane
	log    func(string, ...any)
	failed int
}

func newDataScript(t *testing.T, args []string, log func(string, ...any)) *dataScript {
	cfg, dc := Config{Nodes: int(number(t, args[0])), Seed: 1, Net: NetConfig{ReportClosedPorts: true}}, DataConfig{}
	ns, rf := durableStrong, durableStrong.RF
	for _, a := range args[1:] {
		name, v, _ := strings.Cut(a, "=")
		switch name {
		case "rf":
			rf = int(number(t, v))
		case "consistency":
			if v == "available" {
				ns = NamespaceConfig{Available: true}
			}
		case "seed":
			cfg.Seed = number(t, v)
		case "missing-copies":
			dc.AutoRevive = v == "fresh"
		case "racks":
			cfg.Racks = racks(t, v)
		case "rate":
			dc.MigrationRate = float64(number(t, v))
		default:
			t.Fatalf("unknown option %q", a)
		}
	}
	ns.RF = rf
	dc.Namespaces = []NamespaceConfig{ns}

	s := &dataScript{t: t, d: NewDataPlane(cfg, dc), log: log}
	if err := s.d.Start(); err != nil {
		t.Fatal(err)
	}
	s.d.NewClient(8)
	s.d.NewClient(8)
	_ = s.d.World.Run(200 * time.Millisecond) // a later call returns any error
	if err := s.d.WriteAllKeys(s.d.Clients[0]); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *dataScript) command(f []string) {
	d, w := s.d, s.d.World
	switch f[0] {
	case "load":
		writes, err := strconv.ParseFloat(f[1], 64)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, c := range d.Clients {
			c.Workload = Workload{Writes: writes, ThinkTime: duration(s.t, f[2])}
		}
	case "leave":
		n := w.Node(cluster.NodeID(number(s.t, f[1])))
		d.Leave(n, 25*time.Second)
		_ = d.Await("the node has left", 26*time.Second, func() bool { return !n.Up })
	case "split":
		d.AllowSplitBrain = true
		d.split(nodesOf(s.t, w, f[1]), nodesOf(s.t, w, f[2]), time.Hour)
	case "revive":
		d.Revive(w.Node(cluster.NodeID(number(s.t, f[1]))))
	case "kept":
		n := w.Node(cluster.NodeID(number(s.t, f[1])))
		s.log("%d partitions unavailable; %d of %d keys served", d.UnavailablePartitions(n), d.KeysServed(), len(d.keys))
	case "owners":
		s.owners()
	case "handed-over":
		a := w.Node(cluster.NodeID(number(s.t, f[1]))).proc
		_ = d.Await("hand-over", duration(s.t, f[2]), a.core.IsHandoverComplete)
	case "settle":
		_ = d.Await("redundancy", duration(s.t, f[1]), d.IsConverged)
	case "failed":
		s.log("%d operations failed", d.failed()-s.failed)
		s.failed = d.failed()
	case "stop":
		_ = d.StopLoad()
	case "check":
		s.check()
	default:
		command(s.t, w, f, func(l string) { s.log("%s", l) })
	}
}

// check runs the final checks. Errors are recorded in World.Err.
func (s *dataScript) check() {
	d := s.d
	if d.CheckReplicas() == nil && d.CheckLineage() == nil && d.ReadAll(d.Clients[0]) == nil {
		s.log("copies are equal, every key is read; conflicts counted: %v", d.Conflicts() > 0)
	}
	if d.Stats.Acked < 500 || d.Stats.Reads < 500 {
		s.t.Errorf("proves nothing: the script ran too few operations: %+v", d.Stats)
	}
}
