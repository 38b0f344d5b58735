package plan

import (
	"math"

	"headroom/planner/model"
)

// The resources of a plan, in its order.
const (
	IndexMemory = iota
	Memory
	DeviceBytes
	DeviceIOPS
	DeviceBandwidth
	CPU
	Network
	Migration
	Endurance
	Redundant // every partition has a copy left
	Durability
	Availability
	Cost
	ReadLatency
	WriteLatency
	ShardSize // the data in one Valkey or Redis shard
	numResources
)

var resourceNames = [numResources]string{"index_memory", "memory", "device_bytes", "device_iops", "device_bandwidth", "cpu", "network",
	"migration_bandwidth", "endurance", "redundancy", "durability", "availability", "budget", "read_p99", "write_p99", "shard_size"}

// loads is the utilisation of every resource in every state: 1 is the limit.
// A resource that a state does not have is 0.
type loads struct {
	use     [numStates][numResources]float64
	mark    float64            // low-water mark of the devices
	rebuild [numStates]float64 // seconds until redundancy is complete, without the fill delay
	mttdl   float64            // seconds
	down    float64            // seconds per year that a partition is unavailable
	wear    float64            // times a day that the fullest node's devices are written
	moves   [numStates]float64 // bytes per second of migration that the target for the rebuild asks
	stored  float64            // bytes at the fullest node, healthy: index and data
	hold    float64            // the same in the worst state

	onDevice float64 // the part of stored that is on devices
}

// worst returns the state and resource of the greatest utilisation.
func (l *loads) worst() (state, resource int, use float64) {
	for s := range l.use {
		for r, v := range l.use[s] {
			if v > use {
				state, resource, use = s, r, v
			}
		}
	}
	return state, resource, use
}

// tolerance forgives rounding, not load.
const tolerance = 1e-9

func (l *loads) feasible() bool {
	for s := range l.use {
		for _, v := range l.use[s] {
			if v > 1+tolerance {
				return false
			}
		}
	}
	return true
}

// judge computes the utilization of the busiest node in every state of a shape. losses multiplies
// the probability of data loss. It is 1 except for fluid shapes; see missFactor. Latency is
// evaluated only if the rest is feasible, because it would hide the overloaded resource.
func judge(s *Shape, losses float64, d *demand, k *machine, l *loads) {
	judgeStates(s, d, k, l)
	if judgeYears(s, losses, d, k, l); k.latency.latencyModel != nil && l.feasible() {
		judgeLatency(s, d, k, l)
	}
}

// judgeStates is judge without durability, availability and latency.
func judgeStates(s *Shape, d *demand, k *machine, l *loads) {
	*l, d = loads{}, d.on(s, k)
	if d.budget > 0 {
		l.use[Healthy][Cost] = d.bill(&d.stated, s.Layout, k).USDPerMonth / HoursPerMonth / d.budget
	}
	if s.sharded() {
		judgeShards(s, d, k, l)
		return
	}
	l.mark = deviceMark(d, k, s.mostStored(d)*d.flash)
	for i := range s.States {
		if s.States[i].Used {
			judgeState(s, i, d, k, l)
		}
	}
	h := s.States[Healthy]
	l.stored, l.onDevice = h.Stored*(d.index+d.memory+d.flash), h.Stored*d.flash
	if k.device > 0 {
		l.wear = h.Writes * d.flashAverage * model.WriteAmplification(l.mark) * 86400 / k.device
		if bears := d.limits.bears(k); bears > 0 {
			l.use[Healthy][Endurance] = l.wear / bears
		}
	}
}

// deviceMark chooses the low-water mark: the smallest with which the devices
// keep up in the fullest state.
func deviceMark(d *demand, k *machine, bytes float64) float64 {
	if d.flash == 0 || k.device == 0 {
		return model.MarkLeast
	}
	mark, _ := model.LowWaterMark(bytes / k.device)
	return mark
}

func judgeState(s *Shape, state int, d *demand, k *machine, l *loads) {
	spread := s.States[state]
	spread.Stored = d.stored(s, state)
	sp, use := &spread, &l.use[state]
	room := max(k.ram-d.limits.reserve, 0) * d.limits.memory
	index := sp.Stored*d.index + k.empty
	use[IndexMemory] = over(index, room)
	if d.memory > 0 {
		use[Memory] = over(index+sp.Stored*d.memory, room)
	}
	l.hold = max(l.hold, sp.Stored*(d.index+d.memory+d.flash))
	if sp.Unavailable > 0 {
		use[Redundant] = 1 + float64(sp.Unavailable)
	}

	serve, take := sp.work(d)
	cpu := d.nodeCPU(s.Layout, serve, take, k).total()
	in, out := d.networkLoad(s, sp, k)
	cores := k.vcpu * d.limits.cpu * k.scale.Efficiency(float64(sp.Alive))
	pipe := k.network * d.limits.network

	left := spare{cpu: cores - cpu, network: pipe - max(in, out), device: math.Inf(1)}
	quiet, perByte := deviceUse(serve, take, d, k, l.mark)
	for i := range quiet {
		if perByte[i] > 0 {
			left.device = min(left.device, (1-quiet[i])/perByte[i])
		}
	}
	rate := migrate(sp, d, k, left, d.fillWait(s.Copies), &l.rebuild[state], &use[Migration])
	l.moves[state] = rate
	cpu += rate * perMigratedByte(d, k)
	use[CPU] = over(cpu, cores)
	use[Network] = over(max(in, out)+rate, pipe)
	if d.flash > 0 {
		use[DeviceBytes] = deviceFill(sp, d, k)
		use[DeviceIOPS], use[DeviceBandwidth] = quiet[0]+rate*perByte[0], quiet[1]+rate*perByte[1]
	}
}

