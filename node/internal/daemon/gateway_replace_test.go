package daemon

import (
	"encoding/binary"
	"path/filepath"
	"testing"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
)

func TestAReplaceKeepsAKeyThatWasStoredBeforeARestart(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	onDevice := func(c *Config) {
		c.DataDir = dir
		c.Namespaces = []NamespaceConfig{{Name: "default", Devices: []string{filepath.Join(dir, "a.dev")}, DeviceSize: 64 << 20}}
	}
	key, _ := as.NewKey("default", "users", 7)
	n, _, c := twoDoors(t, onDevice)
	(&subject{t, c, key}).seed(sendKey)
	n.Leave(t.Context())

	_, _, c = twoDoors(t, onDevice)
	s := &subject{t, c, key}
	eventually(t, "the record is served", func() bool { return outcome(c.Get(nil, key)) == isSeeded })
	s.byDigest().put(binMap{"b": 1}, "ok", ifExists(as.REPLACE))
	s.scans("1 records, 1 keys, 1 bins")
}

// While no record has a key, a replace has nothing to keep.
func TestAReplaceReadsTheDeviceOnlyIfItMayHaveToKeepAKey(t *testing.T) {
	n, _, other := twoDoors(t, func(c *Config) {
		c.DataDir = t.TempDir()
		c.Namespaces = []NamespaceConfig{
			{Name: "default", Devices: []string{filepath.Join(c.DataDir, "a.dev")}, DeviceSize: 64 << 20, WriteBlock: engineBlock},
		}
	})
	key, _ := as.NewKey("default", "users", 7)
	s, store := &subject{t, other, key}, n.namespaces[0].store
	fillers := s.keys(1000)[8:]
	isBuffered := func() bool {
		_, _, _, ready := store.GetNonblocking((*record.Digest)(key.Digest()), nil)
		return ready
	}
	reads := func(options ...policyOption) bool {
		for ; isBuffered(); fillers = fillers[1:] { // each filler stays live, so that defragmentation moves no record
			(&subject{t, other, fillers[0]}).put(binMap{"v": make([]byte, engineBlock*3/4)}, "ok")
		}
		before := store.Devices()[0].DeviceReads
		s.seed(append(options, ifExists(as.REPLACE))...)
		return store.Devices()[0].DeviceReads > before
	}
	s.seed()
	if without, with, after := reads(), reads(sendKey), reads(); without || with || !after {
		t.Errorf("the device is read: %v without a key, %v with one, %v without the stored key; want only the last", without, with, after)
	}
}

func TestAForwardedReplaceKeepsTheSet(t *testing.T) {
	namespaces := []NamespaceConfig{{Name: "default", ReplicationFactor: 1}}
	a, own, _ := twoDoors(t, func(c *Config) { c.Node, c.Namespaces = 1, namespaces })
	b, _, _ := twoDoors(t, func(c *Config) { c.Node, c.Namespaces, c.Seeds = 2, namespaces, []string{a.Addr()} })
	key, i := client.Key{Set: "users"}, int64(0)
	var d record.Digest
	eventually(t, "node 2 has a record", func() bool {
		i++
		key.Value = record.Int(i)
		d, _ = key.Digest()
		return len(a.View().Members) == 2 && b.namespaces[0].Routes.Serves(d.Partition()) &&
			!a.namespaces[0].Routes.Serves(d.Partition()) &&
			len(b.View().Members) == 2 && own.Put(t.Context(), key, []record.Bin{{Name: "a", Value: record.Int(1)}}) == nil
	})
	head := message.Head{Info2: message.Write, Info3: message.CreateOrReplace, Timeout: 60_000, Fields: 2, Ops: 1}
	put := message.AppendField(head.Append(message.BeginFrame(nil)), message.FieldNamespace, "default")
	put = message.AppendField(put, message.FieldDigest, d[:])
	put = append(binary.BigEndian.AppendUint32(put, 6), message.OpWrite, message.String, 0, 1, 'b', 'x')
	message.EndFrame(put, 0, message.TypeRecord)
	exchange(t, a, string(put))
	_, stored, _ := b.namespaces[0].store.Get(&d, nil)
	if v, _ := record.Body(stored).Get("b"); record.Body(stored).Set() != "users" || v != record.String("x") {
		t.Errorf("the master has set %q and bin %v, want users and x", record.Body(stored).Set(), v)
	}
}
