package program

import (
	"context"
	"fmt"
	"io"
	"strings"

	"headroom/planner/examples"
	"headroom/workloads/command"
)

// runExample lists or prints the shipped requirements.
func runExample(_ context.Context, o *options, out io.Writer) error {
	if len(o.args) == 0 {
		for _, n := range examples.Names() {
			about, _, _ := strings.Cut(string(examples.Text(n)), "version:")
			fmt.Fprintf(out, "%-10s %s\n", n, strings.Join(strings.Fields(strings.ReplaceAll(about, "#", " ")), " "))
		}
		return nil
	}
	text := examples.Text(o.args[0])
	if text == nil {
		return command.Usagef("no example %q: want one of %s", o.args[0], strings.Join(examples.Names(), ", "))
	}
	_, err := out.Write(text)
	return err
}
