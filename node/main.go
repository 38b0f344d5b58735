// Command headroom-node runs and administers the nodes of a Headroom cluster. It is implemented
// in package headroom/node/internal/program; this directory lets `go build ./node` build it.
package main

import (
	"os"

	"headroom/node/internal/program"
)

func main() { os.Exit(program.Main()) }
