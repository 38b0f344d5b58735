package convert

import (
	"errors"
	"fmt"

	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads"
	"headroom/workloads/strict"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

// asbenchStage is one stage of an asbench file.
type asbenchStage struct {
	startLine  int               // the line on which the stage starts
	lineByKey  map[string]int    // the line of each key
	valueByKey map[string]string // the value of each key
}

// asbenchKeys are the keys of a stage (asbench 2.2).
var asbenchKeys = map[string]bool{"stage": true, "desc": true, "duration": true, "workload": true, "tps": true, "object-spec": true,
	"key-start": true, "key-end": true, "read-bins": true, "write-bins": true, "pause": true, "batch-size": true, "batch-read-size": true,
	"batch-write-size": true, "batch-delete-size": true, "async": true, "random": true, "expiration-time": true, "udf": true, "ttl": true}

// asbenchConverter converts one file.
type asbenchConverter struct {
	w     *workloads.Workload
	notes []Note
	// All stages of a workload share these settings. Each field that ends in Line holds the number of the line that set
	// the setting, or zero if no stage has set it yet.
	keyRangeStart, keyRangeEnd int64 // the keys are those in [keyRangeStart, keyRangeEnd)
	keysLine                   int
	sizeLine                   int
	stageNumber                int // number of the current stage, starting at 1
	batchLine                  int
	ttlLine                    int
}

// Asbench converts a stage file of asbench (--workload-stages). An insert stage at the beginning
// becomes the load phase.
func Asbench(name string, b []byte) (*workloads.Workload, []Note, error) {
	stages, err := parseStages(name, b)
	if err != nil {
		return nil, nil, err
	}

	w, err := baseWorkload(name)
	if err != nil {
		return nil, nil, err
	}
	w.Keys.Distribution = "uniform"
	w.Records = 1_000_000

	a := &asbenchConverter{w: w}
	for i := range stages {
		a.stageNumber = i + 1
		if err := a.convertStage(&stages[i]); err != nil {
			return nil, a.notes, errors.New(text.ShortenQuotes(fmt.Sprintf("%s:%d: %s", name, stages[i].startLine, err)))
		}
	}
	if len(w.Stages) == 0 {
		return nil, a.notes, fmt.Errorf("%s: no stage reads or writes, so there is nothing to measure", name)
	}

	// The workload takes the mix of the first stage that has one. A pause has none.
	hasMix := func(s workloads.Stage) bool { return s.Mix != [workloads.NumOps]float64{} }
	w.Mix = w.Stages[slices.IndexFunc(w.Stages, hasMix)].Mix

	if a.keysLine == 0 {
		a.notes = append(a.notes, Note{Key: "keys", Kind: Approximated, Text: "asbench defaults to 1000000 keys (-k)"})
	}
	if a.sizeLine == 0 {
		w.ValueSize = workloads.FixedSize(4)
		a.notes = append(a.notes, Note{Key: "object-spec", Kind: Approximated, Text: "asbench defaults to one integer of 4 bytes (-o I4)"})
	}
	return w, a.notes, nil
}

func parseStages(name string, b []byte) ([]asbenchStage, error) {
	f, err := strict.Read(name, b, strict.FileKind{Description: "a file of stages", MaxBytes: MaxFileSize})
	if err != nil {
		return nil, err
	}
	list, ok := f.Body.(*ast.SequenceNode)
	if !ok {
		return nil, fmt.Errorf("%s: want a list of asbench stages, such as \"- stage: 1\"", name)
	}

	var stages []asbenchStage
	for _, n := range list.Values {
		s := asbenchStage{startLine: n.GetToken().Position.Line, lineByKey: map[string]int{}, valueByKey: map[string]string{}}
		err := f.ReadBlock(n, strict.ErrorPrefixes{Block: "a stage: "}, func(key *token.Token, v ast.Node) error {
			value, single := strict.Scalar(v)
			if !single && key.Value == "object-spec" {
				return f.ErrorAt(v.GetToken(), "object-spec: put a specification that starts with a list or a map in quotes")
			}
			if !single && key.Value != "udf" && asbenchKeys[key.Value] {
				return f.ErrorAt(v.GetToken(), "%s: want a single value", key.Value)
			}
			s.lineByKey[key.Value] = key.Position.Line
			s.valueByKey[key.Value] = strings.TrimSpace(value)
			return nil
		})
		if err != nil {
			return nil, err
		}
		stages = append(stages, s)
	}
	return stages, nil
}

func (a *asbenchConverter) addNote(s *asbenchStage, key string, kind NoteKind, format string, args ...any) {
	a.notes = append(a.notes, Note{Line: s.lineByKey[key], Key: key, Kind: kind, Text: fmt.Sprintf(format, args...)})
}

// noteEarlierStages adds a note if key is first set after the first stage. For the earlier stages, asbench uses the
// value from its command line, which the file does not show. usual describes asbench's default for that value.
func (a *asbenchConverter) noteEarlierStages(s *asbenchStage, key, usual string) {
	if a.stageNumber > 1 {
		a.addNote(s, key, Approximated, "applied to all stages; in asbench, earlier stages use the command line's value, %s by default", usual)
	}
}

// parseNumber parses the value of key as a non-negative integer, or returns fallback if the stage lacks the key. A
// TTL may be negative.
func (s *asbenchStage) parseNumber(key string, fallback int64) (int64, error) {
	text, ok := s.valueByKey[key]
	if !ok {
		return fallback, nil
	}

	sign := int64(1)
	if rest, isNegative := strings.CutPrefix(text, "-"); isNegative && (key == "expiration-time" || key == "ttl") {
		text = rest
		sign = -1
	}

	v, err := units.ParseCount(text)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", key, err)
	}
	return sign * v, nil
}

