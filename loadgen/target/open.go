package target

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/address"
	"headroom/node/transport"
	"headroom/workloads/units"
)

// Schemes lists the kinds of targets that ParseSpec knows, with their forms.
var Schemes = []string{"[quic://]HOST:PORT,… (Headroom)", "redis://[USER@]HOST:PORT[/DB]", "valkey://…", "rediss://… or valkeys://… (over TLS)", "memcached://[USER@]HOST:PORT",
	"aerospike://[USER@]HOST:PORT/NAMESPACE", "device:PATH[?size=SIZE]", "null"}

const (
	// connectionsMax bounds the connections of one lane.
	connectionsMax = 4096
	// addrsMax bounds the addresses of one target: they are seeds, not all nodes.
	addrsMax = 1024
)

// Spec is a target as the command line names it.
type Spec struct {
	Scheme string   // quic, redis, memcached, aerospike, device or null
	Addrs  []string // host:port
	// Namespace of aerospike; for quic it is a flag of its own.
	Namespace string
	// User may be a password if Password is empty, as in redis://PASSWORD@host. Never print it.
	User          string
	Password      address.Secret
	TLS           *tls.Config // of redis, memcached and aerospike; nil: none
	DB            int
	Sentinel      string // see StreamConfig
	SentinelLogin Login  // see StreamConfig
	KeySpace      KeySpace
	Connections   int                // per lane, of quic to each node; zero is the driver's default
	Transport     transport.Protocol // of quic
	// Device is a device's path and size; the rest of it is for the caller to
	// fill in before Open.
	Device DeviceConfig
}

// ParseSpec reads "quic://a:1,b:2", "a:1", "redis://h:p?connections=32", "null" and so on. Its
// errors say what is accepted, and include no password.
func ParseSpec(s string) (Spec, error) {
	if s == "null" || s == "null:" {
		return Spec{Scheme: "null"}, nil
	}
	if rest, ok := strings.CutPrefix(s, devicePrefix); ok {
		return parseDevice(rest)
	}
	spec, err := parseAddress(s)
	if err != nil {
		return Spec{}, fmt.Errorf("%q: %w", address.New(s), err)
	}
	return spec, nil
}

// parseAddress is ParseSpec for a server. A malformed address may have a password in any place,
// so an error repeats neither host, port nor path.
func parseAddress(s string) (Spec, error) {
	if address.HasSecretSetting(s) {
		return Spec{}, errors.New("a password cannot be a setting of the address: give --target-password-file, or for a Sentinel --target-sentinel-password-file")
	}
	scheme, rest, ok := strings.Cut(s, "://")
	if !ok {
		if strings.Contains(s, "@") || checkAddrs(strings.Split(s, ",")) != nil {
			return Spec{}, fmt.Errorf("want %s", strings.Join(Schemes, ", "))
		}
		scheme, rest = "quic", s
	}
	switch scheme = strings.ToLower(scheme); scheme {
	case "quic":
		if strings.Contains(rest, "@") {
			return Spec{}, errors.New("a Headroom cluster takes no user or password: give --credentials")
		}
		spec := Spec{Scheme: scheme}
		rest, query, _ := strings.Cut(rest, "?")
		for a := range strings.SplitSeq(rest, ",") {
			spec.Addrs = append(spec.Addrs, strings.TrimSuffix(strings.TrimPrefix(a, "quic://"), "/"))
		}
		err := cmp.Or(checkAddrs(spec.Addrs), spec.parseSettings(query))
		return spec, err
	case "redis", "rediss", "valkey", "valkeys", "memcached", "aerospike":
		return parseURL(scheme, rest)
	}
	return Spec{}, fmt.Errorf("unknown kind of target, want %s", strings.Join(Schemes, ", "))
}

// devicePrefix begins a device as a target.
const devicePrefix = "device:"

// parseDevice reads PATH[?size=SIZE].
func parseDevice(s string) (Spec, error) {
	path, query, _ := strings.Cut(s, "?")
	spec := Spec{Scheme: "device", Device: DeviceConfig{Path: path}}
	values, err := url.ParseQuery(query)
	if err != nil || path == "" || path[0] == '/' && strings.HasPrefix(path, "//") {
		return spec, fmt.Errorf("%q: want device:PATH, or device:PATH?size=1GiB", devicePrefix+s)
	}
	for key, v := range values {
		if key != "size" {
			return spec, fmt.Errorf("%q: unknown setting %q, want size=SIZE", devicePrefix+s, key)
		}
		size, err := units.ParseBytes(v[0])
		if err != nil || size <= 0 {
			return spec, fmt.Errorf("%q: size %q, want one such as 1GiB", devicePrefix+s, v[0])
		}
		spec.Device.Size = int64(size)
	}
	return spec, nil
}

var defaultPorts = map[string]string{"redis": "6379", "memcached": "11211", "aerospike": "3000"}

// parseURL reads [USER[:PASSWORD]@]HOST[:PORT],…[/PATH][?connections=N]. It is
// not net/url's parser, which refuses a password with a character that was not
// escaped, and repeats the password in its error.
func parseURL(scheme, rest string) (Spec, error) {
	spec := Spec{Scheme: scheme}
	switch scheme {
	case "valkey":
		spec.Scheme = "redis"
	case "rediss", "valkeys":
		spec.Scheme, spec.TLS = "redis", &tls.Config{MinVersion: tls.VersionTLS12}
	}
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		if err := spec.login(rest[:at]); err != nil {
			return spec, err
		}
		rest = rest[at+1:]
	}
	rest, query, _ := strings.Cut(rest, "?")
	hosts, path, _ := strings.Cut(rest, "/")
	for host := range strings.SplitSeq(hosts, ",") {
		spec.Addrs = append(spec.Addrs, withPort(host, defaultPorts[spec.Scheme]))
	}
	err := cmp.Or(checkAddrs(spec.Addrs), spec.parsePath(strings.Trim(path, "/")), spec.parseSettings(query))
	return spec, err
}

