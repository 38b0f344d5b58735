package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/timer"
)

const defaultDeviceTimeout = 10 * time.Second

// logConfig returns the settings of the namespace's engine, without devices and callbacks.
func (c *NamespaceConfig) logConfig(dir disk.Dir) *storage.LogConfig {
	cfg := &storage.LogConfig{
		Name:          c.Name,
		Dir:           dir,
		WriteBlock:    c.WriteBlock,
		StopWritesPct: c.StopWritesUsed,
		Replicated:    c.ReplicationFactor > 1,
		InMemory:      c.InMemory,
		NewID:         rand.Uint64,
	}
	if c.hasLog {
		cfg.WriteBlock = storage.GrowingWriteBlock
		cfg.InMemory = true
		cfg.Grows = true
	}
	return cfg
}

// guardDevices wraps each device in a disk.Guard. A device that hangs or disappears is then marked failed,
// and the node keeps running.
func (ns *namespace) guardDevices(devices []disk.Device) []disk.Device {
	ns.guards = make([]*disk.Guard, len(devices))
	guarded := make([]disk.Device, len(devices))
	for i, d := range devices {
		if d != nil {
			ns.guards[i] = disk.NewGuard(d, cmp.Or(ns.cfg.DeviceTimeout, defaultDeviceTimeout))
			guarded[i] = ns.guards[i]
		}
	}
	return guarded
}

// openStorage opens the devices or the log of a namespace.
func (n *Node) openStorage(ns *namespace) ([]disk.Device, error) {
	if !ns.cfg.hasLog {
		ns.paths = ns.cfg.Devices
		return ns.openDevices()
	}
	ns.paths = []string{n.cfg.logPath(&ns.cfg)}
	d, err := disk.RunGuarded(n.dir.guard, ".", func() (disk.Device, error) { return n.cfg.openLog(&ns.cfg) })
	return []disk.Device{d}, err
}

// openDevices opens the devices of a namespace. A device that cannot be opened stays nil and counts as missing. The
// failure is returned as an error only if the namespace has no other device, or another process is using the device.
func (ns *namespace) openDevices() ([]disk.Device, error) {
	c := &ns.cfg
	open := c.OpenDevice
	if open == nil {
		open = func(path string, _ int64) (disk.Device, error) { return ns.openDevice(path) }
	}

	list := make([]disk.Device, len(c.Devices))
	for i, path := range c.Devices {
		d, err := open(path, c.DeviceSize)
		switch {
		case err == nil:
			list[i] = d
		case errors.Is(err, disk.ErrInUse) || len(c.Devices) == 1:
			for _, d := range list {
				if d != nil {
					d.Close()
				}
			}
			return nil, err
		default:
			ns.log.Error("device cannot be opened", "path", path, "err", err)
		}
	}
	return list, nil
}

// openDevice opens a device, and claims it if necessary. It inspects the device again, because the scan of another
// namespace may have taken long.
func (ns *namespace) openDevice(path string) (disk.Device, error) {
	c := &ns.cfg
	found := c.findDevice(path)
	if found.err != nil {
		return nil, found.err
	}
	size := c.DeviceSize
	if found.size == 0 {
		size = found.sizeWhenOpen(size)
	}

	d, err := emulate.OpenPath(path, size)
	if err != nil || !found.needsClaim || !c.ClaimDevices {
		return d, err
	}

	ns.log.Warn("claiming a device with unknown contents", "namespace", c.Name, "path", path)
	if err := storage.Claim(d); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// classifyDevices detects the class of each device for Status. It runs in the background, and takes up to
// class.ProbeTime per device.
func (ns *namespace) classifyDevices(ctx context.Context) {
	for i, path := range ns.cfg.Devices {
		if e, ok := ns.devices[i].(*emulate.Device); ok {
			ns.deviceClasses[i].Store(&deviceClass{e.Report().Class, "emulated; class taken from its profile"})
			continue
		}
		_, c, why, err := class.Detect(ctx, path)
		if err != nil {
			why = err.Error()
		}
		ns.deviceClasses[i].Store(&deviceClass{string(c), why})
	}
}

// deviceClass is the class of a device, and the evidence for it.
type deviceClass struct{ class, reason string }

// startDevices starts the goroutines for a namespace's devices.
func (ns *namespace) startDevices(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() { ns.store.Run(ctx, ns.cfg.CommitToDevice) })
	wg.Go(func() { ns.forwardDeviceEvents(ctx) })
	wg.Go(func() { ns.runIndexCleanups(ctx) })
	wg.Go(func() { ns.rebalanceDevices(ctx) })
	if ns.cfg.OpenDevice == nil {
		wg.Go(func() { ns.classifyDevices(ctx) })
	}
	wg.Go(func() { ns.storeReplicaStates(ctx) })
	for slot, g := range ns.guards {
		if g != nil {
			wg.Go(func() { ns.watchDevice(ctx, slot) })
		}
	}
	for slot, r := range ns.readers {
		r.start(ctx, wg)
		for _, s := range r.streams {
			wg.Go(func() { s.run(ctx, ns.store, slot) })
		}
	}
}

func (ns *namespace) onRecordCorrupt(d record.Digest, control *controlLoop) {
	pid := d.Partition()
	ns.log.Warn("corrupt record", "namespace", ns.cfg.Name, "partition", pid, "digest", fmt.Sprintf("%x", d[:]))
	control.post(func(cluster.Instant) { ns.ReportCorruptRecord(pid) })
}

// forwardDeviceEvents notifies package member of failed and resumed devices, and of writes that have become
// durable, so that it can acknowledge them. It runs until ctx ends.
func (ns *namespace) forwardDeviceEvents(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-ns.devicesChanged:
			ns.DevicesChanged()
		case <-ns.writesDurable:
			ns.DurabilityGate.Release()
		}
	}
}

// stateStoreInterval is the interval at which replica states are stored if they have changed.
const stateStoreInterval = time.Second

// minStateStoreInterval is the shortest time between two writes of the replica states. Each migrated partition
// requests a write, so the gap lets partitions that finish close together share one.
const minStateStoreInterval = 100 * time.Millisecond

// storeReplicaStates persists the replica states as they change, until ctx ends.
func (ns *namespace) storeReplicaStates(ctx context.Context) {
	t := time.NewTicker(stateStoreInterval)
	defer t.Stop()
	logged := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-ns.storeStatesSoon:
		}

		// A series of failures is logged once.
		err := ns.StoreReplicaStates()
		if err != nil && !logged {
			ns.log.Error("cannot store replica states: the next restart may migrate more data than necessary",
				"namespace", ns.cfg.Name, "err", err)
		}
		logged = err != nil

		if err := ns.StoreUptime(); err != nil {
			ns.log.Warn("cannot store the uptime: the next start may not notice a device that was rolled back",
				"namespace", ns.cfg.Name, "err", err)
		}

		if !timer.Sleep(ctx, minStateStoreInterval) {
			return
		}
	}
}
