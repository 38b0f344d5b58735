package aerospike

import (
	"encoding/binary"
	"strings"

	"headroom/node/gateway/aerospike/message"
	"headroom/node/gateway/logins"
)

// hashPrefix begins every password hash that clients send. They all use bcrypt with a cost of 10
// and the same salt (admin_command.go). The hash is enough to log in, so it needs TLS like a password.
const hashPrefix = "$2a$10$7EqJtq98hPqEX7fNZaFWoO"

// sessionSeconds is how long a client uses a token before it logs in again.
const sessionSeconds = 24 * 3600

// handleLogin handles a login or authentication message.
func (w *worker) handleLogin(b []byte) error {
	m, err := message.ParseLogin(b)
	if err != nil {
		return err
	}

	res := w.logIn(&m)
	w.gateway.countResult(res)

	var fields [][]byte
	if res == message.OK && m.Command == message.CommandLogin {
		ttl := binary.BigEndian.AppendUint32(nil, sessionSeconds)
		fields = [][]byte{message.LoginToken: w.Conn.Login().Token(), message.LoginTTL: ttl}
	}
	w.Out = message.AppendLogin(w.Out, res, fields)
	return nil
}

// logIn gives the connection the login that m proves.
func (w *worker) logIn(m *message.Login) message.Result {
	table := w.gateway.cfg.Logins
	var login *logins.Login
	switch {
	case table == nil:
		return message.SecurityDisabled
	case m.Command != message.CommandLogin && m.Command != message.CommandAuthenticate:
		return message.Unsupported
	case m.Command == message.CommandAuthenticate && m.Token != nil:
		login = table.ByToken(m.User, m.Token)
	case strings.HasPrefix(m.Credential, hashPrefix):
		login = table.ByHash(m.User, m.Credential)
	}

	if login == nil {
		return message.BadCredential
	}
	w.Conn.SetLogin(login)
	return message.OK
}