func (a *asbenchConverter) convertStage(s *asbenchStage) error {
	if s.valueByKey["workload"] == "" {
		return errors.New("a stage without workload")
	}
	if n, err := s.parseNumber("stage", int64(a.stageNumber)); err != nil || n != int64(a.stageNumber) {
		return fmt.Errorf("stage: %s, want %d: asbench runs stages that are numbered in order",
			text.Quote(s.valueByKey["stage"]), a.stageNumber)
	}
	if err := a.convertSharedSettings(s); err != nil {
		return err
	}

	desc := toPrintableASCII(s.valueByKey["desc"])
	st := workloads.Stage{Name: desc[:min(len(desc), 100)], Factor: 1, RampTo: -1, RampToFactor: -1}
	kind, args, hasComma := strings.Cut(strings.ToUpper(s.valueByKey["workload"]), ",")
	if hasComma && strings.TrimSpace(args) == "" {
		return fmt.Errorf("workload: %q: no percentage after the comma", s.valueByKey["workload"])
	}
	if err := a.convertMix(s, &st, kind, args); err != nil {
		return err
	}

	// In asbench, I and DB go through the keys once, but a stage of a workload lasts for a given time.
	_, timed := s.valueByKey["duration"]
	switch {
	case kind == "I" && a.stageNumber == 1:
		a.addNote(s, "workload", Approximated, "the first insert stage becomes the load phase, which has no rate or time limit")
		return nil
	case kind == "I" && !timed:
		a.addNote(s, "workload", Dropped, "an insert stage without a duration is left out; give it a duration")
		return nil
	case kind == "I":
		a.addNote(s, "workload", Approximated, "inserts for the stage's duration; asbench continues until all keys are inserted")
	case kind == "DB":
		a.addNote(s, "workload", Dropped, "DB deletes bins of a range of keys once; the whole stage is left out")
		return nil
	}
	return a.convertTiming(s, &st)
}

// convertTiming sets duration, rate and pause, and adds the stage.
func (a *asbenchConverter) convertTiming(s *asbenchStage, st *workloads.Stage) error {
	seconds, err := s.parseNumber("duration", 10)
	if err != nil {
		return err
	}
	st.Duration = time.Duration(seconds) * time.Second
	if seconds < 1 || seconds > 365*86400 {
		return fmt.Errorf("duration: %d s, want 1 second to a year", seconds)
	}

	tps, err := s.parseNumber("tps", 0)
	if err != nil {
		return err
	}
	if tps > 0 {
		st.Rate = units.Rate(tps)
		st.Factor = 0
		a.addNote(s, "tps", Approximated, "asbench's rate falls when the target stalls; here the load is open loop, so requests queue up")
	} else {
		a.addNote(s, "stage", UseFlag,
			"--connections 16: the stage sets no tps, so asbench would run 16 unthrottled threads (-z); use --rate for a fixed rate")
	}

	pause, err := s.parseNumber("pause", 0)
	if err != nil {
		return err
	}
	if pause > 0 {
		a.addNote(s, "pause", Approximated, "a random pause of 1 to %d s becomes a fixed pause of %.1f s", pause, float64(pause+1)/2)
		a.w.Stages = append(a.w.Stages, workloads.Stage{Name: "pause", Duration: time.Duration(pause+1) * time.Second / 2,
			RampTo: -1, RampToFactor: -1})
	}

	a.w.Stages = append(a.w.Stages, *st)
	return nil
}

// maxPercentages is the number of percentages that may follow each kind of workload.
var maxPercentages = map[string]int{"I": 0, "DB": 0, "RU": 3, "RR": 3, "RUF": 4, "RUD": 4}

