package client

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"time"

	"headroom/node/client/route"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/node/wire"
)

// Default values for Config.
const (
	DefaultNamespace   = "default"
	DefaultTimeout     = 2 * time.Second
	DefaultDialTimeout = 10 * time.Second
	// DefaultMaxInFlight limits the requests in flight on one connection. That many requests of
	// 100 bytes take 2 MiB, a quarter of the send buffer.
	DefaultMaxInFlight = 16 << 10
)

// maxSeeds limits the number of seeds, which are dialed concurrently.
const maxSeeds = 32

// Zone is a rack (availability zone), a rack at a site, or a whole site.
type Zone = route.Zone

// Config configures a Client. Seeds is required, and so is one of Credentials, Identity and
// Insecure.
type Config struct {
	// Seeds are the "host:port" addresses of some nodes. One reachable seed is enough to
	// discover the others.
	Seeds []string
	// Credentials is a directory created by `headroom-node certs client`, or a node's
	// credentials directory. It is required unless Identity or Insecure is set.
	Credentials string
	// Identity is used instead of Credentials when its Roots are set.
	Identity certs.Credentials
	// Insecure disables authentication. Use it only on a trusted network, with nodes that were
	// started with --insecure.
	Insecure bool
	// Name appears in the nodes' logs and status. Empty means "client".
	Name string
	// Namespace is the namespace of calls without WithNamespace. Empty means DefaultNamespace.
	Namespace string
	// Timeout bounds a call whose context has no earlier deadline. Zero means
	// DefaultTimeout.
	Timeout time.Duration
	// DialTimeout bounds Dial if its context has no earlier deadline. Zero
	// means DefaultDialTimeout.
	DialTimeout time.Duration
	// MaxInFlight limits the requests in flight on one connection. Beyond it, Submit returns
	// ErrBusy. Zero means DefaultMaxInFlight.
	MaxInFlight int
	// Transport selects the protocol. The default, transport.Auto, uses TCP once that works, and QUIC
	// until then. Both are encrypted.
	Transport transport.Protocol
	// ReadZone is where this client runs, as in the nodes' rack and site settings. If it is set,
	// gets and batch gets prefer a complete replica in that zone and fall back to the master. With
	// strong consistency, the master confirms the replica's version, so the read is linearizable.
	// In an AP namespace, it can return a write that is not acknowledged yet, and with
	// commit: master it can also miss an acknowledged one. The zero Zone reads from masters only.
	ReadZone Zone
	// AfterDone, if not nil, is called after each series of Call.Done calls, on the goroutine that
	// made them, before that goroutine waits again. It lets a load generator submit and flush the
	// next requests together. It may also be called at other times. Like Done, it must not block.
	AfterDone func()
	// ManualFlush promises that Flush follows all Queued calls. The client then does not wake up every few
	// milliseconds to send them, which matters in a process with many clients.
	ManualFlush bool
	// PacketConn replaces the UDP socket, for simulated networks. The Client
	// closes it.
	PacketConn net.PacketConn
}

func (c Config) withDefaults() Config {
	c.Name = cmp.Or(c.Name, "client")
	c.Namespace = cmp.Or(c.Namespace, DefaultNamespace)
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.DialTimeout = cmp.Or(c.DialTimeout, DefaultDialTimeout)
	c.MaxInFlight = cmp.Or(c.MaxInFlight, DefaultMaxInFlight)
	if c.AfterDone == nil {
		c.AfterDone = func() {}
	}
	return c
}

// Validate returns an error for the first invalid field.
func (c *Config) Validate() error {
	switch {
	case len(c.Seeds) == 0:
		return errors.New("client: Config.Seeds is empty, give at least one node as host:port")
	case len(c.Seeds) > maxSeeds:
		return fmt.Errorf("client: %d seeds exceed the limit of %d", len(c.Seeds), maxSeeds)
	case len(c.Name) > wire.MaxName:
		return fmt.Errorf("client: name of %d bytes exceeds the limit of %d", len(c.Name), wire.MaxName)
	case c.Timeout < 0 || c.DialTimeout < 0:
		return errors.New("client: timeouts must not be negative")
	case c.MaxInFlight < 0 || c.MaxInFlight > 1<<20:
		return fmt.Errorf("client: MaxInFlight %d: must be 1 to %d", c.MaxInFlight, 1<<20)
	}
	return nil
}

// Option configures a single call.
type Option func(*callOptions)

type callOptions struct {
	namespace                     string
	ttl                           uint32
	checkGen                      bool
	generation                    uint16
	storeKey                      bool
	firstPartition, numPartitions int // the range of partitions to scan
	limit                         int // the maximum number of records to scan; zero for all
	stages                        *Stages
	withStamps                    bool
	digests                       []record.Digest // if not nil, a scan returns only these records
	unreadableWait                time.Duration   // how long a scan retries unreadable records
	onUnreadable                  func(Record) error
}

// WithTTL makes the record expire d after the write, rounded up to seconds. If d is zero or
// negative, the record never expires. Without this option, a write uses the namespace's default
// TTL. If the expiry would be later than record.MaxExpiry, the write fails with ErrTTL.
//
// The TTL counts from the next whole second, so the record lives for at least d. Writing a record
// back with its remaining lifetime therefore extends it; use WithKeptTTL instead.
func WithTTL(d time.Duration) Option {
	return func(o *callOptions) { o.ttl = ttlSeconds(d) }
}

