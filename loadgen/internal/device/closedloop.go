package device

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/node/disk"
	"headroom/node/disk/profile"
	"headroom/workloads/units"
)

// closedLoop keeps a number of random requests in flight. After the first error, it skips all further runs.
type closedLoop struct {
	ctx context.Context
	dev disk.Device
	err error

	queues []disk.Device // see queue; the first one blocks
	data   []byte        // the buffers of all workers
}

// requests describes the requests of a closed loop.
type requests struct {
	op          profile.Op
	size, depth int
}

func (r requests) String() string {
	if r.op == profile.Sync {
		return "syncs"
	}
	return fmt.Sprintf("%vs of %v, %d at a time", r.op, units.Bytes(r.size), r.depth)
}

// run issues requests for the given time, but at least r.depth of them, and returns their number and the time until the
// last one completed. At depth 1, times may be a histogram for their service times.
func (c *closedLoop) run(r requests, length time.Duration, times *hdr.Histogram) (count int64, took time.Duration) {
	if c.err = cmp.Or(c.err, c.ctx.Err()); c.err != nil {
		return 0, length
	}

	size := max(r.size, c.dev.BlockSize())
	if len(c.data) < r.depth*size {
		c.data = disk.AlignedBuffer(r.depth * size)
		rand.NewChaCha8([32]byte{}).Read(c.data)
	}

	var began time.Time
	var completed atomic.Int64
	var wg sync.WaitGroup
	start := make(chan struct{})
	errs := make([]error, r.depth)
	for w := range r.depth {
		dev, buf := c.queue(w, r.depth), c.data[w*size:][:size]
		wg.Go(func() {
			<-start
			for isDone := false; !isDone; isDone = errs[w] != nil || time.Since(began) >= length || c.ctx.Err() != nil {
				errs[w] = issue(dev, r.op, buf, times)
				completed.Add(1)
			}
		})
	}

	began = time.Now()
	close(start)
	c.err = callWithHangTimeout(c.ctx, length, func() error {
		wg.Wait()
		return cmp.Or(errs...)
	})
	return completed.Load(), time.Since(began)
}

// queue returns the handle for one of depth workers. A single worker blocks its thread, which adds the least latency.
// Others share the queues of io_uring, which cost less CPU.
func (c *closedLoop) queue(worker, depth int) disk.Device {
	i := 0
	if depth > 1 {
		i = 1 + worker/disk.QueueDepth
	}
	for len(c.queues) <= i {
		q := disk.NewQueue(c.dev, len(c.queues) == 0)
		if q == nil {
			return c.dev
		}
		c.queues = append(c.queues, q)
	}
	return c.queues[i]
}

// close closes the queues, and returns the first error of the loop.
func (c *closedLoop) close() error {
	for _, q := range c.queues {
		c.err = errors.Join(c.err, q.Close())
	}
	return c.err
}

// issue makes one request at a random offset, and records its service time if times is not nil.
func issue(dev disk.Device, op profile.Op, buf []byte, times *hdr.Histogram) error {
	off := int64(len(buf)) * rand.Int64N(dev.Size()/int64(len(buf)))
	do := dev.ReadAt
	switch op {
	case profile.Write:
		markSectors(buf)
		do = dev.WriteAt
	case profile.Sync:
		if err := dev.WriteAt(buf, 0); err != nil { // gives the sync something to flush
			return err
		}
		do = func([]byte, int64) error { return dev.Sync() }
	}
	if times == nil {
		return do(buf, off)
	}

	at := time.Now()
	err := do(buf, off)
	recordClamped(times, time.Since(at))
	return err
}

// markSectors makes each sector of buf unique, so that storage cannot deduplicate it. Unlike new contents, this is too
// cheap to lower a measured bandwidth.
func markSectors(buf []byte) {
	for i := 0; i < len(buf); i += sectorBytes {
		binary.LittleEndian.PutUint64(buf[i:], rand.Uint64())
	}
}

// errHung is the error for a device that stopped responding outside of Run.
var errHung = fmt.Errorf("the device did not complete a request within %v", profile.MaxServiceTime)

// callWithHangTimeout calls do, which is expected to take the given time. A request to a device cannot be canceled, so it
// abandons the call if ctx ends or the device hangs.
func callWithHangTimeout(ctx context.Context, expected time.Duration, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- do() }()
	// Count ticks instead of setting a deadline, so that time in which this process is suspended does not count.
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for range (expected + profile.MaxServiceTime) / time.Second {
		select {
		case err := <-done:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
	return errHung
}

// histogramQuantiles converts a histogram to the quantiles of a profile, omitting those for which it has too few samples.
func histogramQuantiles(h *hdr.Histogram) []profile.Point {
	n := h.TotalCount()
	var list []profile.Point
	add := func(q float64, ns int64) {
		t := time.Duration(min(max(ns, 1), int64(profile.MaxServiceTime))).Round(100 * time.Nanosecond)
		if k := len(list); k > 0 && t < list[k-1].Time {
			t = list[k-1].Time
		}
		list = append(list, profile.Point{Q: q, Time: t})
	}

	if n == 0 {
		return list
	}

	add(0, h.Min())
	for _, q := range []float64{0.05, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.999, 0.9999} {
		if float64(n)*(1-q) >= 1 { // at least one sample lies above the quantile
			add(q, h.ValueAtPercentile(100*q))
		}
	}
	add(1, h.Max())
	return list
}

// fillChunkSize is the size of Fill's writes.
const fillChunkSize = 4 << 20

// Fill writes random bytes to the whole device, because reads of blocks that were never
// written do not touch the medium.
func Fill(ctx context.Context, d disk.Device, seed uint64, progress func(string)) error {
	rng := rand.NewChaCha8([32]byte{byte(seed)})
	buf := disk.AlignedBuffer(fillChunkSize)
	began := time.Now()
	total := d.Size()
	for off := int64(0); off < total && ctx.Err() == nil; off += fillChunkSize {
		n := min(fillChunkSize, total-off)
		rng.Read(buf[:n])
		if err := callWithHangTimeout(ctx, 0, func() error { return d.WriteAt(buf[:n], off) }); err != nil {
			return err
		}
		if off/fillChunkSize%64 == 63 { // every 256 MiB
			progress(fmt.Sprintf("filling: %v of %v, %v/s", units.Bytes(off+n).Human(), units.Bytes(total).Human(),
				units.Bytes(float64(off+n)/time.Since(began).Seconds()).Human()))
		}
	}
	return cmp.Or(ctx.Err(), callWithHangTimeout(ctx, 0, d.Sync))
}
