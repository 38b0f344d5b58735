// Command headroom-reports turns load tests and capacity plans into reports. This package lets
// "go build ./reports" build it; the implementation is in headroom/reports/internal/program.
package main

import (
	"os"

	"headroom/reports/internal/program"
)

func main() { os.Exit(program.Main()) }
