package program

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/workloads/command"
)

func TestAFlagWithoutEffectIsReported(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	modelFile, needs := filepath.Join(dir, "model.json"), filepath.Join(dir, "needs.yaml")
	if err := os.WriteFile(needs,
		[]byte("version: 1\nnamespaces: [{name: a, storage: dram, records: 1M, reads: 1k/s}]\ncatalog: {types: [i4i.xlarge]}\ndraws: 100\n"),
		0o644); err != nil {
		t.Fatal(err)
	}
	f := exits(t)
	f(command.ExitOK, "--store has no effect", "fit", "--device", "nvme", "--store", "valkey", "-o", modelFile)
	f(command.ExitOK, "", "fit", "--device", "nvme", "-o", modelFile)
	device := []string{needs, "--model", modelFile, "--device", "nvme"}
	for _, args := range [][]string{{"plan"}, {"plan", "--store", "headroom,valkey"}, {"whatif", "--set", "a.reads=2k/s"},
		{"reverse", "--servers", "3", "--type", "i4i.xlarge"},
		{"fleet", "--servers", "3", "--type", "i4i.xlarge"}, {"replace", "--from", "3xi4i.xlarge", "--to", "3xi4i.xlarge"},
		{"sites", "--rtt", "a-b=1ms"}} {
		f(command.ExitOK, "--device has no effect", append(args, device...)...)
	}
	for _, verb := range []string{"plan", "whatif"} {
		if _, _, warnings := run(t, append([]string{verb, "--set", "a.storage=flash"}, device...)...); strings.Contains(warnings,
			"no effect") {
			t.Errorf("%s with records on flash: %s", verb, warnings)
		}
	}
	f(command.ExitOK, "cannot write .yaml, and uses the format of .json", "plan", needs, "-o", filepath.Join(dir, "node.yaml"))
	f(command.ExitOK, "--explain has no effect", "plan", needs, "--json", "--explain")
	f(command.ExitOK, "--set store.shards has no effect", "plan", needs, "--set", "store.shards=3")
	f(command.ExitOK, "--catalog hetzner has no effect", "plan", needs, "--catalog", "hetzner")
	f(command.ExitOK, "--quick has no effect", "size", needs, "--store", "aerospike", "--quick", "--out", filepath.Join(dir, "out"))
	f(command.ExitUsage, "both describe", "plan", needs, "--model", modelFile, "--model", modelFile)
}

func TestObserveChecksItsFlagsBeforeItConnects(t *testing.T) {
	f, target, missing := exits(t), "redis://127.0.0.1:1", filepath.Join(t.TempDir(), "missing", "needs.yaml")
	f(command.ExitFailed, "cannot write", "observe", target, "-o", missing)
}

func TestObserveWarnsOfFlagsThatOnlyANodeNeeds(t *testing.T) {
	f, target := exits(t), "redis://127.0.0.1:1"
	f(command.ExitFailed, "--credentials has no effect", "observe", target, "--credentials", t.TempDir())
	f(command.ExitFailed, "--insecure has no effect", "observe", target, "--insecure")
}

func TestASettingWithoutEffectIsReported(t *testing.T) {
	testmark.Slow(t)
	needs := filepath.Join(t.TempDir(), "needs.yaml")
	if err := os.WriteFile(needs,
		[]byte("version: 1\nnamespaces: [{name: store, records: 1M, reads: 1k/s}]\ncatalog: {types: [i4i.xlarge]}\ndraws: 100\n"),
		0o644); err != nil {
		t.Fatal(err)
	}
	// f checks that the setting causes one warning, and none with the further arguments.
	f := func(setting string, more ...string) {
		t.Helper()
		key, _, _ := strings.Cut(setting, "=")
		args := []string{"plan", needs, "--set", setting}
		if _, _, warnings := run(t, args...); strings.Count(warnings, key+" has no effect") != 1 {
			t.Errorf("%s: %s", setting, warnings)
		}
		if _, _, warnings := run(t, append(args, more...)...); strings.Contains(warnings, "no effect") {
			t.Errorf("%s with %v: %s", setting, more, warnings)
		}
	}
	f("traffic.read-from=zone", "--set", "redundancy.zones=3", "--set", "redundancy.mode=ap")
	f("keep-deletes=48h", "--set", "redundancy.mode=ap")
	f("redundancy.zone-round-trip=2ms", "--set", "redundancy.zones=3", "--set", "store.reads=2k/s")
	f("xdr.link=1Gbps", "--set", "redundancy.sites=2")
	f("observed-memory-per-key=300B", "--store", "valkey", "--set", "today.store=valkey")
	exits(t)(command.ExitOK, "it needs today.store", "plan", needs, "--store", "valkey", "--set", "observed-memory-per-key=300B")
	exits(t)(command.ExitOK, "every input at its median, so a smaller one", "plan", needs, "--set", "probability=10%")
}
