package daemon

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/testmark"
)

// The expected results in this file are derived from answers of Aerospike Community Edition 8.1.0.3, except for the
// differences that docs/clients.md lists.

// subject is one record under test, in a set of its own. Its methods fail the test unless an operation has the wanted
// outcome. An outcome is "ok", the name of an error code, or a record as formatRecord prints it.
type subject struct {
	t   *testing.T
	c   *as.Client
	key *as.Key
}

type (
	binMap       = as.BinMap
	policyOption func(*as.WritePolicy)
)

const (
	isSeeded      = "g1 a:1 s:x" // the record that seed writes
	errAbsent     = "KEY_NOT_FOUND_ERROR"
	errParameter  = "PARAMETER_ERROR"
	errGeneration = "GENERATION_ERROR"
	errBinType    = "BIN_TYPE_ERROR"
	errNoFeature  = "UNSUPPORTED_FEATURE"
)

func ifExists(a as.RecordExistsAction) policyOption {
	return func(p *as.WritePolicy) { p.RecordExistsAction = a }
}

func expiresIn(s uint32) policyOption { return func(p *as.WritePolicy) { p.Expiration = s } }

func atGeneration(g uint32) policyOption {
	return func(p *as.WritePolicy) { p.GenerationPolicy, p.Generation = as.EXPECT_GEN_EQUAL, g }
}

func belowGeneration(g uint32) policyOption {
	return func(p *as.WritePolicy) { p.GenerationPolicy, p.Generation = as.EXPECT_GEN_GT, g }
}

func sendKey(p *as.WritePolicy) { p.SendKey = true }

func addTo(bin string, v any) *as.Operation   { return as.AddOp(as.NewBin(bin, v)) }
func writeTo(bin string, v any) *as.Operation { return as.PutOp(as.NewBin(bin, v)) }

//lint:ignore SA1019 the gateway serves this operation, and not its successor
func appendTo(bin string, v any) *as.Operation { return as.AppendOp(as.NewBin(bin, v)) }

//lint:ignore SA1019 the gateway serves this operation, and not its successor
func prependTo(bin string, v any) *as.Operation { return as.PrependOp(as.NewBin(bin, v)) }

// formatRecord prints the generation, the TTL rounded to hours if there is one, and the bins.
func formatRecord(r *as.Record) string {
	text := fmt.Sprint("g", r.Generation)
	if r.Expiration != math.MaxUint32 {
		text += fmt.Sprintf(" %dh", (r.Expiration+1800)/3600)
	}
	bins := fmt.Sprint(map[string]any(r.Bins))
	return strings.TrimSpace(text + " " + bins[len("map["):len(bins)-1])
}

func outcome(r *as.Record, err as.Error) string {
	var e *as.AerospikeError
	switch {
	case errors.As(err, &e):
		return e.ResultCode.String()
	case err != nil:
		return err.Error()
	case r == nil:
		return "ok"
	}
	return formatRecord(r)
}

func (s *subject) check(got any, want string) {
	s.t.Helper()
	if fmt.Sprint(got) != want {
		s.t.Errorf("got %.200v, want %s", got, want)
	}
}

func (s *subject) policy(options ...policyOption) *as.WritePolicy {
	p := *s.c.DefaultWritePolicy
	for _, o := range options {
		o(&p)
	}
	return &p
}

func (s *subject) seed(options ...policyOption) {
	s.t.Helper()
	s.put(binMap{"a": 1, "s": "x"}, "ok", options...)
}

func (s *subject) is(want string, bins ...string) {
	s.t.Helper()
	s.check(outcome(s.c.Get(nil, s.key, bins...)), want)
}

func (s *subject) put(bins binMap, want string, options ...policyOption) {
	s.t.Helper()
	s.check(outcome(nil, s.c.Put(s.policy(options...), s.key, bins)), want)
}

