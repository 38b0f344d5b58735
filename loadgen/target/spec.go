package target

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/address"
)

const (
	// maxConnections bounds the connections of one lane.
	maxConnections = 4096
	// maxAddrs limits the addresses of one target. The addresses are seeds, so they need not include every node.
	maxAddrs = 1024
	// maxSocketPath is the longest path of a Unix socket on Linux.
	maxSocketPath = 107
)

// A Driver connects the generator to the targets of one protocol.
type Driver struct {
	// Schemes are the names that select the driver in an address. The first one is Spec.Scheme.
	Schemes []string
	// AddressForms show the accepted addresses in help texts and errors.
	AddressForms []string
	// OpaqueAddress reports that an address is SCHEME:TEXT, not SCHEME://TEXT.
	OpaqueAddress bool
	// SupportsPools reports that the driver's targets implement Pooler, and SupportsReplicas that it honours Spec.FindReplicas.
	SupportsPools, SupportsReplicas bool
	// Parse fills in s from the text after the scheme. Its errors must not quote a password.
	Parse func(s *Spec, scheme, text string) error
	// Open connects to the target. The context applies only to connecting.
	Open func(ctx context.Context, s *Spec) (Target, error)
}

// Spec is the parsed address of a target, with the credentials for it.
type Spec struct {
	Scheme string   // the first of Driver.Schemes
	Addrs  []string // host:port, or the path of a Unix socket
	// ThirdParty reports a server other than Headroom, which takes a user, a password and TLS.
	ThirdParty bool
	// KeyPrefix reports that KeySpace is a prefix of the keys, not the name of a set.
	KeyPrefix bool
	KeySpace  KeySpace
	// User may be a password if Password is empty, as in redis://PASSWORD@host. Never print it.
	User     string
	Password address.Secret
	TLS      *tls.Config // nil for a plain connection
	// Connections is the number of connections per lane, or for Headroom per node. Zero selects
	// the driver's default.
	Connections int
	// FindReplicas makes Open discover the replicas of each primary, for Pool.ReadReplicas.
	FindReplicas bool
	// Scripts lists the Lua scripts that each connection of a Redis load loads, so that EVALSHA works on every server.
	Scripts []string
	// AcceptFailing makes Open accept Redis servers that cannot take a load, so that their statistics can be read.
	AcceptFailing bool
	// Dial, if set, replaces the network of the Redis and memcached drivers, as in a simulation.
	Dial func(addr string) (net.Conn, error)

	Namespace     string       // the Aerospike namespace
	DB            int          // the Redis database
	NamesDB       bool         // the address names DB, even if that is zero
	Sentinel      string       // the name of the primary that the Redis Sentinels at Addrs monitor
	SentinelLogin Login        // set if the Sentinels have other credentials than the primary
	Dialect       string       // "text" or "binary" for memcached, "resp2" or "resp3" for Redis, or empty for the default
	Transport     string       // the transport protocol of Headroom clients
	Device        DeviceConfig // the caller sets Device.Value before Open
}

// PasswordPollInterval is the interval at which a client that cannot read Spec.Password for each login checks it for a renewal.
const PasswordPollInterval = 100 * time.Millisecond

// Login is a user, which may be empty, and a password.
type Login struct {
	User     string
	Password address.Secret
}

// DeviceConfig selects a device. The caller must have confirmed that its contents may be overwritten.
type DeviceConfig struct {
	Path  string // a file, a block device, or emulated:PROFILE[@DILATION]:PATH
	Size  int64  // the size of a new file, or the part of a block device to use; zero means all
	Value int    // the size of the largest value in bytes
}

