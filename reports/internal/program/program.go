// Package program implements the command line of headroom-reports. It parses flags and writes
// output. Package stats reads run folders; packages runs, studies, diff and capacity build the
// documents; and packages chart and page render them.
package program

import (
	"context"
	"os"
)

// Main runs the command line of the process and returns its exit code.
func Main() int { return newProgram().Main(context.Background(), os.Args, os.Stdout, os.Stderr) }
