package member

import (
	"encoding/binary"
	"errors"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"

	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/internal/delta"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// A namespace that compresses its records also sends them compressed. The cores see only uncompressed records.
//
// A master replicates a record as it has stored it, and so compresses it only once. Each node has dictionaries of its own, so
// a replica expands the record with a copy of the master's dictionary, which it requests when it first needs it:
//
//	master                                       replica
//	  |-- KindCompressed, with dictionary 7 ------->|  has no dictionary 7 of this master
//	  |<------------------- StatusNoDictionary -----|
//	  |-- KindDictionary 7 ------------------------>|  keeps it in memory
//	  |-- KindReplicate, uncompressed ------------->|  stores the record, compressed with its own dictionary
//	  |-- KindCompressed, the next write ---------->|  expands and stores the record
//
// A migration compresses each batch of records as a whole, without a dictionary. Its records may be stored with several
// dictionaries, and a batch contains the strings that they have in common.

const (
	// dictionaryResendDelay keeps the responses to the writes in flight from each causing a dictionary to be sent.
	dictionaryResendDelay = time.Second
	// peerDictionaryLifetime limits how long a node keeps a copy, because a dictionary contains pieces of records.
	peerDictionaryLifetime = 10 * time.Minute
	// checksumSize is the size of the checksum that precedes the body in a KindCompressed.
	checksumSize = 4
)

// compressedTransit is a namespace's state for compressed records in transit. It is safe for concurrent use.
type compressedTransit struct {
	dictionaries sync.Map  // the *peerDictionary of each master, by cluster.NodeID
	sentAt       sync.Map  // the cluster.Instant at which this node last sent its dictionary, by cluster.NodeID
	buffers      sync.Pool // of *[]byte
}

// peerDictionary is a copy of the dictionary with which another node compresses its writes.
type peerDictionary struct {
	*compression.Dictionary
	receivedAt cluster.Instant
}

// takeBuffer returns a buffer, which the caller must put back into t.buffers.
func (t *compressedTransit) takeBuffer() *[]byte {
	if b, ok := t.buffers.Get().(*[]byte); ok {
		return b
	}
	return new([]byte)
}

// forgetOldDictionaries drops the copies that have reached peerDictionaryLifetime, and lets sendDictionary send again after
// dictionaryResendDelay.
func (t *compressedTransit) forgetOldDictionaries(now cluster.Instant) {
	for peer, at := range t.sentAt.Range {
		if now.Sub(at.(cluster.Instant)) >= dictionaryResendDelay {
			t.sentAt.Delete(peer)
		}
	}
	for peer, d := range t.dictionaries.Range {
		if now.Sub(d.(*peerDictionary).receivedAt) >= peerDictionaryLifetime {
			t.dictionaries.Delete(peer)
		}
	}
}

// sendsCompressedTo reports whether this node compresses records, and peer can expand them.
func (ns *Namespace) sendsCompressedTo(peer cluster.NodeID) bool {
	return ns.store.Dictionary() != nil && ns.readsShortForms(peer)
}

// compressRecord turns a KindReplicate into a KindCompressed whose body is in buf, if the record is stored compressed.
func (ns *Namespace) compressRecord(m *txn.Send, buf *[]byte) {
	r := &m.Replicate
	body, ok := ns.store.AppendCompressed(wire.AppendU32((*buf)[:0], delta.Checksum(r.Body)), &r.Digest, r.Meta.Version, r.Body)
	*buf = body
	if ok {
		m.Kind, r.Body = wire.KindCompressed, body
	}
}

// expandRecord replaces the body of a KindCompressed by its original form in buf. It returns false if this node lacks the
// sender's dictionary.
func (t *compressedTransit) expandRecord(from cluster.NodeID, r *wire.Replicate, buf *[]byte) bool {
	d, ok := t.dictionaries.Load(from)
	if !ok || len(r.Body) < checksumSize {
		return false
	}

	// Two dictionaries may have the same ID, which only the checksum reveals.
	var err error
	*buf, err = d.(*peerDictionary).Decompress((*buf)[:0], r.Body[checksumSize:])
	if err != nil || delta.Checksum(*buf) != binary.LittleEndian.Uint32(r.Body) {
		return false
	}
	r.Body = *buf
	return true
}

// sendDictionary sends this node's dictionary to a replica that lacks it, on the connection that the shard uses.
func (ns *Namespace) sendDictionary(to cluster.NodeID, shard int) {
	d := ns.store.Dictionary()
	id, isMember := ns.idOnPeer(to)
	if d == nil || !isMember {
		return
	}
	if _, wasJustSent := ns.transit.sentAt.LoadOrStore(to, ns.n.host.Now()); wasJustSent {
		return
	}

	file := compression.File{Entries: []compression.Entry{{Dictionary: d}}}
	payload := framing.Encoded(append([]byte{id}, file.Encode()...))
	ns.n.host.SendStriped(to, framing.Replication, shard, wire.Header{Kind: wire.KindDictionary}, &payload)
}

// receiveDictionary handles a KindDictionary, which replaces the sender's previous dictionary.
func (n *Node) receiveDictionary(c framing.Conn, from cluster.NodeID, payload []byte) {
	file, err := compression.DecodeFile(payload[min(1, len(payload)):])
	if err != nil || len(file.Entries) != 1 {
		c.Close(framing.BadFrameError(err))
		return
	}
	if id := int(payload[0]); id < len(n.namespaces) {
		n.namespaces[id].transit.dictionaries.Store(from, &peerDictionary{file.Entries[0].Dictionary, n.host.Now()})
	}
}

// sendCompressedBatch sends a migration's message with records, compressed unless that saves nothing.
func (ns *Namespace) sendCompressedBatch(x migrationMessage) {
	plain, compressed := ns.transit.takeBuffer(), ns.transit.takeBuffer()
	defer ns.transit.buffers.Put(plain)
	defer ns.transit.buffers.Put(compressed)
	*plain = x.message.Append((*plain)[:0])
	*compressed = s2.EncodeSnappy((*compressed)[:cap(*compressed)], *plain)

	h, payload := wire.Header{Kind: wire.KindMigrate}, plain
	if len(*compressed) < len(*plain) {
		h.Flags, payload = wire.FlagCompressedBatch, compressed
	}
	ns.n.host.SendStriped(x.to, framing.Bulk, x.partition, h, (*framing.Encoded)(payload))
}

// expandBatch returns the original form of a payload with wire.FlagCompressedBatch.
func expandBatch(payload []byte) ([]byte, error) {
	if size, err := s2.DecodedLen(payload); err != nil || size > wire.MaxPayload {
		return nil, errors.Join(wire.ErrFrame, err)
	}
	return s2.Decode(nil, payload)
}
