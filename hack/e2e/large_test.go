package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

func randomValue(seed byte, size int) []byte {
	value := make([]byte, size)
	rand.NewChaCha8([32]byte{seed}).Read(value)
	return value
}

func valueBins(value []byte) []record.Bin {
	return []record.Bin{{Name: "v", Value: record.Bytes(value)}}
}

func bytesOf(r *client.Record) []byte {
	v, _ := r.Get("v")
	value, _ := v.Bytes()
	return value
}

// largeProtocol writes and reads values through one protocol.
type largeProtocol struct {
	name     string
	put      func(key string, value []byte) error
	get      func(key string) ([]byte, error)
	isTooBig func(err error) bool
}

func namesLimit(err error) bool { return err != nil && strings.Contains(err.Error(), "8 MiB") }

// startWithGateways starts three nodes on files, and returns a client of each protocol.
func startWithGateways(t *testing.T) (*region, []largeProtocol) {
	r := newPlainRegion(t, program("node"), scratchDir(t), "127.0.0.1", "{name: default, device: large#.dev, device-size: 128MiB}")
	var redisAddr, aerospikeAddr string
	for n := range r.addrs {
		redisAddr, aerospikeAddr = freeAddr(t), freeAddr(t)
		r.edit(t, n, "namespaces:", fmt.Sprintf("redis-protocol: %s\nclient-protocol: %s\nnamespaces:", redisAddr, aerospikeAddr))
	}
	r.startAll(t, program("node"))

	ctx, native, redis := t.Context(), r.dial(t, "default"), dialRedisWithoutRetries(t, redisAddr)
	aerospike := dialAerospike(t, aerospikeAddr)
	aerospikeKey := func(key string) *as.Key { k, _ := as.NewKey("default", "", key); return k }

	return r, []largeProtocol{{
		name: "native",
		put: func(key string, value []byte) error {
			return native.Put(ctx, client.Key{Value: record.String(key)}, valueBins(value), client.WithStoredKey())
		},
		get: func(key string) ([]byte, error) {
			got, err := native.BatchGet(ctx, []client.Key{{Value: record.String(key)}})
			if err != nil {
				return nil, err
			}
			return bytesOf(&got[0].Record), got[0].Err
		},
		isTooBig: namesLimit,
	}, {
		name:     "redis",
		put:      func(key string, value []byte) error { return redis.Set(ctx, key, value, 0).Err() },
		get:      func(key string) ([]byte, error) { return redis.Get(ctx, key).Bytes() },
		isTooBig: namesLimit,
	}, {
		name: "aerospike",
		put: func(key string, value []byte) error {
			return aerospike.Put(nil, aerospikeKey(key), as.BinMap{"v": value})
		},
		get: func(key string) ([]byte, error) {
			got, err := aerospike.Get(nil, aerospikeKey(key))
			if err != nil {
				return nil, err
			}
			return got.Bins["v"].([]byte), nil
		},
		isTooBig: func(err error) bool { return errors.Is(err, &as.AerospikeError{ResultCode: types.RECORD_TOO_BIG}) },
	}}
}

func TestValuesOf8MiBSurviveAKillARebuildAndARestore(t *testing.T) {
	const keysPerProtocol = 2
	r, protocols := startWithGateways(t)
	each := func(f func(p largeProtocol, key string, value []byte)) {
		for i := range len(protocols) * keysPerProtocol {
			f(protocols[i/keysPerProtocol], fmt.Sprint(strings.Repeat("k", 200), i), randomValue(byte(i), 8<<20))
		}
	}
	check := func(when string) {
		t.Helper()
		each(func(p largeProtocol, key string, want []byte) {
			if got, err := p.get(key); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("%s, %s reads %d bytes (%v), want the %d that were written", when, p.name, len(got), err, len(want))
			}
		})
	}

	each(func(p largeProtocol, key string, value []byte) {
		if err := p.put(key, value); err != nil {
			t.Fatalf("%s: %v", p.name, err)
		}
		if err := p.put(key, make([]byte, 9<<20)); !p.isTooBig(err) {
			t.Errorf("%s: a value of 9 MiB gets %v", p.name, err)
		}
	})
	check("after the writes")

	// The last node loses its device and is rebuilt. The second one then recovers its records with a scan.
	for _, n := range []int{2, 1} {
		r.await(t, n, nil, "safe-to-stop")
		if err := r.procs[n].Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = r.procs[n].Wait() // killed
		if n == 2 {
			if err := os.Remove(filepath.Join(r.dir, "large3.dev")); err != nil {
				t.Fatal(err)
			}
		}
		r.start(t, n, program("node"))
		r.awaitSettled(t)
	}
	check("after the kills")

	backup := filepath.Join(r.dir, "backup")
	r.mustRun(t, program("node"), "backup", "--rate", "0", "--out", backup)
	each(func(p largeProtocol, key string, _ []byte) {
		if err := p.put(key, []byte("mistake")); err != nil {
			t.Fatalf("%s: %v", p.name, err)
		}
	})
	r.mustRun(t, program("node"), "restore", "--rate", "0", "--replace", backup)
	check("after the restore")
}

