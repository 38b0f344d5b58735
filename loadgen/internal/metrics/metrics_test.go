package metrics

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"headroom/loadgen/result"
)

func TestSecondsAddUpAndFailuresAreInfinitelySlow(t *testing.T) {
	s, err := Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	h := result.NewHistogram()
	if h.RecordValues(400e3, 7) != nil || h.RecordValues(30e6, 1) != nil {
		t.Fatal("cannot record")
	}
	for range 2 {
		s.AddLatencies("get", result.Response, h)
		s.AddSecond([]result.SeriesRow{{Op: "get", OK: 8, NotFound: 3, Failed: 2}}, 5)
	}
	r, err := http.Get("http://" + s.Addr() + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	for _, want := range []string{
		`operations_total{op="get",outcome="ok"} 10`, `operations_total{op="get",outcome="not_found"} 6`, `operations_total{op="get",outcome="failed"} 4`,
		`response_seconds_bucket{op="get",le="0.00025"} 0`, `response_seconds_bucket{op="get",le="0.0005"} 14`,
		`response_seconds_bucket{op="get",le="10"} 16`, `response_seconds_bucket{op="get",le="+Inf"} 20`,
	} {
		if !strings.Contains(string(body), "headroom_loadgen_"+want+"\n") {
			t.Errorf("no %s in\n%s", want, body)
		}
	}
}
