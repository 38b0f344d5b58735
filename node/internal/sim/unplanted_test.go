//go:build !planted

package sim

// plant plants nothing: see planted_test.go.
func plant() {}
