package summary

import (
	"cmp"
	"fmt"
	"slices"

	"headroom/loadgen/result"
	"headroom/workloads/display"
)

// runningMean accumulates the mean of one metric over the measured phase.
type runningMean struct{ sum, n float64 }

// add adds a sample. It ignores negative values, which mean unknown.
func (m *runningMean) add(v float64) {
	if v >= 0 {
		m.sum += v
		m.n++
	}
}

func (m *runningMean) value() float64 { return m.sum / m.n }

// nodeUtilization holds one node's mean utilization in the measured phase, in percent, and its dropped datagrams.
type nodeUtilization struct {
	cpu, cpuBusy, net, device runningMean
	droppedDatagrams          int64
}

// summarizeUtilization lists the utilization of the nodes' and the generator's resources, the busiest first.
func (r *Raw) summarizeUtilization() {
	s := &r.Run.Summary
	list := generatorUtilization(s, r.Run.Generator)
	for _, u := range s.ResourceUse {
		if u.Resource == "device" && u.Node == "" { // only the generator can describe a device target
			u.Utilisation = min(r.meters.ratio(result.MeterDeviceUseNS, result.MeterDeviceCapacityNS), 1)
			list = append(list, u)
		}
	}

	for name, samples := range r.Run.Nodes {
		var u nodeUtilization
		for i := range samples {
			// A sample describes the time before it, so the window is one second later than the measured phase.
			if x := &samples[i]; x.Up && x.TSec >= 1 && x.TSec <= s.DurationSec+1 {
				u.addSample(x)
			}
		}
		list = append(list, u.resources(name, s, r.Run.Environment.Cores)...)
	}

	slices.SortFunc(list, func(a, b result.ResourceUse) int {
		return cmp.Or(cmp.Compare(b.Utilisation, a.Utilisation), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Resource, b.Resource))
	})
	s.ResourceUse = list
}

func (u *nodeUtilization) addSample(s *result.NodeSample) {
	u.cpu.add(s.CPUPct)
	if s.CPUBusyPct != nil {
		u.cpuBusy.add(*s.CPUBusyPct)
	}
	u.net.add(s.NetBusyPct)
	u.device.add(s.DevicePct)
	u.droppedDatagrams += max(0, s.NetDropped)
}

// resources returns the utilization of each of the node's resources that has samples.
func (u *nodeUtilization) resources(name string, m *result.Summary, machineCores int) []result.ResourceUse {
	var list []result.ResourceUse
	add := func(resource string, share float64, format string, args ...any) {
		list = append(list, result.ResourceUse{Resource: resource, Node: name, Utilisation: share,
			Text: m.ServerLabel(name) + fmt.Sprintf(format, args...)})
	}
	var server result.Server
	if i := slices.IndexFunc(m.Servers, func(s result.Server) bool { return s.Name == name }); i >= 0 {
		server = m.Servers[i]
	}

	if u.cpuBusy.n > 0 {
		add("node-cpu", u.cpuBusy.value()/100, " used %.0f %% of the CPU that it can use for requests (cores: %.3g)",
			u.cpuBusy.value(), server.Cores)
	} else if local := m.Generator.LocalNodes; u.cpu.n > 0 && local > 0 {
		cores := max(1, machineCores/local) // the testbed gives each node this many
		add("node-cpu", u.cpu.value()/100/float64(cores), " used %.0f %% of a core, of %d it may use", u.cpu.value(), cores)
	}
	if u.device.n > 0 {
		add("device", u.device.value()/100, "'s busiest device or log was %.0f %% utilized", u.device.value())
	}

	if u.net.n > 0 {
		text := fmt.Sprintf(" used %.0f %% of its link and receive buffer", u.net.value())
		if !server.ReportsReceiveBuffer() {
			text = fmt.Sprintf(" used %.0f %% of its link", u.net.value())
		} else if server.LinkSpeedUnknown() {
			text = fmt.Sprintf(" used %.0f %% of its receive buffer", u.net.value())
		}
		if u.droppedDatagrams > 0 {
			text = fmt.Sprintf("'s port dropped %d datagrams, in %.0f %% of the samples", u.droppedDatagrams, u.net.value())
		}
		add("network", u.net.value()/100, "%s", text)
	}
	return list
}

// generatorUtilization returns the utilization of the generator and of its host.
func generatorUtilization(m *result.Summary, samples []result.GeneratorSample) []result.ResourceUse {
	var list []result.ResourceUse
	var host, net, drops runningMean
	dropped := int64(0)
	for _, g := range samples {
		if g.TSec < 1 {
			continue
		}
		host.add(g.HostCPUPct)
		net.add(g.NetBusyPct)

		// The UDP buffers count as fully utilized in each second in which they dropped a datagram.
		full := 0.0
		if g.NetDropped > 0 {
			full = 1
			dropped += g.NetDropped
		}
		drops.add(full)
	}

	if host.n > 0 {
		what := "the generator's host"
		if m.Generator.LocalNodes > 0 {
			what = "the host of the generator and " + display.Plural(m.Generator.LocalNodes, "node")
		}
		list = append(list, result.ResourceUse{Resource: "host-cpu", Utilisation: host.value() / 100,
			Text: fmt.Sprintf("%s was %.0f %% busy", what, host.value())})
	}
	if net.n > 0 {
		list = append(list, result.ResourceUse{Resource: "host-network", Utilisation: net.value() / 100,
			Text: fmt.Sprintf("the generator's host used %.0f %% of its link", net.value())})
	}
	if dropped > 0 {
		list = append(list, result.ResourceUse{Resource: "host-buffers", Utilisation: drops.value(),
			Text: fmt.Sprintf("the UDP buffers of the generator's host dropped %d datagrams, in %.0f %% of the seconds",
				dropped, 100*drops.value())})
	}

	g := &m.Generator
	if g.GOMAXPROCS > 0 {
		list = append(list, result.ResourceUse{Resource: "generator-cpu", Utilisation: g.CPUPct / 100 / float64(g.GOMAXPROCS),
			Text: fmt.Sprintf("the generator used %.0f %% of a core, of %d", g.CPUPct, g.GOMAXPROCS)})
	}
	if g.InFlightMax > 0 && g.InFlightPeak > 0 && m.Loop == "open" {
		list = append(list, result.ResourceUse{Resource: "in-flight", Utilisation: float64(g.InFlightPeak) / float64(g.InFlightMax),
			Text: fmt.Sprintf("at most %d of %d operations in flight", g.InFlightPeak, g.InFlightMax)})
	}
	return list
}
