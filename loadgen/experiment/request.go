package experiment

import (
	"context"
	"fmt"
	"time"

	"headroom/loadgen/drive"
)

// A session directs its generators with requests, one at a time, and waits until all have served it. A local run is a
// fleet of one, whose generator is called directly. On a host, an agent passes the request to the same code.
//
//	Session, Trial -- ask --+------------------------------- localGenerator.serve    (this process)
//	                        +-- fleet.forward -- agent.Begin - localGenerator.serve    (each generator host)
//
// The order is connect, load, and then any number of calibrations, trials (prepare, run) and read-backs. A generator on
// a host also writes a run folder of its own for each trial, which phaseFinish fetches.

// Phase is the work that a Request asks for.
type Phase int

const (
	phaseConnect   Phase = iota // reach the target and create the driver
	phaseLoad                   // measure the generator's maximum rate, and ensure that the target holds the records
	phaseCalibrate              // measure the throughput of a short closed loop
	phasePrepare                // do the work that precedes a trial's warm-up
	phaseRun                    // generate the trial's load until its duration is over or the context ends
	phaseReadBack               // read all written keys
	phaseFinish                 // complete and return the run folder of a generator on a host
)

// Request asks each generator for one phase of its work. Only the exported fields reach a host.
type Request struct {
	Phase         Phase
	Clients       int             // the size of each generator's closed loop in phaseCalibrate
	ReadBack      time.Duration   // the time limit of phaseReadBack
	Settle        time.Duration   // how long phaseReadBack waits for the servers of a drill
	MayBeRepaired bool            // in phaseReadBack: the drill ends with a command that follows another fault
	Faults        []time.Duration // the times of the trial's faults in phaseFinish, since the common start

	// These fields belong to phaseRun.
	trial    *Trial
	start    time.Duration // the start of the measured phase, on the clock of the session's driver
	onSecond func(drive.Progress)
}

// ask has all generators serve r. The results are in the session, and those of phaseRun in r.trial.
func (s *Session) ask(ctx context.Context, r Request) error {
	if s.fleet != nil {
		return s.fleet.forward(ctx, r)
	}
	return s.generator.serve(ctx, r)
}

// serve does the work of r.
func (l *localGenerator) serve(ctx context.Context, r Request) error {
	switch r.Phase {
	case phaseConnect:
		return l.connect(ctx)
	case phaseLoad:
		return l.load(ctx)
	case phaseCalibrate:
		return l.guardCapacity(ctx, func(ctx context.Context) error { return l.calibrate(ctx, r.Clients) })
	case phasePrepare:
		return l.measurement.prepare(ctx)
	case phaseRun:
		return l.guardCapacity(ctx, func(ctx context.Context) (err error) {
			r.trial.report, err = l.measurement.run(ctx, r.start, r.onSecond)
			return err
		})
	case phaseReadBack:
		l.readBack(ctx, r)
		return nil
	}
	return fmt.Errorf("unknown phase %d of a generator", r.Phase)
}
