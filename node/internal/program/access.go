package program

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"headroom/node/internal/admin/deployment"
	"headroom/node/internal/daemon"
	"headroom/node/linux"
)

// The packaged unit runs the node as serviceUser, with the further group deviceGroup.
const (
	serviceUser = "headroom"
	deviceGroup = "disk"
)

// account is a user whose access to files is checked.
type account struct {
	name     string
	uid, gid int
	groups   []int
}

// checkServiceAccess checks that the packaged service could open its files, if the configuration belongs to that
// service. Root can open every file, so a check by root is repeated as the service's user.
func checkServiceAccess(configPath string, cfg daemon.Config) error {
	configPath, _ = filepath.Abs(configPath)
	isPackaged := strings.HasPrefix(configPath, deployment.PackagedDir+"/")
	a, ok := lookUpServiceAccount()
	if ok && isPackaged {
		if err := checkSandbox(cfg, localUnit); err != nil {
			return err
		}
	}

	if !ok || os.Geteuid() != 0 {
		return nil
	}

	if isPackaged {
		return a.checkAccess(configPath, cfg)
	}
	if a.owns(cfg.DataDir) {
		return a.checkAccess("", cfg) // the file is a draft
	}
	return nil
}

func lookUpServiceAccount() (a account, ok bool) {
	u, err := user.Lookup(serviceUser)
	if err != nil {
		return a, false
	}
	a.name = serviceUser
	a.uid, _ = strconv.Atoi(u.Uid) // IDs are numbers on Unix
	a.gid, _ = strconv.Atoi(u.Gid)

	groups, _ := u.GroupIds()
	if g, err := user.LookupGroup(deviceGroup); err == nil {
		groups = append(groups, g.Gid)
	}
	for _, text := range groups {
		gid, _ := strconv.Atoi(text)
		a.groups = append(a.groups, gid)
	}
	return a, true
}

func (a account) owns(path string) bool {
	info, err := os.Stat(path)
	return err == nil && int(info.Sys().(*syscall.Stat_t).Uid) == a.uid
}

// checkAccess checks that a node of this user could open its files. The caller must be root. configPath may be empty.
func (a account) checkAccess(configPath string, cfg daemon.Config) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // and never unlocked, so that the thread and its identity end with the goroutine
		if linux.SetThreadFileUser(a.uid, a.gid, a.groups) != nil {
			result <- nil // root without that capability, as in some containers, cannot start the service either
			return
		}
		result <- checkFiles(configPath, cfg)
	}()

	if err := <-result; err != nil {
		return fmt.Errorf("the service runs as user %[1]s, which fails: %[2]w; "+
			"it must be able to read its credentials and logins (chgrp %[1]s, chmod g+rX), and to write data-dir and devices (chown %[1]s)",
			a.name, usageIfConfigError(err))
	}
	return nil
}

// checkFiles is like daemon.Check, but also reads the configuration, and requires access to every device that exists.
func checkFiles(configPath string, cfg daemon.Config) error {
	if configPath != "" {
		if _, err := parseConfigFile(configPath); err != nil {
			return err
		}
	}
	for _, ns := range cfg.Namespaces {
		for _, path := range ns.Devices {
			if err := unix.Faccessat(unix.AT_FDCWD, path, unix.W_OK, unix.AT_EACCESS); errors.Is(err, fs.ErrPermission) {
				return fmt.Errorf("write %s: %w", path, err)
			}
		}
	}

	err := daemon.Check(cfg)
	if denied := new(fs.PathError); errors.As(err, &denied) && denied.Path == deployment.PackagedDataDir {
		return nil // systemd creates that directory
	}
	return err
}
