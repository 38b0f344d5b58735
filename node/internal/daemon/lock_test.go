package daemon

import (
	"strings"
	"testing"
)

func TestADataDirServesOneNodeAtATime(t *testing.T) {
	dir := t.TempDir()
	first := newNode(Config{DataDir: dir, Insecure: true}.withDefaults())
	first.dir.startGuard()
	if err := first.loadIdentity(); err != nil {
		t.Fatal(err)
	}
	second := newNode(Config{DataDir: dir, Insecure: true}.withDefaults())
	second.dir.startGuard()
	err := second.loadIdentity()
	if err == nil || !strings.Contains(err.Error(), "in use by a running node") {
		t.Fatalf("a second node on %s: %v, want that it is in use", dir, err)
	}
	second.dir.unlock()
	first.dir.unlock()
	if err := second.loadIdentity(); err != nil {
		t.Errorf("after the first has gone: %v", err)
	}
	if second.id != first.id || second.incarnation <= first.incarnation {
		t.Errorf("restarted as %v/%d after %v/%d, want the same node in a later life", second.id, second.incarnation, first.id, first.incarnation)
	}
	second.dir.unlock()
}
