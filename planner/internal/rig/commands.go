package rig

import "strings"

// The names of a test's command templates end in one of these suffixes.
const (
	ReadSuffix   = "-read"
	WriteSuffix  = "-write"
	RemoveSuffix = "-remove" // a write that undoes the growth caused by the other writes
)

// IsReadTemplate reports whether op names a command template that reads.
func IsReadTemplate(op string) bool { return strings.HasSuffix(op, ReadSuffix) }