func (s *subject) touch(want string, options ...policyOption) {
	s.t.Helper()
	s.check(outcome(nil, s.c.Touch(s.policy(options...), s.key)), want)
}

func (s *subject) remove(want string, options ...policyOption) {
	s.t.Helper()
	existed, err := s.c.Delete(s.policy(options...), s.key)
	if err == nil && !existed {
		s.check(errAbsent, want)
		return
	}
	s.check(outcome(nil, err), want)
}

func (s *subject) operate(want string, ops ...*as.Operation) {
	s.t.Helper()
	s.operateWith(func(*as.WritePolicy) {}, want, ops...)
}

func (s *subject) operateWith(o policyOption, want string, ops ...*as.Operation) {
	s.t.Helper()
	s.check(outcome(s.c.Operate(s.policy(o), s.key, ops...)), want)
}

// keys returns other keys of the subject's set.
func (s *subject) keys(n int) (list []*as.Key) {
	for i := range n {
		k, _ := as.NewKey("default", s.key.SetName(), i)
		list = append(list, k)
	}
	return list
}

// fill writes the records of s.keys(n) with their keys.
func (s *subject) fill(n int) {
	s.t.Helper()
	for _, k := range s.keys(n) {
		(&subject{s.t, s.c, k}).seed(sendKey)
	}
}

// byDigest returns the same record, addressed without its set and key.
func (s *subject) byDigest() *subject {
	k, _ := as.NewKeyWithDigest("default", "", nil, s.key.Digest())
	return &subject{s.t, s.c, k}
}

func (s *subject) batch(want string, items ...as.BatchRecordIfc) {
	s.t.Helper()
	s.check(outcome(nil, s.c.BatchOperate(nil, items)), "ok")
	var got []string
	for _, it := range items {
		if r := it.BatchRec(); r.ResultCode == types.OK {
			got = append(got, formatRecord(r.Record))
		} else {
			got = append(got, r.ResultCode.String())
		}
	}
	s.check(strings.Join(got, ", "), want)
}

// countFound returns the number of records that a batch has found, or its error.
func countFound(list []*as.Record, err as.Error) any {
	if err != nil {
		return outcome(nil, err)
	}
	n := 0
	for _, r := range list {
		if r != nil {
			n++
		}
	}
	return n
}

// summarize returns the totals of a scan or query, or its error.
func summarize(set *as.Recordset, err as.Error) string {
	if err != nil {
		return outcome(nil, err)
	}
	var records, keys, bins int
	for r := range set.Results() {
		if r.Err != nil {
			err = r.Err
			continue
		}
		records++
		bins += len(r.Record.Bins)
		if r.Record.Key.Value() != nil {
			keys++
		}
	}
	if err != nil {
		return outcome(nil, err)
	}
	return fmt.Sprintf("%d records, %d keys, %d bins", records, keys, bins)
}

func (s *subject) scans(want string, bins ...string) {
	s.t.Helper()
	s.check(summarize(s.c.ScanAll(nil, "default", s.key.SetName(), bins...)), want)
}

func (s *subject) info(name string) string {
	s.t.Helper()
	values, err := s.c.GetNodes()[0].RequestInfo(s.c.DefaultInfoPolicy, name, "node")
	if err != nil {
		s.t.Fatal(err)
	}
	return values[name]
}

// runCases runs each case on a record of its own. The name of a case is also the name of its set.
func runCases(t *testing.T, c *as.Client, cases map[string]func(s *subject)) {
	for name, f := range cases {
		key, err := as.NewKey("default", name, "id")
		if err != nil {
			t.Fatal(err)
		}
		t.Run(name, func(t *testing.T) { f(&subject{t, c, key}) })
	}
}

func TestTheGatewayAgreesWithAerospike(t *testing.T) {
	_, _, c := twoDoors(t, nil)
	for _, cases := range []map[string]func(*subject){
		recordCases, policyCases, generationCases, ttlCases, operateCases, batchCases, scanCases,
	} {
		runCases(t, c, cases)
	}
}

