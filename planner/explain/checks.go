package explain

import (
	"fmt"
	"strings"

	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// CheckTitle names a check in a sentence or table.
func CheckTitle(name planfile.CheckName) string {
	if name == planfile.CheckCPU {
		return "CPU"
	}
	return strings.ReplaceAll(string(name), "_", " ")
}

// CheckOutcome names an outcome in a sentence or table.
func CheckOutcome(o planfile.CheckOutcome) string { return strings.ReplaceAll(string(o), "_", " ") }

// CheckSummary returns a line for each check that is at risk, with its remedy, followed by the first limit and the number
// of checks with each outcome.
func CheckSummary(x *planfile.Health) (lines []string) {
	for _, c := range x.WithOutcome(planfile.CheckAtRisk) {
		lines = append(lines, riskText(&c)+" "+c.Remedy)
	}
	if first := FirstLimit(x); first != "" {
		lines = append(lines, "Runs out first: "+first+".")
	}
	return append(lines, checkCountText(x))
}

// FirstLimit names the limit that is reached first, such as "connections, in 14 s". It is empty if no limit is known.
func FirstLimit(x *planfile.Health) string {
	switch c := x.Check(x.FirstLimit); {
	case c == nil:
		return ""
	case c.SecondsLeft == nil:
		return fmt.Sprintf("%s, at %s of its limit", CheckTitle(c.Name), display.Percent(*c.Utilization))
	case *c.SecondsLeft == 0:
		return CheckTitle(c.Name) + ", now"
	default:
		return CheckTitle(c.Name) + ", in " + display.Seconds(*c.SecondsLeft)
	}
}

// riskText describes a check that is at risk, without its remedy.
func riskText(c *planfile.HealthCheck) string {
	if c.Cause == planfile.FailsNow {
		return "Not healthy: " + c.Evidence + "."
	}
	return "At risk: " + c.Evidence + "."
}

// checkCountText counts the checks by outcome, and names those that could not run.
func checkCountText(x *planfile.Health) string {
	text := fmt.Sprintf("%d of %d checks are ok", x.Count(planfile.CheckOK), len(x.Checks))
	switch x.Status {
	case planfile.Sound:
		text = "Healthy as far as checked: " + text
	case planfile.Incomplete:
		text = "Health unknown, because the view of the cluster is incomplete: " + text
	default:
		text += fmt.Sprintf(", %d at risk", x.Count(planfile.CheckAtRisk))
	}
	if x.NotChecked == 0 {
		return text + "; all could run."
	}
	return fmt.Sprintf("%s; %d could not run (%s).", text, x.NotChecked, checkTitles(x.WithOutcome(planfile.CheckNotRun)))
}

func checkTitles(list []planfile.HealthCheck) string {
	var titles []string
	for _, c := range list {
		titles = append(titles, CheckTitle(c.Name))
	}
	return strings.Join(titles, ", ")
}

// checkWriter writes the sentences of one check.
type checkWriter struct {
	*planfile.HealthCheck
	health *planfile.Health
	req    *requirements.Requirements
	today  *requirements.Today
}

// checkTexts holds the function that returns the evidence and the remedy of each check. The remedy of a check that is ok
// is usually empty.
var checkTexts = map[planfile.CheckName]func(*checkWriter) (evidence, remedy string){
	planfile.CheckAvailability:   (*checkWriter).availability,
	planfile.CheckRejectedWrites: (*checkWriter).rejectedWrites,
	planfile.CheckMemory:         (*checkWriter).memory,
	planfile.CheckEvictions:      (*checkWriter).evictions,
	planfile.CheckResident:       (*checkWriter).resident,
	planfile.CheckDevices:        (*checkWriter).devices,
	planfile.CheckCPU:            (*checkWriter).cpu,
	planfile.CheckNetwork:        (*checkWriter).network,
	planfile.CheckConnections:    (*checkWriter).connections,
	planfile.CheckClientBuffers:  (*checkWriter).clientBuffers,
	planfile.CheckReplicaLag:     (*checkWriter).replicaLag,
	planfile.CheckFullSyncs:      (*checkWriter).fullSyncs,
	planfile.CheckReplicaLimits:  (*checkWriter).replicaLimits,
}

// Checks sets the evidence and the remedy of each check of x. r holds the measurements from which x was made.
func Checks(x *planfile.Health, r *requirements.Requirements) {
	for i := range x.Checks {
		c := &x.Checks[i]
		c.Evidence, c.Remedy = checkTexts[c.Name](&checkWriter{c, x, r, &r.Today})
	}
}

const notMeasured = "not measured"

// ifAtRisk returns a remedy if the check is at risk.
func (w *checkWriter) ifAtRisk(remedy string) string {
	if w.Outcome != planfile.CheckAtRisk {
		return ""
	}
	return remedy
}

// faultRemedies says what to do about each fault of the availability check.
var faultRemedies = map[requirements.Fault]string{
	requirements.Unavailable:        "Bring back the servers that hold the unavailable data.",
	requirements.ServerDown:         "Bring back or replace the server that does not respond.",
	requirements.Restarted:          "Find the cause of the restart, such as the out-of-memory killer, and observe again.",
	requirements.PersistenceFailing: "Check the space and permissions of the server's disk, and the free memory for a fork.",
}

func (w *checkWriter) availability() (evidence, remedy string) {
	switch w.Outcome {
	case planfile.CheckNotRun:
		return "some servers or their statistics were not seen", "See the warnings of observe."
	case planfile.CheckOK:
		return "no server was seen to be down, to restart or to fail a snapshot", ""
	}
	var clauses, remedies []string
	for _, f := range w.Faults {
		clauses, remedies = append(clauses, f.Text()), append(remedies, faultRemedies[f])
	}
	return strings.Join(clauses, "; "), strings.Join(remedies, " ")
}

// pastEvents describes the events of the history. format has one %s for their number with the noun.
func (w *checkWriter) pastEvents(e requirements.Events, format, noun string) string {
	text := fmt.Sprintf(format, display.Plural(int64(e.Count.Value), noun))
	if history := w.today.Saturation.History; history > 0 {
		text += " in the last " + display.Seconds(history)
	}
	if e.Ago > 0 {
		text += ", most recently within " + display.Seconds(e.Ago)
	}
	return text
}

func (w *checkWriter) rejectedWrites() (evidence, remedy string) {
	t, past := w.today, w.today.Saturation.RejectedWrites
	switch {
	case w.Outcome == planfile.CheckNotRun:
		return "the servers do not count them", ""
	case w.Outcome == planfile.CheckOK && !past.Count.Known:
		return "none in " + display.Seconds(t.Watched) + "; earlier ones were not counted", ""
	case w.Outcome == planfile.CheckOK:
		return "none in " + display.Seconds(max(t.Watched, t.Saturation.History)), ""
	case w.Cause == planfile.FailedBefore:
		return w.pastEvents(past, "it rejected %s", "write"), "Provide for the peak that filled the memory, or find another cause in the server's log."
	case t.RejectedWrites > 0:
		evidence = fmt.Sprintf("it rejects %s writes a second", display.Number(t.RejectedWrites))
	default:
		evidence = requirements.WritesStopped.Text()
	}
	switch {
	case t.DataLimit == 0 || t.DataUsed < planfile.NearlyFull*t.DataLimit:
		return evidence, "Find the cause of the rejected writes in the server's log: its disk, its replicas or its clock."
	case w.req.Store.Policy != "":
		return evidence, "Keys without a TTL fill the memory and cannot be evicted: give them a TTL, delete them, or raise the limit."
	}
	return evidence, "Raise the data limit or delete data. If the data is a cache, enable eviction."
}

// shareOfLimit describes the utilization of a resource.
func (w *checkWriter) shareOfLimit(resource string) string {
	if w.Utilization == nil {
		return resource + " has no capacity"
	}
	return fmt.Sprintf("%s is at %s of its limit", resource, display.Percent(*w.Utilization))
}

func (w *checkWriter) resident() (evidence, remedy string) {
	if w.Outcome == planfile.CheckNotRun {
		return "the memory of the machines or of the processes is unknown", "Set today.type or today.memory."
	}
	evidence = w.shareOfLimit("the machines' memory")
	if w.today.Resident > 0 {
		evidence += "; the largest process has " + display.Bytes(w.today.Resident)
	}
	return evidence, w.ifAtRisk("Use machines with more memory, or more of them.")
}

func (w *checkWriter) devices() (evidence, remedy string) {
	return w.shareOfLimit("the use of the devices"), w.ifAtRisk("Add devices or servers, as in the recommended cluster.")
}

func (w *checkWriter) cpu() (evidence, remedy string) {
	t, s := w.today, &w.today.Saturation
	switch {
	case w.Outcome == planfile.CheckNotRun && t.CPUUsed > 0:
		return fmt.Sprintf("the busiest process uses %.2g cores of an unknown number", t.CPUUsed), "Set today.type or today.vcpus."
	case w.Outcome == planfile.CheckNotRun:
		return notMeasured, ""
	}
	evidence, remedy = w.shareOfLimit("CPU"), "Spread the load over more shards or servers, as in the recommended cluster."
	if cores := max(t.CPUUsed, s.PeakCPU); cores >= 0.01 {
		evidence += fmt.Sprintf(", with up to %.2g cores in use", cores)
	}
	if command := strings.ToUpper(s.TopCommand); command != "" {
		evidence += fmt.Sprintf("; %s takes %s of the time", command, display.Percent(s.TopCommandTime))
		if s.TopCommandTime > t.CPUUsed/2 {
			remedy = fmt.Sprintf("Make the calls of %s fewer or cheaper (see SLOWLOG), or add shards.", command)
		}
	}
	return evidence, w.ifAtRisk(remedy)
}

func (w *checkWriter) network() (evidence, remedy string) {
	traffic := "a process transfers " + display.Bytes(w.today.NetworkUsed) + " a second"
	switch measured := w.today.Watched > 0 && !w.today.IsUnknown(requirements.UnknownNetwork); {
	case w.Outcome == planfile.CheckNotRun && measured:
		return traffic + ", but the bandwidth is unknown", "Set today.type."
	case w.Outcome == planfile.CheckNotRun:
		return notMeasured, ""
	case measured:
		evidence = "; " + traffic
	}
	return w.shareOfLimit("the network") + evidence, w.ifAtRisk("Transfer smaller values, or add servers or bandwidth.")
}

// growthText describes the growth of a level, with a leading comma. It is empty if the level does not grow.
func (w *checkWriter) growthText(l requirements.Level, format func(float64) string) string {
	switch {
	case l.Growth == 0:
		return ""
	case w.SecondsLeft == nil || *w.SecondsLeft == 0:
		return fmt.Sprintf(", rising by %s a minute", format(l.Growth/60))
	}
	return ", rising to the limit in " + display.Seconds(*w.SecondsLeft)
}

func (w *checkWriter) connections() (evidence, remedy string) {
	s := &w.today.Saturation
	var clauses []string
	switch w.Cause {
	case planfile.FailsNow:
		clauses = []string{requirements.ConnectionsRejected.Text()}
	case planfile.FailedBefore:
		clauses = []string{w.pastEvents(s.RejectedConnections, "it rejected %s", "connection")}
	}
	switch l := s.Connections; {
	case l.Used.Known && l.Limit.Value > 0:
		clauses = append(clauses, fmt.Sprintf("%s of %s connections are in use%s", display.Thousands(l.Used.Value),
			display.Thousands(l.Limit.Value), w.growthText(l, display.Number)))
	case l.Used.Known:
		clauses = append(clauses, display.Thousands(l.Used.Value)+" connections are in use, and no limit is known")
	case len(clauses) == 0:
		return notMeasured, ""
	}
	remedy = "Pool the connections in the clients, or raise the server's limit (maxclients)."
	if w.Cause == planfile.Grows {
		remedy = "Find the client that leaks them (CLIENT LIST), or close idle ones with a timeout."
	}
	return strings.Join(clauses, "; "), w.ifAtRisk(remedy)
}

func (w *checkWriter) clientBuffers() (evidence, remedy string) {
	s, b := &w.today.Saturation, w.today.Saturation.ClientBuffer
	remedy = w.ifAtRisk("Find the slow client or subscriber (omem and qbuf in CLIENT LIST), and speed it up or send it less.")
	switch {
	case w.Cause == planfile.FailedBefore:
		return w.pastEvents(s.Disconnects, "full buffers disconnected %s", "client"), remedy
	case w.Cause == planfile.Crowded:
		return fmt.Sprintf("the buffers of all clients hold %s, which is %s of the memory for the data", display.Bytes(s.ClientMemory),
			display.Percent(*w.Utilization)), "Find the slow or idle clients (tot-mem in CLIENT LIST), and set maxmemory-clients."
	case !b.Used.Known:
		return notMeasured, ""
	case w.Outcome == planfile.CheckNotRun:
		return "a client's buffer holds " + display.Bytes(b.Used.Value) + ", but its limit is unknown", "Allow CONFIG GET."
	case w.Utilization != nil && *w.Utilization > 0:
		evidence = fmt.Sprintf("a client's buffer holds %s of %s%s", display.Bytes(b.Used.Value),
			display.Bytes(b.Used.Value / *w.Utilization), w.growthText(b, display.Bytes))
	default:
		evidence = "the largest holds " + display.Bytes(b.Used.Value)
	}
	if !s.Disconnects.Count.Known && w.Outcome == planfile.CheckOK {
		evidence += "; disconnects were not counted"
	}
	return evidence, remedy
}

func (w *checkWriter) replicaLag() (evidence, remedy string) {
	s, lag := &w.today.Saturation, w.today.Saturation.ReplicaLag
	switch {
	case w.Cause == planfile.FailsNow:
		return requirements.ReplicaDown.Text(), "Restore the replica: until then, a failover can lose data."
	case !lag.Used.Known && w.Outcome == planfile.CheckNotRun:
		return notMeasured, ""
	}
	evidence = "a replica lags by " + display.Bytes(lag.Used.Value)
	if w.Outcome == planfile.CheckNotRun {
		return evidence + ", which may be a burst of writes", "Observe for longer."
	}
	if s.ReplicaDelay > 0 {
		evidence += " and at least " + display.Seconds(s.ReplicaDelay)
	}
	return evidence + w.growthText(lag, display.Bytes), w.ifAtRisk("A failover would lose those writes: check the replica's CPU, disk and network.")
}

func (w *checkWriter) fullSyncs() (evidence, remedy string) {
	if w.Outcome == planfile.CheckNotRun {
		return notMeasured, ""
	}
	if w.today.Saturation.FullSyncs.Count.Value == 0 {
		return "no replica needed a second one", ""
	}
	return w.pastEvents(w.today.Saturation.FullSyncs, "replicas needed %s", "repeated full sync"),
		w.ifAtRisk("Raise repl-backlog-size and the client-output-buffer-limit of replicas, and check their links.")
}

func (w *checkWriter) replicaLimits() (evidence, remedy string) {
	s := &w.today.Saturation
	switch w.Outcome {
	case planfile.CheckNotRun:
		return "some replicas were not observed", ""
	case planfile.CheckOK:
		return "no replica was seen with a lower limit than its primary", ""
	}
	var limits []string
	if v := s.ReplicaDataLimit.Value; v > 0 {
		limits = append(limits, "maxmemory ("+display.Bytes(v)+")")
	}
	if v := s.ReplicaConnectionLimit.Value; v > 0 {
		limits = append(limits, "maxclients ("+display.Thousands(v)+")")
	}
	return "a replica has a lower " + strings.Join(limits, " and ") + " than its primary",
		"Give the replicas the limits of their primary: after a failover, theirs apply."
}