// WithKeptTTL leaves the record's expiry unchanged.
func WithKeptTTL() Option { return func(o *callOptions) { o.ttl = wire.TTLKeep } }

// WithGeneration applies the write only if the record's generation is gen. If gen is zero, the record must not exist.
// If the check fails, the call returns ErrGeneration. Such a write is never resent.
func WithGeneration(gen uint16) Option {
	return func(o *callOptions) { o.checkGen, o.generation = true, gen }
}

// WithNamespace overrides Config.Namespace.
func WithNamespace(name string) Option { return func(o *callOptions) { o.namespace = name } }

// WithStoredKey stores the key in the record, so that scans return it. This adds the key's size
// to the record.
func WithStoredKey() Option { return func(o *callOptions) { o.storeKey = true } }

// WithPartitions limits a scan to n partitions, starting at first. Use it to divide a scan among
// several processes, or to resume at the partition of a *ScanError.
func WithPartitions(first, n int) Option {
	return func(o *callOptions) { o.firstPartition, o.numPartitions = first, n }
}

// WithLimit ends a scan after n records; zero means no limit. It is intended for short scans,
// because the partitions are then read sequentially.
func WithLimit(n int) Option { return func(o *callOptions) { o.limit = n } }

// WithStamps makes a scan set Record.Stamp.
func WithStamps() Option { return func(o *callOptions) { o.withStamps = true } }

// WithUnreadable lets a scan continue past records that are corrupt on all available replicas.
// Without it, such a scan fails with ErrUnavailable. After visiting all other records, the scan
// retries the corrupt ones for up to wait, in case they are repaired. It then calls f for each
// one that remains, with a Record that has no set, key or bins. A scan of one set reports the
// corrupt records of all sets, because their sets are unknown.
//
// Overwriting or deleting such a record repairs it.
func WithUnreadable(wait time.Duration, f func(Record) error) Option {
	return func(o *callOptions) { o.unreadableWait, o.onUnreadable = wait, f }
}

// WithDigests limits a scan to the records with these digests. Unlike Get, the scan returns
// their sets and stored keys.
func WithDigests(list []record.Digest) Option {
	return func(o *callOptions) { o.digests = append([]record.Digest{}, list...) }
}

// WithStages makes a batch, or a scan with WithLimit, write its latency breakdown to s. This
// costs one or two allocations per request. Other calls leave s unchanged; for a Call, use the
// field Stages.
func WithStages(s *Stages) Option { return func(o *callOptions) { o.stages = s } }

func ttlSeconds(d time.Duration) uint32 {
	if d <= 0 {
		return wire.TTLNever
	}
	// The result is capped just below the special TTL values. The cap is 136 years, a TTL that checkTTL rejects.
	return uint32(min((d-1)/time.Second+1, time.Duration(wire.TTLKeep-1)))
}

// maxUncheckedTTL is the largest TTL, in seconds, that checkTTL accepts without reading the clock. The client leaves
// the validation of such TTLs to the node. The value is 17 years.
const maxUncheckedTTL = 1 << 29

// checkTTL returns ErrTTL if a request would set an expiry that a record cannot hold.
func checkTTL(kind wire.Kind, ttl uint32) error {
	// The values from wire.TTLKeep up are special, and are not durations. A TTL counts from the next whole
	// second, hence the +1.
	writes := kind == wire.KindPut || kind == wire.KindTouch || kind == wire.KindOperate || kind == wire.KindBatchPut
	if writes && ttl > maxUncheckedTTL && ttl < wire.TTLKeep && record.CheckTTL(time.Now().Unix()+1, ttl) != nil {
		return ErrTTL
	}
	return nil
}

func (c *Client) resolveOptions(opts []Option) callOptions {
	o := callOptions{namespace: c.cfg.Namespace}
	for _, f := range opts {
		f(&o)
	}
	return o
}

// Key identifies a record by its set ("" for none) and an int, string or bytes value. The digest
// of a Key literal is computed at each use; NewKey computes it once. Do not change the fields of a key
// from NewKey or KeyOf, because it would still identify the old record.
type Key struct {
	Set   string
	Value record.Value

	digest    record.Digest
	hasDigest bool
}

// NewKey returns a key with a precomputed digest. The possible errors are record.ErrSet and
// record.ErrKey.
func NewKey(set string, value record.Value) (Key, error) {
	d, err := record.NewDigest(set, value)
	return Key{Set: set, Value: value, digest: d, hasDigest: err == nil}, err
}

// KeyOf returns a key for a known digest, such as that of a scanned record without a stored key.
// Its Value is absent.
func KeyOf(set string, d record.Digest) Key { return Key{Set: set, digest: d, hasDigest: true} }

// Digest returns the key's digest.
func (k Key) Digest() (d record.Digest, err error) {
	err = k.digestInto(&d)
	return d, err
}

// digestInto is like Digest, but writes the digest in place to avoid copying it.
func (k *Key) digestInto(d *record.Digest) (err error) {
	if k.hasDigest {
		*d = k.digest
		return nil
	}
	*d, err = record.NewDigest(k.Set, k.Value)
	return err
}
