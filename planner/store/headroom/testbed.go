package headroom

import (
	"fmt"
	"slices"
	"strconv"

	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

func (*headroomStore) Testbed() (store.Testbed, bool) { return testServer{}, true }

func (*headroomStore) ProvidesMeasurement(m store.Measurement) bool {
	return m == store.NodeTraffic || m == store.RecordBytes || m == store.RebuildProgress
}

func (s *headroomStore) Servers(r *result.Run) store.RunServers {
	servers := s.BasicMeter.Servers(r)
	if device := r.NodeSetting("device"); len(r.Summary.Servers) > 0 && device != "dram" {
		servers.Device = "target:" + device
	}
	return servers
}

func (*headroomStore) Priors() *model.Model {
	m := model.Priors()
	m.ReplicaKiBCPU = model.NewEstimate(1, 6, 20)
	return m
}

// XDRCostCaveat returns no caveat, because the costs of XDR were measured on this store.
func (*headroomStore) XDRCostCaveat() fact.Fact { return fact.Fact{} }

// testServer implements store.Testbed.
type testServer struct{}

func (testServer) Traits() store.TestbedTraits {
	return store.TestbedTraits{SharedConnections: true, CompressionSetting: "compression"}
}

// CostSettings states every mode, so that a test does not depend on the node's defaults. A test has one namespace, which
// gets the strictest mode of any.
func (testServer) CostSettings(r *requirements.Requirements, onDevice bool) map[string]string {
	settings := map[string]string{"consistency": consistencySetting(r.Redundancy.StrongConsistency)}
	if !r.WaitsForAllReplicas() {
		settings["commit"] = "master"
	}

	if !onDevice && !slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return !n.MemoryOnly }) {
		settings["memory-only"] = "true"
	} else {
		settings["commit-to-device"] = strconv.FormatBool(r.CommitsToDevice())
	}
	return settings
}

func (t testServer) PlannedSettings(p *planfile.Plan, _ *planfile.Candidate, onDevice bool) map[string]string {
	settings := t.CostSettings(p.Requirements, onDevice)
	if rate := p.MigrateRate; rate > 0 {
		settings["migrate-rate"] = fmt.Sprintf("%.0fB", rate)
	}
	return settings
}

func (testServer) FailoverWait(*requirements.Requirements) float64 { return silentFailureDelay }

func (testServer) FailoverMS(_ *result.Summary, f *result.Fault) *float64 { return f.MaxResponseMS }
