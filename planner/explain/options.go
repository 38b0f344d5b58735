package explain

import (
	"cmp"
	"fmt"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

var storageNames = map[planfile.Storage]string{
	planfile.InMemory: "in memory", planfile.OnFlash: "on local flash", planfile.OnNetworkDisks: "on network disk",
	planfile.Mixed: "partly on flash",
}

// kindLabels holds the words for the kinds of option whose name says enough.
var kindLabels = map[planfile.OptionKind]string{
	planfile.OptionLowestCost: "lowest bill", planfile.OptionFewestServers: "fewest servers",
	planfile.OptionLikeForLike: "like for like",
	planfile.OptionGrowth:      fmt.Sprintf("lasts %d months", planfile.GrowthMonths),
}

// liftPhrases holds the words for each value of PlanOption.Lifts: a label for the option's row, unless its servers show
// the difference, and the condition that the user must accept.
var liftPhrases = map[string]struct{ label, condition string }{
	planfile.KeyStorage:            {"", "If the records may be stored elsewhere"},
	planfile.KeyStore:              {"", "With another store"},
	planfile.KeyTypes:              {"", "On a managed service"},
	planfile.KeyCompression:        {"", "With other compression"},
	planfile.KeyFullCache:          {"as a full cache", "If this is a cache that may evict keys"},
	requirements.KeyReadFrom:       {"zone-local reads", "With reads in the client's zone"},
	planfile.KeyMode:               {"AP mode", "If a network partition may lose writes"},
	planfile.KeyMemoryOnly:         {"memory only", "If a restart may lose all records"},
	requirements.KeyCopies:         {"", "With a replica in each zone"},
	requirements.KeyShardSize:      {"larger shards", "If shards may be larger, and slower to synchronize"},
	requirements.KeyWitness:        {"with a witness", "With a witness instead of a spare server"},
	requirements.KeyCommitToDevice: {"buffered writes", "If a crash may lose writes"},
}

// OptionName names an option for a row of a table: its store, and what sets it apart other than its servers. The rows
// are compared with today's cluster. If that is nil, they are compared with best, the recommended option.
func OptionName(o, best, today *planfile.PlanOption) string {
	name, from := storeName(o.Store, best.Store), cmp.Or(today, best)
	if o.Kind == planfile.OptionCurrent {
		return strings.TrimSuffix("today ("+storeName(o.Store, o.Store)+")", " ()")
	}

	// A service implies its cloud and its storage. A setting or the purpose of a row says more than its layout.
	isOtherStore := o.Store.Name != from.Store.Name || o == from
	hasOtherLabel := (actionName(o) != "" || kindLabels[o.Kind] != "") && o.Lifts != planfile.KeyStorage
	movesRecords := storageName(o) != storageName(from) && !hasOtherLabel
	var places sentences
	places.addIf(o.Service != "" && (isOtherStore || o.Service != from.Service), "on %s", o.Service)
	places.addIf(o.Service == "" && (isOtherStore || movesRecords), "%s", storageName(o))
	places.addIf(o.Service == "" && o.Provider != from.Provider, "on %s", cmp.Or(catalog.ProviderTitle(o.Provider), "own servers"))

	isResharded := o.Shards > 0 && o.Shards != from.Shards && o.Action.Kind == planfile.ActionReshard
	list := sentences{joinWords(name, " ", strings.Join(withoutEmpty(places), " "))}
	list.addIf(o.Service == "" && from.Service != "" && !isOtherStore, "self-managed")
	list.addIf(o.IsTiered() && !from.IsTiered(), "data tiering")
	list.addIf(isResharded && kindLabels[o.Kind] == "", "%s", display.Plural(o.Shards, "shard"))
	list.addIf(o.Kind != planfile.OptionLowestCost || best.IsUndercutBy(o), "%s", cmp.Or(kindLabels[o.Kind], liftPhrases[o.Lifts].label))
	list.addIf(o.Compressed && (o == from || !from.Compressed), "compressed")
	list.addIf(!o.Compressed && from.Compressed && !isOtherStore, "uncompressed")
	list.addIf(o.Copies != from.Copies, "RF %d", o.Copies)
	return strings.Join(withoutEmpty(append(list, actionName(o))), ", ")
}

// joinWords joins a and b with a separator, which it omits if one of them is empty.
func joinWords(a, separator, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + separator + b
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
	text := storageName(&planfile.PlanOption{Storage: s.Storage, DeviceName: s.DeviceName})
	if s.Compressed {
		return joinWords(text, ", ", "compressed")
	}
	return text
}

// OutcomeName names the outcome of today's cluster in a few words.
func OutcomeName(c planfile.Outcome) string {
	return map[planfile.Outcome]string{
		planfile.Insufficient: "not sufficient", planfile.BelowMargin: "below margin", planfile.Unchecked: "not checked",
	}[c]
}

// riskNotes holds the words for the obstacles that are risks, not changes.
var riskNotes = map[planfile.Change]string{
	planfile.NoSpareServer: "risk: no spare server", planfile.LessCapacity: "risk: use is unknown", planfile.WeakerGuarantee: "risk: can lose writes",
}

// OptionNoteParts names the outcome or the risk of o, or else what it changes, the most important first; see changeNotes. If
// there is nothing to name, it names the limit that is nearest. best is the recommended option, and today may be nil.
func OptionNoteParts(o, best, today *planfile.PlanOption) []string {
	obstacle := cmp.Or(OutcomeName(o.Obstacle.Outcome), riskNotes[o.Obstacle.Change])
	share, busiest := HighestUtilization(o.BusiestResource), cmp.Or(o.BusiestResource, &planfile.Bottleneck{}).Resource
	setsCount := o.Kind != planfile.OptionCurrent && o.Bottleneck != "" && o.Bottleneck != planfile.Redundancy.Key()
	switch changes := changeNotes(o, best, today); {
	case o.InOtherRegion(&best.Cluster):
		return []string{"prices of " + o.Region}
	case o.Obstacle.Outcome == planfile.BelowMargin && o.LacksReplica:
		return []string{"risk: no replica"}
	case obstacle != "":
		return []string{obstacle}
	case o.Obstacle.Change == planfile.OtherStore && o.NeedsLicense && o.Cost != nil && o.Cost.Licenses == 0:
		return []string{"license not included"}
	case len(changes) > 0 || o.BusiestResource == nil:
		return changes
	case o != best && o.IsMostlyTraffic():
		return []string{"mostly traffic"}
	case setsCount && o.Bottleneck != busiest:
		// The uncertain inputs decide, so the utilization at their medians would not explain the count.
		return []string{"limited by " + planfile.ResourceName(o.Bottleneck)}
	case share == nil:
		return []string{"limited by " + planfile.ResourceName(busiest)}
	}
	return []string{planfile.ResourceName(busiest) + " at " + display.Percent(*share) + " of limit"}
}

// OptionNote joins the clauses of OptionNoteParts.
func OptionNote(o, best, today *planfile.PlanOption) string {
	return strings.Join(OptionNoteParts(o, best, today), ", ")
}
