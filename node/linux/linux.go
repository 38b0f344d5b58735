// Package linux wraps the system calls that only Linux has, so that the packages that use
// them also compile for macOS. There the calls return an error that wraps ErrRequiresLinux, and
// the constants are zero.
//
// Invariant: on Linux each constant has the value of its counterpart in golang.org/x/sys/unix.
//
// Start reading at Require.
package linux

import (
	"errors"
	"fmt"
	"runtime"
)

// ErrRequiresLinux is wrapped by the errors of features that work only on Linux.
var ErrRequiresLinux = errors.New("requires Linux")

// Require returns nil on Linux. Elsewhere it returns an error that names the feature.
func Require(feature string) error { return requireLinuxOn(runtime.GOOS, feature) }

func requireLinuxOn(system, feature string) error {
	if system == "linux" {
		return nil
	}
	return fmt.Errorf("%s %w, and this system is %s", feature, ErrRequiresLinux, system)
}