// ParseURL parses the text [USER[:PASSWORD]@]HOST[:PORT],…[/PATH][?QUERY] of a third-party server,
// and returns the path and the query. It does not use net/url, which rejects unescaped characters
// in a password and quotes the password in its error.
func (s *Spec) ParseURL(text, defaultPort string) (path, query string, err error) {
	s.ThirdParty = true
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		if err := s.parseLogin(text[:at]); err != nil {
			return "", "", err
		}
		text = text[at+1:]
	}

	text, query, _ = strings.Cut(text, "?")
	hosts, path, _ := strings.Cut(text, "/")
	for host := range strings.SplitSeq(hosts, ",") {
		s.Addrs = append(s.Addrs, withPort(host, defaultPort))
	}
	return strings.Trim(path, "/"), query, CheckAddrs(s.Addrs)
}

// ParseSocket parses the text [USER[:PASSWORD]@]/PATH[?QUERY] of a server at a Unix socket, and
// returns the query.
func (s *Spec) ParseSocket(text string) (query string, err error) {
	s.ThirdParty = true
	if at := strings.LastIndex(text, "@/"); at >= 0 {
		if err := s.parseLogin(text[:at]); err != nil {
			return "", err
		}
		text = text[at+1:]
	}

	path, query, _ := strings.Cut(text, "?")
	if !IsSocketPath(path) || len(path) > maxSocketPath {
		return "", fmt.Errorf("want the absolute path of a Unix socket after the ://, of at most %d bytes", maxSocketPath)
	}
	s.Addrs = []string{path}
	return query, nil
}

// IsSocketPath reports whether an element of Spec.Addrs is the path of a Unix socket.
func IsSocketPath(addr string) bool { return strings.HasPrefix(addr, "/") }

// ParseQuery parses the settings after the ? of an address. It accepts "connections" and the keys of extra, whose
// values it stores through extra's pointers. usage describes the accepted settings in errors.
func (s *Spec) ParseQuery(query, usage string, extra map[string]*string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return fmt.Errorf("invalid settings after the ?, want %s", usage)
	}

	for key, values := range values {
		switch {
		case key == "connections":
			s.Connections, err = strconv.Atoi(values[0])
			if err != nil || s.Connections < 1 || s.Connections > maxConnections {
				return fmt.Errorf("connections %q, want 1 to %d", values[0], maxConnections)
			}
		case extra[key] != nil && values[0] != "":
			*extra[key] = values[0]
		default:
			return fmt.Errorf("unknown setting %q, want %s", key, usage)
		}
	}
	return nil
}

// parseLogin parses USER[:PASSWORD], each with or without percent-encoding.
func (s *Spec) parseLogin(text string) error {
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

// withPort adds the usual port to a host that has none.
func withPort(host, port string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	if inner, ok := strings.CutPrefix(host, "["); ok && strings.HasSuffix(inner, "]") {
		return host + ":" + port
	}
	if strings.Contains(host, ":") {
		return host // CheckAddrs reports the error
	}
	return host + ":" + port
}

// CheckAddrs returns an error unless addrs is a list of host:port. The error quotes no address.
func CheckAddrs(addrs []string) error {
	if len(addrs) > maxAddrs {
		return fmt.Errorf("%d addresses, want at most %d: a few seed nodes are enough to discover the others", len(addrs), maxAddrs)
	}

	for i, a := range addrs {
		host, port, err := net.SplitHostPort(a)
		if err != nil && strings.Count(a, ":") > 1 && !strings.Contains(a, "[") {
			return fmt.Errorf("address %d is not HOST:PORT: put an IPv6 address in brackets, such as [::1]:4300", i+1)
		}

		n, portErr := strconv.Atoi(port)
		validPort := portErr == nil && n >= 1 && n <= 65535
		validHost := host != "" && !strings.ContainsAny(host, " /\\")
		if err != nil || !validHost || !validPort {
			return fmt.Errorf("address %d is not HOST:PORT", i+1)
		}
	}
	return nil
}

// HideSecrets masks the target's passwords, and any URL with a password, in the output of another program.
func (s *Spec) HideSecrets(text string) string {
	// Without a password, the user may be the password; see Spec.User.
	text = cmp.Or(s.Password, address.NewSecret(s.User)).Hide(text)
	text = s.SentinelLogin.Password.Hide(text)
	return address.MaskSecrets(text, strings.Fields(text))
}
