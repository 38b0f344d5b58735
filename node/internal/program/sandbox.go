package program

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"

	"headroom/node/internal/admin/deployment"
	"headroom/node/internal/daemon"
)

// localUnit is where an operator replaces the packaged unit, or adds drop-ins to it.
const localUnit = "/etc/systemd/system/headroom-node.service"

var (
	// relaxingPattern matches the lines with which a unit may open further paths to the service.
	relaxingPattern = regexp.MustCompile(`(?m)^((Bind\w*|ReadWrite)Paths=|(ProtectHome|ProtectSystem|PrivateTmp)=(no|false|off|read-only|$))`)
	// readOnlyDirPattern matches the protected directories that the service can still read.
	readOnlyDirPattern = regexp.MustCompile(`^/(etc|usr|boot|efi)/`)
)

// checkSandbox rejects paths that the packaged unit protects, unless the local unit relaxes that.
func checkSandbox(cfg daemon.Config, unit string) (err error) {
	dropIns, _ := filepath.Glob(unit + ".d/*.conf")
	for _, file := range append(dropIns, unit) {
		if text, _ := os.ReadFile(file); relaxingPattern.Match(text) {
			return nil
		}
	}

	paths := []string{cfg.DataDir}
	for _, ns := range cfg.Namespaces {
		paths = append(paths, ns.Devices...)
	}
	for _, path := range []string{cfg.Credentials, cfg.ClientProtocolUsers} {
		if !readOnlyDirPattern.MatchString(path) {
			paths = append(paths, path)
		}
	}

	for _, path := range paths {
		target, _ := filepath.EvalSymlinks(path)
		err = cmp.Or(err, deployment.CheckServicePath(cmp.Or(target, path)))
	}
	return err
}
