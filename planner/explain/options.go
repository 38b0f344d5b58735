package explain

import (
	"cmp"
	"fmt"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

var storageNames = map[planfile.Storage]string{
	planfile.InMemory: "in memory", planfile.OnFlash: "on local flash", planfile.OnNetworkDisks: "on network disk",
	planfile.Mixed: "partly on flash",
}

// kindLabels holds the words with which the label of an option starts, for the kinds whose name says enough.
var kindLabels = map[planfile.OptionKind]string{
	planfile.OptionLowestCost: "lowest bill", planfile.OptionFewestServers: "fewest servers",
	planfile.OptionWithMargin: "with margin", planfile.OptionLikeForLike: "like for like",
	planfile.OptionWitness: "with a witness", planfile.OptionWeakerMode: "AP mode",
	planfile.OptionBuffered: "buffered writes", planfile.OptionMemoryOnly: "memory only",
	planfile.OptionGrowth: fmt.Sprintf("lasts %d months", planfile.GrowthMonths),
}

// OptionLabel names an option in a few words. An alternative is named by its differences from best, the recommended one.
func OptionLabel(o, best *planfile.PlanOption) string {
	if o.Kind == planfile.OptionCurrent {
		if o.Copies != best.Copies {
			return fmt.Sprintf("today, RF %d", o.Copies)
		}
		return "today"
	}

	label := cmp.Or(actionName(o), mainDifference(o, best))
	if o.Action.Kind == planfile.ActionMove || o.Store.Name != best.Store.Name {
		label = cmp.Or(mainDifference(o, best), label) // the move matters most, and Do lists the other steps
	}
	if o.Action.NeedsClusterClients() && label != clusterClientsName { // rows of one move differ in this
		label = joinWords(label, ", ", clusterClientsName)
	}
	label = joinWords(label, ", ", compressionName(o, best))
	if o.Copies != best.Copies {
		label = joinWords(label, ", ", fmt.Sprint("RF ", o.Copies))
	}

	cloud := cmp.Or(catalog.ProviderTitle(o.Provider), "own servers")
	switch {
	case o.Provider == best.Provider:
		return cmp.Or(label, "other server type")
	case label == "":
		return "on " + cloud
	}
	return label + " (" + cloud + ")"
}

// mainDifference names the kind of an option, and its store or storage. If these say nothing, it names the hosting or the layout.
func mainDifference(o, best *planfile.PlanOption) string {
	label, hosting := kindLabels[o.Kind], cmp.Or(o.Service, "self-managed")
	switch {
	case o.Kind != planfile.OptionHosting:
	case o.Store == best.Store && o.IsTiered():
		label = "data tiering"
	case o.Store == best.Store || o.Service == "": // otherwise productName includes the service
		label = hosting
	}

	hasOtherStore := o.Store.Name != best.Store.Name || (o.Store != best.Store && o.Service != "")
	mayHaveOtherStorage := o.Kind == planfile.OptionPlanned || o.Kind == planfile.OptionGrowth
	if o == best || hasOtherStore {
		label = joinWords(label, " ", productName(o, best))
	} else if mayHaveOtherStorage && storageName(o) != storageName(best) {
		label = joinWords(label, " ", storageName(o))
	}

	switch {
	case label != "":
		return label
	case o.Service != best.Service:
		return hosting
	case o.Obstacle.Change == planfile.OtherTopology && o.Shards != best.Shards:
		return display.Plural(o.Shards, "shard")
	}
	return ""
}

// joinWords joins a and b with a separator, which it omits if one of them is empty.
func joinWords(a, separator, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + separator + b
}

// OptionName is OptionLabel with the store, which a row of a table needs to be read on its own. A row that only resizes
// today's cluster is named by that step. today may be nil.
func OptionName(o, best, today *planfile.PlanOption) string {
	label, name := cmp.Or(resizeName(o, today), OptionLabel(o, best)), storeName(o.Store, o.Store)
	if o.Service != "" { // the service implies the cloud
		label = strings.TrimSuffix(label, " ("+catalog.ProviderTitle(o.Provider)+")")
	}
	first, _, _ := strings.Cut(label, " ")
	switch {
	case o.Store.Name == "" || strings.Contains(label, name):
		return label
	case o.Kind == planfile.OptionCurrent:
		return label + " (" + name + ")"
	case o.Service != "" && strings.HasPrefix(label, o.Service):
		return name + " on " + label
	case first == "on" || first == "in" || first == "partly":
		return name + " " + label
	}
	return name + ", " + label
}

// compressionName returns "compressed" or "uncompressed" for the label of o, or "". The recommended option is labeled
// only if it is compressed, and an alternative only if it differs from best.
func compressionName(o, best *planfile.PlanOption) string {
	switch {
	case o.Compressed && (o == best || !best.Compressed):
		return "compressed"
	case !o.Compressed && best.Compressed && o.Store == best.Store:
		return "uncompressed"
	}
	return ""
}

// productName names the store of an option, and its service or storage.
func productName(o, best *planfile.PlanOption) string {
	if name := storeName(o.Store, best.Store); strings.Contains(o.Service, name) {
		return o.Service
	} else if o.Service != "" {
		return name + " on " + o.Service
	}
	return joinWords(storeName(o.Store, best.Store), " ", storageName(o))
}

// storeName returns the title of a store, with its version only if that distinguishes it from the other store.
func storeName(id, other model.StoreID) string {
	if id == other || id.Name != other.Name || other.Version == "" {
		id.Version = ""
	}
	return id.Title()
}

// storageName says where an option keeps its records. It names the measured device type, if the option uses one.
func storageName(o *planfile.PlanOption) string {
	device := o.DeviceName
	if o.Type == planfile.MeasuredType {
		device = cmp.Or(device, o.Device)
	}
	if o.Storage != planfile.InMemory && device != "" {
		return "on " + device
	}
	return storageNames[o.Storage]
}

// RecordStorage says in a few words how a cluster stores its records, such as "on local flash, compressed".
func RecordStorage(s planfile.RecordStorage) string {
	o := &planfile.PlanOption{Storage: s.Storage, DeviceName: s.DeviceName, Compressed: s.Compressed}
	return joinWords(storageName(o), ", ", compressionName(o, o))
}

// OutcomeName names the outcome of today's cluster in a few words.
func OutcomeName(c planfile.Outcome) string {
	return map[planfile.Outcome]string{
		planfile.Insufficient: "not sufficient", planfile.BelowMargin: "below margin", planfile.Unchecked: "not checked",
	}[c]
}

// outcomeNote names the risk or the outcome of an option that lacks a margin or misses a requirement, or is empty.
func outcomeNote(o *planfile.PlanOption) string {
	switch outcome, risk := o.Obstacle.Outcome, o.AtRisk; {
	case outcome == planfile.BelowMargin && risk != nil && risk.Utilisation != nil && risk.Limit > 0:
		return "risk: " + shareAndLimitText(risk)
	case outcome == planfile.Unchecked && o.AtRisk != nil:
		return "not checked; may be full"
	case outcome == planfile.BelowMargin && o.LacksReplica:
		return "risk: no replica"
	case outcome == planfile.BelowMargin && risk != nil && risk.Utilisation == nil:
		return "risk: " + display.Probability(o.PFeasible) + " likely to suffice"
	case o.Obstacle.Change == planfile.NoSpareServer:
		return "risk: no spare server"
	case o.Obstacle.Change == planfile.WeakerGuarantee:
		return "risk: can lose writes"
	case o.Obstacle.Change == planfile.OtherStore && o.NeedsLicense && o.Cost != nil && o.Cost.Licenses == 0:
		return "license not included"
	}
	return OutcomeName(o.Obstacle.Outcome)
}

// OptionNote names the risk of o, or what it changes; see changeNotes. If there is nothing to name, it names the limit that
// decides the number of servers. best is the recommended option, and today may be nil.
func OptionNote(o, best, today *planfile.PlanOption) string {
	note := cmp.Or(outcomeNote(o), strings.Join(changeNotes(o, best, today), ", "))
	switch busiest := o.BusiestResource; {
	case o.InOtherRegion(&best.Offer):
		return "prices of " + o.Region
	case note != "" || busiest == nil || busiest.Utilisation == nil:
		return note
	case o != best && o.IsMostlyTraffic():
		return "mostly traffic"
	case o.Kind == planfile.OptionCurrent || o.Bottleneck == "": // no limit chose the number of servers
		return utilizationNote(busiest)
	case o.Bottleneck == planfile.Redundancy.Key():
		use, _, _ := strings.Cut(utilizationNote(busiest), ", ")
		return "minimum count, " + use
	case o.Bottleneck != busiest.Resource, o.Bottleneck == planfile.ReadLatency.Key(), o.Bottleneck == planfile.WriteLatency.Key():
		// The uncertain inputs decide, so the utilization at their medians would not explain the count.
		return "limited by " + planfile.ResourceName(o.Bottleneck)
	default:
		return utilizationNote(busiest)
	}
}

// utilizationNote compares the use of a resource with its limit.
func utilizationNote(b *planfile.Bottleneck) string {
	if b.Limit > 0 {
		return fmt.Sprintf("%s %.0f%%, limit %.0f%%", planfile.ResourceName(b.Resource), 100**b.Utilisation*b.Limit, 100*b.Limit)
	}
	return planfile.ResourceName(b.Resource) + " at " + display.Percent(*b.Utilisation) + " of limit"
}

// ShortOptionNotes returns the shorter forms of OptionNote, the longest first.
func ShortOptionNotes(o, best, today *planfile.PlanOption) (list []string) {
	if outcomeNote(o) != "" || o.InOtherRegion(&best.Offer) {
		return nil
	}

	changes := changeNotes(o, best, today)
	for n := len(changes) - 1; n > 0; n-- {
		list = append(list, strings.Join(changes[:n], ", ")+" etc.")
	}
	switch {
	case len(changes) > 0 || o.Kind == planfile.OptionCurrent || o.Bottleneck == "":
		return list
	case o.Bottleneck == planfile.Redundancy.Key():
		return []string{"minimum count"}
	default:
		return []string{"limited by " + planfile.ResourceName(o.Bottleneck)}
	}
}
