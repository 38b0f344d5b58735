package target

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/address"
)

func TestVersionsAreCompared(t *testing.T) {
	f := func(text string, want version) {
		t.Helper()
		if got := parseVersion(text); got != want {
			t.Errorf("parseVersion(%q) = %v, want %v", text, got, want)
		}
	}
	f("1.6.18", version{1, 6, 18})
	f("1.4.25-rc1", version{1, 4, 25})
	f("1.5.6 (Ubuntu)", version{1, 5, 6})
	f("2", version{2, 0, 0})
	f("", version{})
	if !parseVersion("1.10.0").atLeast(memcachedMeta) || parseVersion("1.6.9").atLeast(memcachedMeta) || !parseVersion("1.6.10").atLeast(memcachedMeta) {
		t.Error("1.10.0 and 1.6.10 have the meta commands, 1.6.9 has not")
	}
}

func TestAnOldMemcachedHasNoTouch(t *testing.T) {
	for v, refused := range map[string]bool{"1.4.5": true, "1.4.8": false, "1.6.18": false} {
		to := dialStream(t, "memcached", newFakeServer(t, "memcached "+v).l.Addr().String(), 1)
		if err := to.(Refuser).Refuse(Touch); (err != nil) != refused {
			t.Errorf("memcached %s refuses touch with %v", v, err)
		}
	}
}

func TestEvictedRecordsAreCounted(t *testing.T) {
	for _, proto := range protos {
		s := newFakeServer(t, proto)
		s.evicted = 42
		if n, err := dialStream(t, proto, s.l.Addr().String(), 1).(Evicter).Evicted(t.Context()); n != 42 || err != nil {
			t.Errorf("%s: %d evicted, %v; want 42", proto, n, err)
		}
	}
}

// open is Spec.Open within a few seconds.
func open(t *testing.T, spec Spec) (Target, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	return spec.Open(ctx, HeadroomConfig{})
}

func specOf(t *testing.T, text string) Spec {
	t.Helper()
	s, err := ParseSpec(text)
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
			everyKind(t, to)
			return
		}
		if no := (*Refusal)(nil); err == nil || !errors.As(err, &no) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "wrong") {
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

// saslServer speaks as much of memcached's binary protocol as is needed, to who
// logs in as alice with the password secret.
func saslServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	s := &fakeServer{data: map[string][]byte{}}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() { defer c.Close(); s.binary(c) }()
		}
	}()
	return l.Addr().String()
}

// binary answers the requests of a connection.
func (s *fakeServer) binary(c net.Conn) {
	in, known := bufio.NewReader(c), false
	for {
		var head [binaryHead]byte
		if _, err := io.ReadFull(in, head[:]); err != nil || head[0] != binaryRequest {
			return
		}
		key, extras := int(binary.BigEndian.Uint16(head[2:])), int(head[4])
		body := make([]byte, binary.BigEndian.Uint32(head[8:]))
		if _, err := io.ReadFull(in, body); err != nil {
			return
		}
		name, value := string(body[extras:extras+key]), body[extras+key:]
		status, answer := uint16(binaryUnauthenticated), []byte("Auth failure.")
		if head[1] == binaryAuth {
			known = name == "PLAIN" && string(value) == "\x00alice\x00secret"
		}
		if known {
			status, answer = s.binaryAnswer(head[1], name, value)
		}
		flags := 0
		if head[1] == binaryGet && status == binaryOK {
			flags = 4
		}
		out := appendBinaryHead(nil, head[1], 0, flags, len(answer))
		out[0] = binaryResponse
		binary.BigEndian.PutUint16(out[6:], status)
		if _, err := c.Write(append(append(out, make([]byte, flags)...), answer...)); err != nil {
			return
		}
	}
}

