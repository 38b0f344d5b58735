package plan

import "headroom/planner/model"

// batchCosts are the CPU costs that do not grow with the number of operations in a batch, in
// seconds. See model.Batches.
type batchCosts struct {
	client, replica   float64
	wake, replicaWake float64
	idle              float64 // per second
	corrected         float64 // the factor by which a Correction has scaled all CPU costs
}

// busy returns the cores that a process uses; see model.Busy. Scaling the cores along with the
// costs makes the result proportional to a Correction.
func (b *batchCosts) busy(work, wake, cores float64) float64 {
	return model.Busy(work+b.idle, wake, cores*b.corrected)
}

// cpuUse is the cores that one node uses for client requests, by purpose.
type cpuUse struct {
	reads, writes, replicas float64
	data                    float64 // the costs per byte and per device write
	shipping                float64 // XDR
	batches                 float64
	waking                  float64 // wake-ups and idle work
	count                   model.Batches
}

func (c cpuUse) total() float64 {
	return c.reads + c.writes + c.replicas + c.data + c.shipping + c.batches + c.waking
}

// nodeCPU returns the CPU use of a Headroom or Aerospike node that serves one share of the
// operations and applies another share of the writes. The batches to replicas are those of the
// healthy cluster, which has the most peers and therefore the smallest batches.
func (d *demand) nodeCPU(l Layout, serve, take float64, k *machine) cpuUse {
	replica := max(take-serve, 0)
	t := model.Traffic{Clients: d.clients, Reads: serve * d.reads, Writes: serve * d.writes, DeviceReads: serve * d.flashReads,
		Replicas: float64(min(l.Copies, l.Nodes) - 1), Peers: float64(l.Nodes - 1), Threads: k.vcpu}
	c := cpuUse{reads: t.Reads*k.readCPU + t.DeviceReads*k.deviceCPU, writes: t.Writes * k.writeCPU, replicas: replica * d.writes * k.replicaCPU,
		data:     (d.readBytes*serve+d.writeBytes*take)*k.perByteCPU + take*d.flashWrites*k.deviceWriteCPU + replica*d.writeBytes*k.replicaByteCPU,
		shipping: serve * d.shipping(k), count: t.Batches()}
	c.batches = c.count.Client*k.batch.client + c.count.Replica*k.batch.replica
	work := c.total()
	c.waking = k.batch.busy(work, c.count.Wakes*k.batch.wake+c.count.ReplicaWakes*k.batch.replicaWake, k.vcpu) - work
	return c
}

// shardCPU returns the cores that the primary and one replica of a Valkey or Redis shard use, for
// the shard's share of the load. Sender and receiver each pay half for a batch of replica writes.
func (d *demand) shardCPU(copies int, share float64, k *machine) (primary, replica float64) {
	replicas := float64(copies - 1)
	t := model.Traffic{Clients: d.clients, Reads: share * d.reads, Writes: share * d.writes, Replicas: replicas, Peers: replicas, Threads: 1}
	n, b := t.Batches(), &k.batch
	stream := n.Replica * b.replica / 2
	primary = share * (d.reads*k.readCPU + d.writes*k.writeCPU + (d.readBytes+d.writeBytes)*k.perByteCPU + d.commandReads + d.commandWrites + d.shipping(k))
	primary = b.busy(primary+n.Client*b.client+stream, n.Wakes*b.wake, 1)
	if copies < 2 {
		return primary, 0
	}
	replica = share * (d.writes*k.replicaCPU + d.writeBytes*(k.perByteCPU+k.replicaByteCPU) + d.commandWrites)
	return primary, b.busy(replica+stream/replicas, n.ReplicaWakes*b.replicaWake/replicas, 1)
}

// TestLoad is an evenly spread load on a test cluster. For Valkey and Redis, each node is one
// process, and Nodes/Copies of them are primaries.
type TestLoad struct {
	Nodes, Copies int
	Threads       float64 // of one node; zero means one
	Reads, Writes float64 // per second, of the whole cluster
	RecordBytes   float64 // encoded size of a record
	OnDevice      bool
	Hashes        bool // the commands cost what the requirements have observed for collections
	Clients       model.Clients
}

// Cores returns the cores that the plan's costs predict for all nodes of a test cluster together.
// They include batches, wake-ups and idle work, so they are comparable with measured CPU time.
func (e *Evaluator) Cores(t TestLoad) float64 {
	d := demand{clients: t.Clients, reads: t.Reads, writes: t.Writes, readBytes: t.Reads * t.RecordBytes, writeBytes: t.Writes * t.RecordBytes}
	if t.Hashes {
		d.commandReads, d.commandWrites = t.Reads*e.d.commandReads/max(e.d.reads, 1), t.Writes*e.d.commandWrites/max(e.d.writes, 1)
	}
	if t.OnDevice {
		d.flashReads, d.flashWrites = t.Reads, t.Writes
	}
	k, nodes, copies := e.k, float64(t.Nodes), float64(min(t.Copies, t.Nodes))
	if e.layout.sharded() {
		primary, replica := d.shardCPU(int(copies), copies/nodes, &k)
		return (primary + (copies-1)*replica) * nodes / copies
	}
	k.vcpu = max(t.Threads, 1)
	return nodes * d.nodeCPU(Layout{Nodes: t.Nodes, Copies: t.Copies}, 1/nodes, copies/nodes, &k).total()
}
