package trace

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"headroom/hack/testmark"
	"headroom/workloads"
	"headroom/workloads/text"
)

const (
	twitterTrace = "7,a,1,10,1,get,0\n7,b,c,3,0,1,gets,0\n7,b,c,3,25,2,add,60\n7,n,1,0,2,incr,0\n8,a,1,0,1,delete,0"
	metaTrace    = "op_time,key,key_size,op,op_count,size,cache_hits,ttl\n100,a,9,GET,3,80,3,0\n101,b,9,GET_LEASE,1,0,0,0\n101,b,9,SET_LEASE,1,7,0,30\n"
	monitorTrace = `OK
1700000000.000000 [0 10.0.0.1:5] "get" "k \"\\\n\xff"
1700000000.100000 [0 [::1]:5] "SET" "k \"\\\x0a\xFF" "\x00\t\a" "XX" "px" "1500"
+1700000000.200000 [0 10.0.0.1:5] "MSET" "b" "1" "c" ""
1700000000.300000 [0 10.0.0.1:5] "LPUSH" "h" "f" "v"
1700000000.400000 [0 lua] "expireat" "b" "1700000010"
1700000000.500000 [2 unix:/run/redis.sock] "DEL" "b"
1700000000.600000 [0 10.0.0.1:5] "SET" "b" "1" "EX" "soon"
`
)

func read(t *testing.T, content string) *Trace {
	t.Helper()
	tr, err := Read(t.Context(), "t", strings.NewReader(content), Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tr.Close)
	return tr
}

// listing prints each request. Keys are named A, B, … in order of appearance, with the size
// to preload in parentheses.
func listing(t *testing.T, tr *Trace) string {
	t.Helper()
	names := map[uint32]rune{}
	var list []string
	c := tr.Cursor(0, 1, false)
	for r, ok := c.Next(); ok; r, ok = c.Next() {
		preload := ""
		if names[r.Key] == 0 {
			names[r.Key] = 'A' + rune(len(names))
			if int64(r.Key) < tr.Info.PreloadedKeys {
				preload = describePreload(t, tr, r.Key)
			}
		}
		line := fmt.Sprintf("%v %v %c%s", r.At.Round(time.Millisecond), r.Op, names[r.Key], preload) + describeShape(&r)
		if r.DataKind != Hash && (r.Op == workloads.Put || r.Op == workloads.Touch) {
			line += fmt.Sprintf(" %d %v", r.Size, r.TTL)
		}
		if r.KeepTTL && r.DataKind != Hash && r.Op != workloads.Operate {
			line += " kept"
		}
		list = append(list, line)
		if int64(r.Key) >= tr.Info.Keys {
			t.Errorf("key %d of %d", r.Key, tr.Info.Keys)
		}
	}
	return strings.Join(list, ", ")
}

func describePreload(t *testing.T, tr *Trace, key uint32) string {
	r, err := tr.PreloadRequest(uint64(key))
	if err != nil {
		t.Fatal(err)
	}
	text := describeShape(&r)
	if r.DataKind == Value {
		text = fmt.Sprint(r.Size)
	}
	if r.TTL > 0 {
		text += fmt.Sprint(" until ", r.TTL.Round(time.Second))
	}
	return "(" + text + ")"
}

// describeShape prints # for a counter, and the numbers and sizes of a hash's fields in braces.
func describeShape(r *Request) string {
	var fields []string
	for _, f := range r.Fields {
		if text := fmt.Sprint(f.Number); f.Counter {
			fields = append(fields, text+"#")
		} else if r.DeletesFields {
			fields = append(fields, "-"+text)
		} else {
			fields = append(fields, strings.TrimSuffix(fmt.Sprint(text, ":", f.Size), ":0"))
		}
	}
	return [...]string{Counter: "#", Hash: "{" + strings.Join(fields, " ") + "}"}[r.DataKind]
}

