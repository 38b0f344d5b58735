package stored

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestWhatWasPackedComesBack(t *testing.T) {
	from, to, archive := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "a.tar.zst")
	files := map[string][]byte{"a/b": []byte("text"), "empty": nil, "sparse": append(make([]byte, 3*pageSize), 1, 0, 0), "zeros": make([]byte, 5*pageSize+7)}
	for name, text := range files {
		path := filepath.Join(from, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := Pack(archive, from); err != nil {
		t.Fatal(err)
	}
	if err := Unpack(archive, to); err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(to, name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: %d bytes, %v; want %d", name, len(got), err, len(want))
		}
	}
	if err := Unpack(archive, to); err == nil {
		t.Error("files that were there were replaced")
	}
}
