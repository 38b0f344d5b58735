// Package hostlist parses hosts.yaml, the user's list of servers.
//
// One file serves two purposes: package loadgen/host measures the servers, and `headroom-node init` deploys a cluster
// on them. This package owns the keys of both, and what identifies a server. Each user interprets the settings that it
// needs and skips the others, so a key that this package does not know is a mistake for both.
//
// Start reading at Parse.
package hostlist

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/strict"
	"headroom/workloads/text"
)

// Local is the host that stands for the machine which reads the file.
const Local = "local"

// fileKind limits the size of a file. The largest cluster, with 24 devices on each server, takes 400 KB.
var fileKind = strict.FileKind{Description: "a list of hosts", MaxBytes: 1 << 20}

// The keys of each kind of block. Their lines are for both purposes, for measuring, and for deploying.
const (
	fileKeys = `nodes devices
		generators ssh-config nft port type dir
		cluster-name ports zones claim-devices drop-namespaces device-size listen names config`
	nodeKeys = `host address zone rack devices
		port type dir
		node-id device-size listen names config`
	generatorKeys = `host address type dir`
)

// File is a list of servers.
type File struct {
	*strict.File
	Nodes, Generators []Server
	Settings          []Setting // all keys at the top of the file, in their order
}

// Server is an item of the list of nodes or generators.
type Server struct {
	At       *token.Token // the position for errors
	Host     string       // the destination for ssh, or Local; by default the address
	Address  string       // the address for other machines; empty if the item has only a host
	Zone     string       // empty for all nodes or for none
	Settings []Setting    // all keys of the item, in their order
}

// Setting is a known key, with a value that the user of the key interprets.
type Setting struct {
	Key   *token.Token
	Value ast.Node
}

// Load reads the file at path.
func Load(path string) (*File, error) {
	b, err := text.Read(path, int64(fileKind.MaxBytes))
	if err != nil {
		return nil, err
	}
	return Parse(text.DisplayName(path), b)
}

// Parse parses the contents of a file, which may be empty. Errors begin with the name and a position.
func Parse(name string, b []byte) (*File, error) {
	yaml, err := strict.Read(name, b, fileKind)
	if err != nil {
		return nil, err
	}
	f := &File{File: yaml}
	if f.Body == nil {
		return f, nil
	}
	if f.Settings, err = f.ReadSettings(f.Body, strings.Fields(fileKeys)); err != nil {
		return nil, err
	}

	for _, s := range f.Settings {
		switch s.Key.Value {
		case "nodes":
			f.Nodes, err = f.readServers(s, nodeKeys)
		case "generators":
			f.Generators, err = f.readServers(s, generatorKeys)
		}
		if err != nil {
			return nil, err
		}
	}

	for _, s := range f.Nodes {
		if first := f.Nodes[0]; (s.Zone == "") != (first.Zone == "") {
			return nil, f.ErrorAt(s.At, "%s and the server on line %d must both have a zone, or neither", s.Host, first.At.Position.Line)
		}
	}
	return f, nil
}

// ReadSettings returns the keys of a block, which must all be known.
func (f *File) ReadSettings(block ast.Node, known []string) (list []Setting, err error) {
	err = f.ReadBlock(block, strict.ErrorPrefixes{}, func(key *token.Token, v ast.Node) error {
		if slices.Contains(known, key.Value) {
			list = append(list, Setting{key, v})
			return nil
		}
		if near := strict.NearestName(key.Value, known); near != "" {
			return f.ErrorAt(key, "unknown key %q, did you mean %q?", key.Value, near)
		}
		return f.ErrorAt(key, "unknown key %q; want one of %s", key.Value, strings.Join(known, ", "))
	})
	return list, err
}

func (f *File) readServers(list Setting, keys string) (servers []Server, err error) {
	items, ok := list.Value.(*ast.SequenceNode)
	if !ok {
		return nil, f.ErrorAt(list.Key, "%s: want a list, such as [10.0.0.1, 10.0.0.2]", list.Key.Value)
	}
	for _, item := range items.Values {
		s, err := f.readServer(item, keys)
		if err != nil {
			return nil, err
		}

		// ssh must not see an option or a shell's syntax. A space or a comma is also the mark of two items that YAML has joined.
		if s.Host[0] == '-' || strings.ContainsAny(s.Host, " ,'\"`$\\;&|<>(){}") {
			return nil, f.ErrorAt(s.At, "host %q: want a destination for ssh, such as db1 or user@10.0.0.1", s.Host)
		}
		servers = append(servers, s)
	}
	return servers, nil
}

// readServer reads an item of a list, which is a block or only a host.
func (f *File) readServer(item ast.Node, keys string) (s Server, err error) {
	s.At = item.GetToken()
	if _, isBlock := item.(ast.MapNode); !isBlock {
		s.Host, err = Scalar(f, Setting{&token.Token{Value: "host", Position: s.At.Position}, item}, Line)
		return s, err
	}
	if s.Settings, err = f.ReadSettings(item, strings.Fields(keys)); err != nil {
		return s, err
	}

	fields := map[string]*string{"host": &s.Host, "address": &s.Address, "zone": &s.Zone, "rack": &s.Zone}
	for _, setting := range s.Settings {
		if field := fields[setting.Key.Value]; field != nil {
			if *field, err = Scalar(f, setting, Line); err != nil {
				return s, err
			}
		}
	}

	s.Host = cmp.Or(s.Host, s.Address)
	if s.Host == "" {
		return s, f.ErrorAt(s.At, "this server has no address and no host")
	}
	return s, nil
}

// ValueAt returns the position of a key's value, or that of the server if it lacks the key.
func (s *Server) ValueAt(key string) *token.Token {
	for _, setting := range s.Settings {
		if setting.Key.Value == key {
			return setting.Value.GetToken()
		}
	}
	return s.At
}

// Scalar parses a setting that has a single value.
func Scalar[V any](f *File, s Setting, parse func(string) (V, error)) (value V, err error) {
	scalar, ok := strict.Scalar(s.Value)
	if !ok {
		return value, f.ErrorAt(s.Key, "%s: want a single value", s.Key.Value)
	}
	if value, err = parse(scalar); err != nil {
		return value, f.ErrorAt(s.Value.GetToken(), "%s: %v", s.Key.Value, err)
	}
	return value, nil
}

// List parses a setting that has a list of values, or a single one.
func List(f *File, s Setting, parse func(string) (string, error)) (values []string, err error) {
	items := []ast.Node{s.Value}
	if list, ok := s.Value.(*ast.SequenceNode); ok {
		items = list.Values
	}
	for _, item := range items {
		value, err := Scalar(f, Setting{s.Key, item}, parse)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

// Line is a parser for Scalar and List that accepts any line of text.
func Line(s string) (string, error) {
	if strings.TrimSpace(s) == "" || strings.ContainsFunc(s, unicode.IsControl) {
		return "", errors.New("want one line of text")
	}
	return s, nil
}

// IsBlockDevice reports whether an item of the key devices is a block device, as far as its path shows.
func IsBlockDevice(path string) bool {
	return strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path+"/", "/dev/shm/")
}
