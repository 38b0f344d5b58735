package store

import "headroom/planner/model"

// DefaultNodeTimeout is the default cluster-node-timeout of Valkey and Redis, in seconds.
const DefaultNodeTimeout = 15

// Priors returns the default costs of the store, for plans without a fitted model. For Valkey and
// Redis the CPU costs are those of one process, and the migration rates are those of one full
// synchronization.
func (s Store) Priors() *model.Model {
	m := model.Priors()
	if s.IsHeadroom() {
		return m
	}
	m.Store, m.StoreVersion, m.ReplicaKiBCPU = s.Name, s.Version, model.Triple{}
	if !s.Sharded() {
		// This project has not measured Aerospike's CPU costs or migration rate.
		m.ReadCPU, m.WriteCPU, m.ReplicaCPU = triple(1.5, 3, 7), triple(4, 9, 22), triple(2.5, 5, 12)
		m.BatchCPU, m.ReplicaBatchCPU = triple(3.5, 9, 18), triple(4, 10, 25)
		m.WakeCPU, m.ReplicaWakeCPU = triple(8, 25, 60), triple(16, 50, 120)
		m.PerKiBCPU, m.MigrateCPU, m.RequestBytes = triple(0.2, 0.5, 1.5), triple(4, 10, 25), triple(100, 130, 180)
		m.MigrateBytes, m.MigrateRecords = triple(50e6, 100e6, 200e6), triple(20e3, 40e3, 100e3)
		// Detection takes 10 heartbeats of 150 ms, and membership changes are batched every 1.8 s.
		m.Failover, m.EmptyBytes = triple(1.5, 2.4, 3.3), 1<<30 // the first index stage
		return m
	}
	// hack/bench-peers.sh measured about 11.5 us per GET without pipelining.
	m.ReadCPU, m.WriteCPU, m.ReplicaCPU = triple(0.6, 1.3, 2.5), triple(1, 2.2, 4), triple(0.8, 1.6, 3.5)
	m.BatchCPU, m.ReplicaBatchCPU = triple(3.5, 10, 18), triple(4, 12, 25)
	m.WakeCPU, m.ReplicaWakeCPU, m.IdleCPU = triple(8, 25, 60), triple(8, 25, 60), 3000
	m.PerKiBCPU, m.MigrateCPU, m.RequestBytes = triple(0.2, 0.5, 1.5), triple(1, 2, 5), triple(70, 100, 150)
	m.MigrateBytes, m.MigrateRecords = triple(50e6, 100e6, 250e6), triple(200e3, 500e3, 1e6)
	m.Failover, m.EmptyBytes = Failover(DefaultNodeTimeout), 12e6
	return m
}

// Failover estimates the failover time of Valkey and Redis in seconds, for a cluster-node-timeout
// in seconds. Measured: 19 and 22 s at a timeout of 15 s, and 2.8 and 4.7 s at 2 s.
func Failover(nodeTimeout float64) model.Triple {
	return triple(nodeTimeout+0.5, 1.25*nodeTimeout+1, 1.5*nodeTimeout+2)
}

func triple(p10, p50, p90 float64) model.Triple { return model.Triple{P10: p10, P50: p50, P90: p90} }
