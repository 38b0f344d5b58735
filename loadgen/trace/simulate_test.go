package trace

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/expect"
)

// monitorOf returns MONITOR output for commands that are separated by semicolons, a second apart.
func monitorOf(commands string) string {
	var b strings.Builder
	for i, command := range strings.Split(commands, ";") {
		fmt.Fprintf(&b, "%d.5 [0 c] \"%s\"\n", 1000+i, strings.Join(strings.Fields(command), `" "`))
	}
	return b.String()
}

var times = regexp.MustCompile(`(^|, )\S+s `)

// wantRequests compares the listing of a trace, without the times.
func wantRequests(t *testing.T, content, want string) *Trace {
	t.Helper()
	tr := read(t, content)
	if got := times.ReplaceAllString(listing(t, tr), "$1"); got != want {
		t.Errorf("%s\ngot  %s\nwant %s", content, got, want)
	}
	return tr
}

func TestExpiryIsKept(t *testing.T) {
	f := func(commands, want string) { t.Helper(); wantRequests(t, monitorOf(commands), want) }
	f("incr a; expire a 9; get a; del a; set a 0 ex 5", "operate A#, touch A# 0 9s, get A#, delete A#, put A# 1 5s")
	f("set a x ex 9; set a yy keepttl; persist a; set a z keepttl", "put A 1 9s, put A 2 8s kept, touch A 0 0s, put A 1 0s kept")
	f("set a x ex 1; set a y keepttl", "put A 1 1s, put A 1 0s kept")
	f("set a x; getex a px 1500; getex a persist; getex a", "put A 1 0s, get A, touch A 0 1.5s, get A, touch A 0 0s, get A")
	f("set a x exat 1005; set a y get; set a z ex 0", "put A 1 4.5s, get A, put A 1 0s")
	// A lock and a rate limiter must not renew their TTLs.
	f("set a x nx ex 2; set a x nx ex 2; set a x nx ex 2", "put A 1 2s, touch A 0 1s kept, put A 1 2s")
	f("incr a; expire a 9 nx; incr a; expire a 9 nx", "operate A#, touch A# 0 9s, operate A#, touch A# 0 7s kept")
	f("setex a 9 x; expire a 3 gt; expire a 30 lt; expire a 30 gt; expire a 5 xx lt", "put A 1 9s, touch A 0 8s kept, touch A 0 7s kept, touch A 0 30s, touch A 0 5s")
	f("del a; set a x xx; setnx a x; setnx a y; expire a 5 xx", "delete A, touch A 0 0s kept, put A 1 0s, touch A 0 0s kept, touch A 0 0s kept")
	wantRequests(t, "1,a,1,5,1,set,60\n11,a,1,8,1,append,0", "put A 5 1m0s, put A 8 50s kept")
}

func TestCommandsOnHashes(t *testing.T) {
	f := func(commands, want string) { t.Helper(); wantRequests(t, monitorOf(commands), want) }
	f("hset h a 1 b 22; expire h 9; hset h b 333 b 4; hmget h b a; hgetall h; hdel h a; del h",
		"put A{0:1 1:2}, touch A 0 9s, update A{1:3}, get-field A{1 0}, get A{}, update A{-0}, delete A")
	f("hset h n 0; hincrby h n 5; hget h n; hsetnx h n 1; hsetnx h m 1", "update A{0#}, operate A{0#}, get-field A{0#}, touch A 0 0s kept, update A{1:1}")
	f("hget h a; hset h a xyz; hset h b 1", "get-field A({0:3}){0}, update A{0:3}, update A{1:1}")

	tr, err := Read(t.Context(), "t", strings.NewReader(monitorOf("hset h a 1; get k")), Options{SkipHashes: true})
	if err != nil || tr.Info.Skipped.String() != "HSET 1" {
		t.Fatal(tr, err)
	}
	tr.Close()
}

func TestAHashThatExceedsTheLimitsStillFitsARecord(t *testing.T) {
	var b strings.Builder
	for i := range workloads.MaxFields + 50 {
		fmt.Fprintf(&b, "1.5,put-fields,k,1,,,HSET,,%x:40000\n", i)
	}
	tr := read(t, captureHeader+b.String())
	w, err := tr.FootprintWorkload("t")
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "fields", w.Fields, workloads.MaxFields)
	expect.Equal(t, "merged fields", tr.Info.Deviations.MergedFields, 50)
	expect.Equal(t, "truncated values", tr.Info.TruncatedValues, tr.Info.Requests)
}

const hashCapture = captureHeader + `0.5,get-fields,h,3,,,HGET,,a
0.5,put-fields,h,3,,,HSET,,b:7
0.5,fields,h,3,3,60,,,a:10 b:7 c:30
0.5,get-fields,h,3,,,HGET,,d
0.5,put-fields,h,3,,,HSET,,d:4
0.5,operate,n,3,,,INCR,,
0.5,size,n,3,2,5,,,
0.5,put,s,3,9,,SET,keep-ttl,
0.5,size,s,3,9,20,,,
0.5,get,p,3,,,GET,,
0.5,size,p,3,40,,,no-ttl,
`

