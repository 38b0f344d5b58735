package observe

// Clients describes how applications use the observed servers. A zero value is unknown.
type Clients struct {
	Connections Number // client connections to one server process
	Pipeline    Number // operations that arrive together on one connection
}

// minReads is the rate of socket reads below which the operations per read are not meaningful,
// because monitoring and replica acknowledgements make a few of their own.
const minReads = 20

// setRedisClients derives the clients from the primaries' INFO and the measured rates.
func (s *Seen) setRedisClients(primaries []*redisServer, rates counts) {
	servers, connections := float64(len(primaries)), 0.0
	for _, p := range primaries {
		connections += max(sum(p.info, "connected_clients")-1, 0) // without this program
	}
	reads, ops := rates[socketReads]-rates[infoCalls], rates.planned(s.Spaces[0].Name)
	if ops == 0 {
		return // the connections of an idle server say nothing about its load
	}
	s.Clients.Connections = Number{connections / servers, "connected_clients of one primary"}
	if reads >= minReads*servers {
		s.Clients.Pipeline = Number{min(max(ops/reads, 1), maxPipeline), "operations per read from a socket (total_reads_processed)"}
	}
}

// maxPipeline is the largest value that requirements accept.
const maxPipeline = 1e5

// clients writes the keys that describe the clients, or a note about those that are unknown.
func (w *writer) clients(c Clients) {
	w.number("connections", c.Connections, "")
	if c.Connections.Value == 0 {
		w.line("# connections: 500", "not measured, so this default applies: client connections to each server")
	}
	if c.Pipeline.Value > 0 {
		w.line("pipeline: "+significant(c.Pipeline.Value, 2), c.Pipeline.From)
	} else {
		w.line("# pipeline: 1", "not measured, so this default applies: requests that a client sends together")
	}
}