// networkLoad returns the bytes per second that the busiest node receives and sends, without a rebuild.
func (d *demand) networkLoad(s *Shape, sp *Spread, k *machine) (in, out float64) {
	serve, take := sp.work(d)
	copies := float64(min(s.Copies, sp.Alive) - 1)
	out = serve*(d.readBytes+(d.reads+d.writes)*k.requestBytes) + serve*copies*(d.writeBytes+d.writes*k.requestBytes)
	out += serve * d.ships * d.linked.Bytes
	in = serve*(d.reads+d.writes)*k.requestBytes + take*(d.writeBytes+d.writes*k.requestBytes)
	return in, out
}

// shipping is the cores that all nodes together need to ship writes to other clusters.
func (d *demand) shipping(k *machine) float64 { return d.ships * d.linked.Ship * 1e-6 * k.slower }

// work returns the share of all operations that the busiest node serves, and the share of all
// writes that it applies. The hottest record is on one node, however many there are.
func (s *Spread) work(d *demand) (serve, take float64) {
	return s.Masters*(1-d.hottest) + d.hottest, s.Writes*(1-d.hottest) + d.hottest
}

// spare is the capacity that client requests leave for migration: cores, and bytes per second of
// network and devices.
type spare struct{ cpu, network, device float64 }

// perMigratedByte is the CPU time of a migrated byte.
func perMigratedByte(d *demand, k *machine) float64 {
	if d.body <= 0 {
		return 0
	}
	return k.migrateCPU*d.records/d.body + k.perByteCPU
}

// leastMigration is the share of its rate that migration gets however busy
// the foreground is: the node's throttle never closes.
const leastMigration = 0.02

// migrate returns the bytes per second that the busiest node must move to meet the rebuild target.
// Without a target it returns 0, and migration uses only spare capacity. It sets rebuild to the
// duration at the full spare capacity. A node's migration rate limits only sending, which reads
// record by record. CPU, network and devices limit both sending and receiving, and the busiest
// receiver is not the busiest sender. wait is the time before copying starts, and counts against
// the target.
func migrate(sp *Spread, d *demand, k *machine, left spare, wait float64, rebuild, use *float64) float64 {
	bytes, sends := max(sp.Fill, sp.Send)*d.body, sp.Send*d.body
	if sends <= 0 {
		return 0
	}
	can := min(k.migrateBytes, k.migrateRate(d)*d.body/d.records)
	free := min(left.network, left.device)
	if per := perMigratedByte(d, k); per > 0 {
		free = min(free, left.cpu/per)
	}
	*rebuild = max(sends/can, bytes/max(free, can*leastMigration)) + k.failover
	target := d.targets.Targets.Rebuild
	if target <= 0 {
		return 0
	}
	time := max(target-k.failover-wait, 1e-3)
	*use = sends / time / can
	return bytes / max(time, sends/can)
}

// migrateRate is the number of records per second that a node can send in a rebuild.
func (k *machine) migrateRate(d *demand) float64 {
	if k.deviceMigrateHz > 0 && d.flashRecords > 0 {
		return min(k.migrateHz, k.deviceMigrateHz*d.records/d.flashRecords)
	}
	return k.migrateHz
}

// deviceFill is the use of a device's bytes.
func deviceFill(sp *Spread, d *demand, k *machine) float64 {
	limit := d.limits.device
	if limit == 0 {
		limit = model.FillReserve * model.MaxFill(model.MarkMost)
	}
	return over(sp.Stored*d.flash, k.device*limit)
}

