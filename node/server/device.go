package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/class"
	"headroom/node/disk/emulate"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/sizing"
	"headroom/node/storage"
	"headroom/node/timer"
)

const defaultDeviceTimeout = 10 * time.Second

// openStore opens a namespace's engine, with its devices if it has any.
func (n *Node) openStore(ns *namespace) error {
	c := &ns.cfg
	cfg := storage.Config{MemoryLimit: c.MemoryLimit, Compression: c.Compression}
	if len(c.Devices) > 0 {
		// This limit applies during the startup scan. deriveMemoryLimits sets the final one.
		cfg.MemoryLimit = cmp.Or(c.MemoryLimit, memoryForRecords(n.usableResources.Memory))
		cfg.ReadCacheBytes = c.readCacheBytes(n.usableResources.Memory)

		logCfg := c.logConfig(n.dir.guard)
		logCfg.Node = uint64(n.id)
		logCfg.Now = n.monotonicNow
		logCfg.OnScanProgress = n.progress.scan.add
		logCfg.OnIndexProgress = n.progress.index.add
		logCfg.WatermarkAt = func(newest hlc.Stamp) storage.ReapWatermark { return n.reapableWatermark(c, newest) }
		logCfg.OnSynced = func() { signal(ns.writesDurable) }
		logCfg.OnDeviceFailed = func(slot int, err error) { n.onDeviceFailed(ns, slot, err) }
		logCfg.OnRecordCorrupt = func(d record.Digest) { n.onRecordCorrupt(ns, d) }

		devices, err := n.openDevices(c)
		if err != nil {
			return err
		}
		logCfg.Devices, cfg.Log = ns.guardDevices(devices), logCfg
		for range devices {
			ns.deviceFailed = append(ns.deviceFailed, make(chan struct{}, 1))
		}
		ns.devices = devices
		ns.deviceClasses = make([]atomic.Pointer[deviceClass], len(devices))
	}

	store, err := storage.Open(cfg)
	if err != nil {
		return err
	}
	ns.store = store
	if bad := store.Recovery().UnreadableSectors; bad > 0 {
		n.log.Error("unreadable sectors: the device's partitions are served again after replicas have repaired them; replace the device",
			"namespace", c.Name, "sectors", bad)
	}
	n.logDictionaryRecovery(ns)

	if store.GetMayBlock() {
		for range c.Devices {
			ns.readers = append(ns.readers, newDeviceReaders(sizing.DeviceReaders(n.cfg.Cores, len(c.Devices))))
		}
	}
	return nil
}

// logConfig returns the settings of the namespace's engine, without devices and callbacks.
func (c *NamespaceConfig) logConfig(dir disk.Dir) *storage.LogConfig {
	return &storage.LogConfig{
		Name:          c.Name,
		Dir:           dir,
		WriteBlock:    c.WriteBlock,
		StopWritesPct: c.StopWritesUsed,
		Replicated:    c.ReplicationFactor > 1,
		InMemory:      c.InMemory,
		NewID:         rand.Uint64,
	}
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

// openDevices opens the devices of a namespace. A device that cannot be opened stays nil and counts as missing. The
// failure is returned as an error only if the namespace has no other device, or another process is using the device.
func (n *Node) openDevices(c *NamespaceConfig) ([]disk.Device, error) {
	open := c.OpenDevice
	if open == nil {
		open = func(path string, _ int64) (disk.Device, error) { return n.openDevice(c, path) }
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
			n.log.Error("device cannot be opened", "path", path, "err", err)
		}
	}
	return list, nil
}

// openDevice opens a device, and claims it if necessary. It inspects the device again, because the scan of another
// namespace may have taken long.
func (n *Node) openDevice(c *NamespaceConfig, path string) (disk.Device, error) {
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

	n.log.Warn("claiming a device with unknown contents", "namespace", c.Name, "path", path)
	if err := storage.Claim(d); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// classifyDevices detects the class of each device for Status. It runs in the background, and takes up to
// class.ProbeTime per device.
func (n *Node) classifyDevices(ctx context.Context, ns *namespace) {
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
func (n *Node) startDevices(ctx context.Context, ns *namespace) {
	n.wg.Go(func() { ns.store.Run(ctx, ns.cfg.CommitToDevice) })
	n.wg.Go(func() { ns.forwardDeviceEvents(ctx) })
	n.wg.Go(func() { n.runIndexCleanups(ctx, ns) })
	n.wg.Go(func() { n.rebalanceDevices(ctx, ns) })
	if ns.cfg.OpenDevice == nil {
		n.wg.Go(func() { n.classifyDevices(ctx, ns) })
	}
	n.wg.Go(func() { n.storeReplicaStates(ctx, ns) })
	for slot, g := range ns.guards {
		if g != nil {
			n.wg.Go(func() { n.watchDevice(ctx, ns, slot) })
		}
	}
	for slot, r := range ns.readers {
		r.start(ctx, &n.wg)
		for _, s := range r.streams {
			n.wg.Go(func() { s.run(ctx, ns.store, slot) })
		}
	}
}

func (n *Node) onRecordCorrupt(ns *namespace, d record.Digest) {
	pid := d.Partition()
	n.log.Warn("corrupt record", "namespace", ns.cfg.Name, "partition", pid, "digest", fmt.Sprintf("%x", d[:]))
	n.postControlEvent(func(cluster.Instant) { ns.ReportCorruptRecord(pid) })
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
func (n *Node) storeReplicaStates(ctx context.Context, ns *namespace) {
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
			n.log.Error("cannot store replica states: the next restart may migrate more data than necessary",
				"namespace", ns.cfg.Name, "err", err)
		}
		logged = err != nil

		if err := ns.StoreUptime(); err != nil {
			n.log.Warn("cannot store the uptime: the next start may not notice a device that was rolled back",
				"namespace", ns.cfg.Name, "err", err)
		}

		if !timer.Sleep(ctx, minStateStoreInterval) {
			return
		}
	}
}
