package experiment

import (
	"headroom/loadgen/drive"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
)

// Observer receives the progress of an experiment. Its methods may be called from
// several goroutines. Embed Quiet to implement only some of them.
type Observer interface {
	testbed.Observer
	// Logf reports a step that has been completed.
	Logf(format string, args ...any)
	// Statusf reports the current activity; the next call replaces it.
	Statusf(format string, args ...any)
	// BulkProgressFunc returns the function that receives the progress of loading or reading back.
	BulkProgressFunc(step string) func(drive.BulkProgress)
	// OnSecond reports each second of the warm-up and the measured phase.
	OnSecond(drive.Progress)
	// OnConnected is called once the target has been reached.
	OnConnected(target.Target)
}

// Quiet is an Observer that ignores everything.
type Quiet struct{}

// OnSample implements Observer.
func (Quiet) OnSample(testbed.Sample) {}

// OnEvent implements Observer.
func (Quiet) OnEvent(testbed.Event) {}

// Logf implements Observer.
func (Quiet) Logf(string, ...any) {}

// Statusf implements Observer.
func (Quiet) Statusf(string, ...any) {}

// BulkProgressFunc implements Observer.
func (Quiet) BulkProgressFunc(string) func(drive.BulkProgress) { return func(drive.BulkProgress) {} }

// OnSecond implements Observer.
func (Quiet) OnSecond(drive.Progress) {}

// OnConnected implements Observer.
func (Quiet) OnConnected(target.Target) {}