func TestLookupsGiveTheStateAtTheStart(t *testing.T) {
	tr := wantRequests(t, hashCapture, "get-field A({0:10 2:30} until 1m0s){0}, update A{1:7}, get-field A{3}, update A{3:4}, "+
		"operate B(# until 5s)#, put C(9 until 20s) 9 20s kept, get D(40)")
	if tr.Info.ExpiringKeys != 3 || tr.Info.Deviations != (result.Deviations{}) {
		t.Errorf("%+v", tr.Info)
	}
}

// The lookups come after the writes, so only the server's count tells a cache miss from the read
// of a read-modify-write.
func TestGuessesMatchTheMissesThatTheServerCounted(t *testing.T) {
	var b strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&b, "1.5,get,k%d,3,,,GET,,\n1.5,put,k%[1]d,3,9,,SET,,\n1.5,size,k%[1]d,3,9,,,no-ttl,\n1.5,get,k%[1]d,3,,,GET,,\n", i)
	}
	b.WriteString("1.5,get,none,3,,,GET,,\n1.5,size,none,3,0,,,,\n")
	for _, misses := range []int64{0, 300, 1000} {
		info := read(t, fmt.Sprintf("%s%s2,total,hits,,%d,,,,\n2,total,misses,,%d,,,,\n", captureHeader, &b, 2000-misses, misses+1)).Info
		if d := info.Deviations; info.PreloadedKeys != 1000-misses || d.GuessedReads != 1000 ||
			d.GuessedMisses != misses || *info.HitRatio != float64(2000-misses)/2001 {
			t.Errorf("%d misses: %+v", misses, info)
		}
	}
	if info := read(t, captureHeader+b.String()).Info; info.PreloadedKeys != 0 || info.Deviations.GuessedMisses != 1000 ||
		info.HitRatio != nil {
		t.Errorf("without a count: %+v", info)
	}
}

func TestACaptureOfFormat1Opens(t *testing.T) {
	wantRequests(t, `# headroom-capture/1
time,op,key_hash,key_size,size,ttl
0.000100,get,8000000000000001,5,,
0.000200,size,8000000000000001,5,77,
0.000300,skip,HSET,,,
0.000400,operate,8000000000000002,5,,
0.000500,touch,8000000000000002,5,,2
0.000600,get,8000000000000003,5,,
0.000700,put,8000000000000003,5,12,60
0.000800,size,8000000000000003,5,12,
`, "get A(77), operate B#, touch B# 0 2s, get C, put C 12 1m0s")
}

func TestDeviationsAreCounted(t *testing.T) {
	f := func(content string, want result.Deviations) {
		t.Helper()
		if got := read(t, content).Info.Deviations; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	f("9,a,1,0,1,set,0\n8,a,1,5,1,cas,0\n9,b,1,5,1,get,0", result.Deviations{DelayedRequests: 1, SpreadRequests: 2, ApproximatedRequests: 1, EmptyValues: 1, UnknownTTLs: 1})
	f(monitorOf("mget a b; setnx c 1; setnx c 1"), result.Deviations{SplitRequests: 1, GuessedReads: 2, UnknownTTLs: 2, GuessedConditions: 1, FailedConditions: 1})
	f(monitorOf("incr a; set b 1 keepttl; incr c; expire c 9"), result.Deviations{UnknownTTLs: 2})
	if tr := read(t, monitorOf("psetex a 200 x; setex a 60 x")); tr.NumRoundedTTLs(1) != 1 || tr.NumRoundedTTLs(100) != 2 {
		t.Errorf("%d and %d rounded TTLs, want 1 and 2", tr.NumRoundedTTLs(1), tr.NumRoundedTTLs(100))
	}
}

// The model server never expires a key, and each run stops at a random request, as a probe does.
func TestNoRequestFindsAKeyOfTheOtherType(t *testing.T) {
	commands := []string{"hset k f v", "hget k f", "hgetall k", "hdel k f", "hincrby k n 1", "set k v", "set k v nx", "set k v ex 1", "get k", "del k", "expire k 1"}
	for seed := range uint64(150) {
		random := rand.New(rand.NewPCG(seed, 0))
		var script []string
		for range 2 + random.IntN(6) {
			script = append(script, commands[random.IntN(len(commands))])
		}
		tr := read(t, monitorOf(strings.Join(script, ";")))
		w, err := tr.FootprintWorkload("t")
		if err != nil {
			t.Fatal(script, err)
		}
		exists, shape := tr.Info.PreloadedKeys > 0, Value
		if exists {
			r, _ := tr.PreloadRequest(0)
			shape = r.DataKind
		}
		for run := range 4 {
			c := tr.Cursor(0, 1, run > 0)
			for range random.IntN(30) {
				r, ok := c.Next()
				switch {
				case !ok, r.Op == workloads.Touch:
				case w.Mix[r.Op] == 0:
					t.Fatalf("%q: the footprint has no %v", script, r.Op)
				case r.Op == workloads.Delete:
					exists = false
				case exists && r.DataKind != shape && (r.Op != workloads.Put || r.DataKind == Hash):
					t.Fatalf("%q: run %d: %+v finds the other type", script, run, r)
				case !r.Op.IsSingleRead() && !r.DeletesFields:
					exists, shape = true, r.DataKind
				}
			}
		}
		tr.Close()
	}
}
