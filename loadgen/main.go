// Command headroom-loadgen is the program of package headroom/loadgen/internal/program, where
// reading starts: `go build ./loadgen` makes it.
package main

import (
	"os"

	"headroom/loadgen/internal/program"
)

func main() { os.Exit(program.Main()) }
