package program

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"headroom/loadgen/target/drivers"
	"headroom/workloads/convert"
)

const (
	// defaultWorkload, with these overrides, is the workload of a command that names none. Its data fits any server.
	defaultWorkload                  = "ycsb-b"
	defaultRecords, defaultValueSize = "workload.records=10k", "workload.value-size=100B"
)

// parseArguments separates the arguments into at most one workload, and targets. A command line of another tool takes
// the place of the workload, and sets those flags that the user has not given.
func (o *options) parseArguments(args []string, r *rawFlags) (workload string, targets []string, err error) {
	for i, arg := range args {
		switch {
		case drivers.IsTarget(arg) && !isCommandLine(args[i:i+1]):
			targets = append(targets, arg)
		case workload != "":
			return "", nil, cmp.Or(convert.ExplainTool(args), errors.New("give one WORKLOAD; a target begins with its scheme, as in redis://HOST"))
		case isCommandLine(args[i:]):
			return "command-line", targets, o.useCommandLine(args[i:], r, targets)
		default:
			workload = arg
		}
	}
	return workload, targets, nil
}

// takeTarget parses the arguments of a command with one target, which may be among them. It returns the workload.
func (o *options) takeTarget(args []string, r *rawFlags) (string, error) {
	workload, targets, err := o.parseArguments(args, r)
	switch {
	case err != nil:
		return "", err
	case len(targets) > 1, len(targets) == 1 && r.target != "":
		return "", errors.New("give one target; 'headroom-loadgen compare' takes two")
	case len(targets) == 1:
		r.target = targets[0]
	}
	return workload, nil
}

// useCommandLine converts a command line of another tool. It hides the line's password in the recorded command,
// and adds the line's memcached protocol to the user's own targets.
func (o *options) useCommandLine(words []string, r *rawFlags, targets []string) error {
	line, err := convert.CommandLine(words)
	if err != nil {
		return err
	}
	for i, word := range o.Command {
		isWholeLine := len(words) == 1 && isCommandLine([]string{word}) // it may have a secret in quotes
		if slices.ContainsFunc(line.Secrets, func(secret string) bool { return isWholeLine || strings.Contains(word, secret) }) {
			o.Command[i] = "***"
		}
	}

	// A target of the user's own replaces the target in the command line.
	if len(targets) > 0 || r.target != "" || o.Nodes > 0 || r.isRemote() {
		delete(line.Flags, "target")
		if len(line.Secrets) > 0 {
			o.notes = append(o.notes, "the command line's login is for its own target; give --target-password-file instead")
		}
	}

	r.target = withDialect(r.target, line.Dialect)
	for i := range targets {
		targets[i] = withDialect(targets[i], line.Dialect)
	}

	// With a fixed seed, the reads of one line would draw exactly the keys that an earlier line wrote.
	if line.RandomSeed && !r.flags.Changed("seed") {
		o.Seed = uint64(rand.Uint32())
	}
	for _, name := range slices.Sorted(maps.Keys(line.Flags)) {
		if f := r.flags.Lookup(name); f == nil {
			o.notes = append(o.notes,
				fmt.Sprintf("warning: the line implies --%s %s, but this command chooses its own", name, line.Flags[name]))
		} else if f.Changed && name == "values" {
			return errors.New("--values and --data-import both name the values; give one of them")
		} else if !f.Changed {
			if err := r.flags.Set(name, line.Flags[name]); err != nil {
				return err
			}
		}
	}
	for _, n := range line.Notes {
		if n.Kind != convert.UseFlag {
			o.notes = append(o.notes, n.String())
		}
	}
	o.Workload = line.Workload
	return nil
}

// withDialect adds a protocol to an address, if its driver takes one and the address names no other.
func withDialect(address, dialect string) string {
	separator := "?"
	if strings.Contains(address, "?") {
		separator = "&"
	}

	extended := address + separator + "protocol=" + dialect
	if spec, err := drivers.Parse(extended); dialect == "" || err != nil || spec.Dialect != dialect {
		return address
	}
	return extended
}

// useDefaultWorkload selects the workload of a command that names none, with the given number of connections.
func (r *rawFlags) useDefaultWorkload(connections int) string {
	r.baseSettings = []string{defaultRecords, defaultValueSize, fmt.Sprint("workload.connections=", connections)}
	r.defaultConnections = connections
	return defaultWorkload
}
