package deployment

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"headroom/workloads/strict"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

const (
	planFormat       = "headroom-plan/2"
	oldPlanFormat    = "headroom-plan/1" // up to release 0.10; it has the same fields as far as a deployment reads them
	comparisonFormat = "headroom-comparison/1"
	// maxPlanBytes is the planner's own limit on a plan file.
	maxPlanBytes = 64 << 20
)

// plan is the part of a plan file that a deployment needs.
type plan struct {
	Format string `json:"format"`
	Store  struct {
		Name string `json:"name"`
	} `json:"store"`
	Requirements struct {
		Redundancy struct {
			FailNodes json.Number `json:"fail-nodes"`
			FailRacks json.Number `json:"fail-racks"`
		} `json:"redundancy"`
		Traffic struct {
			ReadFrom string `json:"read-from"`
		} `json:"traffic"`
		Targets struct {
			ReadP99  string `json:"read-p99"`
			WriteP99 string `json:"write-p99"`
		} `json:"targets"`
	} `json:"requirements"`
	Answer     *int          `json:"answer"` // the index of the recommended candidate
	Candidates []planCluster `json:"candidates"`
	NodeConfig string        `json:"node_config"`
	Devices    struct {
		Count            int                `json:"count"`
		BytesByNamespace map[string]float64 `json:"bytes_by_namespace"`
	} `json:"devices"`
	Basis struct {
		DeviceBytes float64 `json:"device_bytes"` // all devices of a server together
	} `json:"basis"`
	Pod struct {
		CPU                float64 `json:"cpu_request"`
		MemoryRequestBytes float64 `json:"memory_request_bytes"` // the memory of a pod with Config
		Config             string  `json:"config"`
		MemoryBytes        float64 `json:"memory_bytes"` // the memory of a pod with NodeConfig
	} `json:"kubernetes"`
	Verification *struct {
		Outcome string `json:"outcome"`
		Verdict string `json:"verdict"` // the outcome in release 0.1
	} `json:"verification"`

	cluster                 planCluster // the recommended candidate
	serverConfig, podConfig block
}

// planCluster is the size of a cluster that the planner has evaluated.
type planCluster struct {
	Nodes int `json:"nodes"`
	Racks int `json:"racks"` // 1 without zones
	// Witnesses is the number of further nodes that only vote.
	Witnesses int `json:"witnesses"`
}

var configFileKind = strict.FileKind{Description: "a configuration", MaxBytes: 1 << 20}

// readPlan reads a plan file, or the one in a folder of headroom-planner size.
func readPlan(path string) (*plan, error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, "plan.json")
	}
	b, err := text.Read(path, maxPlanBytes)
	if err != nil {
		return nil, err
	}

	p := new(plan)
	err = json.Unmarshal(b, p)
	switch {
	case p.Format == comparisonFormat:
		return nil, fmt.Errorf("%s compares several stores: pass the plan for Headroom that was written beside it, "+
			"or plan again with --store headroom", path)
	case err != nil || p.Format != planFormat && p.Format != oldPlanFormat:
		return nil, fmt.Errorf("%s is not a plan in the format %s: write one with `headroom-planner plan … -o plan.json`", path, planFormat)
	case p.Store.Name != "" && p.Store.Name != "headroom":
		return nil, fmt.Errorf("%s is a plan for the store %s, but init deploys only Headroom: plan again with --store headroom",
			path, text.Quote(p.Store.Name))
	case p.Answer == nil || *p.Answer < 0 || *p.Answer >= len(p.Candidates) || p.NodeConfig == "":
		return nil, fmt.Errorf("%s has no configuration to deploy, because it recommends no cluster that meets the requirements", path)
	}
	p.cluster = p.Candidates[*p.Answer]

	if p.serverConfig, err = p.readConfig(path+": node_config", p.NodeConfig); err != nil {
		return nil, err
	}

	p.convertOld()
	p.podConfig, err = p.readConfig(path+": kubernetes.config", p.Pod.Config)
	return p, err
}

// convertOld derives the fields that the plans of earlier releases lack. It needs serverConfig.
func (p *plan) convertOld() {
	p.Pod.Config = cmp.Or(p.Pod.Config, p.NodeConfig)
	p.Pod.MemoryRequestBytes = cmp.Or(p.Pod.MemoryRequestBytes, p.Pod.MemoryBytes)

	// Old plans have only the total device space, which the namespaces then share equally.
	flash := p.flashNamespaces()
	sizes := map[string]float64{}
	for _, ns := range flash {
		sizes[ns] = cmp.Or(p.Devices.BytesByNamespace[ns], p.Basis.DeviceBytes/float64(len(flash)))
	}
	p.Devices.BytesByNamespace = sizes
}

// readConfig reads a configuration of the plan. It removes the keys whose values are only examples, and adds the
// failures that the plan tolerates, for which the nodes then watch their capacity.
func (p *plan) readConfig(name, config string) (block, error) {
	f, err := strict.Read(name, []byte(config), configFileKind)
	if err != nil {
		return nil, err
	}
	var b block
	if f.Body != nil {
		b, err = readBlock(f, f.Body)
	}
	if err == nil && len(b.namespaces()) == 0 {
		err = fmt.Errorf("%s lists no namespace", name)
	}

	var failures block
	if n := p.Requirements.Redundancy.FailNodes; n != "" {
		failures = failures.with("fail-servers", n.String())
	}
	if n := p.Requirements.Redundancy.FailRacks; n != "" {
		failures = failures.with("fail-zones", n.String())
	}
	return failures.overlay(b.without("namespaces", "rack", "redis-protocol")).with("namespaces", b.namespaces()), err
}

// stateModes makes both configurations state the modes of all namespaces.
func (p *plan) stateModes() {
	for _, config := range []*block{&p.serverConfig, &p.podConfig} {
		namespaces := config.namespaces()
		for i, ns := range namespaces {
			namespaces[i] = withPlannedModes(ns)
		}
		*config = config.with("namespaces", namespaces)
	}
}

// withPlannedModes returns a plan's namespace with the modes that it does not state. Such a plan is from a release in
// which a namespace was AP, buffered its writes, and had no log. It stays so whatever the node's defaults are.
func withPlannedModes(ns block) block {
	ns = ns.with("consistency", cmp.Or(ns.text("consistency"), "available"))
	switch {
	case ns.get("commit-to-device") != nil:
		return ns
	case ns.get("device") != nil:
		return ns.with("commit-to-device", "false")
	}
	return ns.with("memory-only", "true")
}

// namespaceNames returns the names of all namespaces.
func (p *plan) namespaceNames() (names []string) {
	for _, ns := range p.serverConfig.namespaces() {
		names = append(names, ns.text("name"))
	}
	return names
}

// flashNamespaces returns the names of the namespaces that need devices.
func (p *plan) flashNamespaces() (names []string) {
	for _, ns := range p.serverConfig.namespaces() {
		if ns.get("device") != nil {
			names = append(names, ns.text("name"))
		}
	}
	return names
}

// namespacesOnDevices returns the names of the namespaces for which a server needs devices.
func (p *plan) namespacesOnDevices(h *host) []string {
	if h.isWitness() {
		return nil
	}
	return p.flashNamespaces()
}

// deviceBytes returns the planned device space of a namespace on each server, or zero if the plan does not say.
func (p *plan) deviceBytes(namespace string) units.Bytes {
	return units.Bytes(p.Devices.BytesByNamespace[namespace])
}
