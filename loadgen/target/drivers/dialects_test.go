package drivers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/address"
	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/loadgen/target/headroom"
)

func TestAnOldMemcachedHasNoTouch(t *testing.T) {
	for v, refused := range map[string]bool{"1.4.5": true, "1.4.8": false, "1.6.18": false} {
		to := dialStream(t, "memcached", newFakeServer(t, "memcached "+v).l.Addr().String(), 1)
		if err := to.(target.Refuser).CheckSupported(target.Touch); (err != nil) != refused {
			t.Errorf("memcached %s refuses touch with %v", v, err)
		}
	}
}

func TestEvictedRecordsAreCounted(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		s.mu.Lock()
		s.evicted = 42
		s.mu.Unlock()
		if n, err := dialStream(t, proto, s.l.Addr().String(), 1).(target.Evicter).EvictionCount(t.Context()); n != 42 || err != nil {
			t.Errorf("%s: %d evicted, %v; want 42", proto, n, err)
		}
	}
}

// open calls drivers.Open with a timeout of a few seconds.
func open(t *testing.T, spec target.Spec) (target.Target, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return Open(ctx, &spec, headroom.Config{})
}

func specOf(t *testing.T, text string) target.Spec {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestMemcachedTakesALoginByToken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := startFakeServer(t, "memcached", l, "alice secret word")
	f := func(login, want string) {
		t.Helper()
		to, err := open(t, specOf(t, "memcached://"+login+s.l.Addr().String()))
		if want == "" && err == nil {
			targettest.CheckKinds(t, to)
			return
		}
		if no := (*target.PermanentError)(nil); err == nil || !errors.As(err, &no) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "wrong") {
			t.Errorf("login %q gives %v, want %q", login, err, want)
		}
	}
	f("alice:secret%20word@", "")
	f("alice:wrong@", "invalid user name or password")
	f("", "requires authentication")
}

func TestALoginThatNobodyWantsIsTold(t *testing.T) {
	s := newFakeServer(t, "memcached")
	if _, err := open(t, specOf(t, "memcached://a:b@"+s.l.Addr().String())); err == nil || !strings.Contains(err.Error(), "omit the user and password") {
		t.Errorf("got %v", err)
	}
}

// TestWhatNoFurtherTryMendsIsARefusal: the load phase ends at once by it.
func TestWhatNoFurtherTryMendsIsARefusal(t *testing.T) {
	s := newFakeServer(t, "redis")
	to := dialStream(t, "redis", s.l.Addr().String(), 1)
	d := targettest.NewRecorder(t, to, 4)
	token := uint64(0)
	f := func(text, want string, refusal bool) {
		t.Helper()
		token++
		s.mu.Lock()
		s.refuse["SET"] = text
		s.mu.Unlock()
		r := d.Do(t, target.Op{Kind: target.Write, Key: 1, Token: token, Value: []byte("x")})
		if no := (*target.PermanentError)(nil); r.Outcome != target.Failed || errors.As(r.Err, &no) != refusal ||
			!strings.Contains(r.Err.Error(), want) {
			t.Errorf("%s: outcome %d, %v; want %q", text, r.Outcome, r.Err, want)
		}
	}
	f("READONLY You can't write against a read only replica.", "load its primary", true)
	f("OOM command not allowed when used memory > 'maxmemory'.", "maxmemory", true)
	f("NOAUTH Authentication required.", "--target-password-file", true)
	f("NOPERM this user has no permissions", "ACL SETUSER", true)
	f("MISCONF Redis is configured to save RDB snapshots", "see its log", true)
	f("UNSUPPORTED unknown command 'SET': Headroom serves only", "unknown command 'SET'", true)
	f("ERR unknown command 'SET', with args beginning with: 'headroom:1'", "unknown command 'SET' (the command is disabled", true)
	f("BUSY Redis is busy running a script", "redis: BUSY", false)
	f("ERR something else", "redis: ERR something else", false)
	s.mu.Lock()
	s.refuse["PING"] = "LOADING Redis is loading the dataset in memory"
	s.mu.Unlock()
	if _, err := open(t, specOf(t, "redis://"+s.l.Addr().String())); err == nil || !strings.Contains(err.Error(), "from disk") {
		t.Errorf("a server that is loading: %v", err)
	}
}

