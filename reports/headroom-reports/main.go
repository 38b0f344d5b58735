// Command headroom-reports turns load tests and capacity plans into reports. This package gives
// the binary its name under "go install"; the implementation is in headroom/reports/internal/program.
package main

import (
	"os"

	"headroom/reports/internal/program"
)

func main() { os.Exit(program.Main()) }
