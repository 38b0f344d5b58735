package plan

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/node/storage"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/workloads/units"
)

// wordsOf turns a name of the plan file into words.
func wordsOf(name string) string { return strings.ReplaceAll(name, "_", " ") }

// Thousands formats a whole number with thousands separators.
func Thousands(v float64) string { return thousands(v) }

func percent(v float64) string {
	switch p := v * 100; {
	case math.IsInf(p, 0):
		return "unlimited"
	case p > 0 && p < 1:
		return fmt.Sprintf("%.2g%%", p)
	case p > 99 && p < 100: // on its side of the limit
		return fmt.Sprintf("%.1f%%", math.Floor(p*10)/10)
	case p > 100 && p < 101:
		return fmt.Sprintf("%.1f%%", math.Ceil(p*10)/10)
	default:
		return fmt.Sprintf("%.0f%%", p)
	}
}

// Odds formats a probability, such as "97%". It rounds down, and never reports certainty, because
// Monte Carlo samples cannot prove it.
func Odds(share float64) string {
	switch {
	case share < 0.01:
		return "under 1%"
	case share > 0.99:
		return "over 99%"
	}
	return fmt.Sprintf("%.0f%%", math.Floor(share*100+tolerance))
}

// onlyIn describes a probability that is below the required one.
func onlyIn(share, required float64) string {
	a, b := Odds(share), Odds(required)
	if a == b {
		a, b = fmt.Sprintf("%.4g%%", share*100), fmt.Sprintf("%.4g%%", required*100)
	}
	return fmt.Sprintf("the probability of meeting the requirements is only %s (required: %s)", a, b)
}

// OddsByNodes lists the probability for each node count. Counts with the same one are grouped.
func (p *Plan) OddsByNodes() string {
	var parts []string
	for i := 0; i < len(p.Curve); {
		odds, j := Odds(p.Curve[i].PFeasible), i
		for j+1 < len(p.Curve) && Odds(p.Curve[j+1].PFeasible) == odds {
			j++
		}
		nodes := fmt.Sprint(p.Curve[i].Nodes)
		if j > i {
			nodes += fmt.Sprintf(" to %d", p.Curve[j].Nodes)
		}
		parts, i = append(parts, fmt.Sprintf("%s: %s", nodes, odds)), j+1
	}
	return strings.Join(parts, ", ")
}

// resourceWords returns the name of a resource for use in a sentence.
func resourceWords(r int) string {
	switch r {
	case CPU:
		return "CPU"
	case DeviceIOPS:
		return "device IOPS"
	case ReadLatency:
		return "read p99"
	case WriteLatency:
		return "write p99"
	case Redundant:
		return "redundancy"
	case Migration:
		return "rebuild time"
	case DeviceBytes:
		return "device capacity"
	}
	return wordsOf(resourceNames[r])
}

// when describes a state, with a leading space. It is empty for resources that do not depend on
// the state.
func (in *inputs) when(state, resource int) string {
	switch resource {
	case Endurance, Durability, Availability, Cost:
		return ""
	}
	d, rebuild := &in.req.Redundancy, "the rebuild"
	if in.store.Sharded() {
		rebuild = "the full synchronization"
	}
	lost := " after the loss of " + counted(d.FailNodes)
	switch state {
	case NodesLost:
		return lost
	case NodesLostMigrating:
		return lost + ", during " + rebuild
	case Restored:
		return lost + ", after " + rebuild
	case RackLost:
		return " after the loss of " + plural(d.FailRacks, "rack")
	case RollingRestart:
		return " during a rolling restart"
	}
	return " with all nodes up"
}

// useWords describes the utilization of a resource in a state.
func (in *inputs) useWords(state, resource int, use float64) string {
	of := fmt.Sprintf("at %s of its limit", percent(use))
	switch {
	case resource == Redundant:
		return "some data is unavailable" + in.when(state, resource)
	case math.IsInf(use, 0):
		of = "needed, but the machine has none available"
	case use >= 10:
		of = fmt.Sprintf("at %.3g times its limit", use)
	}
	return fmt.Sprintf("%s is %s%s", resourceWords(resource), of, in.when(state, resource))
}

// maxNamed is the number of exceeded resources that a sentence names.
const maxNamed = 3

// overWords names the resources that exceed their limits, each in its worst state.
func (in *inputs) overWords(l *loads) string {
	type over struct {
		state, resource int
		use             float64
	}
	var list []over
	for r := range numResources {
		o := over{resource: r}
		for s := range l.use {
			if v := l.use[s][r]; v > o.use {
				o.state, o.use = s, v
			}
		}
		if o.use > 1+tolerance {
			list = append(list, o)
		}
	}
	slices.SortStableFunc(list, func(a, b over) int { return cmp.Compare(b.use, a.use) })
	var parts []string
	for _, o := range list[:min(len(list), maxNamed)] {
		parts = append(parts, in.useWords(o.state, o.resource, o.use))
	}
	return strings.Join(parts, ", ")
}

