package backup

import (
	"context"
	"hash/crc64"

	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/record"
)

// present holds the records that the cluster has in one partition.
type present struct {
	db   *client.Client
	pid  int // -1: none yet
	have map[record.Digest]held
}

// held is a record of the cluster. The zero value stands for none.
type held struct {
	stamp      uint64
	generation uint16
	expiry     uint32
	sum        uint64 // of its body
	damaged    bool   // on all nodes, so there is no sum
}

var ecma = crc64.MakeTable(crc64.ECMA)

func sumOf(body []byte) uint64 { return crc64.Checksum(body, ecma) }

// expirySlack is by how many seconds a restored expiry may differ, as it travels as a TTL.
const expirySlack = 2

// equals reports whether the record has the contents and the expiry of e.
func (h *held) equals(e *entry) bool {
	late := int64(h.expiry) - int64(e.Expiry)
	return h.generation != 0 && !h.damaged && h.sum == sumOf(e.Body) && max(late, -late) <= expirySlack
}

// newerThan reports whether the record was first written after stamp. A record that an earlier
// restore had to reissue counts with its original write time.
func (h *held) newerThan(stamp uint64) bool { return uint64(hlc.Stamp(h.stamp).Original()) > stamp }

// load reads the records of a partition, unless it has them already.
func (p *present) load(ctx context.Context, pid int) error {
	if pid == p.pid {
		return nil
	}
	p.pid, p.have = -1, map[record.Digest]held{}
	var body []byte
	err := p.db.Scan(ctx, "", func(r client.Record) error {
		var err error
		if body, err = record.AppendBody(body[:0], r.Set, r.Key, binsOf(&r)); err != nil {
			return err
		}
		p.have[r.Digest] = held{stamp: r.Stamp, generation: r.Generation, expiry: r.Expiry, sum: sumOf(body)}
		return nil
	}, client.WithPartitions(pid, 1), client.WithStamps(), client.WithUnreadable(0, func(r client.Record) error {
		p.have[r.Digest] = held{stamp: r.Stamp, generation: r.Generation, damaged: true}
		return nil
	}))
	if err == nil {
		p.pid = pid
	}
	return err
}
