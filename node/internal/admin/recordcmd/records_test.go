package recordcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/disk/faulty"
	"headroom/node/internal/daemon"
	"headroom/node/record"
	"headroom/workloads/command"
)

// caller starts a node and returns what calls the commands against it.
func caller(t *testing.T) func(code int, want, line string, args ...string) string {
	t.Helper()
	f, _ := callerOn(t, t.TempDir())
	return f
}

// endOfOutput follows standard output and standard error in the text that a caller searches.
const endOfOutput = "<end>"

func callerOn(t *testing.T, dir string, namespaces ...daemon.NamespaceConfig) (f func(code int, want, line string, args ...string) string,
	stop func()) {
	t.Helper()
	n, err := daemon.Start(t.Context(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir, Namespaces: namespaces})
	if err != nil {
		t.Fatal(err)
	}
	stop = func() { n.Close() }
	t.Cleanup(stop)
	return func(code int, want, line string, args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		p := command.Program{Name: "headroom-node", Subcommands: Commands()}
		args = append(append([]string{"headroom-node"}, strings.Fields(line)...), args...)
		got := p.Main(context.Background(), append(args, "--addr", n.Addr(), "--credentials", dir+"/certs", "--timeout", "1m"), &out, &errs)
		if text := out.String() + errs.String() + endOfOutput; got != code || !strings.Contains(text, want) {
			t.Errorf("%q: exit %d, %s; want %d and %q", args, got, text, code, want)
		}
		return out.String()
	}, stop
}

func TestAScanNamesWhatIsDamaged(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	device := filepath.Join(dir, "a.dev")
	namespace := daemon.NamespaceConfig{Name: "default", Devices: []string{device}, DeviceSize: 64 << 20}
	f, stop := callerOn(t, dir, namespace)
	for _, key := range []string{"1", "2", "3"} {
		f(0, "written", "put "+key+" text=this-is-record-"+key)
	}
	got := f(0, "", "get 2")
	digest := "digest:" + got[strings.Index(got, `"digest":"`)+10:][:40]
	stop()
	if err := faulty.FlipBits(device, "this-is-record-2"); err != nil {
		t.Fatal(err)
	}
	f, _ = callerOn(t, dir, namespace)
	if got := f(3, "skipped: "+digest+"\n", "scan"); strings.Count(got, "this-is-record-") != 2 {
		t.Errorf("a scan prints %s", got)
	}
	f(0, "this-is", "scan --limit 2")
	f(0, "this-is-record-3", "get 3")
	f(1, "no node can serve it now", "get "+digest)
	f(0, "deleted", "delete "+digest)
	f(0, "this-is-record-3", "scan")
}

func TestRecordsAreHandledByHand(t *testing.T) {
	f := caller(t)
	f(3, `there is no record 7 in set "users"`, "get 7 --set users")
	f(0, "written", "put 7 name=Ada age=36 share=1.0 ok=true raw=0x00ff --set users", `digits="12"`)
	got := f(0, `"bins":{"age":36,"digits":"12","name":"Ada","ok":true,"raw":{"bytes":"AP8="},"share":1.0}`, "get 7 --set users")
	f(0, "written", "put 7 age=37 name=null raw=null digits=null --merge --set users --generation 1")
	f(1, "generation mismatch", "put 7 age=38 --set users --generation 1")
	f(0, `"generation":2,"expires":null,"bins":{"age":37,"ok":true,"share":1.0}`, "get 7 --set users")
	digest := "digest:" + got[strings.Index(got, `"digest":"`)+10:][:40]
	f(0, `"set":"users","key":7,`, "get "+digest)
	f(2, "needs --merge", "put "+digest+" age=1")
	f(0, "written", "put "+digest+" age=39 --merge --ttl 1h")
	f(0, `"set":"users","key":7,`, "scan")
	f(0, `"age":39`, "scan --set users --limit 1")
	f(0, "deleted", "delete "+digest)
	f(3, "no record", "delete 7 --set users")
	f(2, "expected BIN=VALUE", "put 7 age")
	f(2, "at least one BIN=VALUE", "put 7")
	f(2, "expected a duration", "put 7 a=1 --ttl soon")
	f(2, `no namespace "orders"; it has default`, "get 7 --namespace orders")
	f(2, "40 hex digits", "get digest:12")
	f(2, "hex digits after 0x", "get 0x1")
}

