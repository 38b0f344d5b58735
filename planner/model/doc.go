// Package model holds the performance model of a cluster and the formulas that use it: uncertain
// numbers (Estimate), measured distributions (Dist), record shapes, latency against load, the Universal
// Scalability Law, defragmentation and durability. Package plan applies them.
//
// Every parameter of a Model is either measured or marked as a default estimate, by Model.IsDefaultEstimate
// or Model.UnmeasuredFields.
//
// Start reading at Model.
package model
