package program

import (
	"os"
	"runtime/debug"
	"syscall"
)

// abortOnCrash makes a panic, a fatal error of the runtime or a fatal signal end the process with
// SIGABRT. By default Go exits with code 2, which tells a service manager that the configuration is
// wrong and that a restart is useless.
//
// A core dump would contain records and keys, and writing it would delay the restart. The process
// therefore dumps core only if GOTRACEBACK=crash requests that.
func abortOnCrash() {
	debug.SetTraceback("crash")
	if os.Getenv("GOTRACEBACK") != "crash" {
		_ = syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) // a sandbox may forbid the call
	}
}
