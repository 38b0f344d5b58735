// Command headroom-loadgen is the load generator. This entry point is for `go build ./loadgen`; the
// code is in package headroom/loadgen/internal/program.
package main

import (
	"os"

	"headroom/loadgen/internal/program"
)

func main() { os.Exit(program.Main()) }
