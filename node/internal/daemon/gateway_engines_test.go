package daemon

import (
	"encoding/binary"
	"fmt"
	"maps"
	"path/filepath"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
)

// engine is a node with one kind of storage, and a client of each protocol.
type engine struct {
	n      *Node
	own    *client.Client
	other  *as.Client
	device bool
}

const engineBlock = 128 << 10

// onEachEngine runs a behaviour test on each path that a request can take through the node.
func onEachEngine(t *testing.T, test func(*testing.T, *engine)) {
	for name, ns := range map[string]NamespaceConfig{"memory": {}, "device": {DeviceSize: 64 << 20}, "strong": {DeviceSize: 64 << 20, Strong: true}} {
		t.Run(name, func(t *testing.T) {
			if name != "device" {
				testmark.Slow(t)
			}
			t.Parallel()
			e := &engine{device: ns.DeviceSize > 0}
			e.n, e.own, e.other = twoDoors(t, func(c *Config) {
				ns.Name, c.DataDir = "default", t.TempDir()
				if e.device {
					ns.Devices, ns.WriteBlock = []string{filepath.Join(c.DataDir, "a.dev")}, engineBlock
				}
				c.Namespaces = []NamespaceConfig{ns}
			})
			if ns.Strong {
				eventually(t, "the roster is set", func() bool { return e.n.SetRoster(RosterChange{Namespace: "default"}).Error == "" })
			}
			key, _ := as.NewKey("default", "filler", -1)
			eventually(t, "the client finds the master", func() bool { _, err := e.other.Exists(nil, key); return err == nil })
			test(t, e)
		})
	}
}

// flush pushes all records out of the write buffers, so that the next request reads the device.
func (e *engine) flush(t *testing.T) {
	t.Helper()
	if !e.device {
		return
	}
	key := client.Key{Set: "filler", Value: record.Int(time.Now().UnixNano())}
	filler := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, engineBlock*3/4))}}
	if err := e.own.Put(t.Context(), key, filler); err != nil {
		t.Fatal(err)
	}
	d, _ := key.Digest()
	for i := int64(0); ; i++ {
		if _, _, _, ready := e.n.namespaces[0].store.GetNonblocking(&d, nil); !ready {
			return
		}
		if err := e.own.Put(t.Context(), client.Key{Set: "filler", Value: record.Int(i)}, filler); err != nil {
			t.Fatal(err)
		}
	}
}

