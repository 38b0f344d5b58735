package transport

import (
	"time"

	"golang.org/x/sys/unix"
)

// hasNonblockingIO reports that connections use package rawtcp on this system.
const hasNonblockingIO = true

// setUserTimeout sets TCP_USER_TIMEOUT (tcp(7)).
func setUserTimeout(fd uintptr, d time.Duration) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds())) // on failure, the default applies
}
