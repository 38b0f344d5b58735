package daemon

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"headroom/workloads/units"
)

// progressLogInterval is the interval at which a slow start or stop logs its progress.
const progressLogInterval = 10 * time.Second

// Progress describes a slow start or stop.
type Progress struct {
	Step      string // what the node is doing or waiting for
	Advancing bool   // the step has advanced since the last report, so it should be given more time
}

func (c *Config) reportProgress(p Progress) {
	if c.OnProgress != nil {
		c.OnProgress(p)
	}
}

// storeProgress is the progress of opening or closing the namespaces, for /readyz and the log.
type storeProgress struct {
	*environment

	namespace atomic.Pointer[string] // the namespace that is being opened or closed, or nil
	scan      byteProgress           // the scan of the namespace's devices
	index     byteProgress           // the loading or saving of the namespace's index
}

func (s *storeProgress) setNamespace(namespace *string) {
	s.scan.reset()
	s.index.reset()
	s.namespace.Store(namespace)
}

func (s *storeProgress) describeStart() string {
	name := s.namespace.Load()
	scan := s.scan.suffix()
	index := s.index.suffix()

	switch {
	case name == nil:
		return "starting"
	case scan != "": // a scan also follows an index that could not be loaded
		return "starting: scanning the devices of namespace " + *name + scan
	case index != "":
		return "starting: loading the index of namespace " + *name + index
	}
	return "starting: opening namespace " + *name
}

func (s *storeProgress) describeStop() string {
	name, index := s.namespace.Load(), s.index.suffix()
	switch {
	case name == nil:
		return "stopping: waiting for the devices and data-dir"
	case index != "":
		return "stopping: saving the index of namespace " + *name + index
	}
	return "stopping: closing namespace " + *name
}

// byteProgress counts the bytes of a task that may take several passes. total is zero until the task begins.
type byteProgress struct{ done, total atomic.Int64 }

func (p *byteProgress) reset() {
	p.total.Store(0)
	p.done.Store(0)
}

// add counts further bytes. It is a progress callback of storage.LogConfig.
func (p *byteProgress) add(bytes, total int64) {
	p.done.Add(bytes)
	p.total.Store(total)
}

// suffix returns the text that follows the task's description, or "" if the task has not begun.
func (p *byteProgress) suffix() string {
	done, total := p.done.Load(), p.total.Load()
	if total == 0 {
		return ""
	}

	// done accumulates over all passes. Subtracting 1 shows a finished pass as 100 %, instead of 0 % of the next one.
	pass := ""
	if earlier := (done - 1) / total; earlier > 0 {
		done -= earlier * total
		pass = fmt.Sprintf(", pass %d", earlier+1)
	}
	return fmt.Sprintf("%s: %d %% (%s of %s)", pass, 100*done/total, units.Bytes(done).Human(), units.Bytes(total).Human())
}

// logProgress logs and reports the result of describe every progressLogInterval, until the caller calls stop.
func (s *storeProgress) logProgress(describe func() string) (stop func()) {
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		var lastStep string
		var lastBytes int64
		for {
			select {
			case <-done:
				return
			case <-time.After(progressLogInterval):
			}

			// The text is rounded, so it can stay the same for minutes while a large device is read.
			step := describe()
			bytes := s.scan.done.Load() + s.index.done.Load()
			s.log.Info("in progress", "step", step)
			s.cfg.reportProgress(Progress{Step: step, Advancing: step != lastStep || bytes != lastBytes})
			lastStep, lastBytes = step, bytes
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}
