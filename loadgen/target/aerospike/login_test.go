package aerospike

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"headroom/hack/testmark"
	"headroom/loadgen/address"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
)

// Numbers of the protocol's admin messages: a header of 16 bytes with the result,
// the command and the number of fields, then fields as in other messages.
const (
	aeroAdmin                      = 2
	adminHeaderSize                = 16
	adminAuthenticate, adminLogin  = 0, 20
	fieldUser, fieldCredential     = 0, 3
	fieldSession, fieldSessionTTL  = 5, 6
	resultNoSecurity               = 51
	resultSecurityOff              = 52
	resultNoUser, resultCredential = 60, 65
	resultExpired                  = 66
	resultNotAuthenticated         = 80
)

// aeroCredentials is what a client must send for a password: its bcrypt hash, whose
// cost and salt are fixed, so that a server compares hashes without the password.
var aeroCredentials = map[string]string{
	"päss word": "$2a$10$7EqJtq98hPqEX7fNZaFWoOYpdojWIl3KOyM7USvZ6ybvZHxCjVfsu",
	"secret":    "$2a$10$7EqJtq98hPqEX7fNZaFWoOu7NRZ0i7m5NbgPBEsHTCoJzZDEKQRb.",
}

// The credentials are proven with another implementation of bcrypt than the client's,
// once: the race detector makes a second of each hash, which the client waits for.
func TestAerospikeCredentialsAreHashes(t *testing.T) {
	for password, credential := range aeroCredentials {
		if err := bcrypt.CompareHashAndPassword([]byte(credential), []byte(password)); err != nil {
			t.Errorf("%q: %v", password, err)
		}
	}
}

// aeroSecurity is who may log in at an aeroServer, whose mutex guards it.
type aeroSecurity struct {
	user, password string
	ttl            uint32 // of a session, in seconds
	code           byte   // of every answer to a login, unless it is zero
	session        int    // the last one; each login begins another one
	expired        int    // sessions up to this one are over
	logins, tokens int    // logins by password and by token that were right
}

// admin answers a login by password or by the token of a session.
func (s *aeroServer) admin(b []byte) (answer []byte, known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	command, fields := b[2], int(b[3])
	of := map[byte]string{}
	b = b[adminHeaderSize:]
	for range fields {
		n := binary.BigEndian.Uint32(b)
		of[b[4]] = string(b[5 : 4+n])
		b = b[4+n:]
	}
	out := make([]byte, adminHeaderSize)
	switch sec := s.security; {
	case sec == nil:
		out[1] = resultSecurityOff
		return out, true
	case command == adminLogin:
		if out[1] = sec.check(of[fieldUser], of[fieldCredential]); out[1] != resultOK {
			return out, false
		}
		sec.logins++
		sec.session++
		out[3] = 2
		out = appendAeroField(out, fieldSession, fmt.Append(nil, "session ", sec.session))
		return appendAeroField(out, fieldSessionTTL, binary.BigEndian.AppendUint32(nil, sec.ttl)), true
	case command == adminAuthenticate:
		var session int
		if _, err := fmt.Sscanf(of[fieldSession], "session %d", &session); err != nil || of[fieldUser] != sec.user || session <= sec.expired {
			out[1] = resultExpired
			return out, false
		}
		sec.tokens++
		return out, true
	}
	s.t.Errorf("admin command %d", command)
	return out, false
}

// check judges a login.
func (sec *aeroSecurity) check(user, credential string) byte {
	switch {
	case sec.code != 0:
		return sec.code
	case user != sec.user:
		return resultNoUser
	case credential != aeroCredentials[sec.password]:
		return resultCredential
	}
	return resultOK
}

func appendAeroField(b []byte, id byte, value []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(1+len(value)))
	return append(append(b, id), value...)
}

// listen opens a port on loopback that speaks TLS if there is a certificate.
func listen(t *testing.T, certs ...tls.Certificate) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if len(certs) > 0 {
		l = tls.NewListener(l, &tls.Config{Certificates: certs})
	}
	return l
}

// loginLimit is far more than a login takes: the client hashes the password some times,
// for a second each under the race detector, and longer on a busy machine.
const loginLimit = 5 * time.Minute

// toldSoon fails unless err has want in it and came long before loginLimit.
func toldSoon(t *testing.T, began time.Time, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || time.Since(began) > loginLimit/3 {
		t.Errorf("after %v: %v; want %q", time.Since(began), err, want)
	}
}