// parsePercentages parses the comma-separated percentages that follow the kind of workload.
func parsePercentages(args string) (list []float64, _ error) {
	if args == "" {
		return nil, nil
	}
	for part := range strings.SplitSeq(args, ",") {
		v, err := units.ParseNumber(strings.TrimSuffix(strings.TrimSpace(part), "%"))
		if err != nil || !(v >= 0 && v <= 100) {
			return nil, fmt.Errorf("workload: %q is not a percentage", part)
		}
		list = append(list, v)
	}
	return list, nil
}

// convertMix sets the mix: RU,r | RR,r | RUF,r,w | RUD,r,w | I | DB.
func (a *asbenchConverter) convertMix(s *asbenchStage, st *workloads.Stage, kind, args string) error {
	shares, err := parsePercentages(args)
	if err != nil {
		return err
	}
	if most, known := maxPercentages[kind]; known && len(shares) > most {
		return fmt.Errorf("workload: %q has too many percentages", s.valueByKey["workload"])
	}
	hasThreeOps := kind == "RUF" || kind == "RUD"
	if len(shares) == 0 && hasThreeOps {
		shares = []float64{40, 40}
		a.addNote(s, "workload", Approximated, "asbench defaults to 40 %% reads, 40 %% writes and 20 %% other operations")
	}

	// convertBatchSizes has already reported a batch size that does not parse.
	get, write := workloads.Get, workloads.Update
	if n, _ := s.parseNumber("batch-read-size", a.batchSize(s)); n > 1 {
		get = workloads.BatchGet
	}
	if n, _ := s.parseNumber("batch-write-size", a.batchSize(s)); n > 1 {
		write = workloads.BatchPut
	}

	numMixShares := 1 // the first percentages set the mix; any others are the shares that access whole records
	switch {
	case kind == "I":
		st.Mix[workloads.Insert] = 100
	case kind == "DB":
	case kind == "RU" || kind == "RR":
		reads := 50.0
		if len(shares) > 0 {
			reads = shares[0]
		}
		if kind == "RR" && write == workloads.Update {
			write = workloads.Put
		}
		st.Mix[get] = reads
		st.Mix[write] = 100 - reads
	case hasThreeOps && len(shares) >= 2 && shares[0]+shares[1] < 100:
		numMixShares = 2
		st.Mix[get] = shares[0]
		st.Mix[write] = shares[1]
		rest := 100 - shares[0] - shares[1]
		if kind == "RUD" {
			st.Mix[workloads.Delete] = rest
		} else {
			st.Mix[workloads.Operate] = rest
			a.addNote(s, "workload", Approximated, "the %v %% of Lua UDF calls become operate, which increments and reads a counter", rest)
		}
	default:
		return fmt.Errorf("workload: %q is none of I; RU,reads; RR,reads; RUF,reads,writes; RUD,reads,writes; DB", s.valueByKey["workload"])
	}

	for _, v := range shares[min(numMixShares, len(shares)):] {
		if v != 100 {
			a.addNote(s, "workload", Approximated, "reads and writes of single bins (%v %% of whole records) access the whole record", v)
		}
	}
	return nil
}

// batchSize reads batch-size, the older key for both batch sizes.
func (a *asbenchConverter) batchSize(s *asbenchStage) int64 {
	n, _ := s.parseNumber("batch-size", 1)
	return n
}

// convertSharedSettings converts the settings that all stages of a workload share: keys, size, batch size and TTL. It also
// notes the settings that have no counterpart.
func (a *asbenchConverter) convertSharedSettings(s *asbenchStage) error {
	for _, convert := range []func(*asbenchStage) error{a.convertKeyRange, a.convertObjectSpec, a.convertBatchSizes, a.convertTTL} {
		if err := convert(s); err != nil {
			return err
		}
	}
	a.noteUnsupported(s)
	return nil
}

// convertKeyRange takes the number of records from the first stage that has a key range.
func (a *asbenchConverter) convertKeyRange(s *asbenchStage) error {
	from, err := s.parseNumber("key-start", 0)
	if err != nil {
		return err
	}
	to, err := s.parseNumber("key-end", from+1_000_000)
	if err != nil {
		return err
	}

	switch {
	case s.valueByKey["key-start"] == "" && s.valueByKey["key-end"] == "":
	case to <= from:
		return fmt.Errorf("key-end %d is not above key-start %d", to, from)
	case a.keysLine == 0:
		a.keysLine = s.startLine
		a.keyRangeStart = from
		a.keyRangeEnd = to
		a.w.Records = to - from
		a.noteEarlierStages(s, ifElse(s.valueByKey["key-end"] != "", "key-end", "key-start"), "a million keys (-k)")
		if from != 0 {
			a.addNote(s, "key-start", Approximated, "keys begin at 0: %d records", to-from)
		}
	case from != a.keyRangeStart || to != a.keyRangeEnd:
		return differingStagesError("the key range", a.keysLine)
	}
	return nil
}

