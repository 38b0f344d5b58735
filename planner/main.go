// Command headroom-planner sizes clusters. Package headroom/planner/internal/program implements it.
package main

import (
	"os"

	"headroom/planner/internal/program"
)

func main() { os.Exit(program.Main()) }
