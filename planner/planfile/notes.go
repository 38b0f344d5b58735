package planfile

import (
	"encoding/json"
	"fmt"
	"slices"
)

// NoteCode identifies the subject of a note or a section. Programs branch on codes and never on text,
// so any sentence can be reworded. The code is empty in notes that no program
// needs to tell apart.
type NoteCode string

// The topics of the sections of a summary.
const (
	TopicRecommendation NoteCode = "recommendation"
	TopicOrigins        NoteCode = "origins"
	TopicCost           NoteCode = "cost"
	TopicTolerance      NoteCode = "tolerance"
	TopicAssumptions    NoteCode = "assumptions"
	TopicSensitivity    NoteCode = "sensitivity"
	TopicRemedies       NoteCode = "remedies"
)

// The codes of warnings.
const (
	CodeRequirements    NoteCode = "requirements"    // a value in the requirements may be a mistake
	CodeLowProbability  NoteCode = "low_probability" // the required probability is below the median
	CodeNoBatchCost     NoteCode = "no_batch_cost"   // the model ignores connections and pipelining
	CodeFullCache       NoteCode = "full_cache"      // today's cache evicts keys
	CodeGuaranteeChange NoteCode = "guarantee"       // a guarantee of today's cluster changes
	CodeApplication     NoteCode = "application"     // the application may not work with the planned layout
	CodeIncomplete      NoteCode = "incomplete"      // a part of today's load was not observed
	CodeGrowing         NoteCode = "growing"         // the measured growth is not planned for
	CodeUnexplained     NoteCode = "unexplained"     // the model does not explain a measurement
	CodeCatalog         NoteCode = "catalog"         // a catalog row may be wrong
	CodeStalePrice      NoteCode = "stale_price"     // a price is more than a year old
	CodeStore           NoteCode = "store"           // a limit of the store, or of its formulas
	CodeHotKey          NoteCode = "hot_key"         // one key takes much of a server
	CodeQuota           NoteCode = "quota"           // the cluster exceeds a default quota of its service
	CodeSurcharge       NoteCode = "surcharge"       // a service charges more for an old version
)

// The codes of the parts of a plan that verify does not test, besides CodeStore.
const (
	CodeSites       NoteCode = "sites"        // one cluster at each site
	CodeXDR         NoteCode = "xdr"          // replication between clusters
	CodeClusterSize NoteCode = "cluster_size" // more nodes than the store supports
	CodeNodeSize    NoteCode = "node_size"    // more records on a node than any test had
)

// The codes of other notes.
const (
	CodeDetail       NoteCode = "detail"        // a line that a short summary omits
	CodeAssumed      NoteCode = "assumed"       // an assumption about today's cluster
	CodeScaled       NoteCode = "scaled"        // a measurement was scaled to changed requirements
	CodeNotEvaluated NoteCode = "not_evaluated" // a resource or a measurement was left out
	CodeStringsOnly  NoteCode = "strings_only"  // the measurements lack the application's collections or scripts
	CodeMachine      NoteCode = "machine"       // a fact about the measured machine, for every store alike
)

// Note is a sentence with a code. In JSON it is the sentence alone; see Plan.MarshalJSON.
type Note struct {
	Code NoteCode
	Text string
}

// Notef returns a note with a formatted text.
func Notef(code NoteCode, format string, args ...any) Note {
	return Note{code, fmt.Sprintf(format, args...)}
}

// NoteList collects notes.
type NoteList []Note

// Addf appends a formatted note.
func (l *NoteList) Addf(code NoteCode, format string, args ...any) {
	*l = append(*l, Notef(code, format, args...))
}

// Notes returns one note with the code for each text.
func Notes(code NoteCode, texts ...string) (list NoteList) {
	for _, text := range texts {
		list = append(list, Note{code, text})
	}
	return list
}

// Texts returns the texts of the notes.
func Texts(notes []Note) (list []string) {
	for _, n := range notes {
		list = append(list, n.Text)
	}
	return list
}

// String returns the text.
func (n Note) String() string { return n.Text }

// MarshalJSON encodes the text.
func (n Note) MarshalJSON() ([]byte, error) { return json.Marshal(n.Text) }

// UnmarshalJSON decodes the text.
func (n *Note) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &n.Text) }

// planFields is a Plan without its JSON methods.
type planFields Plan

// planJSON is the JSON form of a Plan.
type planJSON struct {
	*planFields
	// Codes holds a code for each line of a list of notes, by the path of the list, such as "warnings" or
	// "page.0.lines".
	Codes map[string][]NoteCode `json:"note_codes,omitempty"`
}

// noteLists returns every list of notes in the plan, by its path in the JSON document.
func (p *Plan) noteLists() map[string][]Note {
	lists := map[string][]Note{"warnings": p.Warnings, "on_paper": p.UntestedNotes}
	for i, s := range p.SummarySections {
		lists[fmt.Sprintf("page.%d.lines", i)] = s.Lines
	}
	if p.Headroom != nil {
		lists["today_headroom.notes"] = p.Headroom.Notes
	}
	if p.Sizing != nil {
		lists["sizing.notes"] = p.Sizing.Notes
	}
	return lists
}

// MarshalJSON encodes the plan. Lists of notes are lists of strings, and "note_codes" holds a
// parallel list of codes for each list that has any.
func (p *Plan) MarshalJSON() ([]byte, error) {
	out := planJSON{(*planFields)(p), map[string][]NoteCode{}}
	for path, notes := range p.noteLists() {
		if slices.ContainsFunc(notes, func(n Note) bool { return n.Code != "" }) {
			for _, n := range notes {
				out.Codes[path] = append(out.Codes[path], n.Code)
			}
		}
	}
	return json.Marshal(out)
}

// UnmarshalJSON decodes a plan. It ignores a list of codes whose length differs from that of its notes.
func (p *Plan) UnmarshalJSON(b []byte) error {
	raw, err := p.decodeWithoutRequirements(b)
	if err != nil || raw == nil {
		return err
	}
	return json.Unmarshal(raw, &p.Requirements)
}

// decodeWithoutRequirements decodes a plan without its requirements, which it returns as JSON.
func (p *Plan) decodeWithoutRequirements(b []byte) (json.RawMessage, error) {
	var in struct {
		planJSON
		Requirements json.RawMessage `json:"requirements"`
	}
	in.planFields = (*planFields)(p)
	if err := json.Unmarshal(b, &in); err != nil {
		return nil, err
	}
	for path, notes := range p.noteLists() {
		if codes := in.Codes[path]; len(codes) == len(notes) {
			for i := range notes {
				notes[i].Code = codes[i]
			}
		}
	}
	return in.Requirements, p.convertOld(b, in.Requirements)
}
