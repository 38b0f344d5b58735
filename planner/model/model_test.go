package model

import "testing"

// The measured costs are those that make bench-planner fitted at saturation, with 16 clients that
// kept 256 writes in flight on four nodes.
func TestDefaultsDoNotUnderestimateAReplicatedWrite(t *testing.T) {
	m := Priors()
	node := Traffic{Clients: ClosedLoop(16, 256, 4), Writes: 10e3, Replicas: 1, Peers: 3, Threads: 1}
	b := node.BatchRates()
	batches := (b.Client*m.BatchCPU.P50 + b.Replica*m.ReplicaBatchCPU.P50) / node.Writes
	for _, kib := range []float64{0.1, 1, 8, 64} {
		got := batches + m.WriteCPU.P50 + m.ReplicaCPU.P50 + kib*(2*m.PerKiBCPU.P50+m.ReplicaKiBCPU.P50)
		if measured := 19.6 + kib*5.3; got < measured || got > 1.5*measured {
			t.Errorf("a write of %g KiB with one replica costs %.1f us by default, want 1 to 1.5 times the measured %.1f us", kib, got, measured)
		}
	}
}
