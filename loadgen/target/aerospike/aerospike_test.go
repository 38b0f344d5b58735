package aerospike

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/server"
)

// fakeAerospike stands for the official client. No Aerospike server can be
// installed where these tests run: what is tested is this driver, not the wire.
type fakeAerospike struct {
	mu   sync.Mutex // guards all below
	data map[int64]as.BinMap
	fail as.Error // of the next operations
	seen *as.WritePolicy
	// oneByOne is set by a batch that does not go to all nodes at once.
	oneByOne bool
}

func keyOf(k *as.Key) int64 { return int64(k.Value().GetObject().(int64)) }

func (f *fakeAerospike) Get(_ *as.BasePolicy, k *as.Key, _ ...string) (*as.Record, as.Error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fail != nil {
		return nil, f.fail
	}
	bins, ok := f.data[keyOf(k)]
	if !ok {
		return nil, as.ErrKeyNotFound
	}
	return &as.Record{Bins: bins}, nil
}

func (f *fakeAerospike) PutBins(p *as.WritePolicy, k *as.Key, bins ...*as.Bin) as.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seen = p
	if f.fail != nil {
		return f.fail
	}
	f.putLocked(keyOf(k), bins[0].Value.GetObject().([]byte))
	return nil
}

func (f *fakeAerospike) putLocked(k int64, v []byte) {
	if f.data[k] == nil {
		f.data[k] = as.BinMap{}
	}
	f.data[k][target.ValueBin] = append([]byte{}, v...)
}

func (f *fakeAerospike) Delete(_ *as.WritePolicy, k *as.Key) (bool, as.Error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.data[keyOf(k)]
	delete(f.data, keyOf(k))
	return ok, nil
}

func (f *fakeAerospike) Touch(_ *as.WritePolicy, k *as.Key) as.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.data[keyOf(k)] == nil {
		return as.ErrKeyNotFound
	}
	return nil
}

func (f *fakeAerospike) Operate(*as.WritePolicy, *as.Key, ...*as.Operation) (*as.Record, as.Error) {
	return &as.Record{}, nil
}

func (f *fakeAerospike) BatchOperate(p *as.BatchPolicy, list []as.BatchRecordIfc) as.Error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.oneByOne = f.oneByOne || p.ConcurrentNodes != 0
	for _, b := range list {
		rec := b.BatchRec()
		rec.ResultCode = types.OK
		if _, write := b.(*as.BatchWrite); write {
			f.putLocked(keyOf(rec.Key), []byte{byte('a' + keyOf(rec.Key))})
			continue
		}
		rec.ResultCode = types.KEY_NOT_FOUND_ERROR
		if f.data[keyOf(rec.Key)] != nil {
			rec.ResultCode, rec.Record = types.OK, &as.Record{Bins: f.data[keyOf(rec.Key)]}
		}
	}
	return nil
}

func (f *fakeAerospike) ScanPartitions(*as.ScanPolicy, *as.PartitionFilter, string, string, ...string) (*as.Recordset, as.Error) {
	return nil, as.ErrClusterIsEmpty
}

func (f *fakeAerospike) Close() {}

func TestAerospikeOutcomesAreThoseOfItsClient(t *testing.T) {
	store := &fakeAerospike{data: map[int64]as.BinMap{}}
	d := targettest.NewRecorder(t, &Target{api: func() clientAPI { return store }, namespace: "test", workersPerLane: 8}, 8)
	token := uint64(0)
	f := func(op target.Op, outcome target.Outcome, value string) {
		t.Helper()
		token++
		op.Token = token
		if r := d.Do(t, op); r.Outcome != outcome || string(r.Value) != value ||
			(r.Err == nil) != (outcome == target.OK || outcome == target.NotFound) {
			t.Errorf("kind %d: outcome %d, value %q, %v; want %d and %q", op.Kind, r.Outcome, r.Value, r.Err, outcome, value)
		}
	}
	f(target.Op{Kind: target.Read, Key: 1}, target.NotFound, "")
	f(target.Op{Kind: target.Delete, Key: 1}, target.NotFound, "")
	f(target.Op{Kind: target.Touch, Key: 1}, target.NotFound, "")
	f(target.Op{Kind: target.Write, Key: 1, Value: []byte("x"), TTL: 1500 * time.Millisecond, Timeout: time.Second}, target.OK, "")
	if p := store.seen; p.Expiration != 2 || p.MaxRetries != 0 || p.TotalTimeout != time.Second {
		t.Errorf("write policy: expiration %d, retries %d, timeout %v; want 2 s, none, the budget", p.Expiration, p.MaxRetries, p.TotalTimeout)
	}
	if got := store.seen.RecordExistsAction; got != as.REPLACE {
		t.Errorf("a put has the existence action %v, want REPLACE", got)
	}
	f(target.Op{Kind: target.Read, Key: 1}, target.OK, "x")
	f(target.Op{Kind: target.Touch, Key: 1, TTL: time.Hour}, target.OK, "")
	f(target.Op{Kind: target.Operate, Key: 1}, target.OK, "")
	f(target.Op{Kind: target.BatchWrite, Keys: []uint64{2, 3}, Values: [][]byte{{'c'}, {'d'}}}, target.OK, "")
	f(target.Op{Kind: target.BatchRead, Keys: []uint64{3, 9}}, target.OK, "")
	if m := d.Items[token]; len(m) != 2 || string(m[0].Value) != "d" || m[1].Outcome != target.NotFound {
		t.Errorf("batch read gave %+v", m)
	}
	if store.oneByOne {
		t.Error("a batch goes to one node after the other")
	}
	f(target.Op{Kind: target.Scan, Key: 1, ScanLen: 5}, target.Failed, "")
	f(target.Op{Kind: target.Delete, Key: 1}, target.OK, "")
	store.fail = as.ErrTimeout
	f(target.Op{Kind: target.Read, Key: 2}, target.Failed, "")
	f(target.Op{Kind: target.Write, Key: 2, Value: []byte("y")}, target.Failed, "")
	err := d.Await(t, token).Err
	if !strings.Contains(err.Error(), "aerospike: ") {
		t.Errorf("error %v", err)
	}
}

// The official Aerospike client talks to the gateway of a node.
func TestHashesAndExpiryThroughTheAerospikeClient(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n, err := server.Start(ctx, server.Config{Node: 1, Listen: "127.0.0.1:0", ClientProtocol: "127.0.0.1:0", DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	var a *Target
	for ready := false; !ready; { // the client learns the partitions only once the node has formed a cluster
		if a, err = Dial(ctx, &target.Spec{Addrs: []string{n.GatewayAddr()}, Namespace: client.DefaultNamespace}); err == nil {
			if _, _, err = a.Expiry(ctx, 0); err != nil {
				a.Close()
			}
		}
		if ready = err == nil; !ready && ctx.Err() != nil {
			t.Fatal(err)
		} else if !ready {
			<-time.After(100 * time.Millisecond)
		}
	}
	t.Cleanup(func() { a.Close() })
	targettest.CheckHashes(t, a)
	targettest.CheckExpiry(t, a, targettest.RecordExpires(t, a))
}
