package recordcmd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/internal/admin/backup"
	"headroom/node/internal/daemon"
	"headroom/node/record"
	"headroom/workloads/command"
)

// tools is a node with a client of each protocol.
type tools struct {
	*testing.T
	node  *daemon.Node
	own   *client.Client
	other *as.Client
}

func startTools(t *testing.T) *tools {
	t.Helper()
	n, err := daemon.Start(t.Context(), daemon.Config{Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, ClientProtocol: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	x := &tools{T: t, node: n}
	if x.own, err = client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: time.Minute}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.own.Close() })
	host, digits, _ := net.SplitHostPort(n.GatewayAddr())
	port, _ := strconv.Atoi(digits)
	other, aerr := as.NewClient(host, port)
	if aerr != nil {
		t.Fatal(aerr)
	}
	t.Cleanup(other.Close)
	other.DefaultPolicy.TotalTimeout, other.DefaultWritePolicy.TotalTimeout = time.Minute, time.Minute
	x.other = other
	return x
}

func (tl *tools) run(args ...string) string {
	tl.Helper()
	var out, errs bytes.Buffer
	p := command.Program{Name: "headroom-node", Subcommands: append(Commands(), backup.Commands()...)}
	args = append(append([]string{"headroom-node"}, args...), "--addr", tl.node.Addr(), "--insecure", "--timeout", "1m")
	if code := p.Main(tl.Context(), args, &out, &errs); code != 0 {
		tl.Fatalf("%.200q: exit code %d: %s", args, code, errs.String())
	}
	return out.String()
}

func file(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "records.json")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// contents returns the stored bytes of all records.
func (tl *tools) contents() map[record.Digest]string {
	tl.Helper()
	all := map[record.Digest]string{}
	if err := tl.own.Scan(tl.Context(), "", func(r client.Record) error {
		all[r.Digest] = fmt.Sprintf("%q %v %q", r.Set, r.Key, []byte(r.Bins))
		return nil
	}); err != nil {
		tl.Fatal(err)
	}
	return all
}

// clientBins are values of every type, as an application writes them with the Aerospike client.
func clientBins() as.BinMap {
	point := as.NewGeoJSONValue(`{"type": "Point", "coordinates": [1, 2]}`)
	return as.BinMap{"int": math.MinInt64, "float": 2.0, "text": "a <b>\u00a0\n\"}", "bytes": []byte{0, 255}, "bool": true, "geo": point, "hll": as.NewHLLValue([]byte{0, 4, 0, 1}),
		"list": []any{nil, true, -33, 128, 1 << 16, -1 << 20, 1.5, "",
			strings.Repeat("x", 40), strings.Repeat("y", 70_000), []byte{1}, []any{[]any{}}, point},
		"large": []any{1 << 40},
		"map":   map[any]any{"name": "Ada"},
		"keys":  map[any]any{7: map[any]any{"bytes": "AP8="}},
		"empty": map[any]any{}}
}

