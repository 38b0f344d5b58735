//go:build !linux

package transport

import "time"

// hasNonblockingIO is false: every read and write may wait for the peer.
const hasNonblockingIO = false

func setUserTimeout(uintptr, time.Duration) {}
