package catalog

import (
	"bytes"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"headroom/workloads/text"
)

//go:embed *.csv
var embeddedFiles embed.FS

// EmbeddedNames lists the embedded catalogs.
func EmbeddedNames() []string { return text.FileStems(embeddedFiles, "*.csv") }

// shippedTypes returns the types of each embedded catalog, which the caller must not modify.
var shippedTypes = sync.OnceValue(func() map[string][]MachineType {
	all := map[string][]MachineType{}
	for _, name := range EmbeddedNames() {
		b, err := embeddedFiles.ReadFile(name + ".csv")
		if err == nil {
			all[name], err = Parse(name+".csv", bytes.NewReader(b))
		}
		if err != nil {
			panic("catalog: an embedded file is invalid: " + err.Error())
		}
	}
	return all
})

// DefaultNames lists the embedded catalogs that are used when none is named. Their machines are available within minutes and
// billed by the hour.
func DefaultNames() []string { return append(Providers(), "elasticache", "azure-redis", "memorystore") }

// DefaultTypes returns the types of the default catalogs, which the caller must not modify.
var DefaultTypes = sync.OnceValues(func() ([]MachineType, error) { return Load(DefaultNames()) })

// Find returns the named type from the list, or else from the embedded catalogs. It accepts alternative spellings; see
// SameName.
func Find(list []MachineType, name string) (t MachineType, found bool) {
	if t := findType(list, name); t != nil {
		return *t, true
	}
	for _, file := range EmbeddedNames() {
		if t := findType(shippedTypes()[file], name); t != nil {
			return *t, true
		}
	}
	return MachineType{}, false
}

// Load returns the types of the named catalogs, each of which is a shipped name or a file. If two rows have the same
// name, the later one wins, so a user's file overrides a shipped one. A file may also amend some values of earlier
// types.
func Load(list []string) ([]MachineType, error) { return LoadRegion(list, "") }

// LoadRegion is like Load, but a row priced for another region overrides only a row of that same region. If
// region is empty, the later row always wins.
func LoadRegion(list []string, region string) ([]MachineType, error) {
	count := 0 // types are large, so their list should not grow
	for _, name := range list {
		count += len(shippedTypes()[name])
	}
	all := make([]MachineType, 0, count)
	index := make(map[string]int, count)
	for _, name := range list {
		types, err := loadCatalog(name, all)
		if err != nil {
			return nil, err
		}
		markOtherRegions(all, types)

		for _, t := range types {
			switch i, ok := index[t.Name]; {
			case !ok:
				index[t.Name] = len(all)
				all = append(all, t)
			case t.pricedIn(region) || t.Region == all[i].Region:
				all[i] = t
			}
		}
	}
	return all, nil
}

// markOtherRegions sets OtherRegion on the earlier types if a later catalog prices their provider only in other
// regions. Otherwise a type that the new region lacks would compete at the old region's price.
func markOtherRegions(earlier, later []MachineType) {
	regions := map[offering][]string{}
	for i := range later {
		if t := &later[i]; t.Provider != "" && t.Region != "" {
			o := offering{t.Provider, t.Service}
			if !slices.Contains(regions[o], t.Region) {
				regions[o] = append(regions[o], t.Region)
			}
		}
	}
	for i := range earlier {
		t := &earlier[i]
		if list := regions[offering{t.Provider, t.Service}]; list != nil && t.Region != "" {
			t.OtherRegion = !slices.Contains(list, t.Region)
		}
	}
}

func loadCatalog(name string, base []MachineType) ([]MachineType, error) {
	if types, ok := shippedTypes()[name]; ok {
		return types, nil
	}
	b, err := text.Read(name, maxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no catalog %q: it is neither a file nor one of %s", name, strings.Join(EmbeddedNames(), ", "))
	} else if err != nil {
		return nil, err
	}
	return parseCatalog(filepath.Base(name), bytes.NewReader(b), base)
}
