package observe

import "headroom/planner/requirements"

// Clients describes how applications use the observed servers. A zero value is unknown.
type Clients struct {
	Connections SourcedValue // client connections to one server process
	Pipeline    SourcedValue // operations that arrive together on one connection
}

// writeClients writes the keys that describe the clients, or a note about those that are unknown.
func (w *requirementsWriter) writeClients(c Clients) {
	w.writeNumber("connections", c.Connections, "")
	if c.Connections.Value == 0 {
		w.writeLine("# connections: 500", "not measured, so this default applies: client connections to each server")
	}
	if c.Pipeline.Value > 0 {
		w.writeLine("pipeline: "+requirements.FormatSignificant(c.Pipeline.Value, 2), c.Pipeline.Source)
	} else {
		w.writeLine("# pipeline: 1", "not measured, so this default applies: requests that a client sends together")
	}
}
