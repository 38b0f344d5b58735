package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
)

// A change is one way in which an option differs from another, usually from today's cluster.
type change struct {
	kind    planfile.Obstacle
	applies bool   // the entry describes this pair of options
	note    string // a few words for the table
	warning string // a sentence for the buyer of the option; empty if there is nothing to prepare
}

// describeChanges describes the given kinds of change between two options. Changes to the application come first.
func describeChanges(kinds []planfile.Obstacle, from, to *planfile.PlanOption) (list []change) {
	old, next := cmp.Or(from.Store, model.StoreID{Name: "today's store"}).Title(), to.Store.Title()
	hasSlowerReads := to.Storage != planfile.InMemory && !from.IsTiered() && !to.IsTiered() &&
		(to.Storage != planfile.OnFlash || from.Storage != planfile.OnNetworkDisks)

	table := []change{
		{planfile.OtherClients, true, "needs other clients",
			fmt.Sprintf("The application needs other clients: %s is no drop-in replacement for %s.", next, old)},
		{planfile.UncheckedCommands, true, "commands unchecked",
			fmt.Sprintf("Redis clients work with %s, but their commands are unchecked until observe has run.", next)},
		{planfile.OtherTopology, from.Shards == 1 && to.Shards > 1, "needs cluster clients",
			"The application needs cluster clients, and each command or script must keep to one hash slot."},
		{planfile.OtherTopology, from.Shards > 1 && to.Shards == 1 && to.Service == "", "no cluster mode",
			"The clients must connect without cluster mode."},
		{planfile.OtherTopology, to.Copies < from.Copies, "fewer replicas",
			fmt.Sprintf("The replication factor falls from %d to %d.", from.Copies, to.Copies)},
		{planfile.OtherSnapshots, true, "data must be copied",
			fmt.Sprintf("%s cannot load the snapshots of %s or replicate from it: copy the data key by key.", next, old)},
		{planfile.OtherEdition, true, "needs a license", ""},
		{planfile.OtherStore, true, "other guarantees", ""},
		{planfile.OtherHosting, to.Service == "", "you operate it",
			"The plan leaves " + from.Service + ": you would operate the servers yourself."},
		{planfile.OtherHosting, to.Service != "" && from.Service != "", "another service", ""},
		{planfile.OtherHosting, to.Service != "" && from.Service == "", "managed service", ""},
		{planfile.OtherStorage, from.IsTiered(), "no data tiering", ""},
		{planfile.OtherStorage, to.Storage == planfile.InMemory && !from.IsTiered(), "not persistent",
			"The records move to memory, and are lost if all their replicas stop."},
		{planfile.OtherStorage, to.IsTiered(), "higher read latency",
			"With data tiering, reads beyond the busiest " + display.Percent(plan.TieredHotShare) + " of the data are slower."},
		{planfile.OtherStorage, hasSlowerReads, "higher read latency",
			"Reads are slower with the records " + storageNames[to.Storage] + "."},
		{planfile.OtherCloud, from.Provider == "", "leaves your servers",
			"The plan leaves today's servers; a catalog can add other servers of your own."},
		{planfile.OtherCloud, from.Provider != "", "another cloud", ""},
		{planfile.OtherSize, true, "many more servers", ""},
		{planfile.OtherVersion, true, "another version", ""},
		{planfile.OtherServer, len(kinds) == 1, "same clients", ""},
	}
	return slices.DeleteFunc(table, func(c change) bool { return !c.applies || !slices.Contains(kinds, c.kind) })
}

// changeNotes names what o changes from today's cluster, which may be nil. If no known store runs today, it also names the main
// difference from best.
func changeNotes(o, best, today *planfile.PlanOption) (notes []string) {
	changes := describeChanges(o.Changes, cmp.Or(today, best), o)
	knowsToday := today != nil && today.Store.Name != ""
	if !knowsToday && !slices.Contains(o.Changes, o.Obstacle) {
		changes = append(changes, describeChanges([]planfile.Obstacle{o.Obstacle}, best, o)...)
	}

	for _, c := range changes {
		notes = append(notes, c.note)
	}
	return notes
}

// migrationWarningText describes the changes from today's cluster that the application or its operator must prepare for.
func migrationWarningText(p *planfile.Plan) string {
	best, today := &p.Options[0], *cmp.Or(p.Option(planfile.OptionCurrent), &planfile.PlanOption{})
	if p.Requirements != nil {
		today.Store = planfile.StoreOn(registry.CurrentStoreID(&p.Requirements.CurrentCluster), today.Type, today.Service)
	}

	list := checkedCommandsText(p)
	for _, c := range describeChanges(best.Changes, &today, best) {
		if c.warning != "" {
			list = append(list, c.warning)
		}
	}
	if date := RetirementDate(&today); date != "" {
		list = append(list, today.Service+" is retired on "+date+".")
	}
	return strings.Join(list, " ")
}

// erasedDevicesText warns if a new cluster keeps records, snapshots or an append-only file on the local devices of a cloud's
// servers, or is empty.
func erasedDevicesText(p *planfile.Plan) string {
	o := &p.Options[0]
	if o.Kind == planfile.OptionCurrent || o.Service != "" || !slices.Contains(catalog.Providers(), o.Provider) {
		return ""
	}

	hasLocalRecords := o.Storage == planfile.OnFlash || o.Storage == planfile.Mixed && !strings.Contains(o.Type, "+")
	keepsFiles := o.Shards > 0 && p.Requirements != nil && p.Requirements.Store.Forks()
	hasLocalFiles := keepsFiles && o.Cost != nil && o.Cost.Disks == 0
	if !hasLocalRecords && !hasLocalFiles {
		return ""
	}
	return catalog.ProviderTitle(o.Provider) + " erases local flash when a server is stopped: stop one at a time, and keep backups."
}
