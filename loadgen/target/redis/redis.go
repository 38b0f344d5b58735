// Package redis is the load driver for Redis and Valkey: single servers, proxies, clusters and
// primaries behind Sentinels. It speaks RESP2 or RESP3 and follows topology changes; package stream owns
// the connections. Console sends administrative commands. Start reading at Dial.
package redis

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// Driver returns the driver for redis://, valkey:// and their TLS variants.
func Driver() target.Driver {
	return target.Driver{
		Schemes: []string{"redis", "valkey", "rediss", "valkeys", "redis+unix", "valkey+unix", "unix"},
		AddressForms: []string{"redis://[USER@]HOST:PORT[/DB]", "valkey://…", "rediss://… or valkeys://… (over TLS)",
			"redis+unix:///PATH[?db=N]"},
		SupportsPools: true, SupportsReplicas: true, Parse: parseSpec, Open: Dial,
	}
}

// The values of target.Spec.Dialect. The default is RESP2.
const dialectRESP2, dialectRESP3 = "resp2", "resp3"

// HandlesSpec reports whether s is an address of this driver.
func HandlesSpec(s *target.Spec) bool { return s.Scheme == Driver().Schemes[0] }

func parseSpec(s *target.Spec, scheme, text string) error {
	s.KeyPrefix = true
	if scheme == "rediss" || scheme == "valkeys" {
		s.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}

	var db, settings string
	var err error
	if strings.HasSuffix(scheme, "unix") {
		settings, err = s.ParseSocket(text)
		err = cmp.Or(err, s.ParseQuery(settings, "protocol=resp3, connections=N (per lane) or db=N",
			map[string]*string{"db": &db, "protocol": &s.Dialect}))
	} else {
		db, settings, err = s.ParseURL(text, "6379")
		err = cmp.Or(err, s.ParseQuery(settings, "protocol=resp3, connections=N (per lane) or sentinel=NAME",
			map[string]*string{"sentinel": &s.Sentinel, "protocol": &s.Dialect}))
	}
	if err != nil {
		return err
	}

	if !slices.Contains([]string{"", dialectRESP2, dialectRESP3}, s.Dialect) {
		return fmt.Errorf("protocol %q, want %s or %s", s.Dialect, dialectRESP2, dialectRESP3)
	}
	s.NamesDB = db != ""
	if s.DB, err = strconv.Atoi(cmp.Or(db, "0")); err != nil || s.DB < 0 {
		return errors.New("the database is not a number")
	}
	return nil
}

// numRedirectProbes is the number of keys that are read to detect a cluster that denies CLUSTER SLOTS. In a
// cluster of two nodes, the probability that the probed node owns them all is 2^-16.
const numRedirectProbes = 16

// Dial connects to Redis or Valkey. The addresses may be those of Sentinels, seed
// nodes of one cluster, or independent servers or proxies, over which the keys are sharded.
//
// Records are strings. A batch is one MGET or MSET, or pipelined SETs if the records have a TTL. Operate is
// an INCR of a separate counter key.
func Dial(ctx context.Context, cfg *target.Spec) (target.Target, error) {
	servers := newServers(cfg)
	t, err := discoverTopology(ctx, cfg, servers)
	if err != nil {
		return nil, err
	}

	if detectConsistency(ctx, t.(stream.QueryableTarget)) == stream.ConsistencyStrong {
		for _, s := range servers {
			s.Protocol = protocol{Spec: s.Spec, avoidsMSET: true}
		}
	}
	return t, nil
}

// newServers returns a server for each address.
func newServers(cfg *target.Spec) (servers []*stream.Server) {
	for _, addr := range cfg.Addrs {
		servers = append(servers, newServer(stream.SpecForServer(cfg, addr), false))
	}
	return servers
}

// discoverServers returns the target for the topology behind the addresses.
func discoverServers(ctx context.Context, cfg *target.Spec) (target.Target, error) {
	return discoverTopology(ctx, cfg, newServers(cfg))
}

