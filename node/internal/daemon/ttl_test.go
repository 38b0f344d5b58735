package daemon

import (
	"errors"
	"math"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/node/client"
	"headroom/node/record"
)

func TestATTLBeyondTheLatestExpiryIsRejectedOnEveryPath(t *testing.T) {
	const year = 365 * 24 * time.Hour
	n, own, other := twoDoors(t, nil)
	key, bins := client.Key{Value: record.Int(7)}, []record.Bin{{Name: "v", Value: record.Int(1)}}
	far := time.Until(time.Unix(record.MaxExpiry, 0)) - time.Hour
	if err := own.Put(t.Context(), key, bins, client.WithTTL(far)); err != nil {
		t.Fatal(err)
	}
	for _, ttl := range []time.Duration{far + 2*time.Hour, 100 * year, 137 * year, math.MaxInt64} {
		_, batch := own.BatchPut(t.Context(), []client.KeyBins{{Key: key, Bins: bins}}, client.WithTTL(ttl))
		_, operate := own.Operate(t.Context(), key, []record.Op{{Kind: record.OpWrite, Bin: "v", Value: record.Int(2)}}, client.WithTTL(ttl))
		for i, err := range []error{own.Put(t.Context(), key, bins, client.WithTTL(ttl)),
			own.Touch(t.Context(), key, ttl), batch, operate} {
			if !errors.Is(err, client.ErrTTL) || !errors.Is(err, client.ErrBadRequest) {
				t.Errorf("call %d with a TTL of %v: %v, want ErrTTL", i, ttl, err)
			}
		}
	}
	k, _ := as.NewKey(n.namespaces[0].cfg.Name, "", 7)
	policy, batchPolicy := *other.DefaultWritePolicy, as.NewBatchWritePolicy()
	policy.Expiration = uint32(100 * year / time.Second)
	batchPolicy.Expiration = policy.Expiration
	for i, err := range []as.Error{other.Put(&policy, k, as.BinMap{"v": 2}), other.Touch(&policy, k),
		other.Add(&policy, k, as.BinMap{"v": 1})} {
		if err == nil || !err.Matches(types.PARAMETER_ERROR) {
			t.Errorf("Aerospike call %d with a TTL of a century: %v, want a parameter error", i, err)
		}
	}
	item := as.NewBatchWrite(batchPolicy, k, as.PutOp(as.NewBin("v", 2)))
	_ = other.BatchOperate(nil, []as.BatchRecordIfc{item})
	if item.ResultCode != types.PARAMETER_ERROR { // the item has the error
		t.Errorf("Aerospike batch write with a TTL of a century: %v, want a parameter error", item.ResultCode)
	}
	if r, err := own.Get(t.Context(), key); err != nil || r.Generation != 1 || r.Expiry < record.MaxExpiry-3700 {
		t.Errorf("the record is %+v, %v; want it unchanged", r, err)
	}
	ns := NamespaceConfig{Name: "n", ReplicationFactor: 1, DefaultTTL: uint32(100 * year / time.Second)}
	if err := ns.validate(); !errors.Is(err, record.ErrTTL) {
		t.Errorf("a default-ttl of a century: %v, want ErrTTL", err)
	}
}
