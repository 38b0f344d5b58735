package deployment

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
	"headroom/workloads/text"
)

const (
	stateFormat = "headroom-deployment/1"
	// maxStateBytes limits the state file, which takes less than 1 KB for each server.
	maxStateBytes = 16 << 20
)

// state holds the decisions of earlier runs, which the list alone does not determine.
type state struct {
	Format      string `json:"format"`
	ClusterName string `json:"cluster_name"`
	// NodeIDs maps addresses to IDs. It includes removed servers, so that they can return.
	NodeIDs map[string]cluster.NodeID `json:"node_ids"`
	// LastID is the last ID that was assigned. No ID is assigned twice.
	LastID cluster.NodeID `json:"last_node_id"`
	// Zones lists the zones that were ever used. Zone i is rack i+1.
	Zones []string `json:"zones,omitempty"`
	// Namespaces lists the namespaces of the last plan.
	Namespaces []string `json:"namespaces,omitempty"`
	// StatesModes means that the nodes' files state the modes of the plan, even if the plan does not. The nodes of an older
	// deployment follow the defaults instead, and may have become strong, which cannot be undone.
	StatesModes bool `json:"states_modes,omitempty"`
	// Checksums holds the checksum of each file as it was generated, by its path in the directory.
	Checksums map[string]string `json:"checksums"`
}

// readState reads the state of the deployment in dir, or returns that of a new one.
func readState(dir string) (*state, error) {
	s := &state{NodeIDs: map[string]cluster.NodeID{}, Checksums: map[string]string{}}
	path := filepath.Join(dir, stateFile)
	b, err := text.Read(path, maxStateBytes)
	if errors.Is(err, fs.ErrNotExist) {
		if issued, _ := fs.Glob(os.DirFS(dir), "*/credentials/node.crt"); len(issued) > 0 {
			return nil, fmt.Errorf("%s is missing, so the servers in %s could get other node IDs: restore it", path, dir)
		}
		return s, nil
	}
	if err != nil {
		return nil, err
	}

	if json.Unmarshal(b, s) != nil || s.Format != stateFormat || s.NodeIDs == nil || s.Checksums == nil {
		return nil, fmt.Errorf("%s is corrupt, or not in the format %s: restore it", path, stateFormat)
	}

	// Release 0.8 records the namespaces only in the application's certificate.
	if s.Namespaces == nil {
		app, _ := certs.Load(filepath.Join(dir, clientsDir, "app"))
		s.Namespaces = strings.FieldsFunc(app.Identity.Namespaces, func(r rune) bool { return r == ',' })
	}
	return s, nil
}

// isNew reports whether no run has completed in the directory.
func (s *state) isNew() bool { return len(s.Checksums) == 0 }

func (s *state) write(dir string) error {
	s.Format = stateFormat
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, stateFile), string(b)+"\n", publicMode)
}

// assignName names a new cluster as the list says, or after its directory.
func (s *state) assignName(f *hostsFile, dir string) error {
	if s.ClusterName != "" && f.clusterName != "" && s.ClusterName != f.clusterName {
		return f.ErrorAt(f.clusterNameAt, "cluster-name: the cluster in %s is named %s, and nodes with another name would not join it",
			dir, s.ClusterName)
	}

	abs, _ := filepath.Abs(dir)
	dirName, _ := parseLabel(filepath.Base(abs)) // empty if it is not a valid name
	s.ClusterName = cmp.Or(s.ClusterName, f.clusterName, dirName, daemon.DefaultCluster)
	return nil
}

// assignIDs gives each server the ID in the list, or else that of earlier runs, or else a new one.
func (s *state) assignIDs(f *hostsFile) error {
	owners := map[cluster.NodeID]*host{}
	for _, h := range f.hosts {
		h.id = cmp.Or(h.id, s.NodeIDs[h.address])
		if other := owners[h.id]; other != nil && h.id != 0 {
			return f.ErrorAt(h.at, "%s and %s would both be %v", h.address, other.address, h.id)
		}
		owners[h.id] = h
	}

	// A node that has moved to another address takes its ID along.
	taken := slices.Collect(maps.Values(s.NodeIDs))
	maps.DeleteFunc(s.NodeIDs, func(_ string, id cluster.NodeID) bool { return owners[id] != nil })

	for _, h := range f.hosts {
		for h.id == 0 {
			s.LastID++
			if owners[s.LastID] == nil && !slices.Contains(taken, s.LastID) {
				h.id = s.LastID
			}
		}
		s.NodeIDs[h.address] = h.id
	}
	return nil
}

// assignNamespaces records the plan's namespaces. It fails if the cluster would lose one that the list does not drop.
func (s *state) assignNamespaces(f *hostsFile) error {
	planned := f.plan.namespaceNames()
	for _, name := range s.Namespaces {
		if !slices.Contains(planned, name) && !slices.Contains(f.droppedNamespaces, name) {
			return fmt.Errorf("the cluster has the namespace %q, but the plan has only %s: plan again with that name in the requirements, "+
				"or abandon its records with \"drop-namespaces: [%[1]s]\" in the file of --hosts", name, strings.Join(planned, ", "))
		}
	}
	s.Namespaces = planned
	return nil
}

// assignRacks appends the new zones to those of earlier runs.
func (s *state) assignRacks(f *hostsFile) {
	zones := slices.Clone(f.zonesInUse())
	for _, h := range f.hosts { // adds the zone of a witness
		zones = append(zones, h.zone)
	}
	for _, zone := range zones {
		if zone != "" && !slices.Contains(s.Zones, zone) {
			s.Zones = append(s.Zones, zone)
		}
	}
}
