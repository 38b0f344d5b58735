package partition

import (
	"reflect"
	"testing"

	"headroom/node/wire"
)

func currentSettings() *Settings {
	return &Settings{HasCommittedView: true, Release: wire.CurrentRelease, Absences: &Absences{}, DataAge: &DataAge{},
		RedisAddr: "host:1", Records: []byte{0}, MemberRequests: []byte{0, 0}}
}

// The settings of each earlier release are a prefix of the current ones. Those of 0.10 lack only the last byte.
func TestTheSettingsRevealTheRelease(t *testing.T) {
	first, current := len((&Settings{}).Append(nil)), currentSettings().Append(nil)
	releases := map[int]wire.Release{len(current): wire.CurrentRelease, len(current) - 1: 10}

	for end := first; end <= len(current); end++ {
		got, err := ParseSettings(current[:end])
		if err != nil || !got.HasCommittedView {
			t.Fatalf("the first %d bytes give %+v, %v", end, got, err)
		}
		want, isSupported := releases[end]
		if got.Release != want || (got.Release.Check() == nil) != isSupported {
			t.Errorf("the first %d of %d bytes give release %d, want %d", end, len(current), got.Release, want)
		}
	}
}

func TestAReportIgnoresFieldsAtTheEndOfItsSettings(t *testing.T) {
	f := func(later string) *MemberReport {
		t.Helper()
		namespace := appendNamespaceSettings(nil, &NamespaceReport{DefaultTTL: 7, Provenance: &Provenance{}})
		b := wire.AppendBytes(nil, append(currentSettings().Append(nil), later...))
		in := wire.NewReader(wire.AppendBytes(b, append(namespace, later...)))

		r := &MemberReport{Namespaces: make([]NamespaceReport, 1)}
		r.readSettings(&in)
		if err := in.Done(); err != nil || r.Namespaces[0].DefaultTTL != 7 {
			t.Fatalf("with %q: %+v, %v", later, r, err)
		}
		return r
	}
	if got, want := f("a later field"), f(""); !reflect.DeepEqual(got, want) {
		t.Errorf("the report is %+v, want %+v", got, want)
	}
}
