// Package analysis makes the planner's decision, and builds the views of it that the commands print. The function decide
// searches all that the requirements leave open. Recommend describes its result as a plan, and AddScenarios, Reverse,
// Replace and Span call it with changed requirements. The results are documents of package planfile, and package explain
// supplies their summaries.
//
// Start reading at Recommend, then decide.go.
package analysis