// deviceUse returns the utilization of a node's device IOPS and bandwidth, by client requests and
// by each migrated byte per second. Reading a record is one request for the pages that it touches.
// Writes go in large blocks, and defragmentation reads one whole block for each that is written.
func deviceUse(serve, take float64, d *demand, k *machine, mark float64) (quiet, perByte [2]float64) {
	if d.flash == 0 || k.device == 0 {
		return quiet, perByte // without a device its bytes are over their limit
	}
	of := func(reads, pages, bytes, syncs float64) [2]float64 {
		written := bytes * model.WriteAmplification(mark)
		return [2]float64{
			((reads+written/k.blockBytes)/k.rIOPS + (written/k.blockBytes+syncs)/k.wIOPS) / d.limits.iops,
			((pages*ioUnit+written)/k.readBytes + (written+syncs*ioUnit)/k.writeBytes) / d.limits.bandwidth,
		}
	}
	quiet = of(serve*d.flashReads, serve*d.flashTouched, take*d.flashBytes, take*d.syncWrites)
	if d.body > 0 {
		perByte = of(d.flashRecords/d.body, d.flashPages/d.body, d.flash/d.body, 0)
	}
	return quiet, perByte
}

// over is use against room, +Inf where there is none.
func over(use, room float64) float64 {
	if use <= 0 {
		return 0
	}
	if room <= 0 {
		return math.Inf(1)
	}
	return use / room
}

// judgeYears computes durability and availability over a year.
func judgeYears(s *Shape, losses float64, d *demand, k *machine, l *loads) {
	repair := max(l.rebuild[RollingRestart], k.failover) + d.fillWait(s.Copies) // of one node
	if s.sharded() {
		repair = d.downtime + l.rebuild[RollingRestart] // no other node takes over its replicas
	}
	c := model.Cluster{Nodes: s.Nodes, Copies: s.Copies, MTTF: d.mttf, MTTR: repair, Survives: s.Survives()}
	l.mttdl = c.MTTDL()
	if d.rackMTTF > 0 && s.Racks > 1 && s.Copies > s.Racks {
		// With more replicas than racks, some rack holds several replicas of a partition.
		l.mttdl = 1 / (1/l.mttdl + rackLoss(s)*float64(s.Racks)/d.rackMTTF)
	}
	l.use[Healthy][Durability] = nines(l.mttdl, d.targets.Targets.Durability) * losses
	// A node failure stops its masters during the failover. A partition whose replicas are all down
	// waits for the first node that returns.
	failures := float64(s.Nodes) * secondsPerYear / d.mttf
	l.down = failures / float64(s.Nodes) * k.failover
	away := d.downtime / (d.downtime + d.mttf)
	if d.targets.Redundancy.Strong {
		l.down += secondsPerYear * strongUnavailable(s.Nodes, s.Copies, away)
	} else {
		l.down += secondsPerYear * math.Pow(away, float64(s.Copies))
	}
	if t := d.targets.Targets.Unavailable; t > 0 {
		l.use[Healthy][Availability] = l.down / t
	}
}

// A durability target is first checked with random placement, before any table is computed. Real
// placement differs by a factor that hardly depends on the node count, because racks exclude up to
// nine of ten node sets. The loss probability of a fluid shape is therefore multiplied by firstMiss
// or, once a real table was evaluated, by missSlack times that table's factor. Both are small
// enough to keep it a lower bound.
const (
	firstMiss = 0.1
	missSlack = 0.7
)

// missFactor returns the factor for the next node count: the loss probability of a real shape,
// whose loads are l, relative to that of the fluid shape.
func missFactor(low *Shape, d *demand, k *machine, l *loads) float64 {
	if d.targets.Targets.Durability <= 0 {
		return firstMiss
	}
	var random loads
	judge(low, 1, d, k, &random)
	real, fluid := l.use[Healthy][Durability], random.use[Healthy][Durability]
	if real > 0 && fluid > 0 {
		return real / fluid * missSlack
	}
	return firstMiss
}

// rackLoss is 1 if the loss of a rack loses a partition, else 0.
func rackLoss(s *Shape) float64 {
	if s.States[RackLost].Unavailable > 0 || s.Racks == 1 {
		return 1
	}
	return 0
}

// nines is the utilisation of a durability target: the chance of a loss in a
// year against the chance allowed.
func nines(mttdl, target float64) float64 {
	if target <= 0 {
		return 0
	}
	return -math.Expm1(-secondsPerYear/mttdl) / math.Pow(10, -target)
}

// votesMost is how many nodes of a namespace vote under strong consistency.
const votesMost = 9

// strongUnavailable is the probability that a partition is unavailable under
// strong consistency, when each node is down with probability p: without more than
// half of the votes, of which the casting one decides a half, or without a copy.
func strongUnavailable(n, copies int, p float64) float64 {
	votes := min(n, votesMost)
	sum := math.Pow(p, float64(copies))
	for f := (votes + 1) / 2; f <= votes; f++ { // votes that are down
		gone := math.Exp(logChoose(votes, f) + float64(f)*math.Log(max(p, 1e-300)) + float64(votes-f)*math.Log1p(-p))
		if 2*f == votes {
			gone /= 2
		}
		sum += gone
	}
	return min(sum, 1)
}

func logChoose(n, k int) float64 {
	a, _ := math.Lgamma(float64(n + 1))
	b, _ := math.Lgamma(float64(k + 1))
	c, _ := math.Lgamma(float64(n - k + 1))
	return a - b - c
}
