package backup

import (
	"context"
	"hash/crc64"

	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/record"
)

// partitionIndex describes the records that the cluster has in one partition.
type partitionIndex struct {
	db        *client.Client
	namespace string
	throttle  *adminclient.Throttle
	pid       int // the loaded partition, or noPartition
	records   map[record.Digest]liveRecord
}

const noPartition = -1

// liveRecord describes the version of a record that the cluster currently has. The zero value means that the
// cluster has no such record.
type liveRecord struct {
	stamp      uint64
	generation uint16
	expiry     uint32
	checksum   uint64 // the checksum of the body
	corrupt    bool   // the record is corrupt on all nodes, so checksum is unknown
}

var crc64Table = crc64.MakeTable(crc64.ECMA)

func bodyChecksum(body []byte) uint64 { return crc64.Checksum(body, crc64Table) }

// expiryToleranceSec is the number of seconds by which a restored expiry may differ, because it is sent as a TTL.
const expiryToleranceSec = 2

// equals reports whether the record has the contents and the expiry of e.
func (r *liveRecord) equals(e *recordEntry) bool {
	late := int64(r.expiry) - int64(e.Expiry)
	return r.generation != 0 && !r.corrupt && r.checksum == bodyChecksum(e.Body) && max(late, -late) <= expiryToleranceSec
}

// newerThan reports whether the record was first written after stamp. If an earlier restore gave the record a
// new stamp, its original write time is compared.
func (r *liveRecord) newerThan(stamp uint64) bool {
	return uint64(hlc.Stamp(r.stamp).Original()) > stamp
}

// load fills the index with the cluster's records in partition pid, unless that partition is already loaded.
func (p *partitionIndex) load(ctx context.Context, pid int) error {
	if pid == p.pid {
		return nil
	}
	p.pid, p.records = noPartition, map[record.Digest]liveRecord{}
	steps := p.throttle.NewStepper()
	var body []byte
	addCorrupt := func(r client.Record) error {
		p.records[r.Digest] = liveRecord{stamp: r.Stamp, generation: r.Generation, corrupt: true}
		return nil
	}
	err := p.db.Scan(ctx, "", func(r client.Record) error {
		var err error
		if body, err = record.AppendBody(body[:0], r.Set, r.Key, binsOf(&r)); err != nil {
			return err
		}
		p.records[r.Digest] = liveRecord{stamp: r.Stamp, generation: r.Generation, expiry: r.Expiry, checksum: bodyChecksum(body)}
		return steps.Add(ctx, len(body))
	}, client.WithNamespace(p.namespace), client.WithPartitions(pid, 1), client.WithStamps(), client.WithUnreadable(0, addCorrupt))
	if err == nil {
		p.pid = pid
	}
	return err
}
