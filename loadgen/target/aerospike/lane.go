package aerospike

import (
	"fmt"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/loadgen/target"
)

// NewLane implements target.Target.
func (t *Target) NewLane(inFlight int, complete func(*target.Result)) (target.Lane, error) {
	l := &lane{target: t, onComplete: complete}
	l.Workers = target.NewWorkers(min(inFlight, t.workersPerLane), complete, l.runOp)
	l.Prepare = t.prepareWorker
	return l, nil
}

type lane struct {
	*target.Workers
	target        *Target
	onComplete    func(*target.Result)
	closedWorkers int // workers that Close has subtracted from Target.activeWorkers
}

// Close implements target.Lane.
func (l *lane) Close() error {
	err := l.Workers.Close()
	l.target.mu.Lock()
	defer l.target.mu.Unlock()
	l.target.activeWorkers -= l.NumStarted() - l.closedWorkers
	l.closedWorkers = l.NumStarted()
	return err
}

// runOp executes op on a worker's goroutine.
func (l *lane) runOp(op *target.Op, r *target.Result) {
	key, err := l.target.newKey(op.Key)
	if err == nil {
		err = l.execute(op, key, r)
	}
	if err != nil {
		r.Outcome, r.Err = outcomeOf(err)
	}
}

func (l *lane) execute(op *target.Op, key *as.Key, r *target.Result) as.Error {
	api := l.target.api()
	switch op.Kind {
	case target.Read, target.ReadCounter, target.ReadHash:
		rec, err := api.Get(readPolicy(op), key)
		if err == nil {
			setBins(r, rec)
			r.FindCounter(op.Kind)
		}
		return err
	case target.Write:
		return api.PutBins(putPolicy(op), key, as.NewBin(target.ValueBin, op.Value))
	case target.WriteCounter:
		return api.PutBins(putPolicy(op), key, as.NewBin(target.CounterBin, 1))
	case target.WriteHash, target.ReadFields, target.WriteFields, target.DeleteFields, target.IncrementField:
		return l.executeHash(op, key, r)
	case target.Delete, target.DeleteCounter:
		found, err := api.Delete(writePolicy(op, 0), key)
		if !found {
			r.Outcome = target.NotFound
		}
		return err
	case target.Touch, target.TouchCounter:
		return api.Touch(writePolicy(op, op.TTL), key)
	case target.Operate:
		p := writePolicy(op, 0)
		p.Expiration = as.TTLDontUpdate
		rec, err := api.Operate(p, key, as.AddOp(as.NewBin(target.CounterBin, 1)), as.GetBinOp(target.CounterBin))
		if err == nil {
			r.Count = counterOf(rec.Bins[target.CounterBin])
		}
		return err
	case target.Scan:
		return l.executeScan(op, key, r)
	case target.BatchRead, target.BatchWrite:
		return l.executeBatch(op, r)
	}
	return nil
}

// executeBatch sends one BatchOperate and reports each of its records.
func (l *lane) executeBatch(op *target.Op, r *target.Result) as.Error {
	list := make([]as.BatchRecordIfc, len(op.Keys))
	for i, k := range op.Keys {
		key, err := l.target.newKey(k)
		if err != nil {
			return err
		}
		if op.Kind == target.BatchRead {
			list[i] = as.NewBatchRead(nil, key, []string{target.ValueBin})
			continue
		}
		list[i] = as.NewBatchWrite(batchPutPolicy(op), key, as.PutOp(as.NewBin(target.ValueBin, op.Values[i])))
	}

	deadline := time.Now().Add(op.Timeout)
	err := l.target.api().BatchOperate(batchPolicy(op), list)
	if err != nil && op.Kind == target.BatchRead {
		l.target.retryKeysWithoutResponse(list, deadline)
	}
	if err != nil && !anyResponded(list) {
		return err
	}

	for i, b := range list {
		rec := b.BatchRec()
		item := target.Result{Token: r.Token, IsBatchItem: true, ItemIndex: i, Outcome: target.OK}
		switch {
		case rec.ResultCode == types.KEY_NOT_FOUND_ERROR:
			item.Outcome = target.NotFound
		case rec.ResultCode != types.OK:
			item.Outcome, item.Err = target.Failed, fmt.Errorf("aerospike: %s", types.ResultCodeToString(rec.ResultCode))
			// The client does not mark records without a response as in doubt.
			mayBeWritten := op.Kind == target.BatchWrite && rec.ResultCode == types.NO_RESPONSE && err != nil && err.IsInDoubt()
			if rec.InDoubt || mayBeWritten {
				item.Outcome = target.InDoubt
			}
		case op.Kind == target.BatchRead:
			setBins(&item, rec.Record)
		}
		r.Merge(&item)
		l.onComplete(&item)
	}
	return nil
}