// parseSettings reads what follows the ? of an address.
func (s *Spec) parseSettings(query string) error {
	known := "connections=N (per lane)"
	if s.Scheme == "quic" {
		known = "connections=N (to each node) or transport=quic|tcp|auto"
	} else if s.Scheme == "redis" {
		known += " or sentinel=NAME"
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return fmt.Errorf("invalid settings after the ?, want %s", known)
	}
	for key, values := range values {
		switch {
		case key == "connections":
			if s.Connections, err = strconv.Atoi(values[0]); err != nil || s.Connections < 1 || s.Connections > connectionsMax {
				return fmt.Errorf("connections %q, want 1 to %d", values[0], connectionsMax)
			}
		case key == "sentinel" && s.Scheme == "redis" && values[0] != "":
			s.Sentinel = values[0]
		case key == "transport" && s.Scheme == "quic":
			if s.Transport, err = transport.ParseProtocol(values[0]); err != nil {
				return err
			}
		default:
			return fmt.Errorf("unknown setting %q, want %s", key, known)
		}
	}
	return nil
}

// login reads USER[:PASSWORD], each with or without percent-encoding.
func (s *Spec) login(text string) error {
	user, password, _ := strings.Cut(text, ":")
	var err1, err2 error
	s.User, err1 = url.PathUnescape(user)
	password, err2 = url.PathUnescape(password)
	if err1 != nil || err2 != nil {
		return fmt.Errorf("a %% in the user or password begins an escape: write %%25, or give --target-user and --target-password-file")
	}
	s.Password = address.NewSecret(password)
	return nil
}

// parsePath reads what follows the address.
func (s *Spec) parsePath(path string) (err error) {
	switch {
	case s.Scheme == "aerospike":
		if s.Namespace = path; path == "" {
			return fmt.Errorf("want a namespace, aerospike://HOST:PORT/NAMESPACE")
		}
	case s.Scheme == "redis" && path != "":
		if s.DB, err = strconv.Atoi(path); err != nil || s.DB < 0 {
			return errors.New("the database is not a number")
		}
	case path != "":
		return fmt.Errorf("nothing may follow the port but ?connections=N")
	}
	return nil
}

// withPort adds the usual port to a host that has none.
func withPort(host, port string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	if inner, ok := strings.CutPrefix(host, "["); ok && strings.HasSuffix(inner, "]") {
		return host + ":" + port
	}
	if strings.Contains(host, ":") {
		return host // checkAddrs says what is wrong
	}
	return host + ":" + port
}

func checkAddrs(addrs []string) error {
	if len(addrs) > addrsMax {
		return fmt.Errorf("%d addresses, want at most %d: a few seed nodes are enough to discover the others", len(addrs), addrsMax)
	}
	for i, a := range addrs {
		host, port, err := net.SplitHostPort(a)
		n, nerr := strconv.Atoi(port)
		if err != nil && strings.Count(a, ":") > 1 && !strings.Contains(a, "[") {
			return fmt.Errorf("address %d is not HOST:PORT: put an IPv6 address in brackets, such as [::1]:4300", i+1)
		}
		if err != nil || host == "" || nerr != nil || n < 1 || n > 65535 || strings.ContainsAny(host, " /\\") {
			return fmt.Errorf("address %d is not HOST:PORT", i+1)
		}
	}
	return nil
}

// HideSecrets masks the target's passwords, and any URL with a password, in the output of another program.
func (s *Spec) HideSecrets(text string) string {
	for _, secret := range []string{cmp.Or(s.Password.Reveal(), s.User), s.SentinelLogin.Password.Reveal()} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, address.Hidden)
		}
	}
	return address.Hide(text, strings.Fields(text))
}

// Other reports that the target is of another make, where a user, a password
// and TLS of the usual kind may be asked for.
func (s *Spec) Other() bool {
	return slices.Contains([]string{"redis", "memcached", "aerospike"}, s.Scheme)
}

// Open connects to the target; it waits as long as ctx lets it. h is used for
// quic, with the spec's addresses and key space unless it has seeds of its own.
func (s *Spec) Open(ctx context.Context, h HeadroomConfig) (Target, error) {
	cfg := StreamConfig{Addrs: s.Addrs, User: s.User, Password: s.Password, TLS: s.TLS, DB: s.DB, Sentinel: s.Sentinel, SentinelLogin: s.SentinelLogin,
		KeySpace: s.KeySpace, Connections: s.Connections}
	var t Target
	var err error
	switch s.Scheme {
	case "null":
		return Null{}, nil
	case "device":
		t, err = OpenDevice(s.Device)
	case "redis":
		t, err = DialRedis(ctx, cfg)
	case "memcached":
		t, err = DialMemcached(ctx, cfg)
	case "aerospike":
		t, err = DialAerospike(ctx, cfg, s.Namespace)
	default:
		if len(h.Seeds) == 0 {
			h.Seeds, h.Set = s.Addrs, cmp.Or(h.Set, s.KeySpace.String())
		}
		h.Connections, h.Transport = cmp.Or(s.Connections, h.Connections), s.Transport
		t, err = DialHeadroom(ctx, h)
	}
	if err != nil { // t may hold a nil pointer
		return nil, err
	}
	return t, nil
}
