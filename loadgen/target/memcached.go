package target

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Versions of memcached from which on it knows something.
var (
	memcachedMeta  = version{1, 6, 10} // meta commands as they stayed
	memcachedTouch = version{1, 4, 8}
)

// version is of a server: major, minor, patch.
type version [3]int

// parseVersion reads "1.6.18" or "1.5.6-rc1"; what is no number counts as 0.
func parseVersion(s string) (v version) {
	for i, part := range strings.SplitN(s, ".", len(v)) {
		end := strings.IndexFunc(part, func(r rune) bool { return r < '0' || r > '9' })
		if end < 0 {
			end = len(part)
		}
		v[i], _ = strconv.Atoi(part[:end])
	}
	return v
}

func (v version) atLeast(w version) bool {
	for i := range v {
		if v[i] != w[i] {
			return v[i] > w[i]
		}
	}
	return true
}

// DialMemcached connects to memcached 1.4 or later, and shards the keys if there are several
// addresses. Each server decides the dialect: the meta commands from 1.6.10 on, the classic ones
// before that or behind a proxy, and the binary protocol if it requires SASL.
func DialMemcached(ctx context.Context, cfg StreamConfig) (Target, error) {
	cfg.Connections = max(cfg.Connections, 1)
	servers := make([]*Stream, len(cfg.Addrs))
	errs := eachAddr(ctx, cfg.Addrs, func(ctx context.Context, i int) error {
		servers[i] = &Stream{cfg: cfg.at(cfg.Addrs[i]), refuse: refuseMemcached(true), checkTTL: checkMemcachedTTL}
		return servers[i].choose(ctx)
	})
	return shardOver(cfg, servers, errs)
}

// probe is three questions in one: a server that wants SASL waits for 24 bytes
// and then hangs up.
const probe = "version\r\nversion\r\nversion\r\n"

// choose finds the server's dialect.
func (s *Stream) choose(ctx context.Context) error {
	var first string
	err := s.ask(ctx, func(rw *bufio.ReadWriter) error {
		line, err := memcachedAsk(rw, probe)
		first = line
		return err
	})
	login := memcachedLogin{s.cfg}
	text, wants := strings.CutPrefix(first, "VERSION ")
	switch {
	case wants && login.given():
		return &Refusal{"memcached: authentication is not enabled (no -S or -Y): omit the user and password"}
	case wants:
		s.speak(parseVersion(text), login)
		return s.detectProxy(ctx)
	case hungUp(err) && !login.given() && s.ask(ctx, s.classicGet) == nil: // a proxy without "version"
		s.useProxy()
		return nil
	case hungUp(err):
		if !login.given() {
			return errors.New("the server closed the connection; it requires SASL (--target-user, --target-password-file) or TLS (--target-tls), or it is not memcached")
		}
		s.codec, s.evicted = func() codec { return &memcachedBinary{login: login} }, memcachedEvicted(binaryStats)
	case err != nil:
		return err
	case !strings.HasPrefix(first, "CLIENT_ERROR unauthenticated"):
		return fmt.Errorf("not a memcached server: its response to version is %.40q", first)
	case !login.given():
		return &Refusal{"memcached: the server requires authentication: give --target-user and --target-password-file"}
	}
	// With a login the version is told after it.
	return s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if s.codec != nil {
			return s.codec().hello(rw)
		}
		if err := login.token(rw); err != nil {
			return err
		}
		line, err := memcachedAsk(rw, "version\r\n")
		s.speak(parseVersion(strings.TrimPrefix(line, "VERSION ")), login)
		return err
	})
}