// span formats seconds: "210 ms", "7.9 s", "12 min", "3.1 h", "4 d".
func span(s float64) string {
	switch {
	case math.IsInf(s, 0) || math.IsNaN(s):
		return "never"
	case s < 1:
		return fmt.Sprintf("%.3g ms", s*1000)
	case s < 120:
		return fmt.Sprintf("%.3g s", s)
	case s < 7200:
		return fmt.Sprintf("%.3g min", s/60)
	case s < 2*86400:
		return fmt.Sprintf("%.3g h", s/3600)
	}
	return fmt.Sprintf("%.3g days", s/86400)
}

// Years formats a mean time between events: "once in 5,100 years".
func Years(y float64) string {
	switch {
	case math.IsInf(y, 0):
		return "never"
	case y >= 1e12:
		return fmt.Sprintf("once in %.2g years", y)
	case y >= 1000: // two digits are more than such a model knows
		unit := math.Pow(10, math.Floor(math.Log10(y))-1)
		return "once in " + grouped(int64(math.Round(y/unit)*unit)) + " years"
	}
	return fmt.Sprintf("once in %.3g years", y)
}

// grouped prints a number with a comma between thousands.
func grouped(n int64) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// noAnswer explains why no candidate is feasible.
func noAnswer(choices []choice) string {
	if len(choices) == 0 {
		return "There is no machine type to choose from."
	}
	// The nearest miss tells more than a rule that many combinations break.
	var near *choice
	count, most := map[string]int{}, &choices[0]
	for i := range choices {
		c := &choices[i]
		if count[c.reason]++; count[c.reason] > count[most.reason] {
			most = c
		}
		if _, _, use := c.loads.worst(); use > 0 && (near == nil || c.short() < near.short()) {
			near = c
		}
	}
	what := fmt.Sprintf("Most common reason: %s", most.reason)
	if near != nil {
		what = fmt.Sprintf("The closest is %s%s with replication factor %d: %s", near.kind.Name, near.placement(), near.layout.Copies, near.reason)
	}
	none := fmt.Sprintf("None of the %d combinations of machine type, replication factor and racks meets", len(choices))
	if len(choices) == 1 {
		none = "The only combination of machine type, replication factor and racks does not meet"
	}
	return fmt.Sprintf("%s the requirements. %s.", none, what)
}

// short measures how far a choice is from being feasible: its highest utilization or, if that is
// within the limit, the share of samples that fail.
func (c *choice) short() float64 {
	if _, _, use := c.loads.worst(); use > 1+tolerance {
		return use
	}
	return 1 - c.p
}

func priceText(hour *float64) string {
	if hour == nil {
		return "at an unknown price"
	}
	return dollars(*hour)
}

// HoursPerMonth is the length of a month in providers' prices.
const HoursPerMonth = 730

func dollars(hour float64) string {
	return fmt.Sprintf("at $%.2f an hour (about $%s a month)", hour, thousands(hour*HoursPerMonth))
}

func prior(yes bool) string {
	if yes {
		return " (default estimate)"
	}
	return ""
}

func inRacks(n int) string {
	if n <= 1 {
		return ""
	}
	return fmt.Sprintf(" in %d racks", n)
}

// dip is the smallest fall in probability that CurveNote reports. Less is sampling noise.
const dip = 0.005

// CurveNote reports a node count that is less likely to be enough than a smaller one, and is
// otherwise empty. That happens when its placement is more uneven after a failure.
func (p *Plan) CurveNote() string {
	for i := 1; i < len(p.Curve); i++ {
		a, b := p.Curve[i-1], p.Curve[i]
		if b.PFeasible < a.PFeasible-dip {
			return fmt.Sprintf("%d nodes are less likely to be enough than %d, because the data of %d nodes is spread less evenly after a failure; check a node count with reverse --nodes before you grow to it",
				b.Nodes, a.Nodes, b.Nodes)
		}
	}
	return ""
}

func nodes(n int) string {
	if n == 0 {
		return "no feasible cluster"
	}
	return counted(n)
}

