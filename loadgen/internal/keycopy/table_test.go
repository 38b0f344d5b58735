package keycopy

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

func mustOpenLedger(t *testing.T, path string) ledger {
	l, temporary, err := openLedger(path)
	if err != nil {
		t.Fatal(err)
	}
	temporary.file.Close()
	t.Cleanup(func() { l.file.Close() })
	return l
}

// The rows compete for the same page of the first two levels, and two users share the file.
func TestATableBehavesLikeAMap(t *testing.T) {
	const names = 300
	path := filepath.Join(t.TempDir(), "ledger")
	users := []ledger{mustOpenLedger(t, path), mustOpenLedger(t, path)}

	id := func(name string) rowID {
		id := users[0].hash(name)
		id[0], id[1] = 0, id[1]&0xc0
		return id
	}

	r := rand.New(rand.NewPCG(1, 0))
	model := map[string]row{}
	for range 20 * names {
		name, l := fmt.Sprint(r.IntN(names)), users[r.IntN(2)]
		model[name] = row{6: r.Uint64N(4)} // zero deletes it
		l.put(id(name), model[name])
	}

	l := mustOpenLedger(t, path)
	for name, want := range model {
		if got := l.get(id(name)); got != want {
			t.Fatalf("row %s is %v, want %v", name, got, want)
		}
	}
}

func TestAnotherFileIsNoLedger(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notes")
	if err := os.WriteFile(path, []byte("notes"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := openLedger(path); err == nil {
		t.Error("the file was accepted")
	}
	if text, _ := os.ReadFile(path); string(text) != "notes" {
		t.Errorf("the file has become %q", text)
	}
}