// convertBatchSizes sets the one batch size that a workload has for both reads and writes.
func (a *asbenchConverter) convertBatchSizes(s *asbenchStage) error {
	for _, key := range []string{"batch-size", "batch-read-size", "batch-write-size"} {
		n, err := s.parseNumber(key, 1)
		if key == "batch-size" && s.valueByKey["batch-read-size"] != "" && s.valueByKey["batch-write-size"] != "" {
			n = 1 // the read and write batch sizes both override batch-size
		}

		switch {
		case err != nil:
			return err
		case n <= 1:
		case a.batchLine == 0:
			a.batchLine = s.lineByKey[key]
			a.w.BatchSize = int(min(n, math.MaxInt32)) // stages without a batch size use single operations
		case n != int64(a.w.BatchSize):
			return differingStagesError(key, a.batchLine)
		}
	}
	return nil
}

// convertTTL converts the TTL, for which a stage has two alternative keys.
func (a *asbenchConverter) convertTTL(s *asbenchStage) error {
	key := ifElse(s.valueByKey["expiration-time"] == "" && s.valueByKey["ttl"] != "", "ttl", "expiration-time")
	ttl, err := s.parseNumber(key, 0)
	switch {
	case err != nil || s.valueByKey[key] == "":
		return err
	case s.valueByKey["ttl"] != "" && key != "ttl":
		return errors.New("give either ttl or expiration-time")
	case ttl < -2 || ttl > math.MaxUint32:
		return fmt.Errorf("%s: %d, want -2 to %d", key, ttl, uint32(math.MaxUint32))
	case a.ttlLine == 0:
		a.ttlLine = s.lineByKey[key]
		a.w.TTL = time.Duration(max(ttl, 0)) * time.Second
		if ttl > 0 {
			a.noteEarlierStages(s, key, "that of the namespace (-e 0)")
		}
	case time.Duration(max(ttl, 0))*time.Second != a.w.TTL:
		return differingStagesError(key, a.ttlLine)
	}

	if ttl < 0 {
		a.addNote(s, key, Approximated, "%d: writes name no TTL, which is the same only if the namespace has no default TTL", ttl)
	}
	return nil
}

// differingStagesError rejects a setting that changes between stages, which a workload cannot express.
func differingStagesError(key string, line int) error {
	return fmt.Errorf("%s: differs from line %d, but all stages of a workload share this setting; convert the stages as separate files",
		key, line)
}

// convertObjectSpec takes the value size from the stage's object specification.
func (a *asbenchConverter) convertObjectSpec(s *asbenchStage) error {
	spec, ok := s.valueByKey["object-spec"]
	if !ok {
		return nil
	}

	size, err := objectSize(spec)
	switch {
	case err != nil:
		return fmt.Errorf("object-spec: %w", err)
	case a.sizeLine == 0:
		a.sizeLine = s.lineByKey["object-spec"]
		a.w.ValueSize = workloads.FixedSize(size)
		a.noteEarlierStages(s, "object-spec", "an integer (-o I4)")
	case size != a.w.ValueSize.Max:
		return differingStagesError("object-spec", a.sizeLine)
	}

	if strings.ContainsAny(spec, "[{") {
		a.addNote(s, "object-spec", Approximated, "the elements of the lists and maps are one value of %v", size)
	}
	return nil
}

// noteUnsupported adds a note for each key that has no counterpart.
func (a *asbenchConverter) noteUnsupported(s *asbenchStage) {
	for _, key := range []string{"read-bins", "write-bins", "async", "random", "udf", "batch-delete-size"} {
		if _, ok := s.valueByKey[key]; !ok {
			continue
		}
		text := map[string]string{
			"read-bins":         "records are read whole",
			"write-bins":        "records are written whole",
			"async":             "operations are always asynchronous",
			"random":            "values always differ",
			"udf":               "there are no Lua functions",
			"batch-delete-size": "deletes are single",
		}[key]
		a.addNote(s, key, Dropped, "%s", text)
	}

	for _, key := range slices.Sorted(maps.Keys(s.valueByKey)) {
		if !asbenchKeys[key] {
			a.addNote(s, key, Dropped, "unknown key of an asbench stage")
		}
	}
}

func ifElse(yes bool, a, b string) string {
	if yes {
		return a
	}
	return b
}