var recordCases = map[string]func(s *subject){
	"types": func(s *subject) {
		s.put(binMap{"b": []byte{7}, "e": "", "f": 2.5, "i": -3, "l": []any{1, "z"}, "m": map[any]any{"k": 2}, "s": "ü", "t": true}, "ok")
		s.is("g1 b:[7] e: f:2.5 i:-3 l:[1 z] m:map[k:2] s:ü t:true")
	},
	"a put merges": func(s *subject) { s.seed(); s.put(binMap{"b": 2}, "ok"); s.is("g2 a:1 b:2 s:x") },
	"nil removes bins and then the record": func(s *subject) {
		s.put(binMap{"a": nil}, errAbsent)
		s.is(errAbsent)
		s.seed()
		s.put(binMap{"a": nil}, "ok")
		s.is("g2 s:x")
		s.put(binMap{"a": nil, "s": nil}, "ok")
		s.is(errAbsent)
	},
	"selected bins": func(s *subject) { s.seed(); s.is("g1 a:1", "a", "none"); s.is("g1", "none") },
	"header and exists": func(s *subject) {
		s.check(fmt.Sprint(s.c.Exists(nil, s.key)), "false <nil>")
		s.seed()
		s.check(fmt.Sprint(s.c.Exists(nil, s.key)), "true <nil>")
		s.check(outcome(s.c.GetHeader(nil, s.key)), "g1")
	},
	"delete": func(s *subject) { s.seed(); s.remove("ok"); s.remove(errAbsent); s.is(errAbsent) },
	"limits": func(s *subject) {
		s.put(binMap{strings.Repeat("n", 16): 1}, "BIN_NAME_TOO_LONG")
		s.put(binMap{"v": make([]byte, 900<<10)}, "ok")
		s.put(binMap{"v": make([]byte, 9<<20)}, "RECORD_TOO_BIG")
	},
	"GeoJSON": func(s *subject) {
		const point = `{"type":"Point","coordinates":[3,4]}`
		s.put(binMap{"g": as.NewGeoJSONValue(point)}, "ok")
		s.is("g1 g:" + point)
	},
	"a value that the client rejects": func(s *subject) {
		s.put(binMap{"m": []as.MapPair{{Key: "k", Value: 1}}}, "SERIALIZE_ERROR")
		s.is(errAbsent)
	},
	"unknown namespace": func(s *subject) {
		s.key, _ = as.NewKey("other", "", 1)
		s.is("INVALID_NAMESPACE")
	},
	"info": func(s *subject) {
		s.check(s.info("status"), "ok")
		s.check(strings.Contains(s.info("latencies:"), "{default}-read"), "true")
	},
}

