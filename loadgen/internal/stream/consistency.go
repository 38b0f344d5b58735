package stream

// Consistency is the guarantee that a target's servers report for operations on single records.
type Consistency int

// The values of Consistency.
const (
	ConsistencyUnstated Consistency = iota // the servers report none
	ConsistencyWeak                        // not linearizable, even through a single server
	ConsistencyStrong                      // linearizable, even across a failover
)

// SetConsistency implements QueryableTarget.
func (t *baseTarget) SetConsistency(c Consistency) { t.consistency = c }

// Linearizable implements target.Linearizable. Unless it reports otherwise, a single server is linearizable, but a
// proxy may move keys.
func (s *Server) Linearizable() bool { return !s.Proxy && s.consistency != ConsistencyWeak }

// Linearizable implements target.Linearizable.
func (r *Router) Linearizable() bool { return r.consistency == ConsistencyStrong }
