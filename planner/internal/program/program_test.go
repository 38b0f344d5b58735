package program

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/planfile"
	"headroom/planner/store/valkey"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// run calls the program and returns its exit code and output.
func run(t *testing.T, args ...string) (int, string, string) {
	t.Helper()
	var out, errOut bytes.Buffer
	code := newProgram().Main(t.Context(), append([]string{"headroom-planner"}, expect.LastFlags(args)...), &out, &errOut)
	return code, out.String(), errOut.String()
}

func TestPlanPrintsTheResultFirstAndDetailsOnlyIfVerbose(t *testing.T) {
	file := filepath.Join(t.TempDir(), "plan.json")
	args := []string{"plan", "local", "-o", file, "--set", "catalog.types=i4i.*"}
	code, out, errOut := run(t, args...)
	if code != command.ExitOK {
		t.Fatalf("exit code %d: %s", code, errOut)
	}
	if lines := strings.Split(out, "\n"); !strings.HasPrefix(lines[0], "Do: ") || !strings.Contains(lines[0], "3 x i4i") {
		t.Errorf("want the recommendation first:\n%s", out)
	}
	_, verbose, _ := run(t, append(args, "--verbose")...)
	for _, want := range []string{"not measured", "The minimum is 3", "$377", file} {
		if !strings.Contains(out, want) || !strings.Contains(verbose, want) {
			t.Errorf("output lacks %q:\n%s", want, out)
		}
	}
	for _, want := range []string{"Monthly cost", "If one fails", "Not included", "servers up  ", "replication-factor: 2", "Origin of the inputs"} {
		if strings.Contains(out, want) || !strings.Contains(verbose, want) {
			t.Errorf("want %q only with --verbose:\n%s", want, verbose)
		}
	}
	if code, out, _ = run(t, "diff", file, file); code != command.ExitOK || !strings.Contains(out, "no difference") {
		t.Errorf("diff of a plan with itself: %d, %s", code, out)
	}
}

func TestPlanSaysServerAndZone(t *testing.T) {
	testmark.Slow(t)
	// The configuration has the store's own keys, and sources are addresses.
	allowed := regexp.MustCompile(`rack: 1|Node configuration|real nodes|client machines|\S*(node-|-node|instance-)\S*`)
	other := regexp.MustCompile(`(?i).*\b(rack|node|machine|instance)s?\b.*`)
	code, out, errOut := run(t, "plan", "local", "--zones", "3", "--verbose", "--all", "--set", "catalog.types=i4i.xlarge", "--set", "draws=100",
		"--set", "growth-per-month=30%", "--today", "2xi4i.xlarge", "--set", "today.store=headroom", "--set", "today.replication-factor=1")
	if code != command.ExitOK || !strings.Contains(out, "survives the loss of 1 zone") {
		t.Fatalf("exit code %d, want a plan for several zones: %s%s", code, errOut, out)
	}
	for _, line := range other.FindAllString(allowed.ReplaceAllString(out, ""), -1) {
		t.Errorf("want server or zone: %s", line)
	}
}

func TestMissingRedundancyNamesTheRemedy(t *testing.T) {
	args := strings.Fields("plan local --set catalog.types=i4i.xlarge --set draws=100 --set today.store=headroom --today 3xi4i.xlarge")
	exits(t)(command.ExitOK, "add a replica", append(args, "--set", "today.replication-factor=1", "--json")...)
	exits(t)(command.ExitOK, "add replicas", append(args, "--set", "today.replication-factor=2", "--set", "redundancy.replication-factor=3", "--json")...)
}

func TestJSONIsThePlanFile(t *testing.T) {
	code, out, _ := run(t, "plan", "local", "--json", "--set", "catalog.types=i4i.xlarge")
	var v map[string]any
	if err := json.Unmarshal([]byte(out), &v); err != nil || code != command.ExitOK {
		t.Fatalf("exit code %d, %v", code, err)
	}
	if v["format"] != "headroom-plan/2" || v["answer"] != 0.0 || v["candidates"] == nil || v["requirements"] == nil {
		t.Errorf("%v", v)
	}
}

