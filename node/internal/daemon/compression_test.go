package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"headroom/node/status"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/record"
)

const documents = 1100

// document returns a text that compresses only with a dictionary. Its words depend on the set.
func document(set string, i int) string {
	return fmt.Sprintf(`{"kind":"confidential-%s-record","delivery_address":"%d Harbour Street","payment_status":"authorized"}`, set, i)
}

func (b *bubble) putDocuments(set string) {
	b.t.Helper()
	for i := range documents {
		if err := b.c.Put(b.t.Context(), counterKey(set, i), []record.Bin{{Name: "v", Value: record.String(document(set, i))}}); err != nil {
			b.t.Fatal(err)
		}
	}
}

func (b *bubble) checkDocuments(set string) {
	b.t.Helper()
	for i := 0; i < documents; i += 5 {
		r, err := b.c.Get(b.t.Context(), counterKey(set, i))
		if v, _ := r.Get("v"); err != nil || v != record.String(document(set, i)) {
			b.t.Fatalf("document %d of %s = %v, %v", i, set, v, err)
		}
	}
}

func (b *bubble) namespaceOf(id byte) status.Namespace { return b.nodes[id].Status().Namespaces[0] }

func (b *bubble) awaitCompression(id byte) {
	b.t.Helper()
	b.await("compressed records", func() bool { return b.namespaceOf(id).CompressionRatio > 2.5 })
}

// compressedOnNode1 puts the nodes on devices, and turns compression on for node 1 only.
func compressedOnNode1(t *testing.T) func(byte, *Config) {
	testmark.Slow(t)
	onDevices := onMemoryDevices(t, 8<<20)
	return func(id byte, c *Config) {
		onDevices(id, c)
		c.Namespaces[0].Compression = id == 1
	}
}

func (b *bubble) dictionaryFiles() []string {
	files, _ := filepath.Glob(filepath.Join(b.nodes[1].cfg.DataDir, "*dictionaries*"))
	files = slices.DeleteFunc(files, func(f string) bool { return filepath.Ext(f) == ".new" }) // a write in flight
	if len(files) != 2 {
		b.t.Fatalf("dictionary files %q, want two", files)
	}
	return files
}

// loseDictionaries stops all nodes at once, and starts them without the dictionaries of node 1.
func (b *bubble) loseDictionaries() {
	b.putDocuments("orders")
	b.awaitCompression(1)
	b.putDocuments("orders") // these versions have no uncompressed copy
	files := b.dictionaryFiles()
	for _, n := range b.nodes {
		n.Close()
	}
	clear(b.nodes)
	for _, f := range files {
		os.Remove(f)
	}
	b.restartAll(1, 2)
}

func TestReplicasRepairRecordsWhoseDictionaryIsLost(t *testing.T) {
	inBubbleWith(t, 2, compressedOnNode1(t), func(b *bubble) {
		b.loseDictionaries()
		if n := b.nodes[1].namespaces[0].store.Recovery().RecordsWithoutDictionary; n != documents {
			b.t.Errorf("%d records lost their dictionary, want %d", n, documents)
		}
		b.await("the repair", func() bool { return b.namespaceOf(1).Damaged == 0 && b.settled() })
		b.awaitCompression(1)
		for i := range documents {
			d, _ := counterKey("orders", i).Digest()
			if _, body, _ := b.nodes[1].namespaces[0].store.Get(&d, nil); !bytes.Contains(body, []byte(document("orders", i))) {
				b.t.Fatalf("node 1 has %q for document %d", body, i)
			}
		}
		if ns := b.namespaceOf(2); ns.CompressionRatio != 1 || ns.Damaged != 0 || ns.Records != documents {
			b.t.Errorf("node 2, which does not compress: %+v", ns)
		}
	})
}

func TestATruncateRemovesItsTextFromTheDictionaries(t *testing.T) {
	inBubbleWith(t, 2, compressedOnNode1(t), func(b *bubble) {
		b.putDocuments("patients")
		b.putDocuments("orders")
		b.awaitCompression(1)
		hasText := func() bool {
			first, err1 := os.ReadFile(b.dictionaryFiles()[0])
			second, err2 := os.ReadFile(b.dictionaryFiles()[1])
			return errors.Join(err1, err2) != nil || bytes.Contains(append(first, second...), []byte("confidential-patients"))
		}
		if !hasText() {
			b.t.Fatal("proves nothing: no dictionary has the text")
		}
		truncateSet(b.t, b.nodes[2], "patients", 0)
		b.await("dictionaries without the text", func() bool { return !hasText() })
		b.awaitCompression(1)
		b.checkDocuments("orders")
	})
}
