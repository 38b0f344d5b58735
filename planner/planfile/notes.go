package planfile

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Code identifies the subject of a note or a section. Programs branch on codes and never on text,
// so any sentence can be reworded. The code is empty in older files, and in notes that no program
// needs to tell apart.
type Code string

// The topics of the sections of a summary.
const (
	TopicRecommendation Code = "recommendation"
	TopicOrigins        Code = "origins"
	TopicCost           Code = "cost"
	TopicTolerance      Code = "tolerance"
	TopicAssumptions    Code = "assumptions"
	TopicSensitivity    Code = "sensitivity"
	TopicRemedies       Code = "remedies"
)

// The codes of warnings.
const (
	CodeRequirements   Code = "requirements"    // a value in the requirements may be a mistake
	CodeLowProbability Code = "low_probability" // the required probability is below the median
	CodeNoBatchCost    Code = "no_batch_cost"   // the model ignores connections and pipelining
	CodeSeedIgnored    Code = "seed_ignored"    // the seed has no effect
	CodeFullCache      Code = "full_cache"      // today's cache evicts keys
	CodeGuarantee      Code = "guarantee"       // a guarantee of today's cluster changes
	CodeApplication    Code = "application"     // the application may not work with the planned layout
	CodeIncomplete     Code = "incomplete"      // a part of today's load was not observed
	CodeGrowing        Code = "growing"         // the measured growth is not planned for
	CodeUnexplained    Code = "unexplained"     // the model does not explain a measurement
	CodeCatalog        Code = "catalog"         // a catalog row may be wrong
	CodeStalePrice     Code = "stale_price"     // a price is more than a year old
	CodeStore          Code = "store"           // a limit of the store, or of its formulas
	CodeQuota          Code = "quota"           // the cluster exceeds a default quota of its service
	CodeSurcharge      Code = "surcharge"       // a service charges more for an old version
	CodeDeviceStalls   Code = "device_stalls"   // only in plans of earlier releases: stalls could break a latency target
)

// The codes of the parts of a plan that verify does not test, besides CodeStore.
const (
	CodeSites       Code = "sites"        // one cluster at each site
	CodeXDR         Code = "xdr"          // replication between clusters
	CodeClusterSize Code = "cluster_size" // more nodes than the store supports
)

// The codes of other notes.
const (
	CodeDetail       Code = "detail"        // a line that a short summary omits
	CodeAssumed      Code = "assumed"       // an assumption about today's cluster
	CodeScaled       Code = "scaled"        // a measurement was scaled to changed requirements
	CodeNotEvaluated Code = "not_evaluated" // a resource or a measurement was left out
	CodeStringsOnly  Code = "strings_only"  // the measurements lack the application's collections or scripts
	CodeMachine      Code = "machine"       // a fact about the measured machine, for every store alike
)

// Note is a sentence with a code. In JSON it is the sentence alone; see Plan.MarshalJSON.
type Note struct {
	Code Code
	Text string
}

// Notef returns a note with a formatted text.
func Notef(code Code, format string, args ...any) Note {
	return Note{code, fmt.Sprintf(format, args...)}
}

// Notes returns one note with the code for each text.
func Notes(code Code, texts ...string) (list []Note) {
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
	Codes map[string][]Code `json:"note_codes,omitempty"`
}

// noteLists returns every list of notes in the plan, by its path in the JSON document.
func (p *Plan) noteLists() map[string][]Note {
	lists := map[string][]Note{"warnings": p.Warnings, "on_paper": p.OnPaper}
	for i, s := range p.Page {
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
	out := planJSON{(*planFields)(p), map[string][]Code{}}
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
	return in.Requirements, nil
}
