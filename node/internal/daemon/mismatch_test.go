package daemon

import (
	"path/filepath"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// startWith starts a node on loopback. It is closed at the end of the test.
func startWith(t *testing.T, cfg Config) *Node {
	t.Helper()
	cfg.Listen, cfg.HTTP, cfg.Insecure = "127.0.0.1:0", "off", true
	n, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	return n
}

func dialInsecure(t *testing.T, n *Node) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: patience, DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// The numbers must also survive a restart of all nodes.
func TestNamespaceNumbersSurviveARestart(t *testing.T) {
	dir := t.TempDir()
	f := func(names []string, want ...string) {
		t.Helper()
		cfg := Config{DataDir: dir}
		for _, name := range names {
			cfg.Namespaces = append(cfg.Namespaces, NamespaceConfig{Name: name})
		}
		n := startWith(t, cfg)
		defer n.Close()
		var got []string
		for _, x := range dialInsecure(t, n).Map().Namespaces { // the first map of a client has the node's numbers
			got = append(got, x.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %q the map has %q, want %q", names, got, want)
		}
	}
	f([]string{"default"}, "default")
	f([]string{"archive", "default"}, "default", "archive")
	f([]string{"archive", "bank"}, "", "archive", "bank")
	f([]string{"default"}, "default")
}

func TestARecordNeedNotFitAWriteBlock(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	small := startWith(t, Config{DataDir: dir, Namespaces: []NamespaceConfig{
		{Name: "default", Devices: []string{filepath.Join(dir, "dev")}, DeviceSize: 16 << 20, WriteBlock: 128 << 10}}})
	inMemory := startWith(t, Config{DataDir: t.TempDir(), Seeds: []string{small.Addr()}})
	eventually(t, "one cluster", func() bool { s := inMemory.Status(); return len(s.Members) == 2 && s.Redundant })
	c := dialInsecure(t, inMemory)
	for key := range int64(16) { // with either node as the master
		bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 200<<10))}}
		if err := c.Put(t.Context(), client.Key{Value: record.Int(key)}, bins); err != nil {
			t.Errorf("key %d: %v", key, err)
		}
	}
}
