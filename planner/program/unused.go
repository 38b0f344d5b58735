package program

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"headroom/planner/catalog"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// unused warns that those of the named flags that the command line sets have no effect. It
// does nothing if why is empty.
func (o *options) unused(why string, names ...string) {
	for _, name := range names {
		if why != "" && o.flags.Changed(name) {
			o.warn(fmt.Sprintf("--%s has no effect: %s", name, why))
		}
	}
}

// warnUnusedSettings warns of --set keys that none of the stores reads.
func (o *options) warnUnusedSettings(stores []store.Store) {
	if slices.ContainsFunc(stores, store.Store.Sharded) {
		return
	}
	for _, setting := range o.set {
		if key, _, _ := strings.Cut(setting, "="); strings.HasPrefix(key, "store.") {
			o.warn(fmt.Sprintf("--set %s has no effect on the recommendation: it applies to --store valkey and --store redis", key))
		}
	}
}

// warnUnusedCatalogs warns of each --catalog whose types the command does not consider. more are
// type patterns that it considers besides those of r.
func (o *options) warnUnusedCatalogs(r *requirements.Requirements, more ...string) {
	types, err := catalog.Load(r.Catalogs)
	if len(r.Types) == 0 || err != nil { // planning reports the error
		return
	}
	if r.OnFlash() {
		types = catalog.WithDisks(types)
	}
	considered := slices.Concat([]string{r.Today.Type, o.kind, o.from.Type, o.to.Type}, r.Types, more)
	for _, name := range o.catalog {
		if !slices.ContainsFunc(types, func(t catalog.Type) bool {
			return (t.File == filepath.Base(name) || t.File == name+".csv") && t.Match(considered)
		}) {
			o.warn(fmt.Sprintf("--catalog %s has no effect: catalog.types selects none of its types", name))
		}
	}
}

// checkWritable reports a file that could not be written after a measurement.
func checkWritable(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = unix.Access(filepath.Dir(path), unix.W_OK)
	case err == nil && info.IsDir():
		err = unix.EISDIR
	case err == nil:
		err = unix.Access(path, unix.W_OK)
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", path, err)
	}
	return nil
}