var policyCases = map[string]func(s *subject){
	"update-only": func(s *subject) {
		s.put(binMap{"b": 2}, errAbsent, ifExists(as.UPDATE_ONLY))
		s.seed()
		s.put(binMap{"b": 2}, "ok", ifExists(as.UPDATE_ONLY))
		s.is("g2 a:1 b:2 s:x")
	},
	"replace": func(s *subject) {
		s.seed(ifExists(as.REPLACE))
		s.is(isSeeded)
		s.put(binMap{"b": 2}, "ok", ifExists(as.REPLACE))
		s.is("g2 b:2")
	},
	"replace-only": func(s *subject) {
		s.put(binMap{"b": 2}, errAbsent, ifExists(as.REPLACE_ONLY))
		s.seed()
		s.put(binMap{"b": 2}, "ok", ifExists(as.REPLACE_ONLY))
		s.is("g2 b:2")
	},
	"create-only": func(s *subject) {
		s.seed(ifExists(as.CREATE_ONLY))
		s.put(binMap{"b": 2}, "KEY_EXISTS_ERROR", ifExists(as.CREATE_ONLY))
		s.is(isSeeded)
	},
	"a replace cannot build on the old bins": func(s *subject) {
		s.seed()
		for _, replace := range []policyOption{ifExists(as.REPLACE), ifExists(as.REPLACE_ONLY)} {
			s.touch(errParameter, replace)
			s.put(binMap{}, errParameter, replace)
			for _, op := range []*as.Operation{as.TouchOp(), addTo("a", 5), appendTo("s", "y"), prependTo("s", "y")} {
				s.operateWith(replace, errParameter, op)
				s.operateWith(replace, errParameter, op, as.GetOp())
				s.operateWith(replace, errParameter, writeTo("b", 1), op)
			}
		}
		s.is(isSeeded)
	},
	"reads with a replace policy": func(s *subject) {
		s.seed()
		s.operateWith(ifExists(as.REPLACE), isSeeded, as.GetOp())
		s.operateWith(ifExists(as.REPLACE), "g2", as.GetBinOp("a"), writeTo("a", 9))
		s.is("g2 a:9")
	},
	"a delete ignores the policy": func(s *subject) {
		for _, action := range []as.RecordExistsAction{as.CREATE_ONLY, as.REPLACE, as.REPLACE_ONLY, as.UPDATE_ONLY} {
			for _, o := range []policyOption{expiresIn(0), sendKey, belowGeneration(2)} {
				s.seed()
				s.remove("ok", ifExists(action), o)
				s.is(errAbsent)
			}
		}
	},
}

var generationCases = map[string]func(s *subject){
	"equal": func(s *subject) {
		s.put(binMap{"a": 2}, errGeneration, atGeneration(1))
		s.is(errAbsent)
		s.seed(atGeneration(0))
		s.put(binMap{"a": 2}, errGeneration, atGeneration(0))
		s.put(binMap{"a": 2}, "ok", atGeneration(1))
		s.put(binMap{"a": 3}, errGeneration, atGeneration(1))
		s.is("g2 a:2 s:x")
	},
	"greater": func(s *subject) {
		s.seed()
		s.put(binMap{"a": 2}, errGeneration, belowGeneration(1))
		s.put(binMap{"a": 3}, "ok", belowGeneration(5))
		s.is("g2 a:3 s:x")
	},
	"starts again after a delete": func(s *subject) {
		s.seed()
		s.seed()
		s.is("g2 a:1 s:x")
		s.remove("ok")
		s.seed(atGeneration(0))
		s.is(isSeeded)
	},
	"starts again after expiry": func(s *subject) {
		s.seed()
		s.seed(expiresIn(1))
		eventually(s.t, "the record expires", func() bool { return outcome(s.c.Get(nil, s.key)) == errAbsent })
		s.put(binMap{"b": 1}, "ok")
		s.is("g1 b:1")
	},
	"a lock is taken twice": func(s *subject) {
		for range 2 {
			s.seed(ifExists(as.CREATE_ONLY))
			s.remove("ok", atGeneration(1))
		}
		s.is(errAbsent)
	},
	"delete and touch": func(s *subject) {
		s.seed()
		s.remove(errGeneration, atGeneration(7))
		s.touch(errGeneration, atGeneration(7))
		s.is(isSeeded)
	},
	"a missing record has no generation to check": func(s *subject) {
		for range 2 { // the second round finds a tombstone
			s.remove(errAbsent, atGeneration(1))
			s.remove(errAbsent, atGeneration(1), sendKey)
			s.touch(errAbsent, atGeneration(1))
			s.seed()
			s.remove("ok")
		}
	},
}

