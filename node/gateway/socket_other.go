//go:build !linux

package gateway

func (*socket) hasUnreadInput() bool     { return false }
func (*socket) hasUnackedOutput() bool   { return false }
func (*Conn) isClosedAfterWaiting() bool { return false }

// isInputAbandoned cannot know the input's age here, so the first input after a pause counts as too old, unless the
// connection is new.
func (c *Conn) isInputAbandoned() bool { return c.pausesAtLastRead != 0 && !c.Stale }
