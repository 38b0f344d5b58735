package experiment

import (
	"fmt"

	"headroom/loadgen/host"
	"headroom/loadgen/testbed"
)

// store returns the database that the nodes run. It ignores the error for an unknown name, which useStore reports.
func (o *Spec) store() *testbed.Store {
	s, _ := testbed.StoreNamed(o.Store)
	return s
}

// clusterConfig returns the configuration of the nodes that the experiment starts.
func (o *Spec) clusterConfig() *testbed.Config {
	return &testbed.Config{Store: o.Store, Nodes: o.Nodes, Binary: o.Binary, Namespace: o.Namespace, Flags: o.NodeFlags,
		DevicePathPrefix: o.Storage.Prefix, DeviceDir: o.Storage.Dir, Sites: o.Sites}
}

// useStore finds the store's server unless Binary is set, and sets the storage of the nodes; see
// ParseStorage.
func (o *Spec) useStore(device string) error {
	s, err := testbed.StoreNamed(o.Store)
	switch {
	case err != nil:
		return err
	case o.Hosts != nil && o.Hosts.Inventory.Kubernetes != nil && !s.Supports(testbed.FeatureKubernetes):
		return fmt.Errorf("--kubernetes needs --store %s; deploy %s yourself and give --target",
			testbed.StoresWith(testbed.FeatureKubernetes), s.Name)
	case o.Hosts != nil && s.HostNeeds(o.clusterConfig()) != nil:
		o.Binary, _ = s.Find() // a missing local binary is no error, because only the hosts need it
	case o.Hosts != nil:
		o.Binary = o.Hosts.Programs.Paths[host.NodeProgram]
	case o.Binary == "":
		if o.Binary, err = s.Find(); err != nil {
			return err
		}
	}
	if device != "dram" && !s.Supports(testbed.FeatureDevices) {
		return fmt.Errorf("--device %s: %s keeps its records in memory", device, s.Name)
	}
	o.Storage, err = o.Hosts.ParseStorage(device, o.Binary)
	return err
}

// CheckStore rejects the options that the store does not support.
func (o *Spec) CheckStore() error {
	s := o.store()
	switch {
	case o.Nodes == 0 && s.Name != testbed.Stores[0]:
		return fmt.Errorf("--store %s chooses the servers that the generator starts: give --local-nodes or --hosts instead of --target", s.Name)
	case (o.Clusters > 1 || o.Sites != nil) && !s.Supports(testbed.FeatureMultiSite):
		return fmt.Errorf("--clusters and --sites need --store %s", testbed.StoresWith(testbed.FeatureMultiSite))
	}
	return s.Check(o.clusterConfig())
}
