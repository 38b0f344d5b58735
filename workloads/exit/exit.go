// Package exit defines the exit codes of all programs and errors that carry them.
// Libraries use it to mark an error as wrong usage or as a missed target without
// importing the command-line parser.
package exit

import (
	"errors"
	"fmt"
)

// Exit codes of all programs. Scripts rely on them.
const (
	Done         = 0
	Failed       = 1
	BadUsage     = 2 // the command line or an input is invalid
	TargetMissed = 3 // a stated target was not met
)

// codedError is an error that has its own exit code.
type codedError struct {
	code int
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }

func (e *codedError) Unwrap() error { return e.err }

// Usage marks err as wrong usage of the program. It returns nil for nil.
func Usage(err error) error {
	if err == nil {
		return nil
	}
	return &codedError{BadUsage, err}
}

// Usagef returns an error for wrong usage of the program.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// TargetMissedf returns the error for a command that ran but missed its target. An empty message is reported by the exit
// code alone.
func TargetMissedf(format string, args ...any) error {
	return &codedError{TargetMissed, fmt.Errorf(format, args...)}
}

// Code returns the exit code that err ends a program with.
func Code(err error) int {
	var e *codedError
	switch {
	case err == nil:
		return Done
	case errors.As(err, &e):
		return e.code
	}
	return Failed
}
