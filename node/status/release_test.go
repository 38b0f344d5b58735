package status

import (
	"errors"
	"testing"

	"headroom/node/wire"
	"headroom/workloads/version"
)

func TestOnlyReleasesBefore010AreTooOld(t *testing.T) {
	for text, want := range map[string]error{
		"":                wire.ErrTooOld,
		"(devel) 3fdec42": wire.ErrTooOld,
		"0.9.0+g6266869":  wire.ErrTooOld,
		"0.10.0+gbd8676b": nil,
		"1.0.0":           nil,
		version.String():  nil,
	} {
		if got := CheckRelease("node1", text); !errors.Is(got, want) {
			t.Errorf("CheckRelease(%q) = %v, want %v", text, got, want)
		}
	}
}

func TestTheProtocolStatesTheReleaseOfThePrograms(t *testing.T) {
	if got := wire.ParseRelease(version.Number); got != wire.CurrentRelease {
		t.Errorf("version %s is release %d, but wire.CurrentRelease is %d", version.Number, got, wire.CurrentRelease)
	}
}
