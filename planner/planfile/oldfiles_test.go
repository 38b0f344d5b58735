package planfile

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func decodePlan(t *testing.T, text string) *Plan {
	t.Helper()
	p := &Plan{}
	if err := json.Unmarshal([]byte(text), p); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestOldPlansAreReadAsCurrentOnes(t *testing.T) {
	f := func(old, current string) {
		t.Helper()
		want := &Plan{}
		if err := json.Unmarshal([]byte(current), (*planFields)(want)); err != nil { // converts nothing
			t.Fatal(err)
		}
		for _, text := range []string{old, current} {
			if diff := cmp.Diff(want, decodePlan(t, text)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", text, diff)
			}
		}
	}
	f(`{"summary": "Seven."}`, `{"page": [{"about": "Summary", "lines": ["Seven."]}]}`)
	f(`{"summary": "Seven.", "page": [{"lines": ["Eight."]}]}`, `{"page": [{"lines": ["Eight."]}]}`)
	f(`{"kubernetes": {"memory_bytes": 9}}`, `{"kubernetes": {"memory_request_bytes": 9}}`)
	f(`{"kubernetes": {"memory_bytes": 9, "memory_request_bytes": 2}}`, `{"kubernetes": {"memory_request_bytes": 2}}`)
	f(`{"missing_facts": [{"fact": "drives"}]}`, `{"missing_facts": []}`)
	f(`{"options": [{"type": "a", "device": "x"}, {"type": "a", "device": "y"}]}`, `{"options": [{"type": "a", "device": "x"}]}`)

	f(`{"verification": {"verdict": "refuted"}}`, `{"verification": {"outcome": "refuted"}}`)
	f(`{"verification": {"verdict": "confirmed"}}`, `{"verification": {"outcome": "not checked"}}`)
	f(`{"verification": {"verdict": "confirmed", "outcome": "confirmed"}}`, `{"verification": {"outcome": "confirmed"}}`)
	const scaled = `"answer": 0, "candidates": [{"transferred": true}]`
	f(`{`+scaled+`, "verification": {"outcome": "confirmed"}}`, `{`+scaled+`, "verification": {"outcome": "consistent under emulation"}}`)

	f(`{"cost_items": [{"name": "Machines"}]}`, `{"cost_items": [{"name": "Servers"}]}`)
	f(`{"growth": [{"step": "add 2 nodes"}]}`, `{"growth": [{"step": "add 2 servers"}]}`)
	f(`{"shadow_prices": [{"amount": "2 vCPU per node"}]}`, `{"shadow_prices": [{"amount": "2 vCPU per server"}]}`)
	f(`{"today_headroom": {"failure": "1 node"}}`, `{"today_headroom": {"failure": "1 server"}}`)
}
