//go:build !linux

package transport

import "time"

// canTry is false: every read and write may wait for the peer.
const canTry = false

func tryWrite(uintptr, []byte) (int, error) { return 0, nil }

type receiver struct{}

func (*receiver) init(uintptr) {}

func (*receiver) receive(uintptr, []byte) (int, bool, error) { return 0, false, nil }

func limitUnanswered(uintptr, time.Duration) {}
