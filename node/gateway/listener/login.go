package listener

import "headroom/node/gateway/logins"

// Login returns the client's login, or nil.
func (c *Conn) Login() *logins.Login { return c.login.Load() }

// LogIn gives the connection a login. If l is nil, it counts a rejected login and reports false.
func (c *Conn) LogIn(l *logins.Login) bool {
	if l == nil {
		c.listener.stats.RejectedLogins.Add(1)
		return false
	}
	c.login.Store(l)
	return true
}

// LogOut drops the connection's login.
func (c *Conn) LogOut() { c.login.Store(nil) }

// May reports whether the client may send a request that needs a. Without logins.Read, it may only log in.
func (c *Conn) May(a logins.Access) bool { return c.listener.cfg.Logins.Allows(c.Login(), a) }

// CloseRemovedLogins closes the connections whose password was removed, and returns their number.
func (ls *Listener) CloseRemovedLogins() (closed int) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for c := range ls.conns {
		if l := c.Login(); l != nil && l.IsRemoved() {
			c.LogOut()
			c.shutdown()
			closed++
		}
	}
	return closed
}
