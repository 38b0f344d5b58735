package fit

import (
	"cmp"
	"fmt"

	"headroom/loadgen/result"
	"headroom/planner/model"
)

// ClientsOf returns the connections and the pipeline depth with which a run loaded each of the
// given number of masters. Only a closed loop without think time pipelines.
func ClientsOf(s *result.Summary, masters int) model.Clients {
	product := result.ProductHeadroom
	if len(s.Servers) > 0 {
		product = s.Servers[0].Product
	}
	lanes, connections := max(s.Generator.Lanes, 1), 0
	setting, recorded := s.Driver["connections"]
	if _, err := fmt.Sscan(setting, &connections); recorded && err != nil {
		return model.Clients{Pipeline: 1} // each operation in flight has its own connection
	}
	if product == result.ProductHeadroom { // the lanes of a generator share its connections
		connections *= max(len(s.Merged), 1)
	} else {
		connections *= lanes
	}
	connections = cmp.Or(max(connections, 0), lanes)
	if s.Loop == "closed" && s.Generator.ThinkMS == 0 {
		return model.ClosedLoop(connections, s.Generator.InFlightMax, masters)
	}
	return model.Clients{Connections: float64(connections), Pipeline: 1}
}
