// Package analysis makes the planner's decision, and builds the views of it that the commands print. The function
// chooseDeployment searches all that the requirements leave open. Recommend describes its result as a plan, and
// AddScenarios, MaxCapacities, PlanReplacement and PlanMultiSite call it with changed requirements. The results are
// documents of package planfile, and package explain supplies their summaries.
//
// Terms: "today's cluster" is the running cluster that the requirements describe. An input is "stated" if the user gave
// it, "observed" if the observe command measured it, and "assumed" if it is a default. Package plan defines the terms of
// the search, such as choice, shape and state.
//
// Start reading at Recommend, then decide.go.
package analysis
