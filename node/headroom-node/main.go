// Command headroom-node runs and administers the nodes of a Headroom cluster. It is implemented
// in package headroom/node/internal/program; this directory gives it its name under `go install`.
package main

import (
	"os"

	"headroom/node/internal/program"
)

func main() { os.Exit(program.Main()) }
