package program

import (
	"path/filepath"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/host"
	"headroom/loadgen/testbed"
	"headroom/workloads/command"
)

func addHostsFlag(o *options, f *pflag.FlagSet) {
	f.StringVar(&o.hosts, "hosts", "", "`FILE` that lists machines to reach over SSH; measure there instead of on this machine")
	o.kubernetes.Add(f)
}

// loadHosts returns the test machines that --hosts or --kubernetes selects, or nil if neither flag is set.
func (o *options) loadHosts() (*experiment.Hosts, error) {
	inv, err := o.kubernetes.Inventory()
	switch {
	case err != nil:
		return nil, command.Usage(err)
	case inv != nil && o.hosts != "":
		return nil, command.Usagef("give either --hosts or --kubernetes")
	case inv != nil:
		h, err := experiment.NewHosts(inv, "")
		if err != nil {
			return nil, err
		}
		return h.WithUniformNodes(), nil
	case o.hosts == "":
		return nil, nil
	}
	loadgen, err := testbed.FindProgram(host.LoadgenProgram)
	if err == nil {
		loadgen, err = filepath.Abs(loadgen)
	}
	if err != nil {
		return nil, err
	}
	h, err := experiment.LoadHosts(o.hosts, loadgen)
	if err != nil {
		return nil, command.Usagef("--hosts: %v", err)
	}
	return h.WithUniformNodes(), nil
}
