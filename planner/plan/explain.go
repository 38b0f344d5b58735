package plan

import (
	"fmt"
	"math"

	"headroom/planner/model"
	"headroom/workloads/units"
)

// working is the arithmetic of one utilisation, written out line by line.
type working struct {
	lines []string
	value float64
	known bool // false: the resource has no short arithmetic
}

func (w *working) say(format string, args ...any) {
	w.lines = append(w.lines, fmt.Sprintf(format, args...))
}

// divide ends the arithmetic: need against room.
func (w *working) divide(need, room float64, show func(float64) string) {
	w.value, w.known = need/room, true
	w.say("%s / %s = %s", show(need), show(room), percent(w.value))
}

// explain writes out the calculation of the choice's bottleneck, with every input at its median.
func (m *maker) explain(c *choice) []string {
	state, resource, _ := c.loads.worst()
	k := m.in.machine(c.kind, m.in.median())
	s := m.shapes.Of(c.layout)
	w := work(s, state, resource, m.base.on(s, &k), &k, &c.loads)
	if !w.known {
		return nil
	}
	head := fmt.Sprintf("Calculation of %s%s, for the busiest node, with every input at its median:", resourceWords(resource), m.in.when(state, resource))
	return append([]string{head}, w.lines...)
}

// work writes out the arithmetic of judgeState for one state and resource.
func work(s *Shape, state, resource int, d *demand, k *machine, l *loads) working {
	if s.sharded() && resource != Cost {
		return shardWork(s, state, resource, d, k)
	}
	spread := s.States[state]
	spread.Stored = d.stored(s, state)
	sp, w := &spread, working{}
	serve, take := sp.work(d)
	switch resource {
	case IndexMemory, Memory:
		w.say("one replica of the index: %s records of %.3g bytes = %s", big(d.records), d.index/d.records, bytes(d.index))
		need, empty := sp.Stored*d.index+k.empty, bytes(k.empty)
		if resource == Memory {
			w.say("one replica of the records in memory: %s", bytes(d.memory))
			need += sp.Stored * d.memory
		}
		w.say("the fullest of %d nodes holds %.4g of a replica, plus %s of overhead: %s", sp.Alive, sp.Stored, empty, bytes(need))
		w.say("limit: (%s - %s for the system) x %.3g", bytes(k.ram), bytes(d.limits.reserve), d.limits.memory)
		w.divide(need, (k.ram-d.limits.reserve)*d.limits.memory, bytes)
	case DeviceBytes:
		limit := d.limits.device
		if limit == 0 {
			limit = model.FillReserve * model.MaxFill(model.MarkMost)
		}
		w.say("one replica on devices: %s; the fullest of %d nodes holds %.4g of it", bytes(d.flash), sp.Alive, sp.Stored)
		w.say("limit: %s x %.3g, which leaves space for defragmentation", bytes(k.device), limit)
		w.divide(sp.Stored*d.flash, k.device*limit, bytes)
	case DeviceIOPS, DeviceBandwidth:
		w.device(resource, serve, take, l.moves[state], d, k, l.mark)
	case CPU:
		w.cpu(s, sp, l.moves[state], d, k)
	case Network:
		w.network(s, sp, l.moves[state], d, k)
	case Endurance:
		w.say("the fullest node receives %.4g of all writes, with a write amplification of %.3g: %s a day to %s of devices", take, model.WriteAmplification(l.mark),
			bytes(l.wear*k.device), bytes(k.device))
		w.divide(l.wear, d.limits.bears(k), func(v float64) string { return fmt.Sprintf("%.3g drive writes a day", v) })
	case Cost:
		b := d.bill(&d.stated, s.Layout, k)
		w.say("%d nodes at $%.4g an hour at %.0f sites, and $%.2f an hour for traffic", s.Nodes, k.dollars+k.diskDollars, d.sites, b.Traffic()/HoursPerMonth)
		w.divide(b.USDPerMonth/HoursPerMonth, d.budget, func(v float64) string { return fmt.Sprintf("$%.2f", v) })
	}
	return w
}