// What scan prints, put writes again as it was.
func TestScannedRecordsAreWrittenAgain(t *testing.T) {
	testmark.Slow(t)
	f := caller(t)
	f(0, "written", "put ada a=1 b=1.5 --set people --ttl 1h")
	f(0, "written", "put 0x00 a=x")
	before := f(0, "ada", "scan")
	path := filepath.Join(t.TempDir(), "all.jsonl")
	gone := `{"key":1,"expires":"2020-01-01T00:00:00Z","bins":{"a":1}}` + "\r\n\r\n"
	if err := os.WriteFile(path, []byte(before+gone), 0o600); err != nil {
		t.Fatal(err)
	}
	f(0, "deleted", "delete ada --set people")
	f(0, "deleted", "delete 0x00")
	f(0, "2 records written, 1 had expired", "put --from "+path)
	if after := f(0, "ada", "scan"); after != before {
		t.Errorf("before\n%safter\n%s", before, after)
	}
	for text, want := range map[string]string{`{"bins":{"a":1}}`: "neither a key nor a digest", `{"key":1,"bin":{}}`: `unknown field "bin"`,
		`{"key":1,"bins":{"a":{"bytes":1}}}`: "expected a string", `7`: "expected a record", `[{"key":1,"bins":{"a":1}}`: "not closed", `{"key":1,"format":"x/1"}`: "expected \"headroom-record/1\"", "{": "unexpected EOF"} {
		if err := os.WriteFile(path, []byte("\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		f(1, want, "put --from "+path)
		f(1, ":2:", "put --from "+path)
	}
	f(2, "cannot be combined", "put 7 --from "+path)
}

func TestATTLOfACenturyIsRejectedAndKeepsTheRecord(t *testing.T) {
	f := caller(t)
	f(0, "written", "put 7 name=Ada")
	f(1, "ends after 2106", "put 7 name=Grace --ttl 36500d")
	f(1, "ends after 2106", "put 7 name=Grace --merge --ttl 100000d")
	path := filepath.Join(t.TempDir(), "far.jsonl")
	if err := os.WriteFile(path, []byte(`{"key":7,"expires":"9999-12-31T23:59:59Z","bins":{"v":1}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	f(1, "ends after 2106", "put --from "+path)
	f(0, "Ada", "get 7")
}

func TestImportedRecordsExpireOnlyOnRequest(t *testing.T) {
	testmark.Slow(t)
	f, _ := callerOn(t, t.TempDir(), daemon.NamespaceConfig{Name: "default", DefaultTTL: 7200}, daemon.NamespaceConfig{Name: "other"})
	const stated = `{"key":2,"expires":null,"bins":{"v":1}} {"key":3,"expires":"2100-01-01T00:00:00Z","bins":{"v":1}}`
	path := file(t, `{"key":1,"bins":{"v":1}}`+stated)
	const warning = `warning: 1 records have no "expires" and never expire; --ttl default applies the namespace's default-ttl of 2h0m0s` + "\n"
	for _, c := range []struct {
		namespace, flags, warning string
		ttl                       time.Duration
	}{
		{"default", "", warning, 0},
		{"default", "--ttl default", "", 2 * time.Hour},
		{"default", "--ttl never", "", 0},
		{"default", "--ttl 5h", "", 5 * time.Hour},
		{"other", "", "", 0},
		{"other", "--ttl default", "", 0},
	} {
		in := " --namespace " + c.namespace
		f(0, "3 records written, 0 had expired\n"+c.warning+endOfOutput, "put --from "+path+" "+c.flags+in)
		d, err := parseDocument([]byte(f(0, "", "get 1"+in)))
		if err != nil {
			t.Fatal(err)
		}
		if left, _ := d.ttl(time.Now()); left.Round(time.Hour) != c.ttl {
			t.Errorf("%+v: the record lives for %v", c, left)
		}
		f(0, `"expires":null`, "get 2"+in)
		f(0, `"expires":"2100-01-01T`, "get 3"+in)
	}
	f(0, "2 records written, 0 had expired\n"+endOfOutput, "put --from "+file(t, stated))
	f(1, warning, "put --from "+file(t, `{"key":1,"bins":{"v":1}} oops`))
}

func TestValuesKeepTheirTypeInJSON(t *testing.T) {
	for _, v := range []record.Value{{}, record.Int(math.MinInt64), record.Int(12), record.Float(12),
		record.Float(-0.5), record.Float(1e300), record.Float(math.Inf(-1)),
		record.String("a<b\"\n"), record.String("\xff"), record.String(""), record.Bytes(nil), record.Bytes([]byte{0,
			255}), record.Bool(true), record.Bool(false)} {
		text, err := json.Marshal(value{v})
		var got value
		if err == nil {
			err = json.Unmarshal(text, &got)
		}
		if err != nil || !got.Equal(v) {
			t.Errorf("%v is %s, which is %v: %v", v, text, got.Value, err)
		}
	}
}

func FuzzDocument(f *testing.F) {
	f.Add([]byte(`{"format":"headroom-record/1","set":"users","key":7,"digest":"","generation":2,"expires":null,"bins":{"age":37,"x":{"bytes":"AP8="},"y":{"float":"NaN"}}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		d, err := parseDocument(line)
		if err != nil {
			return
		}
		_, _ = d.key()
		again, err := d.encodeLine()
		if err != nil {
			return // a year beyond 9999
		}
		if e, err := parseDocument(again); err == nil && len(e.bins()) != len(d.bins()) {
			t.Errorf("%s became %s", line, again)
		}
	})
}

func TestAnImportDoesNotMoveTheExpiry(t *testing.T) {
	at := time.Unix(1000, 0)
	d := document{Expires: expiry{isSet: true, at: &at}}
	for nowMS, want := range map[int64]time.Duration{
		990_000: 9 * time.Second, // counted from second 991
		990_999: 9 * time.Second,
		999_500: time.Second, // the shortest TTL
	} {
		if got, lives := d.ttl(time.UnixMilli(nowMS)); got != want || !lives {
			t.Errorf("at %d ms: TTL %v, live %v; want %v", nowMS, got, lives, want)
		}
	}
	if _, lives := d.ttl(at); lives {
		t.Error("the record is live at its expiry")
	}
}
