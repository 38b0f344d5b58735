//go:build !planted

package sim

// plant does nothing without the build tag planted; see planted_test.go.
func plant() {}
