// Command headroom-planner is the program of package headroom/planner/internal/program, where
// reading starts: `go install` gives it this name.
package main

import (
	"os"

	"headroom/planner/internal/program"
)

func main() { os.Exit(program.Main()) }
