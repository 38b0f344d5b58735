package experiment

import (
	"golang.org/x/sys/unix"

	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/workloads/exit"
)

const (
	// generatorFDs is the number of file descriptors that the generator needs for its run folder, its
	// timers and the system files that it reads.
	generatorFDs = 64
	// fdsPerNode is the number of file descriptors that the generator holds for each local node.
	fdsPerNode = 8
)

// fdsNeeded returns the number of file descriptors that a load needs.
func fdsNeeded(t target.Target, cfg drive.Config, nodes int) int {
	n := generatorFDs + fdsPerNode*nodes + 2*cfg.ClientsInUse()
	if p, ok := t.(target.Pooler); ok && cfg.Pool.Connections > 0 {
		n += cfg.Pool.Connections * p.NumServers()
	} else if c, ok := t.(target.ConnectionCounter); ok {
		n += cfg.Lanes * c.Connections(max(1, cfg.MaxInFlight/cfg.Lanes))
	}
	return n
}

// checkFDLimit rejects a load for which this process has too few file descriptors, because
// connections would fail during the run. The Go runtime has already raised the soft limit to the
// hard limit.
func (l *localGenerator) checkFDLimit() error {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return nil // the limit is unknown
	}
	if need := fdsNeeded(l.Target, l.Driver.Config(), l.Spec.Nodes); uint64(need) > limit.Cur {
		return exit.Usagef("this load needs %d open files, the limit is %d: raise it (ulimit -n %d), or use fewer --connections",
			need, limit.Cur, need)
	}
	return nil
}