func anyResponded(list []as.BatchRecordIfc) bool {
	for _, b := range list {
		if code := b.BatchRec().ResultCode; code == types.OK || code == types.KEY_NOT_FOUND_ERROR {
			return true
		}
	}
	return false
}

// executeScan reads records, starting at the partition of the key.
func (l *lane) executeScan(op *target.Op, key *as.Key, r *target.Result) as.Error {
	first := key.PartitionId()
	set, err := l.target.api().ScanPartitions(scanPolicy(op),
		as.NewPartitionFilterByRange(first, min(target.MaxScanPartitions, numPartitions-first)),
		l.target.namespace, l.target.set.String())
	if err != nil {
		return err
	}
	for res := range set.Results() {
		if res.Err != nil {
			return res.Err
		}
		r.Count++
	}
	return nil
}

// ttlToExpiration converts a TTL to seconds. Zero selects the namespace's default.
func ttlToExpiration(ttl time.Duration) uint32 {
	if ttl == target.NoExpiry {
		return as.TTLDontExpire
	}
	return target.TTLSeconds(ttl)
}

// executeHash executes an operation on some or all bins of an Aerospike record.
func (l *lane) executeHash(op *target.Op, key *as.Key, r *target.Result) as.Error {
	api := l.target.api()
	names := make([]string, len(op.Fields))
	bins := make([]*as.Bin, len(op.Fields))
	for i := range op.Fields {
		f := &op.Fields[i]
		names[i] = f.Name()
		switch {
		case op.Kind == target.DeleteFields || op.Kind == target.ReadFields:
			bins[i] = as.NewBin(names[i], nil) // writing nil deletes a bin; a read uses only the names
		case f.Counter:
			bins[i] = as.NewBin(names[i], 1)
		default:
			bins[i] = as.NewBin(names[i], f.Value)
		}
	}

	p := writePolicy(op, op.TTL)
	switch op.Kind {
	case target.ReadFields:
		rec, err := api.Get(readPolicy(op), key, names...)
		r.Outcome = target.NotFound
		if err != nil {
			return err
		}

		// The result carries only the first field that exists.
		for _, name := range names {
			if v := rec.Bins[name]; v != nil {
				r.Outcome = target.OK
				r.Value, _ = v.([]byte)
				break
			}
		}
		return nil
	case target.IncrementField:
		p.Expiration = as.TTLDontUpdate
		_, err := api.Operate(p, key, as.AddOp(bins[0]), as.GetBinOp(names[0]))
		return err
	case target.WriteHash:
		p.RecordExistsAction = as.REPLACE
	case target.DeleteFields:
		p.Expiration = as.TTLDontUpdate
		p.RecordExistsAction = as.UPDATE_ONLY
	}
	return api.PutBins(p, key, bins...)
}

// setBins fills in the result of a read. A record with neither a value nor fields counts as not found.
func setBins(r *target.Result, rec *as.Record) {
	r.Outcome = target.NotFound
	for name, v := range rec.Bins {
		ok := false
		switch name {
		case target.ValueBin:
			r.Outcome = target.OK
			r.Value, ok = v.([]byte)
		case target.CounterBin:
			var n int
			n, ok = v.(int)
			r.Count = int64(n)
		default:
			value, isBytes := v.([]byte)
			_, isInt := v.(int)
			ok = r.AddBin(name, value, isBytes, isInt)
		}
		r.ForeignData = r.ForeignData || !ok
	}
}

// counterOf returns the counter value from the response to an increment. The client returns a list if the server
// responded to both operations on the bin.
func counterOf(v any) int64 {
	if list, ok := v.(as.OpResults); ok && len(list) > 0 {
		v = list[len(list)-1]
	}
	n, _ := v.(int)
	return int64(n)
}
