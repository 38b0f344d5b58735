package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/target/drivers"
	"headroom/planner/examples"
	"headroom/planner/internal/observe/prometheus"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/reports/page"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/strict"
	"headroom/workloads/text"
)

// maxSystems and maxSystemsFileBytes bound the time and the memory of one command, which keeps all rows until it ends.
const maxSystems, maxSystemsFileBytes = 10_000, 8 << 20

// systemInput is one of several systems to plan.
type systemInput struct {
	name, source      string // as in planfile.System
	prefersStatedName bool   // name applies only if the requirements have none
	flags             []flagValue
	// load returns the requirements with the flags applied. Its options are the system's own.
	load func(context.Context, *options) (*requirements.Requirements, error)
	err  error // why the system could not be read or planned

	row     planfile.System // set by plan, like details
	details []page.Block
}

// flagValue is one use of a flag.
type flagValue struct{ name, value string }

// namesSeveralSystems reports whether the arguments of plan ask for a table of systems, even if that has only one row.
func (o *options) namesSeveralSystems() bool {
	return len(o.args) > 1 || len(o.args) == 1 && !drivers.IsAddress(o.args[0]) && (isCSV(o.args[0]) || isFolder(o.args[0]))
}

func isCSV(path string) bool { return strings.EqualFold(filepath.Ext(path), ".csv") }

// isFolder reports whether an argument names a folder. The name of an example takes precedence.
func isFolder(arg string) bool {
	info, err := os.Stat(arg)
	return err == nil && info.IsDir() && examples.Text(arg) == nil
}

// readSystems returns the systems of the CSV files, folders and requirements files that the arguments name.
func (o *options) readSystems() (all []*systemInput, err error) {
	isListed := map[string]bool{} // by absolute source, because a file may be named both alone and through its folder
	for _, arg := range o.args {
		var list []*systemInput
		switch {
		case drivers.IsAddress(arg):
			err = errors.New("a running system must be the only argument; observe writes its requirements to a file")
		case isFolder(arg):
			list, err = readSystemsFolder(arg)
		case isCSV(arg):
			list, err = readSystemsCSV(arg)
		default:
			list = append(list, fileInput(arg))
		}

		for _, in := range list {
			if source, _ := filepath.Abs(in.source); source == "" || !isListed[source] {
				isListed[source] = true
				all = append(all, in)
			}
		}

		switch {
		case err != nil:
			return nil, command.Usage(err)
		case len(list) == 0:
			return nil, command.Usagef("%s has no systems: want a CSV file with a row for each, or a folder of .yaml files", arg)
		case len(all) > maxSystems:
			return nil, command.Usagef("%s: at most %s are planned at once; divide them", arg, display.Plural(maxSystems, "system"))
		}
	}
	return all, nil
}

func fileInput(path string) *systemInput {
	return &systemInput{name: strings.TrimSuffix(filepath.Base(path), filepath.Ext(path)), source: path, prefersStatedName: true,
		load: func(ctx context.Context, o *options) (*requirements.Requirements, error) {
			o.args = []string{path}
			return o.planRequirements(ctx)
		}}
}

// readSystemsFolder returns a system for each YAML file in a folder and its subfolders, except for hidden ones.
func readSystemsFolder(dir string) (list []*systemInput, err error) {
	root := dir + string(filepath.Separator) // follows a link to the folder
	err = filepath.WalkDir(root, func(path string, entry os.DirEntry, err error) error {
		switch isHidden := path != root && strings.HasPrefix(filepath.Base(path), "."); {
		case err != nil:
			return err
		case len(list) > maxSystems:
			return filepath.SkipAll
		case isHidden && entry.IsDir():
			return filepath.SkipDir
		case isHidden, entry.IsDir():
		case isFolder(path):
			list = append(list, &systemInput{name: entry.Name(), source: path,
				err: errors.New("a link to a folder is followed only if it is an argument")})
		case slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(filepath.Ext(path))):
			list = append(list, fileInput(path))
		}
		return nil
	})
	return list, err
}

// observedSystems observes each system of a Prometheus server.
func (o *options) observedSystems(ctx context.Context, several *prometheus.SeveralSystemsError) (list []*systemInput) {
	for _, s := range several.Observe(ctx, newProgressBar(o.stderr, "observing")) {
		load := func(ctx context.Context, o *options) (*requirements.Requirements, error) {
			seen, err := newObservation(s.Observation)
			if err != nil {
				return nil, err
			}
			o.verbose = true // the row keeps all warnings
			defer func() { o.verbose = false }()
			return o.observedRequirements(ctx, seen)
		}
		list = append(list, &systemInput{name: s.Name, source: "--selector " + s.Selector.ShellQuoted(), load: load, err: s.Err})
	}
	return list
}

