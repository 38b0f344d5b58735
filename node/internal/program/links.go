package program

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"headroom/node/status"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"headroom/node/internal/daemon"
	"headroom/workloads/command"
)

// showLinks prints the XDR links of every member, because each member ships only the partitions that it masters.
func showLinks(a *adminFlags, stdout io.Writer) error {
	var mu sync.Mutex // guards all
	all := map[string][]status.XDRLink{}
	err := a.forEachNode(stdout, func(a *adminFlags, _ string, _ io.Writer) error {
		var s status.Status
		if err := a.SendCommand(daemon.AdminStatus, &s); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		all[s.Node] = s.Links
		return nil
	})

	order := slices.Sorted(maps.Keys(all))
	if a.json && len(all) > 0 {
		return errors.Join(err, json.NewEncoder(stdout).Encode(all))
	}
	if !slices.ContainsFunc(order, func(node string) bool { return len(all[node]) > 0 }) {
		return cmp.Or(err, command.TargetMissedf("this cluster has no XDR links: add xdr to the configuration"))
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
	return err
}
