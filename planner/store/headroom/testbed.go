package headroom

import (
	"fmt"

	"headroom/loadgen/result"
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

// XDRCostCaveat returns "", because the costs of XDR were measured on this store.
func (*headroomStore) XDRCostCaveat() string { return "" }

// testServer implements store.Testbed.
type testServer struct{}

func (testServer) Traits() store.TestbedTraits {
	return store.TestbedTraits{SharedConnections: true, CompressionSetting: "compression"}
}

func (testServer) CostSettings(onDevice bool) map[string]string {
	if onDevice {
		return map[string]string{"consistency": consistencySetting(false), "commit-to-device": "false"}
	}
	return map[string]string{"consistency": consistencySetting(false), "memory-only": "true"}
}

func (testServer) CommitSettings(r *requirements.Requirements, onDevice bool) map[string]string {
	settings := map[string]string{}
	if !r.WaitsForAllReplicas() {
		settings["commit"] = "master"
	}
	if onDevice && r.CommitsToDevice() {
		settings["commit-to-device"] = "true"
	}
	return settings
}

func (t testServer) PlannedSettings(p *planfile.Plan, planned *planfile.Candidate, copies int) map[string]string {
	settings := map[string]string{}
	isStrong := p.Requirements.Redundancy.StrongConsistency
	if !isStrong {
		settings = t.CommitSettings(p.Requirements, false)
	}
	settings["memory-only"] = "true" // verify replaces it for a test on a device
	settings["consistency"] = consistencySetting(isStrong && copies == planned.Copies)
	if rate := p.MigrateRate(); rate > 0 {
		settings["migrate-rate"] = fmt.Sprintf("%.0fB", rate)
	}
	return settings
}

func (testServer) FailoverWait(*requirements.Requirements) float64 { return 0 }

func (testServer) FailoverMS(_ *result.Summary, f *result.Fault) *float64 { return f.MaxResponseMS }
