package program

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/planner/examples"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// fewDraws makes the plans of a test quick.
const fewDraws = "--set=draws=100"

// writeFiles writes pairs of a name and a text to a new folder, which becomes the current one.
func writeFiles(t *testing.T, pairs ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for pair := range slices.Chunk(pairs, 2) {
		if err := os.MkdirAll(filepath.Dir(pair[0]), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(pair[0], []byte(pair[1]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// planTable runs plan --json for several systems, and returns the document and its rows by name.
func planTable(t *testing.T, wantCode int, args ...string) (all planfile.Systems, byName map[string]*planfile.System) {
	t.Helper()
	code, out, errOut := run(t, append([]string{"plan", "--json", fewDraws}, args...)...)
	if err := json.Unmarshal([]byte(out), &all); err != nil || code != wantCode {
		t.Fatalf("plan %v: exit code %d, want %d: %v\n%s%s", args, code, wantCode, err, errOut, out)
	}
	byName = map[string]*planfile.System{}
	for _, s := range all.Rows {
		byName[s.Name] = s
	}
	return all, byName
}

func asJSON(t *testing.T, v any) string {
	t.Helper()
	b, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// randomSystem returns the cells of a system by their columns, all of which are flags.
func randomSystem(r *rand.Rand) map[string]string {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	shards, replicas := 1+r.IntN(3), r.IntN(3)
	cells := map[string]string{
		"store": pick("redis", "redis@7.1", "valkey", "memcached", "redis,valkey"), "used-memory": fmt.Sprint(5+r.IntN(85), "%"),
		"today": fmt.Sprint(shards*(1+replicas), " x ", pick("cache.t4g.medium", "cache.m6g.large", "cache.r6g.2xlarge", "r7g.xlarge", "8 cores, 64GB")),
		"peak":  pick("", "1.5", "3"), "growth": pick("", "", "4%"),
	}
	if cells["store"] != "memcached" {
		cells["shards"], cells["replicas"] = fmt.Sprint(shards), fmt.Sprint(replicas)
	}
	if r.IntN(2) == 0 {
		cells["cpu"] = fmt.Sprint(2+r.IntN(70), "%")
	} else {
		cells["reads"], cells["writes"] = fmt.Sprint(1+r.IntN(90), "k/s"), pick("", "0", "2k/s")
	}
	return cells
}

// A row omits analyses, so it is compared both with the short answer and with the complete plan of --json.
func TestEachRowEqualsItsSinglePlan(t *testing.T) {
	const seed = 148
	r := rand.New(rand.NewPCG(seed, 0))
	systems := []map[string]string{{"store": "valkey", "data": "30GB", "reads": "20k/s", "provider": "aws"}}
	for range 11 {
		systems = append(systems, randomSystem(r))
	}

	columns := strings.Fields("store today shards replicas used-memory data cpu reads writes peak growth provider")
	records, flags := [][]string{append([]string{"name"}, columns...)}, make([][]string, len(systems))
	for i, cells := range systems {
		record := []string{fmt.Sprint("s", i)}
		for _, column := range columns {
			record = append(record, cells[column])
			if cells[column] != "" {
				flags[i] = append(flags[i], "--"+column, cells[column])
			}
		}
		records = append(records, record)
	}
	var file strings.Builder
	if err := csv.NewWriter(&file).WriteAll(records); err != nil {
		t.Fatal(err)
	}
	writeFiles(t, "all.csv", file.String())
	_, rows := planTable(t, command.ExitOK, "all.csv")

	for i := range systems {
		row, args := rows[fmt.Sprint("s", i)], append([]string{"plan", fewDraws}, flags[i]...)
		_, short, _ := run(t, args...)
		lines, _, _ := strings.Cut(short, "\n\n")
		var want []string
		for _, label := range strings.Fields("Do Because Today Safety Cheaper Unsure") {
			if text := row.Answer[strings.ToLower(label)]; text != "" {
				want = append(want, label+": "+text)
			}
		}
		if diff := cmp.Diff(strings.Fields(lines), strings.Fields(strings.Join(want, " "))); diff != "" {
			t.Errorf("seed %d, %q: the row differs from the short answer:\n%s", seed, args, diff)
		}
		if !strings.Contains(systems[i]["store"], ",") { // a comparison has no plan file of its own
			wantEqualToSinglePlan(t, row, args)
		}
	}
}

// wantEqualToSinglePlan compares a row with the complete plan that the command line args prints as JSON.
func wantEqualToSinglePlan(t *testing.T, row *planfile.System, args []string) {
	t.Helper()
	_, out, _ := run(t, append(args, "--json")...)
	p, err := planfile.Read(writeFile(t, out))
	if err != nil {
		t.Fatal(err)
	}
	single := explain.SummarizeSystem(p)
	single.Name, single.Source, single.Warnings = row.Name, row.Source, row.Warnings
	if diff := cmp.Diff(asJSON(t, single), asJSON(t, row)); diff != "" {
		t.Errorf("%q: the row differs from the complete plan:\n%s", args, diff)
	}
}

func TestTheTableOrdersRisksThenSavingsAndAddsThemUp(t *testing.T) {
	_, example, _ := run(t, "example", "systems")
	writeFiles(t, "systems.csv", example)
	all, _ := planTable(t, command.ExitOK, "systems.csv")

	var order []string
	today, after := 0.0, 0.0
	for _, s := range all.Rows {
		order = append(order, s.Name+" "+string(s.Status))
		today, after = today+*s.Today.USDPerMonth, after+*s.Recommended.USDPerMonth
	}
	expect.Equal(t, "order", strings.Join(order, ", "),
		"checkout insufficient, sessions sufficient, search sufficient, pages sufficient, rate-limits sufficient, carts sufficient")
	expect.Equal(t, "changed systems", all.Totals.Changed, 4)
	const rounding = 6 // a dollar for each system
	if got := all.Totals.SavingUSD - all.Totals.ExtraUSD; got < today-after-rounding || got > today-after+rounding {
		t.Errorf("the saving is $%v, want $%v", got, today-after)
	}

	_, out, _ := run(t, "plan", "systems.csv", fewDraws)
	want := `(?s)^Do: +Change 4 of your 6 systems, and save .*Today: +1 is not sufficient and 5 are sufficient.*` +
		`\n !! checkout .*\n +sessions +2 x \S*r6g.4xlarge +memory \d+% +2 x \S*r6g.2xlarge .*-\$1,198\n.*\n2 systems are right as they are`
	if !regexp.MustCompile(want).MatchString(out) || strings.Contains(out, "carts") {
		t.Errorf("want %s, without carts:\n%s", want, out)
	}
}

func TestSystemsAreReadAsSpreadsheetsSaveThem(t *testing.T) {
	const plain = "name,store,today,used-memory,cpu,peak,limits.cpu\ncafé,redis,2 x cache.m6g.large,1.5GB,40.5%,1.5,\nb,valkey,2 x cache.r6g.xlarge,20%,5%,,50%\n"
	planOf := func(text string) string {
		t.Helper()
		writeFiles(t, "Systems.CSV", text)
		all, _ := planTable(t, command.ExitOK, "Systems.CSV")
		for _, s := range all.Rows {
			s.Source = ""
		}
		return asJSON(t, all)
	}
	want := planOf(plain)
	f := func(name, text string) {
		t.Helper()
		if diff := cmp.Diff(want, planOf(text)); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
	f("semicolons and decimal commas", strings.NewReplacer(",", ";", "1.5", "1,5", "40.5", "40,5").Replace(plain))
	f("letter case", strings.NewReplacer("name,store,today,used-memory,cpu,peak,limits.cpu", "NAME,Store,Today,Used Memory,CPU,--peak,Limits.CPU",
		"redis", "Redis", "valkey", "VALKEY", "cache.m6g.large", "Cache.M6G.Large").Replace(plain))
	f("empty rows and a title", "Our caches,,,,,,\n\n"+strings.ReplaceAll(plain, "\n", "\n,,,,,,\n\n"))
	f("Windows", "\uFEFF"+strings.ReplaceAll(plain, "\n", "\r\n"))
	f("an ignored first column", "# Ticket,"+strings.NewReplacer("\ncaf", "\n#12,caf", "\nb", "\n,b").Replace(plain))
	f("an ignored column", strings.Replace(strings.ReplaceAll(plain, "\n", ",ada\n"), "ada", "# Owner", 1))
}

func TestRowsThatFailAreNamedAndTheOthersArePlanned(t *testing.T) {
	writeFiles(t, "s.csv", `name,today,used-memory,cpu,budget-usd-per-hour
size,2 x cache.m6g.large,lots,5%,
a 19" rack,2 x cache.m6g.large,1GB,5%,
type,2 x cache.m6g.larg,1GB,5%,
cells,2 x 8 cores, 64GB,1GB,5%,9
good,2 x cache.r6g.4xlarge,1GB,5%,
poor,2 x cache.r6g.4xlarge,50GB,5%,0.01
unpriced,"2 x 8 cores, 64GB",1GB,5%,
`)
	all, rows := planTable(t, command.ExitFailed, "s.csv")
	expect.Equal(t, "rows", len(all.Rows), 7)
	expect.Equal(t, "the first row", all.Rows[0].Status, planfile.SystemInfeasible)
	expect.Equal(t, "today's total", all.Totals.TodayUSD, 2397) // that of the README's plan
	expect.Equal(t, "saving", all.Totals.SavingUSD, -*rows["good"].ChangeUSD)

	_, out, _ := run(t, "plan", "s.csv", fewDraws)
	for _, want := range []string{`size (s.csv:2): used-memory: size "lots"`, `(s.csv:3): bare "`, `type (s.csv:4): today.type: the catalogs have no`,
		"cells (s.csv:5): 6 cells, but the header has 5",
		"leave out 4 systems that could not be planned, 1 system for which no cluster suffices and 1 system without comparable prices"} {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}

	writeFiles(t, "s.csv", "name,today,used-memory\npoor,2 x cache.r6g.4xlarge,50GB\n")
	exits(t)(command.ExitTargetMissed, "Do:       No cluster meets the requirements of 1 system.",
		"plan", "s.csv", fewDraws, "--set", "budget-usd-per-hour=0.01")
}

func TestAFaultOfTheWholeInputPlansNothing(t *testing.T) {
	f := func(says, text string, args ...string) {
		t.Helper()
		writeFiles(t, "s.csv", text, "empty/notes.txt", "")
		exits(t)(command.ExitUsage, says, append([]string{"plan", "s.csv"}, args...)...)
	}
	const valid = "name,data\na,1GB\n"
	f(`s.csv:1: unknown column "peek": the nearest is "peak"`, "name,peek\na,2\n")
	f(`unknown column "out"`, "name,out\na,b.html\n")
	f("appears twice", "name,redundancy.fail-servers,redundancy.fail-nodes\na,1,2\n")
	f("s.csv:1: column 3 has no name, but line 3 has a value in it", "name,data,,reads\na,1GB,,1k/s\nb,1GB,95%,1k/s\n")
	f("no header", "system,data\na,1GB\n")
	f("has no systems", "name,data\n")
	f("empty has no systems", valid, "empty")
	f("line 2", "name,data\n\"a,1GB\nb,1GB\n")
	f("at most 10,000 systems", "name,data\n"+strings.Repeat("a,1GB\n", maxSystems+1))
	f("would overwrite the input", valid, "-o", "s.csv")
	f("must be the only argument", valid, "redis://127.0.0.1:1")
	f("--store", valid, "--store", "mongo")
}

func TestFlagsAreTheDefaultsOfTheRows(t *testing.T) {
	writeFiles(t, "s.csv", "name,store,cpu,peak,limits.cpu\ndefaults,,,,\nown,redis,20%,1,80%\n")
	_, rows := planTable(t, command.ExitOK, "s.csv", "--today", "2xcache.r6g.large", "--used-memory", "10MB", "--store", "valkey", "--cpu", "10%",
		"--set", "peak-factor=3", "--set", "limits.cpu=40%")
	f := func(name, want string) {
		t.Helper()
		s := rows[name]
		expect.Equal(t, name, fmt.Sprintf("%s %s %.2f", s.Today.Store.Name, s.Busiest.Resource, *s.Busiest.Utilisation), want)
	}
	f("defaults", "valkey cpu 0.75") // 10% * 3 / 40%
	f("own", "redis cpu 0.25")       // 20% * 1 / 80%

	writeFiles(t, "s.csv", "name,today,store,used-memory\nown,2 x cache.r6g.xlarge,redis,1GB\n")
	_, rows = planTable(t, command.ExitOK, "s.csv", "--set=today.type=cache.r6g.large", "--set=today.servers=4")
	today := rows["own"].Today
	expect.Equal(t, "a row's own cluster", fmt.Sprint(today.Servers, " ", today.Type), "2 cache.r6g.xlarge")
}

func TestAServerWithoutAReplicaShowsItsHealthyUtilization(t *testing.T) {
	writeFiles(t, "s.csv", "name,today,used-memory,cpu\nalone,1 x cache.r6g.large,10MB,30%\n")
	all, _ := planTable(t, command.ExitOK, "s.csv")
	s := all.Rows[0]
	expect.Equal(t, "row", fmt.Sprintf("%s %s %.2f", s.Status, s.Busiest.Resource, *s.Busiest.Utilisation), "below_margin cpu 0.50") // 30% / 60%
	if b := s.Today.BusiestResource; b != nil {
		t.Errorf("the plan did not evaluate the load after a failure, but reports %s", asJSON(t, b))
	}
}

func TestEachSystemCountsOnceAndCanBeToldApart(t *testing.T) {
	const needs = "version: 1\nnamespaces: [{name: a, records: 1M, value-size: 1kB, reads: 1k/s, writes: 0}]\n" +
		"today: {store: valkey, servers: 2, type: cache.r6g.2xlarge}\n"
	writeFiles(t, "all/dev/needs.yaml", needs, "all/prod/needs.yaml", needs, "other/x.yaml", needs,
		"s.csv", "name,data\n# a comment,1GB\n#REF!,lots\n")
	if err := os.Symlink("../other", "all/linked"); err != nil {
		t.Fatal(err)
	}
	all, rows := planTable(t, command.ExitFailed, "all", "./all/dev/needs.yaml", "s.csv", "s.csv")

	var names []string
	for _, s := range all.Rows {
		names = append(names, s.Name)
	}
	expect.Equal(t, "names", strings.Join(names, ", "), "needs (all/dev/needs.yaml), needs (all/prod/needs.yaml), linked, #REF!")
	expect.Equal(t, "compared systems", all.Totals.Compared, 2)
	if w := rows[names[0]].Warnings; !slices.Contains(w, "another system has the same name, and each counts in the totals") {
		t.Errorf("warnings: %q", w)
	}
}

func TestFilesAndFoldersAreSystems(t *testing.T) {
	const needs = "version: 1\nnamespaces: [{name: a, records: 1M, value-size: 1kB, reads: 1k/s, writes: 0}]\n" +
		"today: {store: valkey, servers: 2, type: cache.r6g.2xlarge}\n"
	writeFiles(t, "all/a.yaml", needs, "all/eu/b.YML", needs+"name: stated\n", "all/broken.yaml", needs+"wheels: 4\n", "all/.git/c.yaml", "", "all/notes.txt", "")
	all, rows := planTable(t, command.ExitFailed, "all")
	expect.Equal(t, "rows", len(all.Rows), 3)
	expect.Equal(t, "source", rows["stated"].Source, "all/eu/b.YML")
	if !strings.Contains(rows["broken"].Error, "broken.yaml:4") {
		t.Errorf("the error lacks its line: %s", rows["broken"].Error)
	}

	_, files := planTable(t, command.ExitOK, "all/a.yaml", "all/eu/b.YML")
	expect.Equal(t, "the row of a file", asJSON(t, files["a"]), asJSON(t, rows["a"]))
}

func TestEveryFormatHasEachRowAndKeepsNamesAsText(t *testing.T) {
	const formula, markup = "=1+2", "<img src=x>\x1b[2J"
	writeFiles(t, "s.csv", strings.NewReplacer("checkout", formula, "sessions", markup).Replace(string(examples.Systems))+"@failed,,,,,,,,,\n")
	outputOf := func(name string) string {
		t.Helper()
		code, out, errOut := run(t, "plan", "s.csv", fewDraws, "-o", name)
		b, err := os.ReadFile(name)
		if code != command.ExitFailed || err != nil || strings.Contains(out+errOut, "\x1b") {
			t.Fatalf("-o %s: exit code %d, %v: %q", name, code, err, out+errOut)
		}
		return string(b)
	}

	var all planfile.Systems
	if err := json.Unmarshal([]byte(outputOf("t.json")), &all); err != nil {
		t.Fatal(err)
	}
	records, err := csv.NewReader(strings.NewReader(outputOf("t.csv"))).ReadAll()
	if err != nil || len(records) != 1+7 || len(all.Rows) != 7 {
		t.Fatalf("%d records and %d rows, want 8 and 7: %v", len(records), len(all.Rows), err)
	}
	for i, s := range all.Rows {
		want := s.Name
		if strings.ContainsAny(want[:1], "=@") {
			want = "'" + want
		}
		expect.Equal(t, "name", records[1+i][0], want)
		expect.Equal(t, "answer", records[1+i][slices.Index(records[0], "do")], s.Answer["do"])
	}

	for _, name := range []string{"t.html", "t.md"} {
		if page := outputOf(name); strings.Contains(page, "<img") || !strings.Contains(page, "&lt;img") || !strings.Contains(page, "carts") {
			t.Errorf("%s has markup of a name, or lacks a row", name)
		}
	}
}
