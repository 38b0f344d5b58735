// Package rawtcp reads and writes non-blocking TCP sockets by their descriptors, with as few system calls as possible.
//
// Invariant: only Events.Wait blocks. On Linux, reads and writes therefore do not notify Go's scheduler, which would wake its
// monitor thread and hand the processor to another thread.
//
// Receiver and TryWrite exist only on Unix systems.
//
// Start reading at Receiver.Receive, then Events.
package rawtcp

import "os"

// ErrNoInput is the result of reading a socket that has no input. It is a timeout, after which package tls can resume reading.
var ErrNoInput = os.ErrDeadlineExceeded