// discoverTopology is discoverServers for the result of newServers.
func discoverTopology(ctx context.Context, cfg *target.Spec, servers []*stream.Server) (target.Target, error) {
	if cfg.Sentinel != "" {
		return dialSentinel(ctx, cfg)
	}

	maps := make([]*stream.SlotMap, len(cfg.Addrs))
	errs := stream.ForEachAddr(ctx, cfg.Addrs, func(ctx context.Context, i int) (err error) {
		maps[i], err = identifyServer(ctx, servers[i])
		return err
	})

	// Only the nodes of a cluster have a slot map.
	first := slices.IndexFunc(maps, func(m *stream.SlotMap) bool { return m != nil })
	switch {
	case first < 0 && cfg.FindReplicas && errors.Join(errs...) == nil:
		return shardWithReplicas(ctx, cfg, servers)
	case first < 0:
		return stream.NewShardedTarget(cfg, servers, errs)
	case target.IsSocketPath(cfg.Addrs[first]):
		return nil, errors.New("this is a node of a cluster, whose clients connect over TCP: give redis://HOST:PORT")
	}

	for i, m := range maps {
		responded := errs[i] == nil // a seed may be down
		if responded && (m == nil || !sameCluster(m, maps[first])) {
			return nil, fmt.Errorf("%s does not belong to the cluster of %s: give nodes of one cluster, or only independent servers", cfg.Addrs[i], cfg.Addrs[first])
		}
	}

	c := newCluster(cfg, maps[first])
	c.slotMapSource = cfg.Addrs[first]
	if err := c.checkPrimaries(ctx); err != nil {
		return nil, err
	}
	if err := c.requireReplicas(ctx); err != nil {
		return nil, err
	}
	c.wg.Go(c.watchStalls)
	return c, nil
}

func newServer(s *target.Spec, unbatched bool) *stream.Server {
	return &stream.Server{Spec: s, Protocol: protocol{Spec: s, splitsBatches: unbatched}}
}

// protocol implements stream.Protocol.
type protocol struct {
	Spec *target.Spec
	// splitsBatches sends a batch as pipelined single-key commands. A cluster node's records are spread over many
	// slots, and one MGET or MSET cannot span slots.
	splitsBatches bool
	// avoidsMSET does the same for writes only. Headroom rejects an MSET of several keys in a strong-consistency namespace.
	avoidsMSET bool
}

func (p protocol) splitsWrites() bool { return p.splitsBatches || p.avoidsMSET }

func (p protocol) NewCodec() stream.Codec { return &codec{protocol: p} }

func (protocol) CheckTTL(time.Duration) error { return nil }

func (protocol) CheckSupported(k target.Kind) error {
	if k == target.Scan {
		return errors.New("redis does not support range scans; SCAN only iterates over the whole key space")
	}
	return nil
}

func (p protocol) Describe() (dialect, batch string) {
	dialect = strings.ToUpper(cmp.Or(p.Spec.Dialect, dialectRESP2))
	if p.splitsBatches {
		return dialect, "single commands in one write"
	}
	if p.avoidsMSET {
		return dialect, "MGET and pipelined SETs"
	}
	return dialect, "MGET and MSET; pipelined SETs with a TTL"
}

// identifyServer logs in and returns the server's slot map, which is nil outside a cluster. It sets s.Proxy.
func identifyServer(ctx context.Context, s *stream.Server) (m *stream.SlotMap, err error) {
	err = s.Query(ctx, func(rw *bufio.ReadWriter) error {
		reply, err := query(rw, "CLUSTER", "SLOTS")
		switch {
		case stream.IsHangUp(err): // twemproxy closes the connection at a command that it does not support
			s.Proxy = true
			return nil
		case err != nil:
			return err
		case reply.err == nil:
			m, err = parseSlots(reply, s.Spec.Addrs[0])
			return err
		case target.IsPermanent(reply.err) && detectRedirects(rw, s.Spec.KeySpace):
			return &target.PermanentError{Text: fmt.Sprintf("this is a node of a cluster, and clients need CLUSTER SLOTS (ACL rule +cluster|slots) to find the others: %v", reply.err)}
		}
		return nil
	})
	return m, err
}