// exits runs a command that must end with a code, and say something.
func exits(t *testing.T) func(code int, says string, args ...string) {
	return func(code int, says string, args ...string) {
		t.Helper()
		got, out, errOut := run(t, args...)
		if got != code || !strings.Contains(errOut+out, says) {
			t.Errorf("%v: exit code %d, want %d, and %q in:\n%s%s", args, got, code, says, errOut, out)
		}
	}
}

func TestPlanComparesStores(t *testing.T) {
	testmark.Slow(t)
	dir, f := t.TempDir(), exits(t)
	args := []string{"plan", "local", "--set", "catalog.types=i8g.xlarge", "--set", "draws=100"}
	file, valkeyModel := filepath.Join(dir, "stores.json"), filepath.Join(dir, "model.json")
	f(command.ExitOK, "> Valkey in memory", append(args, "--store", "headroom,valkey,aerospike", "-o", file)...)
	c, err := planfile.ReadComparison(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range c.Stores {
		if p, err := planfile.Read(filepath.Join(dir, s.Plan)); err != nil || p.Store.Name != s.Store || p.Best().Nodes != s.Servers {
			t.Errorf("the plan of %+v differs: %v", s, err)
		}
	}
	f(command.ExitOK, "> Headroom", append(args, "--store", "redis,headroom", "--set", "redundancy.mode=sc")...)
	f(command.ExitTargetMissed, "replicates asynchronously", append(args, "--store", "redis,valkey", "--set", "redundancy.mode=sc")...)
	f(command.ExitOK, "maxmemory-policy", append(args, "--store", "redis@7.2", "--verbose")...)
	f(command.ExitOK, "After losing 1 server", append(args, "--verbose", "--set", "today.store=valkey", "--set", "today.servers=2")...)
	f(command.ExitUsage, "unknown store", append(args, "--store", "mongo")...)
	f(command.ExitUsage, "listed twice", append(args, "--store", "redis,redis")...)
	f(command.ExitUsage, "larger than 8 MiB", append(args, "--set", "value-size=9MiB")...)
	f(command.ExitUsage, `today.store: unknown store "mongo"`, append(args, "--set", "today.store=mongo")...)
	f(command.ExitOK, "exceeds a limit of Headroom",
		append(args, "--verbose", "--store", "valkey,headroom", "--set", "value-sizes=100B:9999,9MiB:1")...)
	f(command.ExitUsage, "want 1 or at least 3", append(args, "--store", "redis", "--set", "store.shards=2")...)

	if err := valkey.New("").Defaults().Save(valkeyModel); err != nil {
		t.Fatal(err)
	}
	f(command.ExitOK, "Run Valkey on", append(args, "--model", valkeyModel)...)
	f(command.ExitUsage, "which --store does not list", append(args, "--model", valkeyModel, "--store", "headroom")...)
	f(command.ExitUsage, "sites cannot plan", "sites", "local", "--rtt", "a-b=12ms", "--model", valkeyModel)
	f(command.ExitOK, "6 shards", "reverse", "local", "--store", "valkey", "--servers", "3", "--type", "i4i.xlarge", "--set", "draws=100")
	f(command.ExitUsage, "takes one store", "whatif", "local", "--store", "valkey,redis", "--set", "reads=1/s")
}

func TestReplace(t *testing.T) {
	testmark.Slow(t)
	f := exits(t)
	f(command.ExitOK, "one at a time", "replace", "local", "--from", "12xi4i.xlarge", "--to", "8 x i4i.2xlarge", "--set", "draws=100")
	f(command.ExitTargetMissed, "too few", "replace", "sessions", "--from", "12xi4i.xlarge", "--to", "3xr6gd.2xlarge", "--set", "draws=100")
	f(command.ExitUsage, "today.servers", "replace", "local")
	f(command.ExitUsage, "want a number and a type", "replace", "local", "--from", "i4i.xlarge")
}

func TestSites(t *testing.T) {
	testmark.Slow(t)
	f := exits(t)
	f(command.ExitOK, "a single replica", "sites", "local", "--rtt", "a-b=12ms,a-c=70ms", "--rtt", "b-c=65ms")
	f(command.ExitTargetMissed, "not feasible", "sites", "local", "--rtt", "a-b=12ms", "--set", "budget-usd-per-hour=0.01")
	f(command.ExitUsage, "between a and c is missing", "sites", "local", "--rtt", "a-b=12ms,b-c=65ms")
	f(command.ExitUsage, "such as paris-london=9ms", "sites", "local", "--rtt", "a-b")
	f(command.ExitUsage, "--rtt", "sites", "local")
}

func TestExitCodes(t *testing.T) {
	f := exits(t)
	bad := filepath.Join(t.TempDir(), "bad.yaml")
	if err := os.WriteFile(bad, []byte("version: 1\nnamespaces:\n  - name: a\n    recrods: 5\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	only := []string{"--set", "catalog.types=i4i.xlarge", "--set", "draws=200"}
	f(command.ExitUsage, "give a command")
	f(command.ExitUsage, "unknown command", "plam")
	f(command.ExitUsage, "or REQUIREMENTS (a file, or one of carts, every-key", "plan")
	f(command.ExitUsage, "unknown flag", "plan", "local", "--quick")
	f(command.ExitUsage, `did you mean "reads"`, "plan", "local", "--set", "raeds=1/s")
	f(command.ExitUsage, "KEY=VALUE", "plan", "local", "--set", "reads")
	f(command.ExitUsage, "name the namespace: scores.reads or history.reads", "plan", "fraud", "--set", "reads=1/s")
	f(command.ExitUsage, "example every-key prints all keys", "plan", "local", "--set", "wheels=4")
	f(command.ExitOK, "on demand, 3 zones",
		append([]string{"plan", "local", "--set", "redundancy.fail-racks=1", "--set", "redundancy.racks=3"}, only...)...)
	f(command.ExitOK, "(60% of 4 cores)", append([]string{"plan", "local", "--explain", "--set", "reads=2M/s"}, only...)...)
	f(command.ExitUsage, "at least one must remain", append([]string{"plan", "local", "--set", "redundancy.fail-racks=1"}, only...)...)
	f(command.ExitUsage, "neither a file nor one of carts, every-key, features, fraud, local", "plan", "nothing")
	f(command.ExitUsage, `bad.yaml:4:5: unknown key "recrods", did you mean "records"?`, "plan", bad)
	f(command.ExitUsage, "no catalog", "plan", "local", "--catalog", "nowhere.csv")
	f(command.ExitUsage, "no type matches", "plan", "local", "--set", "catalog.types=z9")
	f(command.ExitUsage, "there is no model file nowhere.json", append([]string{"plan", "local", "--model", "nowhere.json"}, only...)...)
	f(command.ExitFailed, "not a model", append([]string{"plan", "local", "--model", bad}, only...)...)
	f(command.ExitTargetMissed, "no cluster meets", append([]string{"plan", "local", "--set", "budget-usd-per-hour=0.01"}, only...)...)
	f(command.ExitUsage, "--set", "whatif", "local")
	f(command.ExitOK, "before", append([]string{"whatif", "local", "--set", "records=90M"}, only...)...)
	f(command.ExitUsage, "--servers", "reverse", "local", "--type", "i4i.xlarge")
	f(command.ExitUsage, "--type", "reverse", "local", "--servers", "4")
	f(command.ExitUsage, "invalid number of servers", "reverse", "local", "--servers", "0", "--type", "i4i.xlarge")
	f(command.ExitUsage, "invalid number of servers", "fleet", "local", "--servers", "a,b", "--type", "i4i.xlarge")
	f(command.ExitUsage, "no server type", "fleet", "local", "--type", "z9")
	f(command.ExitUsage, "nothing to fit", "fit")
	f(command.ExitUsage, "there is no run folder", "fit", "nowhere")
	f(command.ExitUsage, "there is no plan file", "verify", "nowhere.json")
	f(command.ExitUsage, "there is no plan file", "diff", "nowhere.json", bad)
	f(command.ExitUsage, "there is no plan file", "drift", "nowhere.json", "--metrics", "http://127.0.0.1:1/metrics")
	f(command.ExitUsage, "--help'", "plan", "local", "--servers", "9")
	f(command.ExitUsage, "no type matches", "plan", "local", "--type", "z9")
	f(command.ExitOK, "in 3 zones", "reverse", "local", "--servers", "6", "--zones", "3", "--type", "i4i.xlarge", "--set", "draws=100")
	f(command.ExitUsage, "want 3 to", "reverse", "local", "--servers", "2", "--type", "i4i.xlarge")
	f(command.ExitOK, "no limit", "reverse", "local", "--servers", "4", "--type", "i4i.xlarge", "--set", "reads=0/s", "--set", "writes=0/s")
	f(command.ExitOK, "theoretical", "fleet", "local", "--type", "i4i.xlarge", "--servers", "3,300", "--set", "draws=100")
	f(command.ExitOK, "i4i.xlarge", "catalog")
	f(command.ExitOK, `"spot_usd_h": null`, "catalog", "--json")
	f(command.ExitUsage, "unknown flag", "example", "--json")
	f(command.ExitOK, "web sessions", "example", "sessions")
	f(command.ExitUsage, "no example", "example", "nothing")
	f(command.ExitUsage, "diff takes PLAN PLAN", "diff", "a")
	f(command.ExitUsage, "no catalog", "catalog", "--catalog", "nowhere.csv")
	f(command.ExitUsage, "no device profile", "fit", "--device", "nope", "-o", filepath.Join(t.TempDir(), "model.json"))
	f(command.ExitOK, "no shipped catalog has the type z9", "fit", "--device", "nvme", "--type", "z9", "-o",
		filepath.Join(t.TempDir(), "model.json"))
	found, none := filepath.Join(t.TempDir(), "plan.json"), filepath.Join(t.TempDir(), "none.json")
	f(command.ExitOK, "plan file", append([]string{"plan", "local", "-o", found}, only...)...)
	f(command.ExitTargetMissed, "no cluster meets", append([]string{"plan", "local", "-o", none, "--set", "budget-usd-per-hour=0.01"}, only...)...)
	f(command.ExitUsage, "no device profile", "verify", found, "--device", "nope")
	f(command.ExitUsage, "no recommendation", "verify", none)
	f(command.ExitUsage, "no recommendation", "drift", none, "--metrics", "http://127.0.0.1:1/metrics")
	f(command.ExitUsage, "want a URL", "drift", found, "--metrics", "127.0.0.1:9310")
	f(command.ExitFailed, "metrics of http", "drift", found, "--metrics", "http://127.0.0.1:1/metrics")
	f(command.ExitFailed, "not a plan", "diff", bad, bad)
	f(command.ExitUsage, "--metrics", "drift", bad)
	f(command.ExitOK, "usage", "plan", "--help")
	f(command.ExitOK, "commands", "--help")
	f(command.ExitOK, "Exit codes", "help")
}

func TestOutSavesWhatACommandPrints(t *testing.T) {
	testmark.Slow(t)
	t.Chdir(t.TempDir())
	const small = " local --set draws=100 --set catalog.types=i4i.*"
	if code, _, errOut := run(t, strings.Fields("plan -o plan.json"+small)...); code != command.ExitOK {
		t.Fatal(errOut)
	}
	for _, line := range []string{"whatif plan.json --set records=90M", "reverse --servers 4 --type i4i.xlarge" + small,
		"fleet --servers 3,5 --type i4i.xlarge" + small, "replace --from 6xi4i.large --to 4xi4i.2xlarge" + small,
		"sites --rtt a-b=9ms,a-c=25ms,b-c=28ms" + small, "diff plan.json plan.json", "catalog"} {
		for file, flag := range map[string]string{"out.txt": "", "out.json": " --json"} {
			wantCode, want, _ := run(t, strings.Fields(line+flag)...)
			code, _, errOut := run(t, strings.Fields(line+" -o "+file)...)
			if got, _ := os.ReadFile(file); code != wantCode || string(got) != want || want == "" {
				t.Errorf("%s -o %s exits %d and writes %.80q, want %d and %.80q: %s", line, file, code, got, wantCode, want, errOut)
			}
		}
	}
}
