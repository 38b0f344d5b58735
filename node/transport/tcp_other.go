//go:build !linux

package transport

import "time"

// trySendLocked leaves all buffered data to the flusher, because a write may wait for the peer on this system.
// A reader that waited would stop reading, and the peer may be waiting for exactly that read.
func (*socket) trySendLocked() error { return nil }

func setSocketOptions(uintptr, time.Duration) {}
