package store

// # Adding a store
//
// invented_test.go is a complete store in one file. Package memcached has a topology of its own.
//
//  1. Implement Store in a package under planner/store: record sizes, default costs, guarantees, Traits and the
//     configuration. Embed BasicMeter. A store with one process for each shard also implements Sharder, and one that
//     compresses implements Compressor. The terms of a managed service go in planner/catalog/serviceterms.go.
//  2. Return a topology from its Topology method. If none fits, implement topology.Topology. Most of that work is
//     computing the topology.Shape of a layout. A new reason to reject a layout needs a planfile.Rule, and a sentence
//     in planner/explain/reason.go.
//  3. Add the store to registry.All, registry_test.go, the help of plan, and the tables in planner/docs/stores.md. The
//     reports and property tests then cover it, and "make test FULL=1" names each requirement that it ignores silently.
//  4. For size and verify, add a load driver and a testbed.Store, which starts the server. Register it in
//     loadgen/testbed/store.go, and return its settings from the store's Testbed method. A run must list its servers
//     in Summary.Servers, with the store's name as Product, or it counts as a run of Headroom. For that, extend
//     Watcher.Servers and loadgen/serverstats.
//  5. For observe, add a package to planner/internal/observe, and a case to source.Run. For drift, set Monitoring in
//     the store's Traits, and add a checker to checkByMonitoring.
