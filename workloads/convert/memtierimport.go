package convert

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/workloads"
	"headroom/workloads/text"
)

// memtierImport holds the options of memtier_benchmark that take the data from a file.
type memtierImport struct {
	importPath    string
	generatesKeys bool
}

// applyImport applies --data-import. The file supplies the values, and without --generate-keys the number of keys.
func (m *memtier) applyImport(options []option) error {
	has := func(names string) bool {
		return slices.ContainsFunc(options, func(o option) bool { return hasEntry(names, o.name) })
	}
	switch {
	case !has("--data-import"):
		return nil
	case m.c.isLoading:
		return errors.New("--data-import is supported only in the last line, which is measured; run this line by itself")
	case m.importPath == text.Stdin:
		return errors.New("--data-import: want a file")
	case !m.generatesKeys && has("--key-minimum --key-maximum --key-prefix"):
		return errors.New("with --data-import, --key-minimum, --key-maximum and --key-prefix need --generate-keys")
	}

	var w workloads.Workload
	content, err := text.ReadVerbatim(m.importPath, workloads.MaxValueFileBytes)
	if err != nil {
		return fmt.Errorf("--data-import: %w", err)
	}
	if err = w.UseValues(content); errors.Is(err, workloads.ErrValueHeader) || (err == nil && !w.ValueFile.IsTable) {
		err = workloads.ErrValueHeader
	}
	if err != nil {
		return fmt.Errorf("--data-import %s: %w", m.importPath, err)
	}
	m.c.useFlag(option{name: "--data-import"}, "values", m.importPath)
	m.valueSize = w.ValueSize
	m.randomData = true // only {value} takes the values of a file

	differences := "each write takes a random value of the file, without its expiry time"
	if !m.generatesKeys {
		// Each client of the tool writes the records in their order.
		_, reads, _ := strings.Cut(m.keyPattern, ":")
		m.keyPattern = "S:" + reads
		m.keyMin, m.keyMax = 1, int64(len(w.ValueFile.Values))
		differences += fmt.Sprintf("; the file's %d keys are replaced by numbered ones", m.keyMax)
	}
	m.c.note("--data-import", Approximated, "%s", differences)
	return nil
}
