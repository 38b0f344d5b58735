package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	goredis "github.com/redis/go-redis/v9"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/status"
)

const (
	fieldRecords    = 64 // of each protocol, so that every node has enough to train a dictionary
	fieldsPerRecord = 20
)

// fieldClient reads and writes the fields of records through one protocol.
type fieldClient struct {
	name  string
	set   func(key string, fields map[string]string) error
	touch func(key string) error
	get   func(key, field string) (map[string]string, error) // all fields, if field is empty
	// mayRepeat accepts the errors of a gateway's client whose node has stopped. It accepts no error that a node has sent.
	mayRepeat func(err error) bool
}

func nativeFields(t *testing.T, r *region) fieldClient {
	ctx := t.Context()
	c, err := client.Dial(ctx, client.Config{Seeds: r.addrs, Credentials: filepath.Join(r.dir, "client"), Timeout: generousDeadline,
		ReadZone: client.Zone{Rack: 1}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	keyOf := func(key string) client.Key { return client.Key{Set: "native", Value: record.String(key)} }

	return fieldClient{
		name:      "native",
		mayRepeat: func(error) bool { return false },
		set: func(key string, fields map[string]string) error {
			var ops []record.Op
			for name, value := range fields {
				ops = append(ops, record.Op{Kind: record.OpWrite, Bin: name, Value: record.String(value)})
			}
			_, err := c.Operate(ctx, keyOf(key), ops)
			return err
		},
		touch: func(key string) error { return c.Touch(ctx, keyOf(key), time.Hour) },
		get: func(key, field string) (map[string]string, error) {
			var got client.Record
			var err error
			if field == "" {
				got, err = c.Get(ctx, keyOf(key))
			} else {
				got, err = c.Operate(ctx, keyOf(key), []record.Op{{Kind: record.OpRead, Bin: field}})
			}

			fields := map[string]string{}
			for bin := range got.Bins.All() {
				fields[bin.Name], _ = bin.Value.Str()
			}
			for _, bin := range got.Results {
				fields[bin.Name], _ = bin.Value.Str()
			}
			return fields, err
		},
	}
}

func redisFields(t *testing.T, addrs []string) fieldClient {
	ctx := t.Context()
	var nodes []*goredis.Client
	for _, addr := range addrs {
		nodes = append(nodes, dialRedisWithoutRetries(t, addr))
	}
	anyNode := func() *goredis.Client { return nodes[rand.N(len(nodes))] }

	return fieldClient{
		name:      "redis",
		mayRepeat: func(err error) bool { return !errors.As(err, new(goredis.Error)) },
		set:       func(key string, fields map[string]string) error { return anyNode().HSet(ctx, key, fields).Err() },
		touch:     func(key string) error { return anyNode().Expire(ctx, key, time.Hour).Err() },
		get: func(key, field string) (map[string]string, error) {
			if field == "" {
				return anyNode().HGetAll(ctx, key).Result()
			}
			value, err := anyNode().HGet(ctx, key, field).Result()
			return map[string]string{field: value}, err
		},
	}
}

func aerospikeFields(t *testing.T, addr string) fieldClient {
	c := dialAerospike(t, addr)
	c.DefaultPolicy.ReplicaPolicy = as.RANDOM // so that nodes forward the reads
	keyOf := func(key string) *as.Key { k, _ := as.NewKey("default", "aerospike", key); return k }

	return fieldClient{
		name: "aerospike",
		mayRepeat: func(err error) bool {
			e, ok := errors.AsType[*as.AerospikeError](err)
			return ok && e.ResultCode < 0
		},
		set: func(key string, fields map[string]string) error {
			bins := as.BinMap{}
			for name, value := range fields {
				bins[name] = value
			}
			return c.Put(nil, keyOf(key), bins)
		},
		touch: func(key string) error { return c.Touch(nil, keyOf(key)) },
		get: func(key, field string) (map[string]string, error) {
			got, err := c.Get(nil, keyOf(key), strings.Fields(field)...)
			if err != nil {
				return nil, err
			}
			fields := map[string]string{}
			for name, value := range got.Bins {
				fields[name], _ = value.(string)
			}
			return fields, nil
		},
	}
}

func dialAerospike(t *testing.T, addr string) *as.Client {
	host, port, _ := net.SplitHostPort(addr)
	number, _ := strconv.Atoi(port)
	c, err := as.NewClient(host, number)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for _, p := range []*as.BasePolicy{c.DefaultPolicy, &c.DefaultWritePolicy.BasePolicy} {
		p.TotalTimeout, p.SocketTimeout = generousDeadline, generousDeadline
	}
	return c
}

// fieldModel is the only writer of its records, so it knows the result of every read.
type fieldModel struct {
	fieldClient
	t       *testing.T
	want    [fieldRecords]map[string]string
	repeats int
}

// compressibleText returns about 2 to 4 kB.
func compressibleText() string {
	var text strings.Builder
	for range 50 + rand.N(50) {
		fmt.Fprintf(&text, `{"product":%d,"state":"in the basket"},`, rand.N(100_000))
	}
	return text.String()
}

// do runs a request, which must be idempotent, until it succeeds.
func (m *fieldModel) do(request func() error) {
	for end := time.Now().Add(generousDeadline); !m.t.Failed(); time.Sleep(modelInterval) {
		err := request()
		if err == nil {
			return
		}
		if !m.mayRepeat(err) || time.Now().After(end) {
			m.t.Errorf("%s: %v", m.name, err)
		}
		m.repeats++
	}
}

// write gives new values to count fields of a record.
func (m *fieldModel) write(key, count int) {
	fields := map[string]string{}
	for _, field := range rand.Perm(fieldsPerRecord)[:count] {
		fields[fmt.Sprint("f", field)] = compressibleText()
	}
	m.do(func() error { return m.set(strconv.Itoa(key), fields) })
	maps.Copy(m.want[key], fields)
}

func (m *fieldModel) check(key int, field string) {
	want := m.want[key]
	if field != "" {
		want = map[string]string{field: want[field]}
	}
	m.do(func() error {
		got, err := m.get(strconv.Itoa(key), field)
		if err == nil && !maps.Equal(got, want) {
			m.t.Errorf("%s: record %d, field %q: got %.40q, want %.40q", m.name, key, field, got, want)
		}
		return err
	})
}

func (m *fieldModel) run(ctx context.Context) {
	rounds := 0
	for ; ctx.Err() == nil && !m.t.Failed(); rounds++ {
		key := rand.N(fieldRecords)
		switch rounds % 8 {
		case 0:
			m.write(key, fieldsPerRecord) // too much for a change, so the record travels compressed
		case 1:
			m.do(func() error { return m.touch(strconv.Itoa(key)) })
		default:
			m.write(key, 1)
		}
		m.check(key, "")
		m.check(rand.N(fieldRecords), fmt.Sprint("f", rand.N(fieldsPerRecord)))
		time.Sleep(modelInterval)
	}
	m.t.Logf("%s: %d rounds, %d repeated requests", m.name, rounds, m.repeats)
}

// startInTwoZones starts three nodes with gateways, and returns a model with its records for each protocol. Nodes 1 and 2 share
// a zone, so each of them reads some values from the other.
func startInTwoZones(t *testing.T, path, namespace string) (*region, []*fieldModel) {
	r := newPlainRegion(t, path, scratchDir(t), "127.0.0.1", namespace)
	var redisAddrs []string
	var aerospikeAddr string
	for n := range r.addrs {
		redisAddrs, aerospikeAddr = append(redisAddrs, freeAddr(t)), freeAddr(t)
		r.edit(t, n, "namespaces:",
			fmt.Sprintf("rack: %d\nredis-protocol: %s\nclient-protocol: %s\nnamespaces:", 1+n/2, redisAddrs[n], aerospikeAddr))
	}
	r.startAll(t, path)
	if strings.Contains(namespace, "strong") { // release 0.10 needs a roster
		r.await(t, 0, nil, "roster", "set", "--nodes", "all")
	}

	var models []*fieldModel
	for _, c := range []fieldClient{nativeFields(t, r), redisFields(t, redisAddrs), aerospikeFields(t, aerospikeAddr)} {
		m := &fieldModel{fieldClient: c, t: t}
		for key := range m.want {
			m.want[key] = map[string]string{}
			m.write(key, fieldsPerRecord)
		}
		models = append(models, m)
	}
	return r, models
}

// underLoad runs the models while f runs, and then checks all their records.
func underLoad(t *testing.T, models []*fieldModel, f func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, m := range models {
		running.Go(func() {
			m.run(ctx)
			for key := range m.want {
				m.check(key, "")
			}
		})
	}
	f()
}

func TestARollingUpgradeKeepsPartialWritesAndZoneReadsExact(t *testing.T) {
	const onDevices = ", device: fields#.dev, device-size: 128MiB"
	f := func(name, settings, mode string) {
		t.Run(name, func(t *testing.T) {
			testmark.Exhaustive(t)
			old := previousProgram(t, "node")
			r, models := startInTwoZones(t, old, "{name: default, compression: true"+settings+"}")
			replaceAll := func(path string) {
				for n := range r.addrs {
					r.replace(t, n, path)
					wait(t, 2*time.Second)
				}
			}

			underLoad(t, models, func() {
				replaceAll(program("node"))
				for n := range r.addrs {
					r.await(t, n, func(out string) bool {
						var s struct{ Namespaces [1]status.Namespace }
						err, ns := json.Unmarshal([]byte(out), &s), &s.Namespaces[0]
						return t.Failed() || err == nil && ns.Mode == mode && ns.ZoneReads > 50 && ns.CompressionRatio > 1.5
					}, "status", "--json")
				}
				if mode == "ap" {
					replaceAll(old)
				}
			})
		})
	}
	f("defaults", "", "strong")
	f("strong on devices", onDevices+", consistency: strong", "strong")
	f("AP on devices, and back", onDevices+", consistency: available", "ap")
}