func TestFormats(t *testing.T) {
	f := func(content, counts, skipped, requests string) {
		t.Helper()
		tr := read(t, content)
		if got := listing(t, tr); tr.Info.String() != counts || tr.Info.Skipped.String() != skipped || got != requests {
			t.Errorf("got  %v\n     skipped %v\n     %s\nwant %s\n     skipped %s\n     %s", &tr.Info, tr.Info.Skipped, got, counts, skipped, requests)
		}
	}
	f(twitterTrace, "t (twitter): 5 rows, 5 requests, 3 keys; add 1, delete 1, get 1, gets 1, incr 1", "",
		"0s get A(10), 250ms get B, 500ms put B 25 1m0s, 750ms operate C#, 1s delete A")
	f(metaTrace, "t (meta): 3 rows, 5 requests, 2 keys; GET 3, GET_LEASE 1, SET_LEASE 1", "",
		"0s get A(80), 333ms get A, 667ms get A, 1s get B, 1.5s put B 7 30s")
	f("size,op,key\n5,SET,x\n9000000,GET,y\n", "t (meta): 2 rows, 2 requests, 2 keys; GET 1, SET 1", "", "0s put A 5 0s, 1ms get B(8388608)")
	f(monitorTrace, "t (monitor): 7 rows, 6 requests, 4 keys; DEL 1, EXPIREAT 1, GET 1, MSET 1, SET 1", "LPUSH 1, SET 1",
		"0s get A(3), 100ms put A 3 1.5s, 200ms put B 1 0s, 200ms put C 1 0s, 400ms touch B 0 9.6s, 500ms delete D")
}

func TestEncodingsGiveTheSameRequests(t *testing.T) {
	for _, content := range []string{twitterTrace, metaTrace, monitorTrace} {
		var zipped, utf16 bytes.Buffer
		z := gzip.NewWriter(&zipped)
		z.Write([]byte(content))
		z.Close()
		for _, c := range []byte(content) {
			utf16.Write([]byte{c, 0})
		}
		encoder, _ := zstd.NewWriter(nil)
		variants := []string{zipped.String(), string(encoder.EncodeAll([]byte(content), nil)), "\xff\xfe" + utf16.String(),
			"\ufeff" + strings.ReplaceAll(content, "\n", "\r\n\r\n"), "Export of Monday\n" + content,
			strings.ReplaceAll(content, ",", ";"), strings.ReplaceAll(content, ",", "\t"), strings.ReplaceAll(content, "b,c", `"b,c"`)}
		want := listing(t, read(t, content))
		for i, v := range variants {
			if got := listing(t, read(t, v)); got != want {
				t.Errorf("variant %d: got %s, want %s", i, got, want)
			}
		}
	}
}

func TestAMalformedLineIsReportedWithItsNumber(t *testing.T) {
	testmark.Slow(t)
	f := func(content string, line int, want string) {
		t.Helper()
		_, err := Read(t.Context(), "t", strings.NewReader(content), Options{})
		if at, ok := errors.AsType[*text.Error](err); !ok || at.Line != line || !strings.Contains(at.Text, want) ||
			strings.Contains(at.Text, "hunter2") {
			t.Errorf("got %.300v, want line %d: %s", err, line, want)
		}
	}
	f(twitterTrace+"\n\n9,a,1,ten,1,get,0", 7, `value size "ten"`)
	f(twitterTrace+"\n9,a,1,1,1,fetch,0", 6, `unknown operation "fetch"`)
	f(twitterTrace+"\n9,a,1", 6, "3 fields")
	f(twitterTrace+"\nNaN,a,1,1,1,get,0", 6, "time")
	f("7,a,1,-1,1,get,0\n"+twitterTrace, 1, "value size")
	f("n/a,a,1,1,1,get,0\n"+twitterTrace, 1, "time")
	f("7,a\n"+twitterTrace, 1, "malformed")
	f(twitterTrace+"\n#REF!,a,1,1,1,get,0", 6, "time")
	f(twitterTrace+"\n9,,1,1,1,get,0", 6, "key is empty")
	f("9000,a,1,1,1,get,0\n"+twitterTrace, 2, "goes back")
	f(twitterTrace+"\n9,"+strings.Repeat("k", maxRowBytes)+",1,1,1,get,0", 6, "longer than 64 KiB")
	f(metaTrace+"101,b,9,SET,9999999,7,0,30", 5, "op_count")
	f(metaTrace+"101,b,9,SET,1,7,0", 5, "the header has 8")
	f(monitorTrace+`1700000001.0 [0 a] "AUTH" "hunter2`, 9, "closing quotation mark")
	f(monitorTrace+`AUTH hunter2`, 9, "want a line of MONITOR")
	f(monitorTrace+strings.Repeat("x", maxMonitorLineBytes+1), 9, "longer than 64 MiB")

	var zipped bytes.Buffer
	z := gzip.NewWriter(&zipped)
	z.Write([]byte(twitterTrace))
	z.Close()
	for _, content := range []string{"", "name: x\n", "key,op,size\n", zipped.String()[:zipped.Len()-4]} {
		if _, err := Read(t.Context(), "t", strings.NewReader(content), Options{}); err == nil {
			t.Errorf("%q is accepted", content)
		}
	}
}

