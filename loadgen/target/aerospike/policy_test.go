package aerospike

import (
	"context"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/loadgen/internal/targettest"
	"headroom/loadgen/target"
)

func TestAerospikeRetriesReadsAndNeverWrites(t *testing.T) {
	op := func(k target.Kind) *target.Op { return &target.Op{Kind: k, Timeout: 2 * time.Second} }
	f := func(name string, p *as.BasePolicy, retries int, attempt time.Duration) {
		t.Helper()
		if p.MaxRetries != retries || p.SocketTimeout != attempt || p.TotalTimeout != 2*time.Second {
			t.Errorf("%s: %d retries, %v per attempt, %v in total; want %d, %v, 2s", name, p.MaxRetries, p.SocketTimeout, p.TotalTimeout, retries, attempt)
		}
	}
	f("read", readPolicy(op(target.Read)), as.NewPolicy().MaxRetries, time.Second)
	f("batch read", &batchPolicy(op(target.BatchRead)).BasePolicy, as.NewReadBatchPolicy().MaxRetries, time.Second)
	f("scan", &scanPolicy(op(target.Scan)).BasePolicy, as.NewScanPolicy().MaxRetries, time.Second)
	f("put", &putPolicy(op(target.Write)).BasePolicy, 0, 2*time.Second)
	f("batch write", &batchPolicy(op(target.BatchWrite)).BasePolicy, 0, 2*time.Second)
	if got := batchPutPolicy(op(target.BatchWrite)).RecordExistsAction; got != as.REPLACE {
		t.Errorf("a batch write has the existence action %v, want REPLACE", got)
	}
}

func TestAerospikeDoesNotKeepTheDialDeadlineAsItsTimeout(t *testing.T) {
	s := newAeroServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	a, err := Dial(ctx, &target.Spec{Addrs: []string{s.ln.Addr().String()}, Namespace: "test"})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	got := a.client.Load().Cluster().ClientPolicy().Timeout
	if got > 4*connectTimeout { // a busy machine may need a second or third attempt
		t.Errorf("the client's timeout is %v, want %v", got, connectTimeout)
	}
	if recorded := a.Settings()["connect_timeout"]; recorded != got.String() {
		t.Errorf("the recorded timeout is %s, the client's is %v", recorded, got)
	}
}

func TestAnAerospikeBatchReadSurvivesALostConnection(t *testing.T) {
	s := newAeroServer(t)
	d := targettest.NewRecorder(t, dialAero(t, s), 8)
	if r := d.Do(t, target.Op{
		Token: 1, Kind: target.BatchWrite, Keys: []uint64{1, 2}, Values: [][]byte{{'a'}, {'b'}},
	}); r.Outcome != target.OK {
		t.Fatal(r.Err)
	}
	s.mu.Lock()
	s.cutAfter = 1
	s.mu.Unlock()
	r := d.Do(t, target.Op{Token: 2, Kind: target.BatchRead, Keys: []uint64{1, 2}, Timeout: time.Minute})
	if items := d.Items[2]; r.Outcome != target.OK || len(items) != 2 || string(items[1].Value) != "b" {
		t.Errorf("outcome %d, %v, items %+v; want both records", r.Outcome, r.Err, items)
	}
}
