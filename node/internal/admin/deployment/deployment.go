// Package deployment turns a plan and a list of servers into the files of a cluster: each node's
// configuration, credentials and logins, the credentials of clients, the configuration of
// Prometheus, and values for the Helm chart. It contacts no server.
//
// Invariant: a later run keeps the certificate authority, the secrets, the node IDs and the rack
// numbers, and overwrites only what it could create again. It checks everything before it writes.
//
// Start reading at Write.
package deployment

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/goccy/go-yaml/ast"

	"headroom/node/cluster"
	"headroom/node/gateway/logins"
	"headroom/node/transport/certs"
	"headroom/workloads/exit"
	"headroom/workloads/strict"
)

// Config describes one run.
type Config struct {
	PlanPath  string
	HostsPath string // empty for a deployment that has only pods
	Dir       string // directory to create or update
	Renew     bool   // replace all certificates, and not only those that are outdated

	// CheckKeys returns an error with its position if a block is not part of a node's configuration file.
	CheckKeys func(f *strict.File, block ast.Node) error
	// Validate returns an error if a node would reject the text of a configuration file on any server.
	Validate func(config string) error
}

// Result describes a deployment after a run.
type Result struct {
	ClusterName string
	Servers     []Server // sorted by ID
	// ChangedClients lists the directories of the clients whose credentials have changed.
	ChangedClients []string
	Warnings       []string
	// WasVerified reports that the plan has been tested. Warnings says if it did not pass.
	WasVerified bool
	// ReadZones lists the zones in the order of their racks, if the plan relies on clients that name their zone.
	ReadZones []string
}

// Server describes the directory of one server, which is named after its address.
type Server struct {
	Address, Zone string
	ID            cluster.NodeID
	IsWitness     bool
	Change        Change
}

// Change says what a run did to the directory of a server.
type Change string

// The changes.
const (
	Added     Change = "new"
	Updated   Change = "updated"
	Unchanged Change = "unchanged"
)

// deployment holds the inputs of a run, and the outputs that are still to be written.
type deployment struct {
	Config
	plan  *plan
	hosts *hostsFile
	state *state

	needsCA, needsUsers bool
	users               string // the text of the logins
	files               []file
	outdated            []file // the subset of files to write
	clients             []certs.Request
}

// Write creates or updates a deployment. A mistake in the inputs is a usage error, after which nothing has been written.
func Write(cfg Config) (*Result, error) {
	d := &deployment{Config: cfg}
	for _, step := range []func() error{d.readInputs, d.readSecrets, d.generateFiles, d.checkCredentials} {
		if err := step(); err != nil {
			return nil, exit.Usage(err)
		}
	}

	if err := d.writeSecrets(); err != nil {
		return nil, err
	}
	r := &Result{ClusterName: d.state.ClusterName, Warnings: d.warnings(), WasVerified: d.plan.Verification != nil}
	if d.plan.Requirements.Traffic.ReadFrom == "zone" {
		r.ReadZones = d.state.Zones
	}
	for _, h := range d.hostsByID() {
		change, err := d.writeNodeCredentials(h)
		if err != nil {
			return nil, err
		}
		r.Servers = append(r.Servers, Server{Address: h.address, Zone: h.zone, ID: h.id, IsWitness: h.isWitness(), Change: change})
	}
	for _, client := range d.clients {
		changed, err := client.Apply()
		if err != nil {
			return nil, err
		}
		if changed {
			r.ChangedClients = append(r.ChangedClients, client.Dir)
		}
	}
	return r, d.writeFiles()
}

func (d *deployment) readInputs() (err error) {
	if d.plan, err = readPlan(d.PlanPath); err != nil {
		return err
	}
	if d.state, err = readState(d.Dir); err != nil {
		return err
	}
	d.state.StatesModes = d.state.StatesModes || d.state.isNew()
	if d.state.StatesModes {
		d.plan.stateModes()
	}
	if d.hosts, err = readHosts(d.HostsPath, d.plan, d.CheckKeys); err != nil {
		return err
	}
	if len(d.hosts.hosts) == 0 && len(d.state.NodeIDs) > 0 {
		return fmt.Errorf("the deployment in %s has servers: list them under \"nodes:\" in the file of --hosts", d.Dir)
	}

	d.state.assignRacks(d.hosts)
	return errors.Join(d.state.assignName(d.hosts, d.Dir), d.state.assignIDs(d.hosts), d.state.assignNamespaces(d.hosts))
}

const usersHeader = `# The logins of Redis and Aerospike clients, as NAME:PASSWORD. A second line with the same name adds a password.
# The lines "read-only NAME" and "no-flush NAME" restrict a user.
# After a change, repeat headroom-node init, and install.sh on each server.
`