var ttlCases = map[string]func(s *subject){
	"each write sets the TTL": func(s *subject) {
		s.seed(expiresIn(7200))
		s.is("g1 2h a:1 s:x")
		s.seed(expiresIn(3600))
		s.is("g2 1h a:1 s:x")
		s.seed()
		s.is("g3 a:1 s:x")
		s.seed(expiresIn(3600))
		s.seed(expiresIn(as.TTLDontExpire))
		s.is("g5 a:1 s:x")
		s.seed(expiresIn(3600))
		s.operate("g7", addTo("a", 1))
	},
	"a kept TTL": func(s *subject) {
		s.seed(expiresIn(as.TTLDontUpdate))
		s.is(isSeeded)
		s.seed(expiresIn(3600))
		s.seed(expiresIn(as.TTLDontUpdate))
		s.put(binMap{"b": 1}, "ok", expiresIn(as.TTLDontUpdate), ifExists(as.REPLACE))
		s.is("g4 1h b:1")
	},
	"touch": func(s *subject) {
		s.touch(errAbsent, expiresIn(7200))
		s.seed(expiresIn(3600))
		s.touch("ok", expiresIn(7200))
		s.is("g2 2h a:1 s:x")
		s.touch("ok")
		s.is("g3 a:1 s:x")
	},
	"a read ignores the TTL of its policy": func(s *subject) {
		s.seed(expiresIn(7200))
		s.operateWith(expiresIn(50), "g1 2h a:1 s:x", as.GetOp())
		s.is("g1 2h a:1 s:x")
	},
}

var operateCases = map[string]func(s *subject){
	"add": func(s *subject) {
		s.operate("g1 a:2 f:1.5", addTo("a", 2), addTo("f", 1.5), as.GetOp())
		s.operate("g2 a:5 f:3.5", addTo("a", 3), addTo("f", 2.0), as.GetBinOp("a"), as.GetBinOp("f"))
		s.operate(errBinType, addTo("a", 0.5))
		s.operate(errBinType, addTo("f", 1))
		s.is("g2 a:5 f:3.5")
	},
	"add wraps around": func(s *subject) {
		s.put(binMap{"a": math.MaxInt64}, "ok")
		s.operate("g2", addTo("a", 1))
		s.is("g2 a:-9223372036854775808")
	},
	"append and prepend": func(s *subject) {
		s.seed()
		s.operate("g2 s:wxy", appendTo("s", "y"), prependTo("s", "w"), as.GetBinOp("s"))
		s.operate(errBinType, appendTo("s", []byte{1}))
	},
	"reads see the earlier operations": func(s *subject) {
		s.seed()
		s.operate("g2 a:1", as.GetBinOp("a"), writeTo("a", 8))
		s.operate("g3 a:[8 9]", as.GetBinOp("a"), writeTo("a", 9), as.GetBinOp("a"))
		s.operate("g4 a:9 s:x", as.GetOp(), writeTo("a", 1))
	},
	"a deleted record has generation 0": func(s *subject) {
		s.operate(errAbsent, as.DeleteOp())
		s.seed(expiresIn(3600))
		s.operate("g0 a:1", as.GetBinOp("a"), as.DeleteOp())
		s.seed()
		s.operate("g0 a:1 s:x", as.GetOp(), as.DeleteOp())
		s.is(errAbsent)
	},
	"delete and put": func(s *subject) { s.seed(); s.operate("g2", as.DeleteOp(), writeTo("n", 1)); s.is("g2 n:1") },
	"touch and read": func(s *subject) {
		s.seed()
		s.operateWith(expiresIn(3600), "g2 1h a:1 s:x", as.TouchOp(), as.GetOp())
		s.operateWith(expiresIn(7200), "g3 2h", as.TouchOp(), as.GetHeaderOp())
	},
	"a touch never creates": func(s *subject) {
		s.operate(errAbsent, as.TouchOp(), writeTo("a", 1))
		s.operate(errAbsent, addTo("a", 1), as.TouchOp())
		s.is(errAbsent)
	},
	"a failure changes nothing": func(s *subject) { s.seed(); s.operate(errBinType, writeTo("a", 7), addTo("s", 1)); s.is(isSeeded) },
	"a result for each operation": func(s *subject) {
		s.seed()
		s.operateWith(func(p *as.WritePolicy) { p.RespondPerEachOp = true }, "g2 a:[<nil> 2] none:<nil>",
			addTo("a", 1), as.GetBinOp("a"), as.GetBinOp("none"))
	},
	"concurrent adds": func(s *subject) {
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for range 25 {
					s.check(outcome(nil, s.c.Add(nil, s.key, binMap{"a": 1})), "ok")
				}
			})
		}
		wg.Wait()
		s.is("g200 a:200")
	},
}