func (w *working) device(resource int, serve, take, moves float64, d *demand, k *machine, mark float64) {
	reads, written, syncs := serve*d.flashReads, take*d.flashBytes*model.WriteAmplification(mark), take*d.syncWrites
	w.say("the busiest node reads %s records a second from devices and writes %s a second, with a write amplification of %.3g at a low-water mark of %.0f%%",
		big(reads), bytes(written), model.WriteAmplification(mark), mark*100)
	if syncs > 0 {
		w.say("and flushes %s times a second", big(syncs))
	}
	quiet, perByte := deviceUse(serve, take, d, k, mark)
	r, limit := resource-DeviceIOPS, d.limits.iops
	if resource == DeviceIOPS {
		w.say("in requests: %s of %s reads and %s of %s writes a second", big(reads+written/k.blockBytes), big(k.rIOPS), big(written/k.blockBytes+syncs), big(k.wIOPS))
	} else {
		limit = d.limits.bandwidth
		w.say("in bytes: %s of %s reads and %s of %s writes a second", bytes(serve*d.flashTouched*ioUnit+written), bytes(k.readBytes), bytes(written+syncs*ioUnit), bytes(k.writeBytes))
	}
	if moves > 0 {
		w.say("the rebuild moves %s a second, which adds %s", bytes(moves), percent(moves*perByte[r]*limit))
	}
	w.say("limit: %.3g of the devices' capacity", limit)
	w.divide((quiet[r]+moves*perByte[r])*limit, limit, percent)
}

func (w *working) cpu(s *Shape, sp *Spread, moves float64, d *demand, k *machine) {
	serve, take := sp.work(d)
	replica := max(take-serve, 0)
	c, moved := d.nodeCPU(s.Layout, serve, take, k), moves*perMigratedByte(d, k)
	cores := func(v float64) string { return fmt.Sprintf("%.3g cores", v) }
	w.say("the busiest of %d nodes serves %.4g of all operations", sp.Alive, serve)
	w.say("%s reads a second at %.3g us = %s", big(d.reads*serve), (k.readCPU+d.flashReads/max(d.reads, 1e-9)*k.deviceCPU)*1e6, cores(c.reads))
	w.say("%s writes at %.3g us = %s, and %s replica writes at %.3g us = %s", big(d.writes*serve), k.writeCPU*1e6, cores(c.writes), big(d.writes*replica), k.replicaCPU*1e6, cores(c.replicas))
	if b := &k.batch; b.client > 0 {
		w.say("%s client batches at %.3g us and %s replica batches at %.3g us = %s; wake-ups and idle work = %s",
			big(c.count.Client), b.client*1e6, big(c.count.Replica), b.replica*1e6, cores(c.batches), cores(c.waking))
	}
	w.say("%s of record data a second = %s; the rebuild = %s", bytes(d.readBytes*serve+d.writeBytes*take), cores(c.data), cores(moved))
	if c.shipping > 0 {
		w.say("%s a second shipped to %s = %s", bytes(serve*d.ships*d.linked.Bytes), plural(int(d.ships), "other cluster"), cores(c.shipping))
	}
	w.say("limit: %.3g vCPU x %.3g x a scaling efficiency of %.3g", k.vcpu, d.limits.cpu, k.scale.Efficiency(float64(sp.Alive)))
	w.divide(c.total()+moved, k.vcpu*d.limits.cpu*k.scale.Efficiency(float64(sp.Alive)), cores)
}

func (w *working) network(s *Shape, sp *Spread, moves float64, d *demand, k *machine) {
	serve, take := sp.work(d)
	copies := float64(min(s.Copies, sp.Alive) - 1)
	write := d.writeBytes + d.writes*k.requestBytes
	out := serve * (d.readBytes + (d.reads+d.writes)*k.requestBytes + copies*write + d.ships*d.linked.Bytes)
	in := serve*(d.reads+d.writes)*k.requestBytes + take*write
	w.say("the busiest of %d nodes serves %.4g of all operations and receives %.4g of all writes", sp.Alive, serve, take)
	w.say("out: responses, and each write to %.0f other replicas and %.0f other clusters = %s a second; in: %s", copies, d.ships, bytes(out), bytes(in))
	if moves > 0 {
		w.say("the rebuild: %s a second", bytes(moves))
	}
	w.say("limit: %s a second x %.3g", bytes(k.network), d.limits.network)
	w.divide(max(in, out)+moves, k.network*d.limits.network, func(v float64) string { return bytes(v) + "/s" })
}

func bytes(v float64) string {
	if math.IsInf(v, 0) || math.IsNaN(v) {
		return "unlimited"
	}
	return units.Bytes(v).Human()
}

// big prints a large number with commas, a small one with three digits.
func big(v float64) string {
	if v < 1000 {
		return fmt.Sprintf("%.3g", v)
	}
	return thousands(v)
}
