package program

import (
	"context"
	"fmt"
	"io"
	"strings"

	"headroom/planner/examples"
	"headroom/workloads/command"
)

func exampleNames() []string { return append(examples.Names(), examples.SystemsName) }

// runExample lists or prints the shipped requirements.
func runExample(_ context.Context, o *options, out io.Writer) error {
	if len(o.args) == 0 {
		for _, n := range examples.Names() {
			about, _, _ := strings.Cut(string(examples.Text(n)), "version:")
			fmt.Fprintf(out, "%-10s %s\n", n, strings.Join(strings.Fields(strings.ReplaceAll(about, "#", " ")), " "))
		}
		fmt.Fprintf(out, "%-10s %s\n", examples.SystemsName, "A CSV file with a row for each of several systems.")
		return nil
	}
	text := examples.Text(o.args[0])
	if o.args[0] == examples.SystemsName {
		text = examples.Systems
	}
	if text == nil {
		return command.Usagef("no example %q: want one of %s", o.args[0], strings.Join(exampleNames(), ", "))
	}
	_, err := out.Write(text)
	return err
}