func TestCursorsShareTheKeysAndLoop(t *testing.T) {
	tr, total := read(t, twitterTrace), 0
	for part := range 5 { // more parts than keys
		c := tr.Cursor(part, 5, true)
		for r, ok := c.Next(); ok && r.At < 3*tr.Length(); r, ok = c.Next() {
			total++
			if int(r.Key) != part {
				t.Errorf("part %d got key %d", part, r.Key)
			}
		}
	}
	if total != 15 {
		t.Errorf("three passes have %d requests, want 15", total)
	}
}

func TestTheSummaryRecoversAWorkload(t *testing.T) {
	for _, exponent := range []float64{0, 0.8, 1.3} {
		w, _ := workloads.Load("ycsb-b")
		w.Records, w.Keys.Distribution, w.Keys.Exponent = 2000, "zipfian", exponent
		if exponent == 0 {
			w.Keys.Distribution = "uniform"
		}
		chooser, err := w.Chooser(workloads.ChooserContext{})
		if err != nil {
			t.Fatal(err)
		}
		var content strings.Builder
		random := rand.New(rand.NewPCG(1, 2))
		for i := range 100_000 {
			key := chooser.Next(random, 2000)
			fmt.Fprintf(&content, "%d,k%d,5,%d,1,%s,300\n", i/1000, key, 100+key, []string{"get", "get", "get", "set"}[i%4])
		}
		got, err := read(t, content.String()).SummaryWorkload("s")
		if err != nil {
			t.Fatal(err)
		}
		if got.Keys.Distribution != w.Keys.Distribution || exponent > 0 && math.Abs(got.Keys.Exponent-exponent) > 0.02 ||
			got.MixText() != "get:75,put:25" || got.TTL != 5*time.Minute || math.Abs(got.ValueSize.Mean()/1100-1) > 0.02 {
			t.Errorf("exponent %v:\n%s", exponent, got.YAML())
		}
	}
}

// Every request has a key of its own, which is the worst case for memory.
func TestMemoryDoesNotGrowWithTheTrace(t *testing.T) {
	testmark.Slow(t)
	const rows = 400_000
	live := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	in, out := io.Pipe()
	go func() {
		var b bytes.Buffer
		for i := range rows {
			fmt.Fprintf(&b, "%d,k%d,5,100,1,get,0\n", i/1000, i)
			if i%1000 == 999 {
				b.WriteTo(out)
			}
		}
		out.Close()
	}()
	var early, most int64
	tr, err := Read(t.Context(), "t", in, Options{Progress: func(int64) {
		most = max(most, live())
		if early == 0 {
			early = most
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer tr.Close()
	if growth := max(most, live()) - early; growth > rows || tr.Info.PreloadedKeys != rows {
		t.Errorf("memory grew by %d bytes for %d keys", growth, tr.Info.PreloadedKeys)
	}
}

func FuzzRead(f *testing.F) {
	for _, seed := range []string{twitterTrace, metaTrace, monitorTrace, hashCapture} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, content string) {
		if tr, err := Read(t.Context(), "t", strings.NewReader(content), Options{}); err == nil {
			defer tr.Close()
			if _, err := tr.FootprintWorkload("t"); err != nil {
				t.Error(err)
			}
		}
	})
}