func (s *fakeServer) binaryAnswer(op byte, key string, value []byte) (uint16, []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, found := s.data[key]
	switch {
	case op == binaryAuth:
		return binaryOK, []byte("Authenticated")
	case op == binarySet:
		s.data[key] = value
		return binaryOK, nil
	case op == binaryIncr:
		n, _ := strconv.Atoi(string(s.data[key]))
		s.data[key] = []byte(strconv.Itoa(n + 1))
		return binaryOK, binary.BigEndian.AppendUint64(nil, uint64(n+1))
	case !found:
		return binaryMissing, []byte("Not found")
	case op == binaryDelete:
		delete(s.data, key)
		return binaryOK, nil
	case op == binaryTouch:
		return binaryOK, nil
	}
	return binaryOK, v
}

func TestMemcachedTakesALoginBySASL(t *testing.T) {
	addr := saslServer(t)
	to, err := open(t, specOf(t, "memcached://alice:secret@"+addr))
	if err != nil {
		t.Fatal(err)
	}
	everyKind(t, to)
	if _, err := open(t, specOf(t, "memcached://alice:other@"+addr)); !errors.Is(err, errMemcachedLogin) {
		t.Errorf("a wrong password gives %v", err)
	}
	if _, err := open(t, specOf(t, "memcached://"+addr)); err == nil || !strings.Contains(err.Error(), "SASL") {
		t.Errorf("no login gives %v", err)
	}
}

// TestWhatNoFurtherTryMendsIsARefusal: the load phase ends at once by it.
func TestWhatNoFurtherTryMendsIsARefusal(t *testing.T) {
	s := newFakeServer(t, "redis")
	to := dialStream(t, "redis", s.l.Addr().String(), 1)
	d := newDoor(t, to, 4)
	f := func(text, want string, refusal bool) {
		t.Helper()
		s.mu.Lock()
		s.refuse["SET"] = text
		s.mu.Unlock()
		r := d.do(t, Op{Kind: Write, Key: 1, Token: uint64(len(d.ends) + 1), Value: []byte("x")})
		if no := (*Refusal)(nil); r.Outcome != Failed || errors.As(r.Err, &no) != refusal || !strings.Contains(r.Err.Error(), want) {
			t.Errorf("%s: outcome %d, %v; want %q", text, r.Outcome, r.Err, want)
		}
	}
	f("READONLY You can't write against a read only replica.", "load its primary", true)
	f("OOM command not allowed when used memory > 'maxmemory'.", "maxmemory", true)
	f("NOAUTH Authentication required.", "--target-password-file", true)
	f("NOPERM this user has no permissions", "ACL SETUSER", true)
	f("MISCONF Redis is configured to save RDB snapshots", "see its log", true)
	f("ERR unknown command 'SET', with args beginning with: 'headroom:1'", "unknown command 'SET' (the command is disabled", true)
	f("BUSY Redis is busy running a script", "redis: BUSY", false)
	f("ERR something else", "redis: ERR something else", false)
	s.refuse["PING"] = "LOADING Redis is loading the dataset in memory"
	if _, err := open(t, specOf(t, "redis://"+s.l.Addr().String())); err == nil || !strings.Contains(err.Error(), "from disk") {
		t.Errorf("a server that is loading: %v", err)
	}
}

// certificate makes a self-signed certificate for 127.0.0.1 and the files of it.
func certificate(t *testing.T) (pair tls.Certificate, crt, key string) {
	t.Helper()
	signer, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, signer.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(signer)
	if err != nil {
		t.Fatal(err)
	}
	crt, key = filepath.Join(t.TempDir(), "a.crt"), filepath.Join(t.TempDir(), "a.key")
	for path, b := range map[string]*pem.Block{crt: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: private}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(b), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if pair, err = tls.LoadX509KeyPair(crt, key); err != nil {
		t.Fatal(err)
	}
	return pair, crt, key
}

