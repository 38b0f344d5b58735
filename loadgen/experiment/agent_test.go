package experiment

import (
	"testing"
	"time"

	"headroom/workloads"
	"headroom/workloads/expect"
)

// lastReply sends a request to a, and returns the last reply. It stops the request at its first report of progress if
// stopsEarly is set.
func lastReply(t *testing.T, a *agent, r AgentRequest, stopsEarly bool) (reply Reply) {
	t.Helper()
	must(t, a.Begin(r, nil))
	for {
		must(t, a.Next(struct{}{}, &reply))
		if reply.IsLast {
			return reply
		}
		if stopsEarly {
			must(t, a.Stop(struct{}{}, nil))
		}
	}
}

func TestAnAgentServesATrialUntilItIsStopped(t *testing.T) {
	w, err := workloads.Load("ycsb-c")
	must(t, err)
	must(t, w.Set("records", "10"))
	spec := GeneratorSpec{GeneratorOptions: NewSpec(w).GeneratorOptions, Of: 1, Workload: w.YAML(), Target: "no-such-scheme://"}
	spec.Closed, spec.Lanes, spec.Think = 1, 1, 10*time.Millisecond

	a := &agent{}
	defer a.Close(struct{}{}, nil)
	if reply := lastReply(t, a, AgentRequest{Phase: phaseConnect, Spec: spec}, false); reply.Failure == "" {
		t.Error("the last reply lacks the error of an unknown target")
	}

	spec.Target = "null"
	var reply Reply
	for _, phase := range []Phase{phaseConnect, phaseLoad, phasePrepare, phaseRun, phaseFinish} {
		r := AgentRequest{Phase: phase, Spec: spec, Dir: t.TempDir(), Plan: TrialPlan{Duration: time.Hour}, StartAt: time.Now()}
		reply = lastReply(t, a, r, phase == phaseRun)
		expect.DeepEqual(t, "failure", reply.Failure, "")
		expect.DeepEqual(t, "interrupted", reply.Interrupted, phase == phaseRun)
	}
	expect.DeepEqual(t, "has the results of the load phase", reply.MaxSendRate > 0, true)
	expect.DeepEqual(t, "has the run folder", len(reply.Trial.Files["run.json"]) > 0, true)
}
