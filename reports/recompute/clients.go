package recompute

import (
	"strings"

	"headroom/loadgen/result"
)

// checkClients compares the counts of the clients with meters.csv. checkShards does so for a merged run.
func (c *checker) checkClients() {
	if c.isMerged() || c.meters == nil {
		return
	}
	for _, m := range c.run.Summary.Clients.Meters() {
		c.compareInt(clientsField(m), m.To, c.meters[m.Name].To, "meters.csv")
	}
}

// compareClients compares the counts of a merged run's clients with the sum of its shards.
func (c *checker) compareClients(merged, sum *result.Clients, from string) {
	if merged == nil || sum == nil {
		return
	}
	want := sum.Meters()
	for i, m := range merged.Meters() {
		c.compareInt(clientsField(m), m.To, want[i].To, from)
	}
}

// clientsField returns the field of run.json that a meter of the clients backs.
func clientsField(m result.Meter) string { return strings.Replace(m.Name, "_", ".", 1) }
