package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"headroom/planner/analysis"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/reports/capacity"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

func addSitesFlags(o *options, f *pflag.FlagSet) {
	f.Func("rtt", "round-trip times between all sites as `A-B=TIME,…`, such as paris-london=9ms, or us-east/eu-west=80ms for names with hyphens; repeatable",
		o.parseRTT)
	command.AllowRepeats(f, "rtt")
	f.StringVar(&o.witness, "witness", "", "`SITE` that votes and holds no records")
}

// parseRTT reads round trips, separated by commas.
func (o *options) parseRTT(text string) error {
	if o.rttSeconds == nil {
		o.rttSeconds = map[string]float64{}
	}
	for s := range strings.SplitSeq(text, ",") {
		pair, value, ok := strings.Cut(strings.TrimSpace(s), "=")
		t, err := units.ParseDuration(value)
		if !ok || err != nil || t <= 0 {
			return fmt.Errorf("%q: want two sites and their round trip, such as paris-london=9ms", s)
		}
		if o.rttSeconds[pair] != 0 {
			return fmt.Errorf("%s: given twice", pair)
		}
		o.rttSeconds[pair] = t.Seconds()
	}
	return nil
}

// runSites plans for several sites.
func runSites(ctx context.Context, o *options, out io.Writer) error {
	if len(o.rttSeconds) == 0 {
		return command.Usagef("sites needs --rtt A-B=TIME for every pair of sites")
	}
	sites, err := analysis.NewSites(o.rttSeconds, o.witness)
	if err != nil {
		return command.Usage(err)
	}
	in, err := o.loadInput(ctx)
	if err != nil {
		return err
	}
	if s, err := in.Open(in.StoreID()); err == nil && !s.Traits().Replication.QuorumReads {
		return command.Usagef("sites cannot plan %s; --store %s plans Headroom clusters instead", s.ID().Title(), model.DefaultStore)
	}

	list, err := analysis.PlanMultiSite(ctx, in, sites)
	if err != nil {
		return inputError(ctx, err)
	}
	stretched, linked := list[0], list[1] // one cluster across all sites, and clusters that XDR links
	o.warnOfInexactTypes(in.Requirements, stretched.Copies, stretched.Storage, stretched.Type, linked.Type)
	err = o.print(out, withEstimatesNote(capacity.SitesOutput(list), in.Model == nil), struct {
		Format string                     `json:"format"`
		Ways   []planfile.MultiSiteDesign `json:"spanning"` // the designs for several sites
	}{"headroom-sites/1", list})
	return cmp.Or(err, errorIf(stretched.Nodes+linked.Nodes == 0, errInfeasible))
}
