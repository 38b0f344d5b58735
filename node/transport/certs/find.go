package certs

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The default directories, relative to the working directory.
const (
	// DefaultDataDir is a node's data-dir.
	DefaultDataDir = "headroom-data"
	// DefaultDevDir holds the credentials that a development node creates for itself and for a client.
	DefaultDevDir = DefaultDataDir + "/certs"
	// DefaultCADir holds the authority that `headroom-node certs init` creates.
	DefaultCADir = "headroom-ca"
)

// ClientDir returns the directory of a client's credentials for the value of a --credentials flag. That is dir itself
// or, if dir belongs to a development cluster, its client directory. An empty dir means DefaultDevDir.
//
// The default is safe for any address, because a client presents its certificate only to a node of the same authority.
func ClientDir(dir string) string {
	dir = cmp.Or(dir, DefaultDevDir)
	_, devErr := os.Stat(filepath.Join(DevClientDir(dir), fileClient))
	_, ownErr := os.Stat(filepath.Join(dir, fileCA))

	// An unreadable client directory is chosen for the sake of its error, unless dir has credentials itself.
	if devErr == nil || (errors.Is(devErr, fs.ErrPermission) && ownErr != nil) {
		return DevClientDir(dir)
	}
	return dir
}

// LoadClient loads the credentials in ClientDir(dir) for a command. Its errors never suggest a new authority, which
// a running cluster would not trust.
func LoadClient(dir string) (Credentials, error) {
	dir = cmp.Or(dir, DefaultDevDir)
	c, err := Load(ClientDir(dir))
	switch {
	case errors.Is(err, ErrNoCredentials):
		err = fmt.Errorf("%w in %s: pass a client's with --credentials DIR (a development node keeps them in %s, "+
			"below the directory where it was started), or --insecure if the nodes run without certificates",
			ErrNoCredentials, dir, DefaultDevDir)
	case errors.Is(err, fs.ErrPermission):
		err = fmt.Errorf("this user may not read the credentials in %s: use sudo, or pass your own with --credentials "+
			"(and --addr, for headroom-node)", dir)
	}
	return c, err
}

// adviseOnCA says which authority can issue the credentials that dir lacks. It suggests a new authority only if
// dir and the default directories have none.
func adviseOnCA(dir string) string {
	for _, ca := range []string{dir, filepath.Join(dir, dirCA), DefaultCADir, filepath.Join(DefaultDevDir, dirCA)} {
		if _, err := os.Stat(filepath.Join(ca, fileCAKey)); err == nil {
			return fmt.Sprintf("there is a certificate authority in %s, which --ca %[1]s selects", ca)
		}
	}
	return "--ca DIR selects the cluster's certificate authority, and only a new cluster needs `headroom-node certs init`"
}
