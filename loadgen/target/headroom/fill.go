package headroom

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/timer"
	"headroom/node/transport/certs"
)

const (
	// fillSet is the set that holds a Filler's records. No workload uses it.
	fillSet = "headroom-fill"
	// fillValueSize is the size of a Filler's values in bytes. It is large, so that few requests fill a device.
	fillValueSize = 64 << 10
	// fillWorkers is enough concurrent writers to saturate the devices.
	fillWorkers = 8
	// maxFillRecords limits a fill to 8 GiB. Capacity tests should use small devices.
	maxFillRecords = 8 << 30 / fillValueSize
	// maxFillRejections consecutive rejections end a fill. After fewer, another device may still have space.
	maxFillRejections = 64
	// fillRetryDelay is how long a worker waits when a node says that it is busy.
	fillRetryDelay = 5 * time.Millisecond
)

// Filler writes records until the cluster rejects writes, and deletes them again. It is not safe for
// concurrent use.
type Filler struct {
	client     *client.Client
	nextRecord int64 // number of the next record; the records with lower numbers were written or rejected
	value      []byte
}

// NewFiller connects to the nodes at seeds.
func NewFiller(ctx context.Context, seeds []string, credentials, namespace string) (*Filler, error) {
	c, err := client.Dial(ctx, client.Config{
		Seeds:       seeds,
		Credentials: certs.ClientDir(credentials),
		Namespace:   namespace,
		Name:        "fill",
	})
	if err != nil {
		return nil, err
	}
	f := &Filler{client: c, value: make([]byte, fillValueSize)}
	for i := range f.value {
		f.value[i] = byte(i * 7) // not zeros, which a file system might not store
	}
	return f, nil
}

// Fill writes records until writes are rejected, and returns an error if they never are. It writes only records whose
// master is the named node, such as "node3", unless node is "all".
func (f *Filler) Fill(ctx context.Context, node string) error {
	var rejectionsInARow, written atomic.Int64
	err := f.forEachKey(ctx, f.nextRecord, f.nextRecord+maxFillRecords, func(k client.Key) (more bool, err error) {
		if node != "all" {
			if ours, err := f.isMaster(node, k); err != nil || !ours {
				return err == nil, err
			}
		}

		err = f.client.Put(ctx, k, []record.Bin{{Name: "v", Value: record.Bytes(f.value)}})
		switch {
		case err == nil:
			written.Add(1)
			rejectionsInARow.Store(0)
			return true, nil
		case errors.Is(err, client.ErrStopWrites):
			return rejectionsInARow.Add(1) < maxFillRejections, nil
		case errors.Is(err, client.ErrBusy):
			return timer.Sleep(ctx, fillRetryDelay), nil
		}
		return true, nil // in doubt or timed out; the next write shows whether the node is full
	})

	if err == nil && rejectionsInARow.Load() == 0 && ctx.Err() == nil {
		err = fmt.Errorf("%d records of 64 KiB did not fill it: use smaller devices (--set device-size=128MiB)", written.Load())
	}
	return err
}

// isMaster reports whether the named node is the master of the record.
func (f *Filler) isMaster(node string, k client.Key) (bool, error) {
	d, err := k.Digest()
	if err != nil {
		return false, err
	}
	m := f.client.Map()
	if len(m.Namespaces) == 0 {
		return false, errors.New("the cluster has no namespace")
	}

	at := int(m.Namespaces[0].Masters[d.Partition()]) // local nodes have one namespace
	return at < len(m.Members) && m.Members[at].Node.String() == node, nil
}

// DeleteRecords deletes the records that Fill wrote.
func (f *Filler) DeleteRecords(ctx context.Context) error {
	return f.forEachKey(ctx, 0, f.nextRecord, func(k client.Key) (bool, error) {
		for failures := 0; failures < 3; {
			err := f.client.Delete(ctx, k)
			if err == nil || errors.Is(err, client.ErrNotFound) {
				break
			}
			if !errors.Is(err, client.ErrBusy) || !timer.Sleep(ctx, fillRetryDelay) {
				failures++
			}
		}
		return ctx.Err() == nil, nil
	})
}

// forEachKey calls do concurrently for the keys in [from, to), until a call reports that no more are needed.
func (f *Filler) forEachKey(ctx context.Context, from, to int64, do func(k client.Key) (more bool, err error)) error {
	var next atomic.Int64
	next.Store(from)
	var wg sync.WaitGroup
	var once sync.Once
	var firstErr error
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	for range fillWorkers {
		wg.Go(func() {
			for ctx.Err() == nil {
				n := next.Add(1) - 1
				if n >= to {
					return
				}
				k, err := client.NewKey(fillSet, record.Int(n))
				more := false
				if err == nil {
					more, err = do(k)
				}
				if err != nil || !more {
					once.Do(func() { firstErr = err })
					stop()
				}
			}
		})
	}

	wg.Wait()
	f.nextRecord = max(f.nextRecord, min(next.Load(), to))
	return firstErr
}

// Close closes the Filler's client. It does nothing if f is nil.
func (f *Filler) Close() {
	if f != nil {
		f.client.Close()
	}
}
