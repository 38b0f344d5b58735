package program

import (
	"bytes"
	"cmp"
	"os"
	"reflect"
	"slices"
	"sync/atomic"

	"headroom/node/internal/daemon"
)

// restartWatch tracks whether a restart would change the node.
type restartWatch struct {
	reason atomic.Value // a string; see status.Status.PendingRestart

	// liveConfig.mu guards the remaining fields.
	fileText   []byte // the configuration file when it was last parsed
	fileReason string // the result for fileText
}

func (l *liveConfig) pendingRestart() string {
	reason, _ := l.restart.reason.Load().(string)
	return reason
}

// updatePendingRestart compares the configuration file and the installed program with the running ones.
func (l *liveConfig) updatePendingRestart() {
	w := &l.restart
	path := expandHome(l.source.configPath)
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() { // a pipe could block
		if text, _ := os.ReadFile(path); !bytes.Equal(text, w.fileText) {
			w.fileText = text
			w.fileReason = l.describeFileChange()
		}
	}
	w.reason.Store(cmp.Or(w.fileReason, describeProgramChange()))
}

func (l *liveConfig) describeFileChange() string {
	switch cfg, _, err := l.source.buildConfig(); {
	case err != nil:
		return "the configuration file has become invalid, so a restart would fail"
	case l.needsRestart(cfg):
		return "the configuration file has changes that reload cannot apply"
	}
	return ""
}

func describeProgramChange() string {
	path, _ := os.Executable()
	installed, err := os.Stat(path)
	running, procErr := os.Stat("/proc/self/exe")
	if err != nil || procErr != nil || os.SameFile(installed, running) {
		return ""
	}
	return "the program was replaced after the start"
}

func (l *liveConfig) needsRestart(cfg daemon.Config) bool {
	return !reflect.DeepEqual(restartSettings(cfg), restartSettings(l.initial))
}

// restartSettings returns cfg without the settings that can be reloaded, and those that matter only during a start.
func restartSettings(cfg daemon.Config) daemon.Config {
	cfg.MigrateRate, cfg.MigrateFillDelay = 0, 0
	cfg.Seeds = nil
	if cfg.ClientProtocolUsers != "" {
		cfg.ClientProtocolUsers = "any file" // reload can switch to another file, but cannot turn logins on or off
	}

	cfg = withClonedNamespaces(cfg)
	for i := range cfg.Namespaces {
		ns := &cfg.Namespaces[i]
		ns.MemoryLimit = 0
		ns.EvictUsed = 0
		ns.Compression = false
		ns.ClaimDevices = false
		ns.Devices = slices.Sorted(slices.Values(ns.Devices))
	}
	return cfg
}
