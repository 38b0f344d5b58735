// Package planfile defines the planner's JSON documents: plans, verifications, comparisons of stores
// and the results of the analyses. It also holds the one table that names resources and states.
// It computes no plan and writes no sentences.
//
// The invariant to know: the files of every release keep opening, and a field never changes its
// JSON type. Sentences are for people. Programs branch on a Rule or a NoteCode instead.
//
// Start reading at Plan. README.md describes the formats.
package planfile