// detectProxy falls back to the classic commands if the connection is closed at "stats" or at a
// meta command. A proxy reports the version of the server behind it, or its own.
func (s *Stream) detectProxy(ctx context.Context) error {
	err := s.ask(ctx, func(rw *bufio.ReadWriter) error {
		if err := s.codec().hello(rw); err != nil {
			return err
		}
		_, err := memcachedAsk(rw, "stats\r\n")
		return err
	})
	if err != nil && s.ask(ctx, s.classicGet) == nil && (hungUp(err) || errors.Is(err, errNoMeta)) {
		s.useProxy()
		return nil
	}
	return err
}

// useProxy selects the classic commands, and no statistics.
func (s *Stream) useProxy() {
	s.proxy, s.refuse = true, refuseMemcached(true)
	s.codec = func() codec { return memcachedClassic{login: memcachedLogin{s.cfg}, proxy: true} }
}

// classicGet checks that the server responds to a get. The request is longer than the 24 bytes
// for which a server with SASL waits.
func (s *Stream) classicGet(rw *bufio.ReadWriter) error {
	line, err := memcachedAsk(rw, "get "+s.cfg.KeySpace.String()+":probe-for-a-proxy\r\n")
	if err == nil && line != "END" && !strings.HasPrefix(line, "SERVER_ERROR") {
		err = fmt.Errorf("not a memcached server: its response to get is %.40q", line)
	}
	return err
}

// speak sets the dialect of a server of version v.
func (s *Stream) speak(v version, login memcachedLogin) {
	s.evicted, s.refuse = memcachedEvicted(textStats), refuseMemcached(v.atLeast(memcachedTouch))
	if v.atLeast(memcachedMeta) {
		s.codec = func() codec { return memcached{login} }
		return
	}
	s.codec = func() codec { return memcachedClassic{login: login} }
}