var batchCases = map[string]func(s *subject){
	"batch reads": func(s *subject) {
		s.fill(3)
		s.check(countFound(s.c.BatchGet(nil, s.keys(5000))), "3")
		s.check(countFound(s.c.BatchGetHeader(nil, s.keys(5))), "3")
		s.check(fmt.Sprint(s.c.BatchExists(nil, s.keys(5))), "[true true true false false] <nil>")
	},
	"a mixed batch": func(s *subject) {
		k := s.keys(3)
		s.batch("g1 a:<nil>, "+errAbsent+", "+errAbsent+", g1 a:[<nil> 1]",
			as.NewBatchWrite(nil, k[0], writeTo("a", 1)), as.NewBatchRead(nil, k[1], nil), as.NewBatchDelete(nil, k[2]),
			as.NewBatchWrite(nil, s.key, addTo("a", 1), as.GetBinOp("a")))
	},
	"batch items fail alone": func(s *subject) {
		s.seed()
		stale, replace := as.NewBatchWritePolicy(), as.NewBatchWritePolicy()
		stale.GenerationPolicy, stale.Generation, replace.RecordExistsAction = as.EXPECT_GEN_EQUAL, 9, as.REPLACE
		s.batch(errGeneration+", "+errParameter+", "+isSeeded, as.NewBatchWrite(stale, s.key, writeTo("a", 2)),
			as.NewBatchWrite(replace, s.key, as.TouchOp()), as.NewBatchRead(nil, s.key, nil))
	},
	"batch delete": func(s *subject) {
		s.seed()
		s.batch("g0, "+errAbsent, as.NewBatchDelete(nil, s.key), as.NewBatchDelete(nil, s.keys(1)[0]))
		s.is(errAbsent)
	},
}

var scanCases = map[string]func(s *subject){
	"scans": func(s *subject) {
		s.scans("0 records, 0 keys, 0 bins")
		s.fill(10)
		s.scans("10 records, 10 keys, 20 bins")
		s.check(summarize(s.c.Query(nil, as.NewStatement("default", "scans"))), "10 records, 10 keys, 20 bins")
		p := as.NewScanPolicy()
		p.IncludeBinData = false
		s.check(summarize(s.c.ScanAll(p, "default", "scans")), "10 records, 10 keys, 0 bins")
	},
	"a scan omits records without the selected bins": func(s *subject) {
		s.fill(10)
		s.put(binMap{"b": 1}, "ok")
		s.scans("10 records, 10 keys, 10 bins", "a")
		s.scans("0 records, 0 keys, 0 bins", "none")
		p := as.NewScanPolicy()
		p.MaxRecords = 1
		s.check(summarize(s.c.ScanAll(p, "default", s.key.SetName(), "b")), "1 records, 0 keys, 1 bins")
	},
	"truncate": func(s *subject) {
		other, _ := as.NewKey("default", "not truncated", 1)
		kept := &subject{s.t, s.c, other}
		kept.seed()
		s.fill(5)
		s.check(outcome(nil, s.c.Truncate(nil, "default", "truncate", nil)), "ok")
		s.scans("0 records, 0 keys, 0 bins")
		kept.is(isSeeded)
	},
}

