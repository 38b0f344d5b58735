// Package analysis makes the planner's decision, and builds the views of it that the commands print. The function
// rankOptions lists the options that the requirements leave open, and sorts them once. Recommend describes the first, and
// AddScenarios, MaxCapacities, PlanReplacement and PlanMultiSite rank changed requirements. The results are
// documents of package planfile, and package explain supplies their summaries.
//
// Terms: "today's cluster" is the running cluster that the requirements describe. An input is "stated" if the user gave
// it, "observed" if the observe command measured it, and "assumed" if it is a default. Package plan defines the terms of
// the search, such as shape and state, and package planfile defines candidate and option.
//
// planfile.CompareOptions prefers the least disruption, and then the lowest cost, which is the bill plus an overhead for
// each server. Package plan minimizes only that cost, for one input. An action other than resizing is therefore a changed
// input, a setup: one with a setting, without a hot key, or with an upgraded server as today's type. The ranking asks package
// verdict whether today's cluster suffices in that setup, and otherwise searches the setup like any other.
//
// For example, today's six servers of type T are overloaded. With invented bills, no traffic costs and no overhead,
// the options rank as follows:
//
//	option                      effort  bill    ranked cost
//	6 x T with I/O threads          -6  $1,200  $1,080       a setting makes resizing unnecessary
//	8 x T                            0  $1,600  $1,440
//	8 x U                            0  $1,500  $1,500       another type must save a tenth
//	a move to a managed service    128    $900    $900       no saving makes up for a larger change
//
// The effort of an option is the sum for its action, its store and the properties of today's cluster that it loses
// (properties.go). A change that the user has asked for takes no effort. An option that misses a requirement ranks
// last. If today's cluster would rank first but lacks a margin, an option that supplies the margin at no extra cost
// can precede it (ranking.endsRisk).
//
// Whenever a result loses a property of today's cluster, ranking.search repeats the search among the clusters that keep
// that property. An option that changes less must keep one of the lost properties, so one of those searches covers it. A
// search is skipped if an option is known that changes less than any that it could find.
//
// # A stated use of CPU or network
//
// A shard is hot if it has over 1.5 times the mean of the others, and 15% of its capacity more. Its excess then counts
// as one key. If no rates are stated, the plan derives rates that explain the use, a tenth of them writes. They stay
// low enough that no other resource is the bottleneck. Rates that whatif adds to such a plan are taken as those of the
// stated use. The use is scaled to another processor by its speed in the catalog, with the error of that scaling.
//
// # Further rules of the ranking
//
//   - If today's cluster lacks the default redundancy, a redundant cluster of the same store and service ranks first,
//     unless it costs more or adds a license. The same holds for another default margin, if only the servers change.
//   - Leaving a single primary, adding data tiering, changing the number of replicas and leaving Aerospike's free
//     edition count as equally large changes. So the bill decides between cluster mode and data tiering when one
//     primary is too small.
//   - A stated storage or read target keeps the data in memory, instead of a data tier.
//   - A new cluster that needs a license of unknown price ranks after all that need none.
//   - Parts, a relieved key or cluster clients can precede a plain resize if they save enough (sparesServers).
//   - On the user's own servers, Aerospike's index moves to flash whenever that needs fewer servers. A latency target
//     rules that out, because every lookup then reads a drive.
//   - A faster link, or up to four times today's memory or drives, ranks before more servers. A larger upgrade or more
//     vCPUs amount to new servers, and precede only a move to a cloud or a service. A described server without SSDs
//     gets only NVMe SSDs as an upgrade.
//   - Servers without a price are ranked by their number, and after those with one.
//
// The risks of today's cluster are listed first. They are followed by features that the application may lose, by the
// changes that the action brings, and by the terms of prices, quotas and the limits of the store.
//
// Start reading at Recommend, then rank.go, properties.go, actions.go and upgrade.go. make.go describes the winner.
package analysis
