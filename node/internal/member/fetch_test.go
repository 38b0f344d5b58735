package member

import (
	"testing"

	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// slowEngine is an engine whose records all need a device read. It checks that no lock of the namespace is held
// during a read.
type slowEngine struct {
	*storage.Engine
	t     *testing.T
	ns    *Namespace
	reads int
}

func (e *slowEngine) GetMayBlock() bool { return true }

func (e *slowEngine) GetNonblocking(d *record.Digest, dst []byte) (record.Meta, []byte, bool, bool) {
	m, ok := e.Meta(d)
	return m, dst, ok, !ok
}

func (e *slowEngine) NeedsDeviceRead(d *record.Digest) bool {
	_, ok := e.Meta(d)
	return ok
}

func (e *slowEngine) GetCached(d *record.Digest, dst []byte) (record.Meta, []byte, bool) {
	return e.Get(d, dst)
}

func (e *slowEngine) Get(d *record.Digest, dst []byte) (record.Meta, []byte, bool) {
	e.reads++
	if !e.ns.migration.mu.TryLock() {
		e.t.Error("a record is read under the migration's lock")
	} else {
		e.ns.migration.mu.Unlock()
	}
	for i := range e.ns.shards {
		if mu := &e.ns.shards[i].mu; !mu.TryLock() {
			e.t.Error("a record is read under a shard's lock")
		} else {
			mu.Unlock()
		}
	}
	return e.Engine.Get(d, dst)
}

func (e *slowEngine) GetBatch(b storage.Batch) []storage.GetResult {
	results := make([]storage.GetResult, len(b.Digests))
	for i := range results {
		results[i].Meta, results[i].Body, results[i].Found = e.Get(&b.Digests[i], nil)
	}
	return results
}

func (e *slowEngine) Scan(int, storage.Cursor, int, func(*record.Digest, *record.Meta, []byte)) (storage.Cursor, bool) {
	e.t.Error("bodies are scanned where each has to be read")
	return 0, true
}

func TestNoRecordIsReadUnderALock(t *testing.T) {
	engines := make([]*slowEngine, 2)
	all := newManualHosts(t, 2, func(e *storage.Engine, i int) Store {
		engines[i] = &slowEngine{Engine: e, t: t}
		return engines[i]
	})
	for i, h := range all {
		engines[i].ns = h.ns
	}
	commitAll(all, 1, 1)
	body, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "v", Value: record.Int(1)}})
	if err != nil {
		t.Fatal(err)
	}
	c := &caller{t: t}
	queue := all[0].queue
	run := func() {
		for n := 0; len(*queue) > 0 && n < 1_000_000; n++ {
			f := (*queue)[0]
			*queue = (*queue)[1:]
			f()
			for _, h := range all {
				h.ns.TickMigration(h.now)
			}
		}
	}
	for i := range 100 {
		d := record.Digest{byte(i), 0, 0, 0, byte(i)}
		for _, kind := range []wire.Kind{wire.KindPut, wire.KindGet, wire.KindTouch} {
			all[0].ns.runRequest(&txn.Request{Kind: kind, From: txn.RequestSource{Conn: c}, Deadline: 1 << 40,
				Request: wire.Request{Digest: d, Body: body}})
			run()
			if c.reply.Status != wire.StatusOK {
				t.Fatalf("%v of record %d is answered %v", kind, i, c.reply.Status)
			}
		}
	}
	requests := engines[0].reads
	commitAll(all, 2, 2, 1)
	all[0].ns.confirmMemberCommitted(2) // as its pulse tells
	all[1].ns.confirmMemberCommitted(1)
	for busy := true; busy; {
		a, _ := all[0].ns.TickMigration(1)
		b, _ := all[1].ns.TickMigration(1)
		busy = a || b || len(*queue) > 0
		run()
	}
	if moved := engines[0].reads - requests; c.answers != 300 || requests != 200 || moved < 100 || engines[1].Stats().Records != 100 {
		t.Errorf("%d answers, %d reads for requests, %d for the migration, %d records there; want 300, 200, 100 and 100",
			c.answers, requests, moved, engines[1].Stats().Records)
	}
}
