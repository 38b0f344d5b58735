// Package model holds the performance model of a cluster and the formulas that use it: uncertain
// numbers (Estimate), measured distributions (Dist), record shapes, latency against load, the Universal
// Scalability Law, defragmentation and durability. Package plan applies them.
//
// Every parameter of a Model is either measured or marked as a default estimate, by Model.IsDefaultEstimate
// or Model.UnmeasuredFields.
//
// # CPU costs
//
// CPU time is the sum of a cost for each operation and KiB, for each batch of client requests, for each batch of
// replicated writes, and for each wake-up of an idle core. Package fit measures these costs.
//
// Without measurements, the method Defaults of each store supplies them. Valkey's follow the published benchmarks in
// planner/docs/accuracy.md, and memcached has Valkey's costs. Those of Headroom and Aerospike are derived from them,
// with ratios that were measured side by side on AMD EPYC, for values of 100 bytes and clients that do not pipeline.
// Aerospike's device reads were not measured, and have Headroom's cost.
//
// The default latency of every store is a p50 of 0.14 ms and a p99 of 0.66 ms. It is shown, but never compared with a
// target.
//
// # Latency targets
//
// On a measured curve, loads whose 95% intervals of the p99 overlap count as equally fast. A target within their
// interval leaves the cluster to be sized by its resources. A target below the interval of the planned load, but not of
// a lighter one, adds servers until the load is that light, or the target is met with the required probability. A
// target below the interval of the lightest loads rules out the device.
//
// Start reading at Model.
package model
