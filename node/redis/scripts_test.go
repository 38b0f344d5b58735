package redis

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"headroom/node/record"
)

// call returns a request with the same call several times.
func call(times int, name string, args ...string) []byte {
	var list [][]byte
	for _, a := range args {
		list = append(list, []byte(a))
	}
	return append(new(Request).AppendHead(nil), bytes.Repeat(Named([]byte(name)).AppendCall(nil, list), times)...)
}

func TestAScriptSeesTheTimeOfItsRequest(t *testing.T) {
	r, err := new(Executor).Apply(call(1, "eval", "return redis.call('TIME')", "0"), Stored{}, 1_700_000_000_042)
	if want := "*2\r\n$10\r\n1700000000\r\n$5\r\n42000\r\n"; err != nil || !strings.HasSuffix(string(r.Response), want) {
		t.Errorf("got %q and %v, want %q", r.Response, err, want)
	}
}

func TestTheScriptsOfARequestShareALimit(t *testing.T) {
	if _, err := new(Executor).Apply(call(1000, "eval", "for i = 1, 900000 do end", "0"), Stored{}, 0); err != record.ErrTooBig {
		t.Errorf("got %v, want ErrTooBig", err)
	}
}

func TestStoredScriptsAreBounded(t *testing.T) {
	var body record.Body
	for i := range 20 {
		request := call(1, "script", fmt.Sprint("name", i, "."), strings.Repeat("x", 50_000))
		r, err := new(Executor).Apply(request, Stored{Exists: body != nil, Bins: body.RawBins()}, 0)
		if err != nil {
			t.Fatal(err)
		}
		body = r.Body
	}

	hasNewest := bytes.Contains(body, []byte("name18.")) && bytes.Contains(body, []byte("name19."))
	if len(body) > maxStoredScriptBytes || !hasNewest {
		t.Errorf("the record has %d bytes; it has the newest scripts: %v", len(body), hasNewest)
	}
}
