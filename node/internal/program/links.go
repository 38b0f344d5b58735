package program

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"headroom/node/server"
	"headroom/workloads/command"
)

// showLinks prints the XDR links of every member, because each member ships only the partitions that it masters.
func showLinks(a *adminFlags, stdout io.Writer) error {
	var first server.Status
	if err := a.SendCommand(server.AdminStatus, &first); err != nil {
		return err
	}
	all := map[string][]server.StatusShipping{first.Node: first.Links}
	var errs []error
	order := []string{first.Node}
	for _, m := range first.Members {
		if m.Node == first.Node {
			continue
		}
		var s server.Status
		a.Addr = m.Addr
		if err := a.SendCommand(server.AdminStatus, &s); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", m.Node, err))
			continue
		}
		all[s.Node] = s.Links
		order = append(order, s.Node)
	}
	if a.json {
		return errors.Join(append(errs, json.NewEncoder(stdout).Encode(all))...)
	}
	if !slices.ContainsFunc(order, func(node string) bool { return len(all[node]) > 0 }) {
		return errors.Join(append(errs, command.TargetMissedf("this cluster has no XDR links: add xdr to the configuration"))...)
	}
	fmt.Fprintf(stdout, "%-16s %-20s %-16s %-8s %10s %9s %11s %12s\n", "link", "node", "namespace", "state", "lag",
		"waiting", "partitions", "shipped")
	for _, node := range order {
		for _, l := range all[node] {
			for _, x := range l.Namespaces {
				lag := time.Duration(x.LagMS) * time.Millisecond
				fmt.Fprintf(stdout, "%-16s %-20s %-16s %-8s %10v %9d %11d %12d\n",
					l.Name, node, x.Name, l.State, lag, x.Waiting, x.Behind, x.Shipped)
			}
			if l.Why != "" {
				fmt.Fprintf(stdout, "  %s\n", l.Why)
			}
		}
		if len(all[node]) == 0 {
			fmt.Fprintf(stdout,
				"  %s has no XDR link: changes to the partitions that it masters wait until it runs this version with the same xdr settings as the others\n",
				node)
		}
	}
	return errors.Join(errs...)
}
