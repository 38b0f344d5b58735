package hack

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"headroom/loadgen/host"
	"headroom/node/disk/profile"
	"headroom/planner/requirements"
	"headroom/workloads"
)

// These minimal valid files complete the excerpts shown in the documentation.
const (
	smallestRequirements = "{version: 1, namespaces: [{name: a, records: 1M, value-size: 1kB, reads: 1k/s, writes: 1k/s}]}"
	smallestWorkload     = "{version: 1, name: a, records: 1k, value-size: 1kB}"
)

// yamlKinds lists the parsers of the project's YAML files. Each rejects unknown keys, so the keys of
// a block decide its kind.
var yamlKinds = []struct {
	name  string
	parse func(t *testing.T, text []byte) error
}{
	{"requirements", excerptOf(smallestRequirements, parserOf(requirements.Parse))},
	{"workload", excerptOf(smallestWorkload, parserOf(workloads.Parse))},
	{"hosts", checkMeasuredHosts},
	{"device profile", parserOf(profile.Parse)},
	{"node configuration", checkNodeConfig},
	{"servers of a deployment", checkDeploymentHosts},
}

func parserOf[T any](parse func(name string, text []byte) (T, error)) func(*testing.T, []byte) error {
	return func(_ *testing.T, text []byte) error {
		_, err := parse("block", text)
		return err
	}
}

// excerptOf returns a parser that treats a block without a version key as an excerpt, and fills in its
// missing keys from whole.
func excerptOf(whole string, parse func(*testing.T, []byte) error) func(*testing.T, []byte) error {
	return func(t *testing.T, text []byte) error {
		var base, excerpt map[string]any
		err := errors.Join(yaml.Unmarshal([]byte(whole), &base), yaml.Unmarshal(text, &excerpt))
		if err == nil && excerpt["version"] == nil {
			text, err = yaml.Marshal(overlay(base, excerpt))
		}
		if err != nil {
			return err
		}
		return parse(t, text)
	}
}

// overlay adds to top the keys that only base has, and returns top. Each item of a list takes its missing
// keys from the first item of the corresponding list in base.
func overlay(base, top any) any {
	switch top := top.(type) {
	case map[string]any:
		base, _ := base.(map[string]any)
		for key, value := range base {
			if own, ok := top[key]; ok {
				value = overlay(value, own)
			}
			top[key] = value
		}
	case []any:
		if base, ok := base.([]any); ok {
			for i := range top {
				top[i] = overlay(base[0], top[i])
			}
		}
	}
	return top
}

// linkCredentials matches the credentials of an XDR link.
var linkCredentials = regexp.MustCompile(`(?m)^( +credentials:) \S+`)

// checkNodeConfig runs headroom-node check, after issuing the credentials that XDR links name.
func checkNodeConfig(t *testing.T, text []byte) error {
	dir := t.TempDir()
	file, ca, link := filepath.Join(dir, "node.yaml"), filepath.Join(dir, "ca"), filepath.Join(dir, "link")
	commands := [][]string{{"check", "--other-machine", "--config", file}}
	if linkCredentials.Match(text) {
		text = linkCredentials.ReplaceAll(text, []byte("$1 "+link))
		commands = [][]string{{"certs", "init", "--ca", ca}, {"certs", "link", "--ca", ca, "--cluster-number", "1", "--out", link}, commands[0]}
	}
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	for _, args := range commands {
		if out, err := runProgram(t, "node", args...); err != nil {
			return errors.New(strings.TrimSpace(out))
		}
	}
	return nil
}

func checkMeasuredHosts(t *testing.T, text []byte) error {
	file := filepath.Join(t.TempDir(), "hosts.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		return err
	}
	_, err := host.Load(file)
	return err
}

// checkDeploymentHosts runs headroom-node init for a plan with one namespace on flash.
func checkDeploymentHosts(t *testing.T, text []byte) error {
	const plan = `{"format": "headroom-plan/1", "answer": 0, "candidates": [{}], "node_config": "namespaces: [{name: a, device: DEVICE}]"}`
	dir := t.TempDir()
	planFile, hostsFile := filepath.Join(dir, "plan.json"), filepath.Join(dir, "hosts.yaml")
	if err := errors.Join(os.WriteFile(planFile, []byte(plan), 0o600), os.WriteFile(hostsFile, text, 0o600)); err != nil {
		return err
	}
	if out, err := runProgram(t, "node", "init", planFile, "--hosts", hostsFile, "-o", filepath.Join(dir, "out")); err != nil {
		return errors.New(strings.TrimSpace(out))
	}
	return nil
}

// yamlKind returns the kind of the first parser that accepts text, or else the errors of all parsers.
func yamlKind(t *testing.T, text string) (string, error) {
	var errs []error
	for _, k := range yamlKinds {
		err := k.parse(t, []byte(text+"\n"))
		if err == nil {
			return k.name, nil
		}
		errs = append(errs, fmt.Errorf("as %s: %w", k.name, err))
	}
	return "", errors.Join(errs...)
}

func TestYAMLOfPagesParses(t *testing.T) {
	fence := regexp.MustCompile("(?mi)^[ >]*```ya?ml")
	for _, p := range readPages(t) {
		left := len(fence.FindAllString(p.Text, -1))
		for _, b := range p.Blocks {
			if b.Lang != "yaml" {
				continue
			}
			left--
			if kind, err := yamlKind(t, b.Text); err != nil {
				t.Errorf("%s:%d: no parser accepts the block:\n%v", p.Path, b.Line, err)
			} else {
				t.Logf("%s:%d: %s", p.Path, b.Line, kind)
			}
		}
		if left > 0 {
			t.Errorf("%s: %d YAML blocks are not checked; open each with ```yaml at the start of a line", p.Path, left)
		}
	}
}

func TestOneListOfServersServesMeasuringAndDeploying(t *testing.T) {
	const rest = "\ngenerators: [load1]\ndevices: [/dev/nvme1n1]\n"
	for _, text := range []string{
		"nodes: [10.0.0.1, root@10.0.0.2]",
		"nodes: [{address: 10.0.0.1, zone: a, node-id: 4}]\ncluster-name: shop",
		"nodes: [{host: db1, address: 10.0.0.1, rack: a, dir: /srv}]\nssh-config: config",
	} {
		if err := errors.Join(checkMeasuredHosts(t, []byte(text+rest)), checkDeploymentHosts(t, []byte(text+rest))); err != nil {
			t.Errorf("%s\n%v", text, err)
		}
	}
}

func TestWrongYAMLIsNoticed(t *testing.T) {
	for text, want := range map[string]string{
		"targets: {read-p99: 5ms}":                                "requirements",
		"targets: {read-p99: soon}":                               "",
		"targets: {read-p98: 5ms}":                                "",
		"version: 1\ntargets: {read-p99: 5ms}":                    "", // a whole file needs namespaces
		"namespaces: [{name: a, peak-factor: 2}]":                 "requirements",
		"namespaces: [{name: a, consistency: available}]":         "node configuration",
		"namespaces: [{name: a, consistency: available, ttl: 1}]": "",
		"mix: {get: 100}":                                         "workload",
		"nodes: [a]\ngenerators: [b]":                             "hosts",
		"nodes: [a\ngenerators: [b]":                              "",
	} {
		if got, err := yamlKind(t, text); got != want {
			t.Errorf("yamlKind(%q) = %q, want %q: %v", text, got, want, err)
		}
	}
}
