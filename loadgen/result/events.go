package result

import "strconv"

// EventKind is the kind column of events.csv.
type EventKind string

// Kinds of events.
const (
	EventFault     EventKind = "fault"
	EventView      EventKind = "view"
	EventMigration EventKind = "migration"
	EventAudit     EventKind = "audit"
	EventPhase     EventKind = "phase"
	EventSettled   EventKind = "settled" // the cluster reached a state after a fault
)

// EventCode says what an event marks. The code of an EventFault that was injected is its Fault.Action.
type EventCode string

// The codes of other events.
const (
	PhaseMeasured  EventCode = "measured phase"  // the EventPhase at which the measured phase starts
	ViewAgreed     EventCode = "one view"        // an EventSettled
	FullRedundancy EventCode = "full redundancy" // an EventSettled
	Discarded      EventCode = "discarded"       // an EventAudit: a node discarded versions after a network partition
)

// Event is a line of events.csv.
type Event struct {
	TSec float64
	Kind EventKind
	Node string // "node3", or empty
	What string // one line of text, which no program reads
	EventData
}

// IsOfCluster reports whether e describes the cluster, so that every shard of a run records it.
func (e Event) IsOfCluster() bool {
	return e.Kind == EventView || e.Kind == EventMigration || e.Code == Discarded
}

// EventData holds the columns of an event that programs read. It is zero in an event that only informs.
type EventData struct {
	Code     EventCode
	Fault    int      // in an EventSettled, the number of the fault in Summary.Faults, counted from 1
	Conflict Conflict // with the code Discarded
}

var eventsHeader = []string{"t_s", "kind", "node", "what", "code", "fault", "namespace", "cause", "count"}

// minEventColumns is the number of columns up to release 0.10.
const minEventColumns = 4

// WriteEvent appends a line to events.csv.
func (w *Writer) WriteEvent(e Event) {
	w.recordError(w.eventsCSV.writeRow(formatSecondsMicro(e.TSec), string(e.Kind), e.Node, e.What,
		string(e.Code), strconv.Itoa(e.Fault), e.Conflict.Namespace, e.Conflict.Cause, formatIntCell(e.Conflict.Discarded)))
}

// readEvents returns the event of a line. A line of an earlier release may hold several.
func readEvents(c *cellReader) []Event {
	e := Event{TSec: c.readFloat(0), Kind: EventKind(c.readText()), Node: c.readText(), What: c.readText()}
	if len(c.line) == minEventColumns {
		return convertOldEvent(e)
	}

	e.Code, e.Fault = EventCode(c.readText()), int(c.readInt(0))
	e.Conflict = Conflict{Namespace: c.readText(), Cause: c.readText(), Discarded: c.readInt(0)}
	return []Event{e}
}