// The first region is upgraded while the second one, its XDR destination, runs the previous release.
func TestLargeRecordsWaitUntilEveryNodeIsUpgraded(t *testing.T) {
	testmark.Exhaustive(t)
	old, current := previousProgram(t, "node"), program("node")
	regions := newRegions(t, old, scratchDir(t), [2]int{2, 1})
	a, b := regions[0], regions[1]
	redisAddr := freeAddr(t)
	a.edit(t, 0, "namespaces:\n", fmt.Sprintf("redis-protocol: %s\nredis-namespace: cache\nnamespaces:\n", redisAddr))
	b.startAll(t, old)
	a.start(t, 0, current)
	a.start(t, 1, old)
	a.awaitSettled(t)

	ctx, value := t.Context(), randomValue(1, 2<<20)
	key := func(n int) client.Key { return client.Key{Value: record.Int(int64(n))} }
	wantRejected := func(c *client.Client, why string) {
		t.Helper()
		for n := range 8 { // with either node as the master
			if err := c.Put(ctx, key(n), valueBins(value)); !errors.Is(err, client.ErrTooBig) {
				t.Fatalf("%s, a put of 2 MiB gets %v", why, err)
			}
			if err := c.Put(ctx, key(n), valueBins(value[:100])); err != nil {
				t.Fatalf("%s, a small put gets %v", why, err)
			}
		}
	}
	wantRejected(a.dial(t, "cache"), "with an old member")
	redis := dialRedisWithoutRetries(t, redisAddr)
	for n := range 8 {
		if err := redis.Set(ctx, strconv.Itoa(n), value, 0).Err(); !namesLimit(err) {
			t.Fatalf("with an old member, a SET of 2 MiB gets %v", err)
		}
	}

	a.replace(t, 1, current)
	a.awaitShipped(t)
	orders := a.dial(t, "orders")
	wantRejected(orders, "with an old destination")

	b.stop(t, 0)
	b.startAll(t, current)
	a.awaitShipped(t)
	if err := orders.Put(ctx, key(0), valueBins(value)); err != nil {
		t.Fatal(err)
	}
	a.awaitShipped(t)
	if got, err := b.dial(t, "orders").Get(ctx, key(0)); err != nil || !bytes.Equal(bytesOf(&got), value) {
		t.Errorf("the destination has %d bytes (%v), want the %d that were written", len(bytesOf(&got)), err, len(value))
	}

	// The previous release, as a client and on the devices.
	for _, args := range [][]string{{"get", "0"}, {"scan"}} {
		out, code := runCommand(t, regionTimeout, old, append(append(args, "--namespace", "orders"), b.flags(0)...)...)
		if code != 1 || !strings.Contains(out, "larger than 1 MiB") {
			t.Errorf("the previous release's %s: exit code %d: %.300s", args[0], code, out)
		}
	}
	b.stop(t, 0)
	t.Chdir(b.dir)
	out, code := runCommand(t, regionTimeout, old, "run", "--config", "node1.yaml")
	if code == 0 || !strings.Contains(out, "has format 3") {
		t.Errorf("the previous release on devices with a large record: exit code %d: %s", code, out)
	}
}
