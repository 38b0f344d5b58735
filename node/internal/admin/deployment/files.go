package deployment

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// The names in a deployment's directory, besides one directory for each server.
const (
	caDir          = "ca"
	clientsDir     = "clients"
	usersFile      = "users"
	stateFile      = "deployment.json"
	valuesFile     = "values.yaml"
	prometheusFile = "prometheus.yml"
	targetsFile    = "targets.json"
	rulesFile      = "alerts.yaml"
	ignoreFile     = ".gitignore"
	dashboardFile  = "dashboard.json"
)

// scriptFile is the script in the directory of each listed server.
const scriptFile = "install.sh"

var sharedFiles = []string{caDir, clientsDir, usersFile, stateFile, valuesFile, prometheusFile, targetsFile, rulesFile, dashboardFile}

const (
	publicMode fs.FileMode = 0o644
	scriptMode fs.FileMode = 0o755
	secretMode fs.FileMode = 0o600
)

// file is a file that is generated from the plan and the list.
type file struct {
	name string // the path in the deployment's directory, with slashes
	text string
	mode fs.FileMode
}

func checksum(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// needsWriting reports whether f must be written. A file that the user has edited is kept while its generated text
// stays the same. If both have changed, one of the changes would be lost, which is an error.
func (d *deployment) needsWriting(f file) (bool, error) {
	path := filepath.Join(d.Dir, f.name)
	present, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}

	generated := d.state.Checksums[f.name] // the checksum of the text that the last run generated
	switch {
	case string(present) == f.text || checksum(f.text) == generated:
		return false, nil
	case checksum(string(present)) == generated:
		return true, nil
	}
	return false, fmt.Errorf("%s must be updated, but has changes that init did not make: move it away, and repeat them afterwards", path)
}

// replaceFile writes a file so that a crash leaves the old or the new text.
func replaceFile(path, text string, mode fs.FileMode) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".init-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // does nothing after the rename

	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
