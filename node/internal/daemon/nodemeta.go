package daemon

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/storage"
	"headroom/node/wire"
)

// metaFileName is the name of the file in the data-dir.
const metaFileName = "node.meta"

const (
	metaMagic         = "HDRMMETA"
	metaFormatVersion = 1
	maxMetaHistory    = 256     // maximum length of History; membership keeps 32 keys
	maxMetaFileSize   = 1 << 20 // a View of 256 members is 40 KiB
)

// nodeMeta is the state that a node must keep across a restart, apart from its records.
//
//	HDRMMETA | length of the payload u32 | crc32c of the payload u32 | payload
//	payload: format u16 | Node u64 | Inc u64 | Promised key | Accepted key | View (wire.AppendView) |
//	         count uvarint | History key...
type nodeMeta struct {
	Node     cluster.NodeID
	Inc      cluster.Incarnation
	Promised cluster.ViewKey   // highest ballot promised
	Accepted cluster.ViewKey   // highest ballot accepted
	View     cluster.View      // last committed View
	History  []cluster.ViewKey // keys of the committed Views, oldest first
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (m *nodeMeta) encode() []byte {
	p := wire.AppendU16(nil, metaFormatVersion)
	p = wire.AppendU64(p, uint64(m.Node))
	p = wire.AppendU64(p, uint64(m.Inc))
	p = wire.AppendViewKey(p, m.Promised)
	p = wire.AppendViewKey(p, m.Accepted)
	p = wire.AppendView(p, &m.View)
	p = wire.AppendUvarint(p, uint64(len(m.History)))
	for _, k := range m.History {
		p = wire.AppendViewKey(p, k)
	}

	b := []byte(metaMagic)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(p)))
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(p, castagnoli))
	return append(b, p...)
}

func decodeMeta(b []byte) (*nodeMeta, error) {
	const lengthAt, checksumAt, payloadAt = 8, 12, 16
	if len(b) < payloadAt || string(b[:lengthAt]) != metaMagic {
		return nil, errors.New("it is not a headroom metadata file")
	}
	p := b[payloadAt:]
	if uint64(binary.LittleEndian.Uint32(b[lengthAt:])) != uint64(len(p)) {
		return nil, errors.New("it is truncated")
	}
	if crc32.Checksum(p, castagnoli) != binary.LittleEndian.Uint32(b[checksumAt:]) {
		return nil, errors.New("its checksum does not match")
	}

	r := wire.NewReader(p)
	if f := r.U16(); f != metaFormatVersion {
		return nil, fmt.Errorf("it has format %d, this program reads %d", f, metaFormatVersion)
	}
	m := &nodeMeta{Node: cluster.NodeID(r.U64()), Inc: cluster.Incarnation(r.U64())}
	m.Promised, m.Accepted = r.ViewKey(), r.ViewKey()
	m.View = wire.ReadView(&r)
	const viewKeySize = 24
	for range r.Count(maxMetaHistory, viewKeySize) {
		m.History = append(m.History, r.ViewKey())
	}
	return m, r.Done()
}

// loadMeta reads the metadata in dir. It returns nil if there is none.
func loadMeta(dir string) (*nodeMeta, error) {
	b, err := disk.ReadFile(disk.OSDir(dir), metaFileName, maxMetaFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("data-dir %s: %w", dir, err)
	}
	m, err := decodeMeta(b)
	if err != nil {
		return nil,
			fmt.Errorf("read %s: %w; put the right file back, or %s",
				filepath.Join(dir, metaFileName), err, storage.SetDataAsideAdvice)
	}
	return m, nil
}

// storeMeta replaces the metadata of dir and returns when it is durable. A crash leaves either the
// old or the new contents, and the update succeeds even on a full file system.
func storeMeta(dir disk.Dir, m *nodeMeta) error {
	if err := disk.RewriteFile(dir, metaFileName, m.encode()); err != nil {
		return fmt.Errorf("store %s: %w", metaFileName, err)
	}
	return nil
}