// TestRewritesKeepTheSetAndTheKey flushes before each write, so that a namespace on devices has to read the old record.
func TestRewritesKeepTheSetAndTheKey(t *testing.T) {
	testmark.Slow(t)
	onEachEngine(t, func(t *testing.T, e *engine) {
		cases := map[string]func(*subject){}
		for name, write := range map[string]func(s *subject){
			"update":         func(s *subject) { s.put(binMap{"a": 2}, "ok") },
			"replace":        func(s *subject) { s.put(binMap{"a": 2}, "ok", ifExists(as.REPLACE)) },
			"replace-only":   func(s *subject) { s.put(binMap{"a": 2}, "ok", ifExists(as.REPLACE_ONLY)) },
			"touch":          func(s *subject) { s.touch("ok") },
			"delete and put": func(s *subject) { s.c.Operate(nil, s.key, as.DeleteOp(), writeTo("a", 2)) },
		} {
			cases[name] = func(s *subject) {
				s.put(binMap{"a": 1}, "ok", sendKey)
				for _, address := range []*subject{s, s.byDigest()} {
					e.flush(s.t)
					write(address)
				}
				s.scans("1 records, 1 keys, 1 bins")
				s.check(strings.HasPrefix(outcome(s.c.Get(nil, s.key)), "g3 "), "true")
			}
		}
		for _, action := range []as.RecordExistsAction{as.REPLACE, as.REPLACE_ONLY} {
			cases[fmt.Sprint("a key is added with action ", action)] = func(s *subject) {
				s.seed()
				s.put(binMap{"a": 2}, "ok", ifExists(action), sendKey)
				s.scans("1 records, 1 keys, 1 bins")
			}
		}
		cases["a deleted record passes nothing on"] = func(s *subject) {
			s.seed(sendKey)
			s.remove("ok")
			s.seed(ifExists(as.REPLACE))
			s.scans("1 records, 0 keys, 2 bins")
		}
		runCases(t, e.other, cases)
	})
}

