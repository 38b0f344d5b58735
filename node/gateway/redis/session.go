package redis

import (
	"fmt"
	"slices"
	"time"

	"headroom/node/gateway/logins"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

// session is the state of a connection.
type session struct {
	id          int64
	name        string
	database    uint8
	resp3       bool
	transaction *transaction    // nil outside MULTI
	gaveUpAt    time.Time       // when a command of the current pipeline last failed as UNAVAILABLE, or zero
	slotMap     slotMapEvidence // used only in cluster mode
	waveSize    int             // the most requests in the next wave
	isBulkLoad  bool            // the current pipeline is longer than a wave, or than one read
}

const (
	defaultUser  = "default"
	maxNameBytes = 1 << 10
)

func (s *session) protocol() int {
	if s.resp3 {
		return 3
	}
	return 2
}

// isAuthorized reports whether the client may do more than log in.
func (w *worker) isAuthorized() bool { return w.Conn.May(logins.Read) }

// checkAccess returns the error for a command that the client's login does not allow.
func (w *worker) checkAccess(name string, needs logins.Access) resp.Error {
	if w.Conn.May(needs) || slices.Contains([]string{"auth", "hello", "quit", "reset"}, name) {
		return ""
	}

	login := w.Conn.Login()
	if login == nil || login.IsRemoved() {
		return errNoLogin
	}
	return errorf("NOPERM User %s has no permissions to run the '%s' command", login.User(), name)
}

// accessOf returns the access that a command needs.
func accessOf(c *redis.Command) logins.Access {
	switch {
	case !c.Writes:
		return logins.Read
	case c.Group == redis.Database:
		return logins.Flush
	}
	return logins.Write
}

func (w *worker) login(user string, password []byte) resp.Error {
	table := w.gateway.cfg.Logins
	if table == nil && user == defaultUser {
		return ""
	}

	var login *logins.Login
	if table != nil {
		login = table.ByPassword(user, string(password))
	}
	if login == nil {
		return "WRONGPASS invalid username-password pair or user is disabled."
	}
	w.Conn.SetLogin(login)
	return ""
}

func (w *worker) auth(out *resp.Writer, args [][]byte) resp.Error {
	out.OK()
	switch {
	case len(args) > 2:
		return redis.ErrSyntax
	case len(args) == 2:
		return w.login(string(args[0]), args[1])
	case w.gateway.cfg.Logins == nil:
		return "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
	}
	return w.login(defaultUser, args[0])
}

func (w *worker) hello(out *resp.Writer, args [][]byte) (err resp.Error) {
	next := *w.session
	if len(args) > 0 {
		version := string(args[0])
		if version != "2" && version != "3" {
			return "NOPROTO unsupported protocol version"
		}
		next.resp3 = version == "3"
		args = args[1:]
	}

	for len(args) > 0 {
		switch {
		case isWord(args[0], "auth") && len(args) >= 3:
			err = w.login(string(args[1]), args[2])
			args = args[3:]
		case isWord(args[0], "setname") && len(args) >= 2:
			err = next.setName(args[1])
			args = args[2:]
		default:
			err = errorf("ERR Syntax error in HELLO option '%.64s'", args[0])
		}
		if err != "" {
			return err
		}
	}
	if !w.isAuthorized() {
		return errNoLogin
	}

	*w.session = next
	out.RESP3 = next.resp3
	out.Value(resp.Pairs{
		"server", serverName, "version", redisVersion, "proto", next.protocol(), "id", int(next.id),
		"mode", w.gateway.mode(), "role", "master", "modules", resp.List{},
	})
	return ""
}

func (s *session) setName(name []byte) resp.Error {
	if len(name) > maxNameBytes {
		return "ERR the name exceeds Headroom's limit of 1 KiB"
	}
	if slices.ContainsFunc(name, func(c byte) bool { return c < '!' || c > '~' }) {
		return "ERR Client names cannot contain spaces, newlines or special characters."
	}
	s.name = string(name)
	return ""
}

func (w *worker) selectDatabase(out *resp.Writer, args [][]byte) resp.Error {
	out.OK()
	return setDatabase(&w.session.database, args[0])
}

// setDatabase changes *database to the argument of SELECT, if that is valid.
func setDatabase(database *uint8, arg []byte) resp.Error {
	n, ok := resp.ParseInt(arg)
	if !ok {
		return redis.ErrNotInteger
	}
	if n < 0 || n >= record.RedisDatabases {
		return "ERR DB index is out of range"
	}

	*database = uint8(n)
	return ""
}

func (w *worker) client(out *resp.Writer, args [][]byte) resp.Error {
	s := w.session
	switch sub := lower(args[0]); {
	case sub == "id" && len(args) == 1:
		out.Int(s.id)
	case sub == "getname" && len(args) == 1:
		out.BulkOrNull([]byte(s.name), s.name != "")
	case sub == "info" && len(args) == 1:
		out.Text(fmt.Sprintf("id=%d laddr=%s name=%s db=%d resp=%d\n", s.id, w.Conn.LocalAddr(), s.name, s.database, s.protocol()))
	case sub == "setname" && len(args) == 2:
		out.OK()
		return s.setName(args[1])
	case sub == "setinfo" && len(args) == 3: // only CLIENT LIST would use the library's name
		out.OK()
	default:
		return redis.ArityError("client|" + sub)
	}
	return ""
}

func (w *worker) resetSession(out *resp.Writer, _ [][]byte) resp.Error {
	w.endTransaction()
	*w.session = session{id: w.session.id, slotMap: w.session.slotMap, waveSize: w.session.waveSize}
	w.Conn.SetLogin(nil)
	out.Status("RESET")
	return ""
}

// acknowledge implements the commands that have nothing to do, because no key is watched and no replica is listed.
func acknowledge(_ *worker, out *resp.Writer, _ [][]byte) resp.Error {
	out.OK()
	return ""
}

// ping implements PING and ECHO.
func ping(_ *worker, out *resp.Writer, args [][]byte) resp.Error {
	switch len(args) {
	case 0:
		out.Status("PONG")
	case 1:
		out.Bulk(args[0])
	default:
		return redis.ArityError("ping")
	}
	return ""
}
