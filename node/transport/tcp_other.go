//go:build !linux

package transport

import "time"

// hasNonblockingIO is false: every read and write may wait for the peer.
const hasNonblockingIO = false

func tryWrite(uintptr, []byte) (int, error) { return 0, nil }

type receiver struct{}

func (*receiver) init(uintptr) {}

func (*receiver) receive(uintptr, []byte) (int, bool, error) { return 0, false, nil }

func setUserTimeout(uintptr, time.Duration) {}
