package analysis

// TodayHeadroom lets the external tests evaluate a running cluster without the time for a search.
var TodayHeadroom = currentHeadroom
