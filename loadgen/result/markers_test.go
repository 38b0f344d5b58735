package result

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The texts are those of stored run folders, so they must not be changed with the code.
func TestEventsAreWrittenAndParsedInTheStoredFormat(t *testing.T) {
	f := func(what string, got, want any) {
		t.Helper()
		if !cmp.Equal(got, want) {
			t.Errorf("%s = %v, want %v", what, got, want)
		}
	}
	settled := Event{Kind: EventSettled, What: "one view after fault 12, kill a b"}
	f("SettledText", SettledText(ViewAgreed, 11, "kill", []string{"a", "b"}), settled.What)
	f("SettledText", SettledText(FullRedundancy, 0, "term", []string{"a"}), "full redundancy after fault 1, term a")
	f("Settles", []bool{settled.MarksSettled(ViewAgreed, 11), settled.MarksSettled(ViewAgreed, 0), settled.MarksSettled(FullRedundancy, 11)},
		[]bool{true, false, false})

	view := Event{Kind: EventView, What: "view 7f: a b"}
	f("ViewText", ViewText("7f", []string{"a", "b"}), view.What)

	began := Event{Kind: EventMigration, What: "began: 3 partitions, 40 bytes"}
	f("MigrationStartText", MigrationStartText(3, 40), began.What)

	const text = "7 acknowledged versions of namespace ns discarded after a split (merge)"
	conflict := Conflict{Namespace: "ns", Cause: "merge", Discarded: 7}
	f("ConflictText", ConflictText(conflict), text)
	f("Conflicts", (&Event{Kind: EventAudit, What: "shard 1: " + text + "; " + text}).Conflicts(), []Conflict{conflict, conflict})

	silent := Server{NotMeasured: []string{"all statistics: timeout"}}
	noSpeed := Server{NotMeasured: []string{"CPU: unknown", "network utilization: the link speed is unknown"}}
	f("Silent", []bool{silent.HasNoStatistics(), noSpeed.HasNoStatistics()}, []bool{true, false})
	f("LinkSpeedUnknown", []bool{silent.LinkSpeedUnknown(), noSpeed.LinkSpeedUnknown()}, []bool{false, true})
}