func wantCode(t *testing.T, what string, err as.Error, want types.ResultCode) {
	t.Helper()
	if err == nil || !err.Matches(want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestReadTouchRenewsTheTTL(t *testing.T) {
	onEachEngine(t, func(t *testing.T, e *engine) {
		const ttl = 1000
		single, batch, write := *e.other.DefaultPolicy, *e.other.DefaultBatchPolicy, *e.other.DefaultWritePolicy
		single.ReadTouchTTLPercent, batch.ReadTouchTTLPercent, write.Expiration = 100, 100, ttl
		early := single
		early.ReadTouchTTLPercent = 50
		reads := map[string]func(k *as.Key) as.Error{
			"get":    func(k *as.Key) as.Error { _, err := e.other.Get(&single, k); return err },
			"header": func(k *as.Key) as.Error { _, err := e.other.GetHeader(&single, k); return err },
			"batch":  func(k *as.Key) as.Error { _, err := e.other.BatchGet(&batch, []*as.Key{k, k}); return err },
			"early":  func(k *as.Key) as.Error { _, err := e.other.Get(&early, k); return err },
			"plain":  func(k *as.Key) as.Error { _, err := e.other.Get(nil, k); return err },
		}
		header := func(name string) client.Record {
			r, err := e.own.GetHeader(t.Context(), client.Key{Value: record.String(name)})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		before := map[string]uint32{}
		for name := range reads {
			key, _ := as.NewKey("default", "", name)
			if err := e.other.Put(&write, key, as.BinMap{"a": 1}); err != nil {
				t.Fatal(err)
			}
			before[name] = header(name).Expiry
		}
		e.flush(t)
		written := time.Now().Unix()
		eventually(t, "a second has passed", func() bool { return time.Now().Unix() > written })
		for _, name := range []string{"early", "plain", "get", "header", "batch"} {
			key, _ := as.NewKey("default", "", name)
			if err := reads[name](key); err != nil {
				t.Fatal(name, err)
			}
		}
		for _, name := range []string{"get", "header", "batch"} {
			eventually(t, name+" renews the TTL", func() bool { return header(name).Expiry > before[name] })
			if r := header(name); r.Generation != 1 || int64(r.Expiry) > time.Now().Unix()+ttl {
				t.Errorf("after %s: generation %d, expiry %d, want 1 and at most %d s from now", name, r.Generation, r.Expiry, ttl)
			}
		}
		for _, name := range []string{"early", "plain"} {
			if got := header(name).Expiry; got != before[name] {
				t.Errorf("after the %s read: expiry %d, want %d", name, got, before[name])
			}
		}
	})
}

// A client with a stale partition map, or behind a load balancer, reads at any node.
func TestReadTouchIsForwardedToTheMaster(t *testing.T) {
	namespaces := []NamespaceConfig{{Name: "default", ReplicationFactor: 1}}
	a, own, _ := twoDoors(t, func(c *Config) { c.Node, c.Namespaces = 1, namespaces })
	b, _, _ := twoDoors(t, func(c *Config) { c.Node, c.Namespaces, c.Seeds = 2, namespaces, []string{a.Addr()} })
	key := client.Key{}
	var d record.Digest
	eventually(t, "node 2 is the master of a record", func() bool {
		key.Value = record.Int(time.Now().UnixNano())
		d, _ = key.Digest()
		return len(a.View().Members) == 2 && len(b.View().Members) == 2 && b.namespaces[0].Routes.Serves(d.Partition()) &&
			!a.namespaces[0].Routes.Serves(d.Partition())
	})
	eventually(t, "the record is written", func() bool {
		return own.Put(t.Context(), key, []record.Bin{{Name: "a", Value: record.Int(1)}}, client.WithTTL(time.Hour)) == nil
	})
	before := uint32(time.Now().Add(time.Hour).Unix())
	head := message.Head{Info1: message.Read | message.AllBins, TTL: 100, Fields: 2}
	get := message.AppendField(message.AppendField(head.Append(message.BeginFrame(nil)), message.FieldNamespace, "default"),
		message.FieldDigest, d[:])
	binary.BigEndian.PutUint64(get, 0x0203<<48|uint64(len(get)-8))
	eventually(t, "a read at node 1 renews the TTL", func() bool {
		exchange(t, a, string(get))
		r, err := own.GetHeader(t.Context(), key)
		return err == nil && r.Expiry > before
	})
}

func TestAPutTakesAllBinsOfARecord(t *testing.T) {
	onEachEngine(t, func(t *testing.T, e *engine) {
		key, _ := as.NewKey("default", "wide", 1)
		bins := as.BinMap{}
		for _, action := range []as.RecordExistsAction{as.CREATE_ONLY, as.UPDATE, as.UPDATE_ONLY, as.REPLACE, as.REPLACE_ONLY} {
			for i := range record.MaxBins {
				bins[fmt.Sprint("b", i)] = i + int(action)
			}
			p := *e.other.DefaultWritePolicy
			p.RecordExistsAction, p.SendKey = action, true
			if err := e.other.Put(&p, key, bins); err != nil {
				t.Fatalf("put with action %v: %v", action, err)
			}
			e.flush(t)
			if r, err := e.other.Get(nil, key); err != nil || !maps.Equal(r.Bins, bins) {
				t.Fatalf("the record differs after action %v: %v", action, err)
			}
		}
		bins["one more"] = 1
		wantCode(t, "1025 bins", e.other.Put(nil, key, bins), types.PARAMETER_ERROR)
	})
}

func TestARecordThatDoesNotFitIsTooBig(t *testing.T) {
	onEachEngine(t, func(t *testing.T, e *engine) {
		key, _ := as.NewKey("default", "", 1)
		for _, action := range []as.RecordExistsAction{as.UPDATE, as.REPLACE} {
			p := *e.other.DefaultWritePolicy
			p.RecordExistsAction = action
			wantCode(t, "put", e.other.Put(&p, key, as.BinMap{"a": make([]byte, record.MaxSize)}), types.RECORD_TOO_BIG)
		}
	})
}

func TestItemsOfABatchTakeEffectInOrder(t *testing.T) {
	onEachEngine(t, func(t *testing.T, e *engine) {
		key, _ := as.NewKey("default", "", 1)
		if err := e.other.Put(nil, key, as.BinMap{"n": 0}); err != nil {
			t.Fatal(err)
		}
		e.flush(t)
		var items []as.BatchRecordIfc
		for range 3 {
			items = append(items, as.NewBatchRead(nil, key, nil), as.NewBatchWrite(nil, key, as.AddOp(as.NewBin("n", 1))))
		}
		if err := e.other.BatchOperate(nil, items); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			if r := items[2*i].BatchRec().Record; r == nil || r.Bins["n"] != i {
				t.Errorf("the read after %d increments returns %v", i, r)
			}
		}
	})
}

func TestIndexesAndUDFsAreUnsupported(t *testing.T) {
	_, _, other := twoDoors(t, nil)
	key, _ := as.NewKey("default", "", 1)
	_, err := other.CreateIndex(nil, "default", "s", "by-age", "age", as.NUMERIC)
	wantCode(t, "CreateIndex", err, types.UNSUPPORTED_FEATURE)
	wantCode(t, "DropIndex", other.DropIndex(nil, "default", "s", "by-age"), types.UNSUPPORTED_FEATURE)
	_, err = other.RegisterUDF(nil, []byte("function f(r) end"), "f.lua", as.LUA)
	wantCode(t, "RegisterUDF", err, types.UNSUPPORTED_FEATURE)
	_, err = other.RemoveUDF(nil, "f.lua")
	wantCode(t, "RemoveUDF", err, types.UNSUPPORTED_FEATURE)
	_, err = other.Execute(nil, key, "f", "f")
	wantCode(t, "Execute", err, types.UNSUPPORTED_FEATURE)
	query := as.NewStatement("default", "s")
	query.SetFilter(as.NewEqualFilter("age", 36))
	set, err := other.Query(nil, query)
	if err == nil {
		for r := range set.Results() {
			err = r.Err
		}
	}
	wantCode(t, "Query", err, types.UNSUPPORTED_FEATURE)
	if list, err := other.ListUDF(nil); err != nil || len(list) != 0 {
		t.Errorf("ListUDF() = %v, %v, want none", list, err)
	}
}

func TestAForwardedReadReturnsItsSelectedBins(t *testing.T) {
	namespaces := []NamespaceConfig{{Name: "default", ReplicationFactor: 1}}
	a, _, _ := twoDoors(t, func(c *Config) { c.Node, c.Namespaces = 1, namespaces })
	b, _, other := twoDoors(t, func(c *Config) { c.Node, c.Namespaces, c.Seeds = 2, namespaces, []string{a.Addr()} })
	key, _ := as.NewKey("default", "", 1)
	eventually(t, "the record is written", func() bool {
		return len(other.GetNodes()) == 2 && other.Put(nil, key, as.BinMap{"a": 1, "b": 2, "c": 3}) == nil
	})

	forwarded := func() uint64 { return a.Status().Namespaces[0].Forwarded + b.Status().Namespaces[0].Forwarded }
	policy, before := *other.DefaultPolicy, forwarded()
	policy.ReplicaPolicy = as.RANDOM
	eventually(t, "a read is forwarded", func() bool {
		r, err := other.Get(&policy, key, "c", "none", "a")
		if err != nil || len(r.Bins) != 2 || r.Bins["a"] != 1 || r.Bins["c"] != 3 {
			t.Fatalf("got %v, %v; want the bins a and c", r, err)
		}
		return forwarded() > before
	})
}
