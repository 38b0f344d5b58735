package devicefile

import (
	"encoding/json"
	"testing"
)

func TestADocumentWithoutAnOutcomeGetsOne(t *testing.T) {
	f := func(fields string, want Outcome) {
		t.Helper()
		var d Document
		if err := json.Unmarshal([]byte(`{`+fields+`, "searched": [{`+fields+`}]}`), &d); err != nil {
			t.Fatal(err)
		}
		if d.Outcome != want || d.SearchSteps[0].Outcome != want {
			t.Errorf("%s: the test is %q and its step %q, want %q", fields, d.Outcome, d.SearchSteps[0].Outcome, want)
		}
	}
	f(`"passed": true`, Passed)
	f(`"passed": false`, Failed)
	f(`"passed": false, "outcome": "inconclusive"`, Inconclusive)
	f(`"outcome": "passed"`, Passed)
}