func TestEveryKindWorksOverTLS(t *testing.T) {
	pair, crt, key := targettest.SelfSignedCert(t)
	for _, proto := range protos {
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert})
		if err != nil {
			t.Fatal(err)
		}
		s := startFakeServer(t, proto, l, "")
		spec := specOf(t, schemeOf(proto)+"://"+s.l.Addr().String()+"?connections=2")
		if spec.TLS, err = (target.TLSFiles{CA: crt, Cert: crt, Key: key}).Load(); err != nil {
			t.Fatal(err)
		}
		to, err := open(t, spec)
		if err != nil {
			t.Fatal(err)
		}
		targettest.CheckKinds(t, to)
		targettest.CheckBursts(t, to)
		spec.TLS = &tls.Config{}
		if _, err := open(t, spec); err == nil || !strings.Contains(err.Error(), "--target-ca") {
			t.Errorf("%s: a certificate of nobody gives %v", proto, err)
		}
	}
}

// While the server reads nothing, the writes exceed the kernel's buffers. The rest must be sent
// later, although no further operation is submitted.
func TestWritesBeyondTheSocketBufferArriveOverTLS(t *testing.T) {
	testmark.Slow(t)
	pair, crt, _ := targettest.SelfSignedCert(t)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	s, spec := startFakeServer(t, "redis", l, ""), specOf(t, "redis://"+l.Addr().String())
	if spec.TLS, err = (target.TLSFiles{CA: crt}).Load(); err != nil {
		t.Fatal(err)
	}
	to, err := open(t, spec)
	if err != nil {
		t.Fatal(err)
	}
	const writes = 16
	d := targettest.NewRecorder(t, to, writes)
	d.Do(t, target.Op{Kind: target.Read, Token: writes, Timeout: time.Minute})
	s.stall()
	for token := range uint64(writes) {
		if err := d.Submit(&target.Op{Kind: target.Write, Value: make([]byte, 1<<20), Token: token, Timeout: time.Minute}); err != nil {
			t.Fatal(err)
		}
	}
	d.Flush()
	s.release()
	for token := range uint64(writes) {
		if r := d.Await(t, token); r.Outcome != target.OK {
			t.Fatalf("write %d: outcome %d, %v", token, r.Outcome, r.Err)
		}
	}
}

func TestTheDamagedFileIsNamed(t *testing.T) {
	_, crt, key := targettest.SelfSignedCert(t)
	junk := filepath.Join(t.TempDir(), "junk")
	if err := os.WriteFile(junk, []byte("no PEM"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, f := range []target.TLSFiles{{CA: junk}, {Cert: junk, Key: key}, {Cert: crt, Key: junk}, {Cert: crt, Key: crt + "junk"}} {
		_, err := f.Load()
		if err == nil || !strings.Contains(err.Error(), "junk") {
			t.Errorf("%+v gives %v, want the file named", f, err)
		}
	}
	if _, err := (target.TLSFiles{Cert: crt}).Load(); err == nil || !strings.Contains(err.Error(), "two files") {
		t.Errorf("a certificate without a key gives %v", err)
	}
}

func TestNoPasswordIsInAnError(t *testing.T) {
	const password = "hunter2"
	for _, text := range []string{"redis://u:" + password + "@h:port", "redis://u:" + password + "@h/x", "tcp://u:" + password + "@h", "u:" + password + "@h:1",
		"aerospike://u:" + password + "@h:1", "memcached://u:" + password + "%zz@h:1", "redis://h:1?password=" + password, "redis://u:" + password + "/x@y:z"} {
		spec, err := Parse(text)
		if err == nil || strings.Contains(err.Error(), password) || strings.Contains(fmt.Sprintf("%+v %#v", spec, spec), password) {
			t.Errorf("Parse(%s) = %+v, %v", text, spec, err)
		}
	}
	cfg := target.Spec{Password: address.NewSecret(password)}
	if s := fmt.Sprintf("%v %+v %#v", cfg, &cfg, cfg); strings.Contains(s, password) {
		t.Errorf("the password is in %s", s)
	}
}