// readSecrets reads the certificate authority and the logins. Only a first run may create them, because new ones
// would lock out the running nodes and their clients. A first run uses those that the user has put there.
func (d *deployment) readSecrets() error {
	ca := filepath.Join(d.Dir, caDir)
	entries, _ := os.ReadDir(ca)
	d.needsCA = len(entries) == 0
	if d.needsCA && !d.state.isNew() {
		return fmt.Errorf("%s is missing: restore it, because the nodes would reject the certificates of a new authority", ca)
	}
	if !d.needsCA {
		if err := certs.CheckCA(ca); err != nil {
			return err
		}
	}

	usersPath := filepath.Join(d.Dir, usersFile)
	users, err := os.ReadFile(usersPath)
	d.needsUsers = errors.Is(err, fs.ErrNotExist)
	switch {
	case d.needsUsers && !d.state.isNew():
		return fmt.Errorf("%s is missing: restore it, for example from a server's directory, because new passwords would lock out the clients", usersPath)
	case d.needsUsers:
		d.users = usersHeader + "app:" + rand.Text() + "\n"
		return nil
	case err != nil:
		return err
	}
	d.users = string(users)
	_, err = logins.ReadFile(usersPath)
	return err
}

func (d *deployment) generateFiles() error {
	for _, h := range d.hosts.hosts {
		files, err := d.serverFiles(h)
		if err != nil {
			return err
		}
		d.files = append(d.files, files...)
	}
	d.files = append(d.files, d.monitoringFiles()...)
	d.files = append(d.files, file{valuesFile, d.helmValues(), publicMode})

	for _, f := range d.files {
		isOutdated, err := d.needsWriting(f)
		if err != nil {
			return err
		}
		if isOutdated {
			d.outdated = append(d.outdated, f)
		}
	}
	return nil
}

// checkCredentials checks that all credentials can be written. The operator's may do everything, and the
// application's may only use the records.
func (d *deployment) checkCredentials() error {
	appLimits, err := certs.NewLimits(false, d.plan.namespaceNames())
	if err != nil {
		return err
	}
	for _, id := range []certs.Identity{
		{Role: certs.RoleClient, Name: "admin"},
		{Role: certs.RoleClient, Name: "app", Limits: appLimits},
	} {
		d.clients = append(d.clients, d.request(filepath.Join(clientsDir, id.Name), id, nil))
	}

	requests := slices.Clone(d.clients)
	for _, h := range d.hosts.hosts {
		requests = append(requests, d.nodeRequest(h))
	}
	for _, r := range requests {
		if err := r.Check(); err != nil {
			return err
		}
	}
	return nil
}

func (d *deployment) request(dir string, id certs.Identity, hosts []string) certs.Request {
	return certs.Request{CADir: filepath.Join(d.Dir, caDir), Dir: filepath.Join(d.Dir, dir), Identity: id, Hosts: hosts, Renew: d.Renew}
}

func (d *deployment) nodeRequest(h *host) certs.Request {
	id := certs.Identity{Role: certs.RoleNode, Node: h.id}
	return d.request(filepath.Join(h.address, "credentials"), id, append([]string{h.address}, h.names...))
}

// writeSecrets writes all that later runs must keep. The state comes first, so that no certificate has an unrecorded ID.
func (d *deployment) writeSecrets() error {
	if err := os.MkdirAll(d.Dir, 0o755); err != nil {
		return err
	}
	ignorePath := filepath.Join(d.Dir, ignoreFile)
	if _, err := os.Stat(ignorePath); err != nil {
		if err := replaceFile(ignorePath, "# This directory holds keys and passwords.\n*\n", publicMode); err != nil {
			return err
		}
	}

	if err := d.state.write(d.Dir); err != nil {
		return err
	}
	if d.needsCA {
		if err := certs.InitCA(filepath.Join(d.Dir, caDir)); err != nil {
			return err
		}
	}
	if d.needsUsers {
		return replaceFile(filepath.Join(d.Dir, usersFile), d.users, secretMode)
	}
	return nil
}

// writeNodeCredentials brings a server's credentials up to date, and returns what the whole run does to its directory.
func (d *deployment) writeNodeCredentials(h *host) (Change, error) {
	r := d.nodeRequest(h)
	_, err := os.Stat(r.Dir)
	isNew := err != nil

	changed, err := r.Apply()
	if err != nil {
		return "", err
	}
	if err := certs.RecordHosts(r.CADir, h.id, r.Hosts); err != nil {
		return "", err
	}

	switch {
	case isNew:
		return Added, nil
	case changed || slices.ContainsFunc(d.outdated, func(f file) bool { return path.Dir(f.name) == h.address }):
		return Updated, nil
	}
	return Unchanged, nil
}

func (d *deployment) writeFiles() error {
	for _, f := range d.outdated {
		if err := replaceFile(filepath.Join(d.Dir, f.name), f.text, f.mode); err != nil {
			return err
		}
	}

	// The script of a former server would start a removed node, or a second one with the ID of a node that has moved.
	for _, address := range d.formerServers() {
		script := filepath.Join(d.Dir, address, scriptFile)
		if err := os.Rename(script, script+".unlisted"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}

	for _, f := range d.files {
		d.state.Checksums[f.name] = checksum(f.text)
	}
	return d.state.write(d.Dir)
}

// formerServers returns the addresses that have left the list, and still have a directory from an earlier run.
func (d *deployment) formerServers() (addresses []string) {
	for _, name := range slices.Sorted(maps.Keys(d.state.Checksums)) {
		address := path.Dir(name)
		isListed := slices.ContainsFunc(d.hosts.hosts, func(h *host) bool { return h.address == address })
		if _, err := os.Stat(filepath.Join(d.Dir, address)); err == nil && path.Base(name) == scriptFile && !isListed {
			addresses = append(addresses, address)
		}
	}
	return addresses
}
