// Command headroom-loadgen is the program of package headroom/loadgen/internal/program, where
// reading starts: `go install` gives it this name.
package main

import (
	"os"

	"headroom/loadgen/internal/program"
)

func main() { os.Exit(program.Main()) }
