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
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

// warnUnusedFlags warns that the named flags have no effect, if the command line sets them. It does nothing if why is empty.
func (o *options) warnUnusedFlags(why string, names ...string) {
	for _, name := range names {
		if why != "" && o.flags.Changed(name) {
			o.warn(fmt.Sprintf("--%s has no effect: %s", name, why))
		}
	}
}

// warnUnusedSettings warns of keys that have no effect with any of the stores and requirements.
func (o *options) warnUnusedSettings(stores []store.Store, needs ...*requirements.Requirements) {
	var warned []string
	warnOnce := func(key, text string) {
		if !slices.Contains(warned, key) {
			warned = append(warned, key)
			o.warn(text)
		}
	}
	// A file from the observe command has keys for today's store, which other stores may ignore. So warn of an
	// ignored key only if the user gave it with --set.
	for _, setting := range o.overrides {
		key, _, _ := strings.Cut(setting, "=")
		lastSegment := key[strings.LastIndex(key, ".")+1:]
		if !slices.ContainsFunc(stores, func(s store.Store) bool { return store.UsesKey(s, key) }) {
			warnOnce(lastSegment, fmt.Sprintf("--set %s has no effect on the recommendation: it applies to %s", key, storesUsingKey(key)))
		}
	}
	if o.flags.Lookup("rtt") != nil { // only the sites command has --rtt, and it chooses the zones and links itself
		return
	}

	// With whatif, an effect before or after the change suffices.
	var all []dependentSetting
	for _, r := range needs {
		for _, s := range stores { // the default modes depend on the store
			all = append(all, dependentSettings(store.AdaptRequirements(s, r))...)
		}
	}
	for _, s := range all {
		effective := s
		effective.isMet = true
		if s.isSet && !slices.Contains(all, effective) {
			warnOnce(s.key, fmt.Sprintf("%s has no effect on the recommendation: it needs %s", s.key, s.prerequisite))
		}
	}
}

// storesUsingKey lists the flags that select the stores whose plans depend on a key.
func storesUsingKey(key string) string {
	var flags []string
	for _, name := range registry.Names() {
		if s, err := registry.Open(model.StoreID{Name: name}); err == nil && store.UsesKey(s, key) {
			flags = append(flags, "--store "+name)
		}
	}
	return strings.Join(flags, " and ")
}

// warnUnusedCatalogs warns of each --catalog from which the command uses no machine type. The parameter more lists
// type patterns that the command uses in addition to r.Types.
func (o *options) warnUnusedCatalogs(r *requirements.Requirements, more ...string) {
	types, err := catalog.Load(r.Catalogs)
	if len(r.Types) == 0 || err != nil { // planning reports the error
		return
	}
	if r.OnFlash() {
		types = catalog.WithDisks(types)
	}
	considered := slices.Concat([]string{r.CurrentCluster.Type, o.machineType, o.from.Type, o.to.Type}, r.Types, more)
	for _, name := range o.catalogFiles {
		isUsed := func(t catalog.MachineType) bool {
			return (t.File == filepath.Base(name) || t.File == name+".csv") && t.Match(considered)
		}
		if !slices.ContainsFunc(types, isUsed) {
			o.warn(fmt.Sprintf("--catalog %s has no effect: catalog.types selects none of its types", name))
		}
	}
}

// checkWritable returns an error if a file cannot be written, so that a command fails before it measures. It accepts
// "" and "-", which name no file.
func checkWritable(path string) error {
	if path == "" || path == "-" {
		return nil
	}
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
