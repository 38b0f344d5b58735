package status

import (
	"errors"
	"testing"

	"headroom/workloads/version"
)

func TestOnlyReleasesBefore010AreTooOld(t *testing.T) {
	for text, want := range map[string]error{
		"":                ErrTooOld,
		"(devel) 3fdec42": ErrTooOld,
		"0.9.0+g6266869":  ErrTooOld,
		"0.10.0+gbd8676b": nil,
		"1.0.0":           nil,
		version.String():  nil,
	} {
		if got := CheckRelease("node1", text); !errors.Is(got, want) {
			t.Errorf("CheckRelease(%q) = %v, want %v", text, got, want)
		}
	}
}