// detectRedirects reports whether the server sends the client to another node for any of a few keys.
func detectRedirects(rw *bufio.ReadWriter, names target.KeySpace) bool {
	for key := range uint64(numRedirectProbes) {
		r, err := query(rw, "GET", string(names.AppendName(nil, key, target.Read)))
		if err != nil || r.err != nil {
			_, moved := errors.AsType[*stream.Redirect](r.err)
			return moved
		}
	}
	return false
}

// Handshake logs in, selects the database and checks that the server responds.
func (c *codec) Handshake(rw *bufio.ReadWriter) error {
	if err := c.Reauthenticate(rw); err != nil {
		return err
	}

	err := expectStatus(rw, "PONG", "PING")
	switch errorClass(err) {
	case classNoPerm: // a restricted user does not need PING
		return nil
	case classLoading, classMasterDown, classMisconf: // the server still responds to INFO
		if c.Spec.AcceptFailing {
			return nil
		}
	}
	return err
}

// Reauthenticate implements stream.Reauthenticator. It logs in and selects the protocol and the database.
func (c *codec) Reauthenticate(rw *bufio.ReadWriter) error {
	if err := logIn(rw, c.Spec); err != nil {
		return err
	}
	if c.Spec.Dialect == dialectRESP3 {
		r, err := query(rw, "HELLO", "3")
		if err = cmp.Or(err, r.err); err != nil {
			return fmt.Errorf("switch to RESP3: %w", err)
		}
	}
	if c.Spec.DB != 0 {
		if err := expectStatus(rw, "OK", "SELECT", strconv.Itoa(c.Spec.DB)); err == stream.ErrHungUp {
			return &target.PermanentError{Text: "the server closed the connection at SELECT: a proxy has no numbered databases, and a TLS port needs --target-tls"}
		} else if err != nil {
			return fmt.Errorf("database %d: %w", c.Spec.DB, err)
		}
	}
	return nil
}

// logIn authenticates, if cfg has a user or a password.
func logIn(rw *bufio.ReadWriter, cfg *target.Spec) error {
	if cfg.User == "" || !cfg.Password.Empty() {
		return authenticate(rw, cfg.User, cfg.Password)
	}
	// redis-cli treats WORD in redis://WORD@host as a password, but it may also be a user without a password.
	err := authenticate(rw, "", address.NewSecret(cfg.User))
	if target.IsPermanent(err) && authenticate(rw, cfg.User, cfg.Password) == nil {
		return nil
	}
	return err
}

// authenticate sends AUTH, unless both user and password are empty.
func authenticate(rw *bufio.ReadWriter, user string, password address.Secret) error {
	var err error
	switch {
	case user != "":
		err = expectStatus(rw, "OK", "AUTH", user, password.Reveal())
	case !password.Empty():
		err = expectStatus(rw, "OK", "AUTH", password.Reveal())
	}
	if e, ok := errors.AsType[*replyError](err); ok { // every error response to AUTH is permanent
		text := e.text
		if e.class == classErr { // a proxy may quote the request
			text = password.Hide(text)
		}
		return &replyError{class: e.class, text: text, permanent: true}
	}
	return err
}

// expectStatus sends a command whose reply must be the given status.
func expectStatus(rw *bufio.ReadWriter, status string, words ...string) error {
	r, err := query(rw, words...)
	if stream.IsHangUp(err) {
		return stream.ErrHungUp
	}
	if err = cmp.Or(err, r.err); err == nil && r.text != status {
		return fmt.Errorf("not a Redis server: it responds with %.40q to %s", r.text, words[0])
	}
	return err
}
