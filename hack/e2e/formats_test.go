package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/hack/pages"
)

// reportTitles holds the title of the report of each folder that everyCommand writes.
var reportTitles = map[string]string{
	"run": "Load test", "merge": "Load test", "survey": "Load test", "compare": "Live comparison", "knee": "Maximum throughput",
	"overload": "Overload test", "matrix": "Benchmark matrix", "calibrate": "Generator calibration", "device": "Device qualification",
}

// everyCommand runs each measuring command of the generator with a light load, and saves its output as FOLDER.txt. A
// survey saturates its server for half a minute, so it is interrupted once it has measured a second.
const everyCommand = `
for n in 1 2 3 4 5; do start_valkey 10.0.0.$n 6379; done
load='--set records=100 --deadline 1m'
save() { measures headroom-loadgen $1 -o $1 "${@:2}" >$1.txt; }
save knee ycsb-b $load --target redis://10.0.0.4:6379 --slo p50=10s --start 200/s --max 200/s --probe 5s --confirm 0s \
	--hysteresis=false & knee=$!
save overload ycsb-b $load --target redis://10.0.0.5:6379 --rate 200/s --before 5s --over-for 5s --after 5s & overload=$!
save run ycsb-b $load redis://10.0.0.1:6379 --rate 200/s --duration 1s --warmup 0s --shard 0/1 --start-at $(($(date +%s) + 15))
save merge run --allow-skew
save compare $load redis://10.0.0.2:6379 redis://10.0.0.3:6379 --rate 1k/s --budget 1s
save matrix --workload ycsb-b --nodes 1 --replication-factor 1 --value-size 100B -- $load --rate 1k/s --duration 1s --warmup 0s
save calibrate --duration 100ms --precise=false --set records=100
save device emulated:hdd@1:memory:64MiB --rate 30/s --duration 1s --slice 1s --warmup 0s --limit '99%>30s' --fit=false || [ $? = 1 ]
headroom-loadgen run $load redis://10.0.0.2:6379 --connections 1 -o survey >survey.txt & survey=$!
if [ -z "${whole:-}" ]; then await grep -q '^0,' survey/maximum/series.csv; kill -TERM $survey; fi
measures wait $survey
wait $knee
wait $overload
`

func runEveryCommand(t *testing.T, dir, setup string) {
	if _, err := exec.LookPath("valkey-server"); err != nil {
		t.Skip(err)
	}
	runScript(t, dir, &pages.Page{Path: t.Name()}, scriptPrelude+examplePrelude+setup+everyCommand)
	if t.Failed() {
		t.FailNow()
	}
}

func TestEveryCommandHasEveryReportFormat(t *testing.T) {
	t.Parallel()
	dir := scratchDir(t)
	runEveryCommand(t, dir, "")

	for name, title := range reportTitles {
		folder := filepath.Join(dir, name)
		screen := checkTextFormats(t, folder, title)
		if own := string(readFile(t, folder+".txt")); own != strings.ReplaceAll(screen, folder, name) {
			t.Errorf("%s printed\n%s\nbut its report is\n%s", name, own, screen)
		}
		if name == "survey" && !strings.HasPrefix(screen, "Interrupted: ") {
			t.Errorf("the interrupted survey has this result:\n%s", screen)
		}

		// One plot and one table of each kind of result keep the test cheap.
		tables, _ := runCommand(t, time.Minute, program("reports"), "show", folder, "-o", folder+".csv")
		_, tables, _ = strings.Cut(tables, "one of:")
		table := strings.Fields(tables)[0]
		if text := reportOf(t, "show", folder, table); strings.Count(text, "\n") < 2 {
			t.Errorf("%s: the table %s has no row: %s", name, table, text)
		}
		if files := strings.Fields(reportOf(t, "show", folder, "--narrow", "-o", folder+"-plots/")); len(files) > 0 {
			plot := strings.TrimSuffix(filepath.Base(files[0]), ".png")
			reportOf(t, "show", folder, plot, "-o", folder+".svg")
			reportOf(t, "show", folder, plot, "-o", folder+".pdf")
		}
	}
}

func TestStoredStudiesGetTheirReports(t *testing.T) {
	forEachArchive(t, "studies", writeStudies, checkStoredStudies)
}

func checkStoredStudies(t *testing.T, dir string) {
	for name, title := range reportTitles {
		checkTextFormats(t, filepath.Join(dir, name), title)
	}
	wantTexts(t, markdownOf(t, filepath.Join(dir, "compare", "comparison.json")), "10.0.0.2:6379", "10.0.0.3:6379")
}

// writeStudies makes a release write an archive of kind "studies" to dir.
func writeStudies(t *testing.T, dir string) {
	previousProgram(t, "node") // the load generator starts the node that is in its own directory
	runEveryCommand(t, dir, "whole=1; PATH="+quote(filepath.Dir(previousProgram(t, "loadgen")))+":$PATH")

	// The documents suffice, and the other files name paths of this machine.
	if out, err := exec.Command("find", dir, "-type", "f", "!", "-regex", dir+`/[a-z]*/[a-z]*\.json`, "-delete").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// checkTextFormats checks that the formats of a result agree on its kind and verdict, and returns the terminal's text.
func checkTextFormats(t *testing.T, folder, title string) (screen string) {
	t.Helper()
	screen = reportOf(t, "show", folder)
	verdict, _, _ := strings.Cut(screen, ":")
	wantTexts(t, screen, "\nReport: headroom-reports show ")
	wantTexts(t, markdownOf(t, folder), "# "+title, "**"+verdict+"**")

	file := renderReport(t, "show", folder)
	checkSelfContained(t, file)
	html := string(readFile(t, file))
	if !strings.Contains(html, ">"+verdict+"</p><h1>"+title) {
		t.Errorf("%s does not start with %q and %q", file, verdict, title)
	}
	if tile := regexp.MustCompile(`class="number[^>]*>(not (meas|rec|aud|test)|no steady|none detected)[^<]*`).FindString(html); tile != "" {
		t.Errorf("%s has a tile without a measurement: %s", file, tile)
	}
	return screen
}

// markdownOf returns the report of the result at path as Markdown.
func markdownOf(t *testing.T, path string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "report.md")
	reportOf(t, "show", path, "-o", file)
	return string(readFile(t, file))
}

// reportOf returns the output of headroom-reports, which must succeed.
func reportOf(t *testing.T, args ...string) string {
	t.Helper()
	out, code := runCommand(t, time.Minute, program("reports"), args...)
	if code != 0 {
		t.Fatalf("headroom-reports %v: exit code %d:\n%s", args, code, out)
	}
	return out
}
