//go:build !exhaustive

package testmark

// IsExhaustive reports whether the build tag "exhaustive" is set. Without it, a test can try fewer cases.
const IsExhaustive = false
