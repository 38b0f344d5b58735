package devicefile

import (
	"cmp"
	"encoding/json"
)

// oldVerdict is the verdict on a test or on a step of its search in the files of releases up to 0.4, which have no outcome.
type oldVerdict struct {
	Passed bool `json:"passed"`
}

func (v oldVerdict) outcome() Outcome {
	if v.Passed {
		return Passed
	}
	return Failed
}

// UnmarshalJSON decodes a document of any release.
func (d *Document) UnmarshalJSON(b []byte) error {
	type fields Document // lacks this method
	var old struct {
		oldVerdict
		SearchSteps []oldVerdict `json:"searched"`
	}
	if err := cmp.Or(json.Unmarshal(b, (*fields)(d)), json.Unmarshal(b, &old)); err != nil {
		return err
	}

	d.Outcome = cmp.Or(d.Outcome, old.outcome())
	for i, step := range old.SearchSteps {
		d.SearchSteps[i].Outcome = cmp.Or(d.SearchSteps[i].Outcome, step.outcome())
	}
	return nil
}
