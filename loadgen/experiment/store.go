package experiment

import (
	"fmt"

	"headroom/loadgen/host"
	"headroom/loadgen/testbed"
)

// store returns the database that the nodes run. It ignores the error for an unknown name, which useStore reports.
func (sp *Spec) store() *testbed.Store {
	s, _ := testbed.StoreNamed(sp.Store)
	return s
}

// clusterConfig returns the configuration of the nodes that the experiment starts.
func (sp *Spec) clusterConfig() *testbed.Config {
	return &testbed.Config{Store: sp.Store, Nodes: sp.Nodes, Binary: sp.Binary, Namespace: sp.Namespace, Flags: sp.NodeFlags,
		DevicePathPrefix: sp.Storage.Prefix, DeviceDir: sp.Storage.Dir, Sites: sp.Sites}
}

// useStore finds the store's server unless Binary is set, and sets the storage of the nodes; see
// ParseStorage.
func (sp *Spec) useStore(device string) error {
	s, err := testbed.StoreNamed(sp.Store)
	switch {
	case err != nil:
		return err
	case sp.Hosts != nil && sp.Hosts.Inventory.Kubernetes != nil && !s.Supports(testbed.FeatureKubernetes):
		return fmt.Errorf("--kubernetes needs --store %s; deploy %s yourself and give --target",
			testbed.StoresWith(testbed.FeatureKubernetes), s.Name)
	case sp.Hosts != nil && s.HostNeeds(sp.clusterConfig()) != nil:
		sp.Binary, _ = s.Find() // a missing local binary is no error, because only the hosts need it
	case sp.Hosts != nil:
		sp.Binary = sp.Hosts.Programs.Paths[host.NodeProgram]
	case sp.Binary == "":
		if sp.Binary, err = s.Find(); err != nil {
			return err
		}
	}

	if device != "dram" && !s.Supports(testbed.FeatureDevices) {
		return fmt.Errorf("--device %s: %s keeps its records in memory", device, s.Name)
	}
	sp.Storage, err = sp.Hosts.ParseStorage(device, sp.Binary)
	return err
}

// CheckStore rejects the options that the store does not support.
func (sp *Spec) CheckStore() error {
	s := sp.store()
	if (sp.Clusters > 1 || sp.Sites != nil) && !s.Supports(testbed.FeatureMultiSite) {
		return fmt.Errorf("--clusters and --sites need --store %s", testbed.StoresWith(testbed.FeatureMultiSite))
	}
	return s.Check(sp.clusterConfig())
}
