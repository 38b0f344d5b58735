package convert

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/workloads"
)

// every converts text and checks that each of its lines with a setting is in
// want (as "key" when exact) or in a note.
func every(t *testing.T, name, text string, exact ...string) (*workloads.Workload, string) {
	t.Helper()
	w, notes, err := File(name, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, n := range notes {
		fmt.Fprintln(&all, n)
	}
	for i, line := range strings.Split(text, "\n") {
		key := regexp.MustCompile(`^[- ]*([a-z][a-z.-]*) *[=:]`).FindStringSubmatch(line)
		if key == nil {
			continue
		}
		known := false
		for _, e := range exact {
			known = known || e == key[1]
		}
		if !known && !strings.Contains(all.String(), fmt.Sprintf("line %d, %s: ", i+1, key[1])) {
			t.Errorf("line %d, %s: neither converted nor named:\n%s", i+1, line, all.String())
		}
	}
	if again, err := workloads.Parse("again", YAML(name, w, notes)); err != nil || again.SHA256() != w.SHA256() {
		t.Errorf("the YAML does not read back: %v\n%s", err, YAML(name, w, notes))
	}
	return w, all.String()
}

func TestYCSBsOwnWorkloadAIsConverted(t *testing.T) {
	w, notes := every(t, "workloads/workloada", `# Yahoo! Cloud System Benchmark
recordcount=1000
operationcount=1000
workload=site.ycsb.workloads.CoreWorkload

readallfields=true

readproportion=0.5
updateproportion=0.5
scanproportion=0
insertproportion=0

requestdistribution=zipfian
`, "recordcount", "operationcount", "workload", "readallfields", "readproportion", "updateproportion", "scanproportion", "insertproportion", "requestdistribution")
	if w.Records != 1000 || w.Mix[workloads.Get] != 50 || w.Mix[workloads.Update] != 50 || w.Keys.Distribution != "ycsb-zipfian" ||
		w.ValueSize.Max != 1000 || w.Name != "workloada" {
		t.Errorf("%s", w.YAML())
	}
	if !strings.Contains(notes, "the 10 fields are a hash") || w.Fields != 10 {
		t.Errorf("notes:\n%s", notes)
	}
}

func TestEveryPropertyIsConvertedOrNamed(t *testing.T) {
	w, notes := every(t, "w.properties", `recordcount = 5000
! a comment
fieldcount: 1
fieldlength 400
minfieldlength=100
fieldlengthdistribution=uniform
readproportion=7
readmodifywriteproportion=2
scanproportion=1
updateproportion=\
  0
requestdistribution=exponential
exponential.percentile=90
exponential.frac=0.5
maxscanlength=50
minscanlength=1
scanlengthdistribution=uniform
target=2000
threadcount=16
maxexecutiontime=60
hdrhistogram.percentiles=95,99
dataintegrity=true
insertorder=ordered
table=usertable
readallfields=false
hotspotdatafraction=0.1
batch.size=5
whatever=1
`, "recordcount", "minfieldlength", "readproportion", "updateproportion", "requestdistribution", "exponential.percentile", "exponential.frac",
		"fieldlength", "fieldcount", "minscanlength", "scanlengthdistribution", "maxscanlength", "fieldlengthdistribution", "threadcount", "maxexecutiontime")
	want := "get:70,"
	if got := string(w.YAML()); w.Mix[workloads.GetField] != 70 || w.Mix[workloads.ReadModifyWrite] != 20 || w.Mix[workloads.Scan] != 10 ||
		w.ValueSize.String() != "uniform(100B..400B)" || w.Keys.Percentile != 90 || w.Keys.Fraction != 0.5 || w.ScanLength != 50 {
		t.Errorf("want %s\n%s", want, got)
	}
	for _, want := range []string{"target: approximated", "line 28, whatever: not converted: unknown property of YCSB"} {
		if !strings.Contains(notes, want) {
			t.Errorf("no note %q in\n%s", want, notes)
		}
	}
}

func TestAYCSBFileKeepsItsThreadsRateAndLength(t *testing.T) {
	f := func(properties string, want workloads.RunDefaults) {
		t.Helper()
		w, notes, err := File("w.properties", []byte("recordcount=5\n"+strings.ReplaceAll(properties, " ", "\n")))
		if err != nil {
			t.Fatal(err)
		}
		if saved, err := workloads.Parse("saved", YAML("w", w, notes)); err != nil || saved.Test != want {
			t.Errorf("%s: got %+v, %v, want %+v", properties, w.Test, err, want)
		}
	}
	f("operationcount=0", workloads.RunDefaults{})
	f("threadcount=16 target=2000 operationcount=9000", workloads.RunDefaults{TotalConnections: 16, Rate: 2000, Requests: 9000})
	f("target=100 operationcount=6000 maxexecutiontime=60", workloads.RunDefaults{Rate: 100, Requests: 6000})
	f("target=100 operationcount=6001 maxexecutiontime=60", workloads.RunDefaults{Rate: 100, Duration: time.Minute})
	f("operationcount=1000000000 maxexecutiontime=60", workloads.RunDefaults{Duration: time.Minute})
}

func TestAsbenchStagesAreConverted(t *testing.T) {
	w, notes := every(t, "stages.yml", `- stage: 1
  duration: 1
  desc: "load"
  workload: I
  key-end: 200000
  object-spec: I8,B92
- stage: 2
  duration: 30
  desc: "read mostly"
  workload: RU,95
  tps: 5000
- stage: 3
  duration: 20
  workload: RUD,50,30
  pause: 9
  batch-read-size: 10
  expiration-time: 3600
- stage: 4
  workload: RUF,50,30,100,20
  key-end: 200000
  async: true
  udf: {module: m, function: f}
  read-bins: 1,2
`, "stage", "desc", "workload", "key-end", "object-spec", "duration", "batch-read-size", "expiration-time")
	if w.Records != 200_000 || w.ValueSize.Max != 100 || w.BatchSize != 10 || w.TTL.Hours() != 1 || len(w.Stages) != 4 {
		t.Fatalf("%s\n%s", w.YAML(), notes)
	}
	read, pause, batches, udf := w.Stages[0], w.Stages[1], w.Stages[2], w.Stages[3]
	if read.Rate != 5000 || read.Mix[workloads.Get] != 95 || read.Duration.Seconds() != 30 ||
		pause.Duration.Seconds() != 5 || pause.Factor != 0 ||
		batches.Mix[workloads.BatchGet] != 50 || batches.Mix[workloads.Delete] != 20 ||
		udf.Mix[workloads.Operate] != 20 || udf.Factor != 1 {
		t.Errorf("stages %+v", w.Stages)
	}
	for _, want := range []string{"line 22, udf: not converted", "(20 % of whole records)",
		"a random pause of 1 to 9 s becomes a fixed pause of 5.0 s"} {
		if !strings.Contains(notes, want) {
			t.Errorf("no note %q in\n%s", want, notes)
		}
	}
}

func TestObjectSpecificationsHaveSizes(t *testing.T) {
	for spec, want := range map[string]int{"I4": 4, "B1400": 1400, "3*I2,S10": 16, "D,b": 9, "I": 4, "[3*S10], {5*I1:B4}": 55, "[100*B1000]": 100_000,
		"2*{10*S4:[5*I8,D]}": 1040, `"a,b]", true, -12, 1.5f, 0xff, []`: 29, "S": 0, "I9": 0, "[S10": 0, "{S1}": 0, "X4": 0, "S10 S10": 0, "[]": 0,
		"9000*B1000": 0, "99999999999999999999*I1": 0, strings.Repeat("[", 1e5): 0} {
		if size, err := objectSize(spec); (err != nil) != (want == 0) || err == nil && int(size) != want {
			t.Errorf("%.40s: %v, %v, want %d bytes", spec, size, err, want)
		}
	}
}

func TestYCSBFieldsBecomeAHash(t *testing.T) {
	f := func(properties string, fields int, mix string) {
		t.Helper()
		if w, _, err := File("w.properties", []byte("recordcount=10\n"+properties)); err != nil || w.Fields != fields || w.MixText() != mix {
			t.Errorf("%q: %v, want %d fields and %s in %+v", properties, err, fields, mix, w)
		}
	}
	f("", 10, "get:95,update:5")
	f("fieldcount=3\nreadallfields=false\nwriteallfields=true", 3, "put:5,get-field:95")
	f("fieldcount=2000\nreadallfields=false", 0, "get:95,update:5")
}

func TestFieldLengthDistributionsKeepTheirMean(t *testing.T) {
	var sum, weights float64
	for length := 1.0; length <= 100; length++ {
		sum, weights = sum+length*math.Pow(length, -0.99), weights+math.Pow(length, -0.99)
	}
	for name, want := range map[string]float64{"uniform": 505, "zipfian": 10 * sum / weights} {
		w, _ := every(t, "w.properties", "recordcount=10\nfieldlengthdistribution="+name, "recordcount")
		if got := w.ValueSize.Mean(); math.Abs(got/want-1) > 0.01 {
			t.Errorf("%s: mean of %v is %.1f, want %.1f", name, w.ValueSize, got, want)
		}
	}
}

func TestSettingsAreCarriedOverOrRejected(t *testing.T) {
	const stages = "- stage: 1\n  workload: RU\n  %s\n- stage: 2\n  workload: RU\n  %s\n"
	w, _ := every(t, "a.yaml", fmt.Sprintf(stages, "pause: 3\n  ttl: 60", "expiration-time: 60"), "stage", "workload", "ttl", "expiration-time")
	if w.TTL.Seconds() != 60 || w.Mix[workloads.Get] != 50 {
		t.Errorf("%s", w.YAML())
	}
	for text, want := range map[string]string{
		fmt.Sprintf(stages, "object-spec: B100", "object-spec: B200"):     "object-spec: differs from line 3",
		fmt.Sprintf(stages, "key-end: 100", "key-end: 200"):               "key range: differs",
		fmt.Sprintf(stages, "batch-read-size: 10", "batch-write-size: 5"): "batch-write-size: differs",
		fmt.Sprintf(stages, "expiration-time: 10", "expiration-time: -1"): "expiration-time: differs",
		fmt.Sprintf(stages, "object-spec: Q7", "desc: x"):                 "object-spec: want I, D",
		"readproportion=1\n": "add recordcount=N",
		"recordcount=9\nfieldlengthdistribution=histogram\n":                `"histogram" cannot be converted`,
		"recordcount=9\nscanproportion=1\nminscanlength=50\n":               "minscanlength: 50 cannot",
		"recordcount=9\nscanproportion=1\nmaxscanlength=20000\n":            "maxscanlength: 20000",
		"recordcount=9\nscanproportion=1\nscanlengthdistribution=zipfian\n": `"zipfian" cannot`,
	} {
		if _, _, err := File("file", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestWhatMakesNoSenseIsAnErrorWithItsLine(t *testing.T) {
	f := func(name, text, want string) {
		t.Helper()
		if _, _, err := File(name, []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s %q: %v, want %q", name, text, err, want)
		}
	}
	f("a.properties", "recordcount=ten\n", `a.properties:1: recordcount: count "ten": want a whole number`)
	f("a.properties", "\nrequestdistribution=gauss\n", `a.properties:2: requestdistribution: "gauss" is none of`)
	f("a.properties", "# only a comment\n\n", "a.properties: no property")
	f("a.properties", "nonsense\n", "a.properties:1:")
	f("a.properties", "workload=site.ycsb.workloads.TimeSeriesWorkload\n", "only CoreWorkload")
	f("a.properties", "recordcount=1\nreadproportion=0\nupdateproportion=0\n", "sum to 0 percent")
	f("a.txt", "hello\n", "want a YCSB .properties file")
	f("a.yaml", "version: 1\n", "already a Headroom workload")
	f("a.yaml", "stage: 1\n", "want a list of asbench stages")
	f("a.yaml", "- stage: 1\n  workload: XX,5\n", `a.yaml:1: workload: "XX,5" is none of`)
	f("a.yaml", "- stage: 1\n  workload: RU,500\n", "not a percentage")
	f("a.yaml", "- stage: 1\n  duration: x\n  workload: RU,50\n", "duration:")
	f("a.yaml", "- stage: 1\n  workload: I\n", "nothing to measure")
	f("a.yaml", "- [x\n", "a.yaml")
}

func FuzzFileNeverPanics(f *testing.F) {
	f.Add("a.properties", "a=b\\\nc")
	f.Add("a.yaml", "- stage: 1\n  workload: RU,50\n  object-spec: 3*I2\n")
	f.Fuzz(func(t *testing.T, name, text string) {
		w, notes, err := File(name, []byte(text))
		if err != nil {
			return
		}
		if _, err := workloads.Parse("again", YAML(name, w, notes)); err != nil {
			t.Errorf("%v\n%s", err, YAML(name, w, notes))
		}
	})
}

func TestYCSBsInsertStartAndCountSayWhichRecords(t *testing.T) {
	f := func(text string, records int64, notes ...string) {
		t.Helper()
		w, all := every(t, "w.properties", text, "recordcount", "insertstart", "insertcount", "readallfields", "writeallfields")
		if w.Records != records {
			t.Errorf("%q: %d records, want %d", text, w.Records, records)
		}
		for _, n := range notes {
			if !strings.Contains(all, n) {
				t.Errorf("%q: no note %q in\n%s", text, n, all)
			}
		}
	}
	f("recordcount=1000\ninsertstart=200\n", 800, "line 2, insertstart: approximated: the 800 records from 200 on")
	f("recordcount=1000\ninsertstart=200\ninsertcount=300\n", 300, "line 3, insertcount: approximated: 300 of the 1000 records")
	f("insertcount=300\n", 300)
	f("recordcount=2e6\n", 2_000_000)
	f("recordcount=1,000,000\n", 1_000_000)
	f("RecordCount=5000\n", 5000, "line 1, recordcount: approximated: taken as recordcount; YCSB itself ignores the name RecordCount")
	f("recordcount=5000\nrecordcuont=1\n", 5000, `recordcuont: not converted: not a YCSB property: did you mean "recordcount"?`)
	f("recordcount=5000\nreadallfields=TRUE\nwriteallfields=True\n", 5000)
	f("recordcount=5000\nreadallfields=yes\n", 5000, `YCSB takes "yes" for false`)
}

func TestYCSBsFalseFiguresAreErrors(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if _, _, err := File("a.properties", []byte(text)); err == nil || !strings.HasPrefix(err.Error(), "a.properties:"+want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	f("recordcount=1000\ninsertstart=900\ninsertcount=200\n", "3: insertcount: records 900 to 1100 of a recordcount of 1000")
	f("recordcount=1000\ninsertstart=1000\n", "2: insertstart: ")
	f("recordcount=1000.5\n", "1: recordcount: count")
	f("recordcount=1.000\n", `1: recordcount: count "1.000" may be 1 or 1000`)
	f("recordcount=-5\n", "1: recordcount: ")
	f("readproportion=0,95\n", `1: readproportion: number "0,95" may be 0.95 or 095`)
	f("readproportion=-1\n", "1: readproportion: -1, want at least 0")
	f("fieldlength=0\n", "1: fieldlength: 0, want at least 1")
	f("fieldcount=1e9\nfieldlength=1e9\n", "2: fieldlength: ")
	f("threadcount=0\n", "1: threadcount: 0, want at least 1")
	f("operationcount=many\n", "1: operationcount: ")
	f("\nrecordcount="+strings.Repeat("9", 1e6), "2: recordcount: count \"9999")
}

func TestAsbenchsDefaultsAndLaterStagesAreNamed(t *testing.T) {
	w, notes := every(t, "s.yaml", "---\n- stage: 1\n  workload: RUD\n- stage: 2\n  workload: RUF\n  key-end: 500\n  object-spec: B100\n  duration: 5\n- stage: 3\n  workload: I\n- stage: 4\n  workload: RU\n",
		"stage", "workload", "duration")
	if len(w.Stages) != 3 || w.Records != 500 || w.ValueSize.Max != 100 {
		t.Fatalf("%s\n%s", w.YAML(), notes)
	}
	if m := w.Stages[0].Mix; m[workloads.Get] != 40 || m[workloads.Update] != 40 || m[workloads.Delete] != 20 {
		t.Errorf("RUD: %v", m)
	}
	if m := w.Stages[2].Mix; m[workloads.Get] != 50 || m[workloads.Update] != 50 {
		t.Errorf("RU: %v", m)
	}
	for _, want := range []string{"line 6, key-end: approximated: applied to all stages; in asbench", "line 7, object-spec: approximated: applied to all stages",
		"line 10, workload: not converted: an insert stage without a duration", "asbench defaults to 40 % reads"} {
		if !strings.Contains(notes, want) {
			t.Errorf("no note %q in\n%s", want, notes)
		}
	}
	f := func(text, want string) {
		t.Helper()
		if _, _, err := File("a.yaml", []byte(text)); err == nil || !strings.HasPrefix(err.Error(), "a.yaml:"+want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	f("- stage: 1\n  workload: RU\n---\n- stage: 2\n  workload: RU\n", "3:1: a second document, want one")
	f("- stage: 1\n  workload: RU\n- stage: 3\n  workload: RU\n", `3: stage: "3", want 2`)
	f("- stage: 1\n  workload: RU\n  tps: -5\n", "1: tps: count")
	f("- stage: 1\n  workload: RU,1,2,3,4\n", "1: workload: ")
	f("- stage: 1\n  workload: RUD,60,40\n", "1: workload: ")
	f("- stage: 1\n  workload: RU\n  workload: RR\n", "3:3: ")
	f("- stage: 1\n  workload: RU\n  duration: 0\n", "1: duration: 0 s, want 1 second")
}

// TestPropertiesAreTheSameHoweverTheyAreWritten shuffles and respells one
// workload.
func TestPropertiesAreTheSameHoweverTheyAreWritten(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	want := ""
	for range 200 {
		lines := []string{"recordcount" + pick("=", " = ", ":", " ", "=\\\n  ") + pick("20000", "2e4", "20,000", "20_000", "20k"),
			"readproportion" + pick("=", ": ") + pick("0.9", ".90", "9e-1"), "updateproportion=" + pick("0.1", "0.10"),
			"requestdistribution=" + pick("zipfian", "Zipfian"), "writeallfields=" + pick("true", "TRUE", "True"), pick("", "# a comment", "! another")}
		r.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
		text := pick("", "\ufeff") + strings.Join(lines, pick("\n", "\r\n", "\n\n")) + pick("", "\n")
		w, _, err := File("w.properties", []byte(text))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if want == "" {
			want = w.SHA256()
		}
		if w.SHA256() != want || w.Records != 20000 || w.Mix[workloads.Get] != 90 {
			t.Fatalf("%q gives another workload:\n%s", text, w.YAML())
		}
	}
}