func TestEveryValueSurvivesEveryTool(t *testing.T) {
	testmark.Slow(t)
	x := startTools(t)
	key, _ := as.NewKey("default", "app", 1)
	if err := x.other.Put(nil, key, clientBins()); err != nil {
		t.Fatal(err)
	}
	odd := []record.Bin{{Name: "nan", Value: record.Float(math.Float64frombits(0x7ff8 << 48))},
		{Name: "zero", Value: record.Float(math.Copysign(0, -1))},
		{Name: "\xff", Value: record.String("\x80")}, {Name: "cells", Value: record.Packed(record.KindGeoJSON, []byte{0, 0, 1, 9})},
		{Name: "ordered", Value: record.Packed(record.KindMap, []byte{0x82, 0xc7, 0, 1, 0xc0, 0xa2, 3, 'a', 1})},
		{Name: "signed", Value: record.Packed(record.KindList, []byte{0x91, 0xd3, 0, 0, 1, 0, 0, 0, 0, 0})},
		{Name: "garbage", Value: record.Packed(record.KindList, []byte{0xdd, 0xff, 0xff, 0xff, 0xff})},
		{Name: "deep", Value: record.Packed(record.KindList, append(bytes.Repeat([]byte{0x91}, 50_000), 1))}}
	for _, k := range []client.Key{{Set: "\xfe", Value: record.Bytes([]byte{1})}, {Set: "odd", Value: record.String("\xff")}} {
		if err := x.own.Put(t.Context(), k, odd, client.WithStoredKey()); err != nil {
			t.Fatal(err)
		}
	}
	want, scanned, saved := x.contents(), x.run("scan", "--rate", "0"), filepath.Join(t.TempDir(), "backup")
	x.run("backup", "--rate", "0", "--out", saved)
	var got strings.Builder
	for d := range want {
		got.WriteString(x.run("get", fmt.Sprintf("digest:%x", d)))
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, []byte("["+strings.ReplaceAll(strings.TrimSpace(scanned), "\n", ",")+"]"), "", " "); err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{"scan": {"put", "--from", file(t, scanned)}, "get": {"put", "--from", file(t, got.String())},
		"an array": {"put", "--from", file(t, indented.String())}, "backup": {"restore", "--rate", "0", saved}} {
		y := startTools(t)
		y.run(args...)
		if len(want) != 3 || !reflect.DeepEqual(y.contents(), want) {
			t.Errorf("the records differ after %s", name)
		}
	}
	for _, readable := range []string{
		`"map":{"name":"Ada"}`, `"value":{"a":1}`, `"list":[null,true,-33,128,65536,-1048576,1.5,""`,

		// Clients encode a large integer as signed or unsigned, and plain JSON can stand for only one of them.
		`"signed":[1099511627776]`, `"large":{"$list":"kc8AAAEAAAAAAA==","value":[1099511627776]}`,
	} {
		if !strings.Contains(scanned, readable) {
			t.Errorf("scan does not print %s", readable)
		}
	}
}

func TestApplicationsReadTheListsAndMapsOfPut(t *testing.T) {
	x := startTools(t)
	x.run("put", "1", `l=[1,"two",[-300,2.5],null,{"bytes":"AQ=="}]`, `m={"a":{"$entries":[[7,true]]},"bytes":1}`, `edited={"$list":"kQE=","value":[2]}`)
	key, _ := as.NewKey("default", "", 1)
	want := `map[edited:[2] l:[1 two [-300 2.5] <nil> [1]] m:map[a:map[7:true] bytes:1]]`
	if r, err := x.other.Get(nil, key); err != nil || fmt.Sprint(r.Bins) != want {
		t.Errorf("the Aerospike client reads %v, %v, want %s", r, err, want)
	}
}

func TestPutFromTakesAnyLayoutAndTheSet(t *testing.T) {
	testmark.Slow(t)
	f := caller(t)
	text := `{"key":1,"bins":{"a":1}} {"key":2,"set":"old","bins":{"a":"}"}}` + "\n \t\n[\n{\"key\":3,\n\"bins\":{\"a\":3}}, {\"key\":4,\"bins\":{\"a\":4}}]\n"
	f(0, "4 records written", "put --set users --from "+file(t, text))
	if got := f(0, "", "scan --rate 0"); strings.Count(got, `"set":"users"`) != 4 {
		t.Errorf("scan prints %s", got)
	}
	f(0, `"a":"}"`, "get 2 --set users")
	f(1, ":6: expected a record", "put --from "+file(t, text+"oops"))
	f(0, `"set":"old"`, "get 2 --set old")
	f(1, "has no key", "put --set users --from "+file(t, `{"set":"old","digest":"`+strings.Repeat("00", 20)+`","bins":{"a":1}}`))
	f(2, "nested more than 100", "put 1", "a="+strings.Repeat("[", 101)+strings.Repeat("]", 101))
}

func FuzzPackedValuesRoundTrip(f *testing.F) {
	for _, seed := range []string{"", "\x90", "\x92\xcf\x00\x00\x00\x00\x00\x00\x00\x01\xca\x7f\xc0\x00\x01", "\x82\xc7\x00\x01\xc0\x01\x81\xa6\x03bytes\x02", "\x91\xa2\x17\xff",
		strings.Repeat("\x81\x01", maxNestingDepth) + "\xa1\x04"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for kind := record.KindList; kind <= record.KindSketch; kind++ {
			want, got := value{record.Packed(kind, b)}, value{}
			text, err := json.Marshal(want)
			if err == nil {
				err = json.Unmarshal(text, &got)
			}
			if err != nil || !got.Equal(want.Value) {
				t.Errorf("%v is printed as %s and read as %v, %v", want, text, got, err)
			}
		}
	})
}
