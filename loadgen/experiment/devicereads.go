package experiment

import (
	"context"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/node/status"
	"headroom/node/timer"
)

const (
	// MinDeviceReadsPerGet is the number of device reads per get below which a run measured mostly the node's memory,
	// and not its device.
	MinDeviceReadsPerGet = 0.5
	// drainTimeout bounds the wait for the write queues. A full queue of 64 MiB takes that long
	// on a device that writes 1 MB/s.
	drainTimeout      = time.Minute
	drainPollInterval = 20 * time.Millisecond
)

// deviceReadVerdicts states the device reads per get, and warns if most gets were served from memory.
func (t *Trial) deviceReadVerdicts() []result.Verdict {
	m := &t.Summary
	if m.DeviceReadsPerGet == nil {
		return nil
	}

	v := result.RuleDeviceReads.Verdictf(result.Info,
		"%.2f device reads per get", *m.DeviceReadsPerGet)
	if *m.DeviceReadsPerGet < MinDeviceReadsPerGet {
		v.Level = result.Warn
		v.Text += ": most gets were served from memory, so this run does not measure the device. " +
			"Raise --set records= to at least 128 MiB of data per node, use less skewed keys, or give the nodes read-cache-size: 0"
	}
	return []result.Verdict{v}
}

// DrainDevices waits until the local nodes have written their queued blocks, so that the
// next measurement does not compete with earlier writes. It returns how long it slept.
func (s *Session) DrainDevices(ctx context.Context) (slept time.Duration) {
	if s.Cluster == nil || s.Spec.Storage.Prefix == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	queued := func(node string) bool {
		st, err := s.Cluster.Status(ctx, node) // a node that is down has no queue
		return err == nil && slices.ContainsFunc(st.Devices, func(d status.Device) bool { return d.Queued > 1 })
	}
	for slices.ContainsFunc(s.Cluster.Names(), queued) && timer.Sleep(ctx, drainPollInterval) {
		slept += drainPollInterval
	}
	return slept
}