func hungUp(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

func refuseMemcached(touch bool) func(Kind) error {
	return func(k Kind) error {
		switch {
		case k == Scan:
			return errors.New("memcached does not support scans")
		case k.OnHash():
			return fmt.Errorf("memcached has %w", errNoHashes)
		case k == Touch && !touch:
			return errors.New("touch requires memcached 1.4.8 or later")
		}
		return nil
	}
}

// memcachedAsk sends a question and returns the first line of the answer.
func memcachedAsk(rw *bufio.ReadWriter, question string) (string, error) {
	if _, err := rw.WriteString(question); err != nil {
		return "", err
	}
	if err := rw.Flush(); err != nil {
		return "", err
	}
	line, err := readLine(rw.Reader)
	return string(line), err
}

// memcachedLogin is who logs in at a memcached.
type memcachedLogin struct{ cfg StreamConfig }

func (l memcachedLogin) given() bool { return l.cfg.User != "" || !l.cfg.Password.Empty() }

// errMemcachedLogin is a wrong user or password.
var errMemcachedLogin = &Refusal{"memcached: invalid user name or password"}

// token logs in to a server with -Y: a set of any key with "user password"
// as its value.
func (l memcachedLogin) token(rw *bufio.ReadWriter) error {
	if !l.given() {
		return nil
	}
	value := l.cfg.User + " " + l.cfg.Password.Reveal()
	line, err := memcachedAsk(rw, fmt.Sprintf("set headroom 0 0 %d\r\n%s\r\n", len(value), value))
	switch {
	case err != nil:
		return err
	case line == "STORED":
		return nil
	case strings.Contains(line, "authentication failure"):
		return errMemcachedLogin
	}
	return fmt.Errorf("memcached responds with %.40q to the login", line)
}

// textStats gives each pair of one of the server's tables.
func textStats(rw *bufio.ReadWriter, table string, each func(key, value string)) error {
	return textLines(rw, strings.TrimSpace("stats "+table), func(line string) {
		if key, value, ok := strings.Cut(strings.TrimPrefix(line, "STAT "), " "); ok {
			each(key, value)
		}
	})
}

// textLines gives each line of the answer to a question, up to its END.
func textLines(rw *bufio.ReadWriter, question string, each func(string)) error {
	line, err := memcachedAsk(rw, question+"\r\n")
	for range statsMax {
		switch {
		case err != nil:
			return err
		case line == "END":
			return nil
		case !strings.HasPrefix(line, "STAT ") && !strings.HasPrefix(line, "ITEM "):
			return fmt.Errorf("memcached responds with %.60q to %s", line, question)
		}
		each(line)
		var b []byte
		b, err = readLine(rw.Reader)
		line = string(b)
	}
	return errStatsEnd
}

// memcachedEvicted reads how many records were evicted since the server's start.
func memcachedEvicted(stats func(*bufio.ReadWriter, string, func(key, value string)) error) func(*bufio.ReadWriter) (int64, error) {
	return func(rw *bufio.ReadWriter) (int64, error) {
		evictions := ""
		err := stats(rw, "", func(key, value string) {
			if key == "evictions" {
				evictions = value
			}
		})
		if err != nil || evictions == "" {
			return 0, errors.Join(errors.New("memcached: stats does not report evictions"), err)
		}
		return strconv.ParseInt(evictions, 10, 64)
	}
}

var errStatsEnd = errors.New("memcached: the response to stats is too long")

// statsMax bounds the lines of stats: a server has about a hundred.
const statsMax = 10_000

// memcached is the codec of one connection that speaks the meta commands (mg,
// ms, md, ma), of which a batch is as many in one write. Operate is an ma with
// J of a key beside the record.
type memcached struct{ login memcachedLogin }

var errNoMeta = errors.New("not memcached 1.6 or later")

// hello asks for a sign of life in the meta protocol.
func (c memcached) hello(rw *bufio.ReadWriter) error {
	if err := c.login.token(rw); err != nil {
		return err
	}
	line, err := memcachedAsk(rw, "mn\r\n")
	if err != nil {
		return err
	}
	if line != "MN" {
		return fmt.Errorf("%w: its response to mn is %.40q", errNoMeta, line)
	}
	return nil
}

// encode implements codec.
func (c memcached) encode(b []byte, op *Op) []byte {
	names := c.login.cfg.KeySpace
	switch op.Kind {
	case Read, ReadCounter:
		b = append(names.appendName(append(b, "mg "...), op.Key, op.Kind), " v\r\n"...)
	case Write:
		b = appendMetaSet(b, names, op, op.Key, op.Value)
	case WriteCounter:
		b = appendMetaSet(b, names, op, op.Key, counterStart)
	case Delete, DeleteCounter:
		b = append(names.appendName(append(b, "md "...), op.Key, op.Kind), '\r', '\n')
	case Operate:
		b = append(names.appendName(append(b, "ma "...), op.Key, op.Kind), " N0 J1 v\r\n"...)
	case Touch, TouchCounter:
		b = appendExpiry(append(names.appendName(append(b, "mg "...), op.Key, op.Kind), " T"...), op.TTL)
		b = append(b, '\r', '\n')
	case BatchRead:
		for _, k := range op.Keys {
			b = append(names.appendName(append(b, "mg "...), k, op.Kind), " v\r\n"...)
		}
	case BatchWrite:
		for i, k := range op.Keys {
			b = appendMetaSet(b, names, op, k, op.Values[i])
		}
	}
	return b
}

// first implements cutter: memcached up to at least 1.6.18 forgets what a TLS
// record holds beyond its buffer, until the next one comes.
func (memcached) first(buf []byte) int { return firstLine(buf, "ms ", 2) }

// firstLine is the length of a line and, if it begins with word, of the value
// that follows it, whose size is the field at.
func firstLine(buf []byte, word string, at int) int {
	end := bytes.IndexByte(buf, '\n') + 1
	if end == 0 {
		return len(buf)
	}
	if !bytes.HasPrefix(buf, []byte(word)) {
		return end
	}
	rest := buf[:end]
	for range at {
		_, rest, _ = cutByte(rest, ' ')
	}
	digits, _, _ := cutByte(bytes.TrimSuffix(rest, []byte("\r\n")), ' ')
	size, _ := parseUint(digits)
	return end + size + 2
}

func appendMetaSet(b []byte, names KeySpace, op *Op, key uint64, value []byte) []byte {
	b = append(names.appendName(append(b, "ms "...), key, op.Kind), ' ')
	b = appendExpiry(append(appendUint(b, uint64(len(value))), " T"...), op.TTL)
	return append(append(append(b, '\r', '\n'), value...), '\r', '\n')
}

func appendExpiry(b []byte, ttl time.Duration) []byte { return appendUint(b, uint64(expiry(ttl))) }

// expiry returns the number that memcached expects for a TTL which checkMemcachedTTL has accepted.
func expiry(ttl time.Duration) uint32 {
	if ttl > memcachedRelativeTTL {
		return uint32(time.Now().Unix()) + wholeSeconds(ttl)
	}
	return wholeSeconds(ttl)
}

// decode implements codec.
func (c memcached) decode(in *bufio.Reader, kind Kind, n int, buf []byte, r *Result, item func(*Result)) ([]byte, error) {
	return eachReply(kind, n, buf, r, item, func(buf []byte, r *Result) ([]byte, error) { return c.one(in, buf, r) })
}

// eachReply reads the reply to a request, or those to the n of a batch.
func eachReply(kind Kind, n int, buf []byte, r *Result, item func(*Result), read func([]byte, *Result) ([]byte, error)) ([]byte, error) {
	if kind != BatchRead && kind != BatchWrite && kind != batchExpiring {
		return read(buf, r)
	}
	r.Outcome = OK
	for i := range n {
		one := Result{Token: r.Token, More: true, Item: i}
		var err error
		if buf, err = read(buf, &one); err != nil {
			return buf, err
		}
		if one.Outcome == Failed {
			r.Outcome, r.Err = Failed, one.Err
		}
		item(&one)
	}
	return buf, nil
}

// one reads one reply: VA with a value, HD done, EN and NF not found, NS not
// stored, or an error.
func (memcached) one(in *bufio.Reader, buf []byte, r *Result) ([]byte, error) {
	line, err := readLine(in)
	if err != nil {
		return buf, err
	}
	head, rest, _ := cutByte(line, ' ')
	switch string(head) {
	case "HD":
		r.Outcome = OK
	case "EN", "NF":
		r.Outcome = NotFound
	case "VA":
		digits, _, _ := cutByte(rest, ' ')
		return readSized(in, digits, buf, r)
	case "NS", "SERVER_ERROR", "CLIENT_ERROR", "ERROR":
		r.Outcome, r.Err = Failed, memcachedError(line)
	default:
		return buf, fmt.Errorf("memcached: unexpected reply starting with %.40q", line)
	}
	return buf, nil
}

// readSized reads a value whose length is told in digits.
func readSized(in *bufio.Reader, digits, buf []byte, r *Result) ([]byte, error) {
	size, ok := parseUint(digits)
	if !ok {
		return buf, fmt.Errorf("memcached: invalid value length %.40q", digits)
	}
	buf, err := readValue(in, size, buf)
	if err != nil {
		return buf, err
	}
	r.Outcome, r.Value = OK, buf
	return buf, nil
}

// Advice for the permanent errors of memcached.
const (
	memcachedFull  = " (eviction is disabled with -M: raise the memory limit with -m, or load fewer records)"
	memcachedLarge = " (the value is larger than the limit of -I, by default 1 MiB: raise it, or load smaller values)"
)

// memcachedError explains an error line.
func memcachedError(line []byte) error {
	switch text := string(line); {
	case strings.Contains(text, "out of memory"):
		return &Refusal{"memcached: " + text + memcachedFull}
	case strings.Contains(text, "too large"):
		return &Refusal{"memcached: " + text + memcachedLarge}
	default:
		return errors.New("memcached: " + text)
	}
}
