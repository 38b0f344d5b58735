// Package examples embeds example requirements. `headroom-planner plan NAME` reads one by name,
// and `headroom-planner example NAME` prints it.
package examples

import (
	"embed"

	"headroom/workloads/text"
)

//go:embed *.yaml
var files embed.FS

// SystemsName is the name under which the example command prints Systems.
const SystemsName = "systems"

// Systems is a CSV file of several systems. The caller must not modify it.
//
//go:embed systems.csv
var Systems []byte

// Names lists the example requirements.
func Names() []string { return text.FileStems(files, "*.yaml") }

// Text returns the example of that name, nil if there is none.
func Text(name string) []byte {
	b, err := files.ReadFile(name + ".yaml")
	if err != nil {
		return nil
	}
	return b
}