func counted(n int) string { return plural(n, "node") }

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func thousands(v float64) string {
	s := fmt.Sprintf("%.0f", v)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// nodeConfig returns the settings of a Headroom node for the plan.
func (m *maker) nodeConfig(c *choice) string {
	var b strings.Builder
	at := m.in.pick(m.in.median())
	room := max(c.kind.RAMBytes-at(&m.in.req.Limits.MemoryReserve), 0)
	if c.layout.Racks > 1 {
		fmt.Fprintf(&b, "rack: 1                       # 1 to %d, %d nodes each\n", c.layout.Racks, c.layout.Nodes/c.layout.Racks)
	}
	if delay := m.in.req.Redundancy.FillDelay; delay > 0 {
		fmt.Fprintf(&b, "migrate-fill-delay: %s\n", time.Duration(delay*1e9))
	}
	b.WriteString(m.migrateRateConfig(c))
	if linked(m.in.req) {
		b.WriteString("cluster-number: 1             # another number in each cluster; also add xdr and xdr-accept\n")
	}
	b.WriteString("namespaces:\n")
	k, s := m.in.machine(c.kind, m.in.median()), m.shapes.Of(c.layout)
	all := m.base.on(s, &k)
	for i := range m.in.req.Namespaces {
		n := &m.in.req.Namespaces[i]
		own := &demand{targets: m.in.req, waitScale: 1}
		own.add(n, at, m.in.req.Horizon)
		if own.flashAverage = m.base.flashAverage; len(own.waits) > 0 { // all namespaces overwrite the devices
			own.flash = m.base.flash
			own = own.on(s, &k)
		}
		fmt.Fprintf(&b, "  - name: %s\n    replication-factor: %d\n", yamlText(n.Name), c.layout.Copies)
		if !n.CommitAll {
			b.WriteString("    commit: master\n")
		}
		if m.in.req.Redundancy.Strong {
			b.WriteString("    consistency: strong       # then choose the voters once: headroom-node roster set\n")
		} else if linked(m.in.req) || n.KeepDeletes.P50 > 0 {
			fmt.Fprintf(&b, "    keep-deletes: %s\n", duration(keepDeletes(m.in.req, n)))
		}
		if n.TTL.P50 > 0 && n.TTL.P50 <= 50*secondsPerYear { // a node rejects a TTL that ends after 2106
			fmt.Fprintf(&b, "    default-ttl: %s\n", time.Duration(n.TTL.P50*1e9))
		}
		if n.Flash {
			m.deviceConfig(&b, c, n)
		}
		limit := units.Bytes(room*(own.index+own.memory)/(all.index+all.memory)) >> 20 << 20
		fmt.Fprintf(&b, "    memory-limit: %v\n", max(limit, 1<<20))
	}
	return b.String()
}

var plainText = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)

// yamlText quotes s unless YAML reads it unchanged.
func yamlText(s string) string {
	if plainText.MatchString(s) && !strings.EqualFold(s, "null") {
		return s
	}
	return strconv.Quote(s)
}

// refillShare is the share of stop-writes-used that the fullest state may take. A node declines the
// replicas of a lost node from 88 % on.
const refillShare = 0.85

// deviceConfig adds the keys of a namespace on devices. Re-replication must
// complete in the fullest state of the plan.
func (m *maker) deviceConfig(b *strings.Builder, c *choice, n *requirements.Namespace) {
	which := "the machine's device, or a file on it with device-size"
	if c.kind.Devices > 1 {
		which = fmt.Sprintf("the machine's %.0f devices, separated by commas, or a file on each with device-size", c.kind.Devices)
	}
	if v := c.kind.Volume; v != nil {
		which = "a volume: " + volumeText(v)
	}
	fmt.Fprintf(b, "    device: DEVICE              # %s\n", which)
	largest := func(t *model.Triple) float64 { return t.P90 }
	if slices.ContainsFunc(n.Sizes(largest), func(s requirements.SizeShare) bool {
		body, _ := n.Record(s.Bytes, largest).BodyBytes() // Validate has checked it
		return !model.FitsWriteBlock(body)
	}) {
		fmt.Fprintf(b, "    write-block-size: %v\n", units.Bytes(model.LargeWriteBlock))
	}
	if n.SyncWrite {
		b.WriteString("    commit-to-device: true\n")
	}
	fmt.Fprintf(b, "    defrag-lwm: %.0f\n", math.Ceil(c.loads.mark*100))
	k, s := m.in.machine(c.kind, m.in.median()), m.shapes.Of(c.layout)
	fullest := s.mostStored(&m.base) * m.base.on(s, &k).flash / c.kind.Bytes()
	if stop := math.Ceil(fullest * 100 / refillShare); stop > storage.DefaultStopUsed {
		fmt.Fprintf(b, "    stop-writes-used: %.0f\n", min(stop, 95))
	}
}