// readSystemsCSV returns a system for each row of a CSV file. Only a fault of the whole file is an error.
func readSystemsCSV(path string) (list []*systemInput, err error) {
	contents, err := text.Read(path, maxSystemsFileBytes)
	if err != nil {
		return nil, err
	}
	rows, err := text.ParseRows(contents, "name")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	columns, err := parseColumns(rows[0].Cells)
	if err != nil {
		return nil, &text.Error{File: path, Line: rows[0].Line, Text: err.Error()}
	}

	for _, row := range rows[1:min(len(rows), maxSystems+2)] {
		in := &systemInput{source: fmt.Sprintf("%s:%d", path, row.Line), err: row.Err,
			load: func(ctx context.Context, o *options) (*requirements.Requirements, error) {
				return o.planRequirements(ctx)
			}}
		if in.err == nil && len(row.Cells) != len(columns) {
			in.err = fmt.Errorf("%s, but the header has %d; a cell with a comma needs quotation marks", display.Plural(len(row.Cells), "cell"), len(columns))
		}
		for i, cell := range row.Cells[:min(len(row.Cells), len(columns))] {
			column, cell := columns[i], text.UnescapeCell(cell)
			if rows[0].Cells[i] == "" && cell != "" {
				return nil, &text.Error{File: path, Line: rows[0].Line,
					Text: fmt.Sprintf("column %d has no name, but line %d has a value in it; to ignore the column, name it #", i+1, row.Line)}
			}
			if column.name != "" && cell != "" {
				in.flags = append(in.flags, flagValue{column.name, column.value + cell})
			}
			if column == (flagValue{"set", "name="}) {
				in.name = cell
			}
		}
		list = append(list, in)
	}
	return list, nil
}

// parseColumns returns the flag of each column of a header, with the text that precedes the cell in the flag's value. A
// column that is to be ignored has no flag.
func parseColumns(header []string) (columns []flagValue, err error) {
	known := map[string]flagValue{}
	for _, key := range requirements.Keys() {
		known[key] = flagValue{"set", key + "="}
		known[requirements.DisplayedKey(key)] = known[key]
	}
	o, _ := newSystemOptions(nil, nil) // only a value can be invalid
	o.flags.VisitAll(func(f *pflag.Flag) { known[f.Name] = flagValue{name: f.Name} })

	for _, cell := range header {
		name := strings.TrimLeft(strings.ReplaceAll(cell, "_", "-"), "-")
		column, isKnown := known[name]
		switch {
		case name == "" || strings.HasPrefix(name, "#"):
		case !isKnown:
			hint := "want a flag or a key of plan"
			if near := strict.NearestName(name, slices.Sorted(maps.Keys(known))); near != "" {
				hint = fmt.Sprintf("the nearest is %q", near)
			}
			return nil, fmt.Errorf("unknown column %s: %s; to ignore a column, put # before its name", text.Quote(name), hint)
		case slices.Contains(columns, column):
			return nil, fmt.Errorf("the column %s appears twice", text.Quote(name))
		}
		columns = append(columns, column)
	}
	return columns, nil
}

// defaultFlags returns the flags of the command line, in their order.
func (o *options) defaultFlags() (list []flagValue) {
	_ = o.flags.ParseAll(o.line, func(f *pflag.Flag, value string) error { // the line has been parsed before
		list = append(list, flagValue{f.Name, value})
		return nil
	})
	return list
}

// flagKeys holds the keys that each flag stands for. --set takes precedence over these flags, but not if it is a default.
var flagKeys = map[string]string{
	"keys": "records", "value-size": "value-size", "reads": "reads", "writes": "writes", "peak": "peak-factor", "growth": "growth-per-month",
	"cpu": "today.cpu", "network": "today.network", "shards": "today.shards", "replicas": "today.replication-factor",
	"survive": requirements.KeyFailNodes, "zones": "redundancy.zones", "provider": "catalog.provider", "type": "catalog.types",
	"today": "today.servers today.type",
}

// newSystemOptions returns the options of a plan command with a system's own flags, and with the defaults that these do not
// replace. It has only the flags that describe the input, and prints nothing.
func newSystemOptions(defaults, own []flagValue) (*options, error) {
	o := &options{flags: command.NewFlagSet("plan")}
	o.bindCall(&command.Invocation{Err: io.Discard})
	for _, add := range []func(*options, *pflag.FlagSet){addInputFlags, addWorkloadFlags, addCandidateFlags} {
		add(o, o.flags)
	}

	isReplaced := func(d flagValue) bool {
		return slices.ContainsFunc(own, func(f flagValue) bool {
			if d.name == "set" { // a later --set wins anyway
				return requirements.HasSetting([]string{d.value}, strings.Fields(flagKeys[f.name])...)
			}
			return d.name == f.name
		})
	}
	for _, f := range append(slices.DeleteFunc(slices.Clone(defaults), isReplaced), own...) {
		if o.flags.Lookup(f.name) == nil {
			continue
		}
		if err := o.flags.Set(f.name, f.value); err != nil {
			return nil, fmt.Errorf("%s: %w", f.name, errors.Unwrap(err))
		}
	}
	return o, nil
}
