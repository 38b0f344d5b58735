package requirements

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
)

// NameServer returns the name of a server type that is given by its name or by a description. It adds a described server
// to r.Servers, so all other code refers to servers by name.
func (r *Requirements) NameServer(text string) (string, error) {
	if r.indexOfServer(text) >= 0 {
		return text, nil
	}
	if !catalog.IsDescription(text) {
		return maxLengthParser(64)(catalog.TrimURL(text))
	}
	s, err := catalog.ParseServer(text)
	if err != nil {
		return "", err
	}
	return r.addServer(s), nil
}

// addServer adds a server, and returns its name. It replaces an earlier one to which the user gave the same name.
func (r *Requirements) addServer(s catalog.Server) string {
	for _, w := range s.Warnings {
		r.warn("server", w)
	}

	// Servers may differ in facts that their default names omit.
	name := s.Name
	i := r.indexOfServer(name)
	for n := 2; i >= 0 && !s.HasOwnName && r.Servers[i].Text != s.Text; n++ {
		s.Name = fmt.Sprint(name, "-", n)
		i = r.indexOfServer(s.Name)
	}

	if i < 0 {
		r.Servers = append(r.Servers, s)
	} else {
		r.Servers[i] = s
	}
	return s.Name
}

func (r *Requirements) indexOfServer(name string) int {
	return slices.IndexFunc(r.Servers, func(s catalog.Server) bool { return s.Name == name })
}

// NameServerWithDrives is NameServer for the named type with other drives, which may have a price.
func (r *Requirements) NameServerWithDrives(name, drives string) (string, error) {
	text := name
	if i := r.indexOfServer(name); i >= 0 {
		text = r.Servers[i].Text
	}
	s, err := catalog.ParseServer(text + " plus " + drives)
	if err != nil {
		return "", err
	}
	machine, _, _ := strings.Cut(name, "+")
	s.Name = machine + "+" + s.Drives.Label()
	return r.addServer(s), nil
}

// UnderstoodServers returns a sentence for each server that the user described, which says how the description was read.
func (r *Requirements) UnderstoodServers() (list []string) {
	for _, s := range r.Servers {
		onlyHoldsDrives := s.Name != r.CurrentCluster.Type &&
			slices.ContainsFunc(r.Servers, func(o catalog.Server) bool { return strings.HasPrefix(o.Text, s.Text+" plus ") })
		if !s.IsMeasured && !s.IsUpgraded && !onlyHoldsDrives {
			list = append(list, s.Understood())
		}
	}
	return list
}

// nameServers is NameServer for a list. Semicolons separate descriptions, and commas also separate names.
func (r *Requirements) nameServers(list string) (names []string, err error) {
	for entry := range strings.SplitSeq(list, ";") {
		if !catalog.IsDescription(entry) {
			names = append(names, splitList(entry)...)
			continue
		}
		name, err := r.NameServer(entry)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}

// listSeparator returns the text between the entries of a YAML list in the value of a key.
func listSeparator(key string) string {
	return ifElse(key == "catalog.types" || key == "catalog.servers", "; ", ", ")
}

func (r *Requirements) formatServers() string {
	var list []string
	for _, s := range r.Servers {
		list = append(list, s.String())
	}
	return strings.Join(list, "; ")
}

// addServers keeps the earlier servers, because other keys may name them.
func (r *Requirements) addServers(list string) error {
	names, err := r.nameServers(list)
	if i := slices.IndexFunc(names, func(name string) bool { return r.indexOfServer(name) < 0 }); i >= 0 {
		return fmt.Errorf("%q: want a name and a description, such as \"rack: %s\"", names[i], catalog.ServerExample)
	}
	return err
}

// ServerTypes returns the listed types with the described servers, at the prices of the region. If listed is nil, it loads
// the catalogs.
func (r *Requirements) ServerTypes(listed []catalog.MachineType) (_ []catalog.MachineType, err error) {
	switch {
	case listed != nil:
	case len(r.Catalogs) > 0:
		listed, err = catalog.LoadRegion(r.Catalogs, r.Region)
	default: // these catalogs have each type once, so the region selects nothing
		listed, err = catalog.DefaultTypes()
	}
	if err != nil {
		return nil, err
	}
	listed = catalog.WithNamedSizes(listed, append([]string{r.CurrentCluster.Type}, r.Types...)...)
	types, err := catalog.WithServers(listed, r.Servers...)

	// An observation may know the vCPUs that a description omits.
	today := &r.CurrentCluster
	if i := catalog.IndexOfType(types, today.Type); i >= 0 && today.VCPU > 0 && math.IsNaN(types[i].VCPU) {
		types[i].VCPU = today.VCPU
	}
	return catalog.InRegion(types, r.Region), err
}
