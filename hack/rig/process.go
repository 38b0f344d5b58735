package rig

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/prometheus/procfs"
)

// PID returns the process ID of a node that this process started.
func (r *Rig) PID(node string) (int, error) {
	return pidOf(filepath.Join(r.dir, node))
}

// pidOf finds the child of this process that runs with --data-dir dir.
func pidOf(dir string) (int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return 0, err
	}
	for _, p := range all {
		stat, err := p.Stat()
		if err != nil || stat.PPID != os.Getpid() {
			continue
		}
		args, err := p.CmdLine()
		if err != nil {
			continue
		}
		for i := range args {
			if args[i] == "--data-dir" && i+1 < len(args) && args[i+1] == dir {
				return p.PID, nil
			}
		}
	}
	return 0, fmt.Errorf("no process of a node with data in %s", dir)
}
