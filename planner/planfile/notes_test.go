package planfile

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNotesAreStringsInJSONAndKeepTheirCodes(t *testing.T) {
	p := &Plan{Warnings: []Note{{CodeCatalog, "a"}, {"", "b"}}, UntestedNotes: Notes(CodeXDR, "c"),
		SummarySections: []Section{{}, {Lines: Notes(CodeDetail, "d")}},
		Headroom:        &Headroom{Notes: Notes(CodeScaled, "e")}, Sizing: &Sizing{Notes: Notes(CodeMachine, "f")}}
	b, err := json.Marshal(p)
	if err != nil {
		t.Fatal(err)
	}
	var plain struct{ Warnings []string }
	if err := json.Unmarshal(b, &plain); err != nil || !cmp.Equal(plain.Warnings, []string{"a", "b"}) {
		t.Errorf("warnings as strings: %q, %v", plain.Warnings, err)
	}
	var got Plan
	if err := json.Unmarshal(b, &got); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(p.noteLists(), got.noteLists()); d != "" {
		t.Errorf("notes after a round trip (-want +got):\n%s", d)
	}
}

func TestNotesWithoutMatchingCodesAreRead(t *testing.T) {
	for _, text := range []string{`{"warnings":["a"]}`, `{"warnings":["a"],"note_codes":{"warnings":["x","y"],"page.9.lines":["z"]}}`} {
		var p Plan
		if err := json.Unmarshal([]byte(text), &p); err != nil || !cmp.Equal(p.Warnings, []Note{{Text: "a"}}) {
			t.Errorf("%s: %#v, %v", text, p.Warnings, err)
		}
	}
}

func TestEveryResourceAndStateHasOneKeyAndOneName(t *testing.T) {
	for r := range NumResources {
		if r.Name() == "" || ParseResource(r.Key()) != r || ResourceName(r.Key()) != r.Name() {
			t.Errorf("resource %d: key %q, name %q", r, r.Key(), r.Name())
		}
	}
	for s := range NumStates {
		if s.Name() == "" || StateName(s.Key()) != s.Name() {
			t.Errorf("state %d: key %q, name %q", s, s.Key(), s.Name())
		}
	}
}

func TestOnlyReadFileAcceptsTheRequirementsOfALaterRelease(t *testing.T) {
	const later = `{"version":1,"wheels":4}`
	path := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(path, []byte(`{"format":"headroom-plan/1","summary":"Seven.","requirements":`+later+`}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if f, err := ReadFile(path); err != nil || f.Summary() != "Seven." || string(f.RawRequirements) != later {
		t.Errorf("ReadFile = %+v, %v", f, err)
	}
	if _, err := Read(path); err == nil || !strings.Contains(err.Error(), `unknown key "wheels"`) {
		t.Errorf("Read = %v, want an unknown key", err)
	}
}