func TestAerospikeTakesALogin(t *testing.T) {
	testmark.Slow(t)
	sec := &aeroSecurity{user: "ada", password: "päss word", ttl: 3600}
	s := startAeroServer(t, listen(t), sec)
	dial := func(login string) (target.Target, error) {
		ctx, cancel := context.WithTimeout(t.Context(), loginLimit)
		defer cancel()
		var spec target.Spec
		if err := parseSpec(&spec, "", login+s.ln.Addr().String()+"/test"); err != nil {
			t.Fatal(err)
		}
		return Dial(ctx, &spec)
	}
	f := func(login string, code byte, want string) {
		t.Helper()
		s.mu.Lock()
		sec.code = code
		s.mu.Unlock()
		began := time.Now()
		to, err := dial(login)
		if err == nil {
			to.Close()
		}
		toldSoon(t, began, err, want)
	}
	f("ada:wrong@", 0, "invalid user name or password")
	f("eve:secret@", 0, "unknown user")
	f("", 0, "requires authentication")
	f("ada:secret@", resultNoSecurity, "omit the user and password")
	s.mu.Lock()
	sec.code = 0
	s.mu.Unlock()
	to, err := dial("ada:p%C3%A4ss%20word@")
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	d := targettest.NewRecorder(t, to, 8)
	write := func(token uint64) {
		t.Helper()
		if r := d.Do(t, target.Op{Kind: target.Write, Key: token, Value: []byte("x"), Token: token}); r.Outcome != target.OK {
			t.Errorf("write %d ends as %d, %v", token, r.Outcome, r.Err)
		}
	}
	write(1)
	s.mu.Lock()
	if sec.logins != 1 || sec.tokens == 0 {
		t.Errorf("%d logins by password and %d by token, want one and some", sec.logins, sec.tokens)
	}
	sec.expired = sec.session // the server has forgotten the session
	s.mu.Unlock()
	to.(*Target).openConns()
	write(2)
	s.mu.Lock()
	defer s.mu.Unlock()
	if sec.logins != 2 {
		t.Errorf("%d logins by password after the session had expired, want a second one", sec.logins)
	}
}

func TestAerospikeLogsInWithARenewedPassword(t *testing.T) {
	sec := &aeroSecurity{user: "ada", password: "secret", ttl: 3600}
	s := startAeroServer(t, listen(t), sec)
	password := address.NewRenewableSecret("secret", func() string {
		s.mu.Lock()
		defer s.mu.Unlock()
		return sec.password
	})
	ctx, cancel := context.WithTimeout(t.Context(), loginLimit)
	defer cancel()
	to, err := Dial(ctx, &target.Spec{Addrs: []string{s.ln.Addr().String()}, User: "ada", Password: password, Namespace: "test"})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()

	first := to.client.Load()
	s.mu.Lock()
	sec.password, sec.expired = "päss word", sec.session
	s.mu.Unlock()
	for to.client.Load() == first && ctx.Err() == nil {
		<-time.After(10 * time.Millisecond)
	}
	if r := targettest.NewRecorder(t, to, 8).Do(t, target.Op{Kind: target.Write, Value: []byte("x")}); r.Outcome != target.OK {
		t.Errorf("a write ends as %d, %v", r.Outcome, r.Err)
	}
}

// TestAnAerospikeWithoutSecurityLetsALoginIn: the client goes on without it.
func TestAnAerospikeWithoutSecurityLetsALoginIn(t *testing.T) {
	s := newAeroServer(t)
	to, err := Dial(t.Context(), &target.Spec{
		Addrs:     []string{s.ln.Addr().String()},
		User:      "ada",
		Password:  address.NewSecret("secret"),
		Namespace: "test",
	})
	if err != nil {
		t.Fatal(err)
	}
	to.Close()
}

func TestAerospikeSpeaksTLS(t *testing.T) {
	testmark.Slow(t)
	pair, crt, _ := targettest.SelfSignedCert(t)
	_, other, _ := targettest.SelfSignedCert(t)
	secure := startAeroServer(t, listen(t, pair), &aeroSecurity{user: "ada", password: "secret", ttl: 3600})
	plain := newAeroServer(t)
	silent := &aeroServer{ln: listen(t)} // its connections are taken, and never read
	t.Cleanup(func() { silent.ln.Close() })
	f := func(s *aeroServer, files *target.TLSFiles, want string) {
		t.Helper()
		cfg := target.Spec{Addrs: []string{s.ln.Addr().String()}, Namespace: "test", User: "ada", Password: address.NewSecret("secret")}
		if files != nil {
			var err error
			if cfg.TLS, err = files.Load(); err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), loginLimit)
		defer cancel()
		began := time.Now()
		a, err := Dial(ctx, &cfg)
		if err == nil {
			defer a.Close()
		}
		if want != "" {
			toldSoon(t, began, err, want)
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		d := targettest.NewRecorder(t, a, 8)
		d.Do(t, target.Op{Kind: target.Write, Key: 1, Value: []byte("x"), Token: 1})
		if r := d.Do(t, target.Op{Kind: target.Read, Key: 1, Token: 2}); !bytes.Equal(r.Value, []byte("x")) {
			t.Errorf("read over TLS ends as %d, %v", r.Outcome, r.Err)
		}
	}
	f(secure, &target.TLSFiles{CA: crt}, "")
	f(secure, &target.TLSFiles{CA: other}, "--target-ca")
	f(secure, &target.TLSFiles{CA: crt, ServerName: "db.example"}, "--target-server-name")
	f(plain, &target.TLSFiles{CA: crt}, "TLS")
	f(silent, &target.TLSFiles{CA: crt}, "TLS handshake timed out")
	f(secure, nil, "--target-tls")
}