func TestEveryKindWorksOverTLS(t *testing.T) {
	pair, crt, key := certificate(t)
	for _, proto := range protos {
		l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert})
		if err != nil {
			t.Fatal(err)
		}
		s := startFakeServer(t, proto, l, "")
		spec := specOf(t, schemeOf(proto)+"://"+s.l.Addr().String()+"?connections=2")
		if spec.TLS, err = (TLSFiles{CA: crt, Cert: crt, Key: key}).Load(); err != nil {
			t.Fatal(err)
		}
		to, err := open(t, spec)
		if err != nil {
			t.Fatal(err)
		}
		everyKind(t, to)
		spec.TLS = &tls.Config{}
		if _, err := open(t, spec); err == nil || !strings.Contains(err.Error(), "--target-ca") {
			t.Errorf("%s: a certificate of nobody gives %v", proto, err)
		}
	}
}

func TestTheDamagedFileIsNamed(t *testing.T) {
	_, crt, key := certificate(t)
	junk := filepath.Join(t.TempDir(), "junk")
	if err := os.WriteFile(junk, []byte("no PEM"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, f := range []TLSFiles{{CA: junk}, {Cert: junk, Key: key}, {Cert: crt, Key: junk}, {Cert: crt, Key: crt + "junk"}} {
		_, err := f.Load()
		if err == nil || !strings.Contains(err.Error(), "junk") {
			t.Errorf("%+v gives %v, want the file named", f, err)
		}
	}
	if _, err := (TLSFiles{Cert: crt}).Load(); err == nil || !strings.Contains(err.Error(), "two files") {
		t.Errorf("a certificate without a key gives %v", err)
	}
}

// TestRequestsAreCutWhereTheyEnd: what cutter returns is what encode made.
func TestRequestsAreCutWhereTheyEnd(t *testing.T) {
	value := []byte("a\r\nvalue")
	for _, c := range []codec{memcached{}, memcachedClassic{}, &memcachedBinary{}} {
		var all []byte
		var ends []int
		for _, op := range []Op{{Kind: Write, Key: 7, Value: value}, {Kind: Read, Key: 7}, {Kind: Operate, Key: 1}, {Kind: Touch, Key: 99},
			{Kind: Write, Key: 8, Value: value, TTL: time.Hour}, {Kind: Delete, Key: 7}} {
			all = c.encode(all, &op)
			ends = append(ends, len(all))
		}
		at := 0
		for _, want := range ends {
			if at += c.(cutter).first(all[at:]); at != want {
				t.Errorf("%T: a request ends at %d, want %d", c, at, want)
			}
		}
	}
}

// TestAllAddressesOfANameAreTried: the first one is dead.
func TestAllAddressesOfANameAreTried(t *testing.T) {
	s := newFakeServer(t, "redis")
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone := dead.Addr().String()
	dead.Close()
	c, err := dialAny(t.Context(), []string{gone, s.l.Addr().String()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if _, err := dialAny(t.Context(), []string{gone}, nil); err == nil {
		t.Error("connected to a port that nobody has")
	}
	list, err := resolve(t.Context(), []string{"127.0.0.1:1", "[::1]:2", "127.0.0.1:1"})
	if got := fmt.Sprint(list); err != nil || got != "[{127.0.0.1 127.0.0.1:1} {::1 [::1]:2}]" {
		t.Errorf("resolve gives %s, %v", got, err)
	}
}

func TestNoPasswordIsInAnError(t *testing.T) {
	const password = "hunter2"
	for _, text := range []string{"redis://u:" + password + "@h:port", "redis://u:" + password + "@h/x", "tcp://u:" + password + "@h", "u:" + password + "@h:1",
		"aerospike://u:" + password + "@h:1", "memcached://u:" + password + "%zz@h:1", "redis://h:1?password=" + password, "redis://u:" + password + "/x@y:z"} {
		spec, err := ParseSpec(text)
		if err == nil || strings.Contains(err.Error(), password) || strings.Contains(fmt.Sprintf("%+v %#v", spec, spec), password) {
			t.Errorf("ParseSpec(%s) = %+v, %v", text, spec, err)
		}
	}
	cfg := StreamConfig{Password: address.NewSecret(password)}
	if s := fmt.Sprintf("%v %+v %#v", cfg, &cfg, cfg); strings.Contains(s, password) {
		t.Errorf("the password is in %s", s)
	}
}