func TestAKeptTTLNeverMakesARecordExpire(t *testing.T) {
	_, _, c := twoDoors(t, func(c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", DefaultTTL: 7200}} })
	runCases(t, c, map[string]func(*subject){
		"new": func(s *subject) { s.seed(expiresIn(as.TTLDontUpdate)); s.is("g1 a:1 s:x") },
		"existing": func(s *subject) {
			s.seed(expiresIn(as.TTLDontExpire))
			s.seed(expiresIn(as.TTLDontUpdate))
			s.is("g2 a:1 s:x")
		},
	})
}

func TestAMistypedTruncateDeletesNothing(t *testing.T) {
	_, _, c := twoDoors(t, nil)
	runCases(t, c, map[string]func(*subject){"kept": func(s *subject) {
		s.seed()
		for _, args := range []string{"set=", "sett=other", "set=kept;lutt=1"} {
			s.check(strings.HasPrefix(s.info("truncate:namespace=default;"+args), "ERROR:4"), "true")
		}
		s.check(s.info("truncate:namespace=default;set=other;"), "ok")
		s.is("g1 a:1 s:x")
	}})
}

func TestTheGatewayAcceptsMoreThanAerospike(t *testing.T) {
	_, _, c := twoDoors(t, nil)
	runCases(t, c, map[string]func(*subject){
		"durable delete": func(s *subject) {
			s.seed()
			s.remove("ok", func(p *as.WritePolicy) { p.DurableDelete = true })
			s.is(errAbsent)
		},
		"compressed request": func(s *subject) {
			s.put(binMap{"a": 1, "v": make([]byte, 4000)}, "ok", func(p *as.WritePolicy) { p.UseCompression = true })
			s.is("g1 a:1", "a")
		},
		"invalid GeoJSON":        func(s *subject) { s.put(binMap{"g": as.NewGeoJSONValue("{}")}, "ok"); s.is("g1 g:{}") },
		"a TTL beyond ten years": func(s *subject) { s.seed(expiresIn(11 * 8760 * 3600)); s.is("g1 96360h a:1 s:x") },
		"a TTL beyond 2106":      func(s *subject) { s.put(binMap{"a": 1}, errParameter, expiresIn(4e9)) },
	})
}

func TestTheGatewayRejectsWhatItLacks(t *testing.T) {
	_, _, c := twoDoors(t, nil)
	filter := as.ExpGreater(as.ExpIntBin("a"), as.ExpIntVal(5))
	filtered := func(p *as.WritePolicy) { p.FilterExpression = filter }
	maps := as.DefaultMapPolicy()
	runCases(t, c, map[string]func(*subject){
		"limits": func(s *subject) {
			bins, adds := binMap{}, []*as.Operation{}
			for i := range 1025 {
				bins[fmt.Sprint(i)] = i
				adds = append(adds, addTo("a", 1))
			}
			s.put(bins, errParameter)
			s.put(binMap{"": 1}, errParameter)
			s.operate(errParameter, adds[:129]...)
			s.is(errAbsent)
			s.operate("g1", adds[:128]...)
			s.check(countFound(s.c.BatchGet(nil, s.keys(5001))), "BATCH_MAX_REQUESTS_EXCEEDED")
		},
		"operations inside a value": func(s *subject) {
			s.seed()
			for _, op := range []*as.Operation{
				as.ListAppendOp("l", 1), as.ListSizeOp("l"), as.MapPutOp(maps, "m", "k", 1), as.MapIncrementOp(maps, "m", "k", 1),
				as.MapGetByKeyOp("m", "k", as.MapReturnType.VALUE), as.BitCountOp("b", 0, 8), as.ExpReadOp("r", as.ExpIntBin("a"), 0),
				as.HLLAddOp(as.DefaultHLLPolicy(), "h", []as.Value{as.NewValue(1)}, 8, 0),
			} {
				s.operate(errNoFeature, op)
				s.operate(errNoFeature, writeTo("a", 2), op)
			}
			s.check(countFound(s.c.BatchGetOperate(nil, []*as.Key{s.key, s.key}, as.ListSizeOp("l"))), errNoFeature)
			s.batch(errNoFeature+", "+isSeeded, as.NewBatchWrite(nil, s.key, as.MapPutOp(maps, "m", "k", 1)), as.NewBatchRead(nil, s.key, nil))
		},
		"filters": func(s *subject) {
			s.seed()
			s.check(outcome(s.c.Get(&s.policy(filtered).BasePolicy, s.key)), errNoFeature)
			s.put(binMap{"a": 2}, errNoFeature, filtered)
			s.remove(errNoFeature, filtered)
			batch, item, scan := *s.c.DefaultBatchPolicy, as.NewBatchDeletePolicy(), as.NewScanPolicy()
			batch.FilterExpression, item.FilterExpression, scan.FilterExpression = filter, filter, filter
			s.check(countFound(s.c.BatchGet(&batch, s.keys(2))), errNoFeature)
			s.check(summarize(s.c.ScanAll(scan, "default", "filters")), errNoFeature)
			s.batch(errNoFeature+", "+isSeeded, as.NewBatchDelete(item, s.key), as.NewBatchRead(nil, s.key, nil))
		},
		"background update": func(s *subject) {
			s.seed()
			_, err := s.c.QueryExecute(nil, s.policy(), as.NewStatement("default", s.key.SetName()), writeTo("a", 2))
			s.check(outcome(nil, err), errNoFeature)
			s.is(isSeeded)
		},
		"info": func(s *subject) {
			for _, name := range []string{"sets", "sets/default/limits", "cluster-stable:", "get-config:context=namespace;namespace=default",
				"racks:", "histogram:namespace=default;type=ttl", "services", "query-show"} {
				if got := s.info(name); !strings.HasPrefix(got, "ERROR:") {
					s.t.Errorf("%s = %q, want an error", name, got)
				}
			}
		},
	})
}
