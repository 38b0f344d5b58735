package hostlist

import (
	"strings"
	"testing"
)

func TestAnErrorNamesTheLineOfItsServer(t *testing.T) {
	f := func(text, wantPrefix, want string) {
		t.Helper()
		_, err := Parse("hosts.yaml", []byte(text))
		if err == nil || !strings.HasPrefix(err.Error(), wantPrefix) || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, want %q at %s", text, err, want, wantPrefix)
		}
	}

	f("nodes:\n- a\n- {zone: b}", "hosts.yaml:3:", "no address and no host")
	f("nodes:\n- a\n- b\n- [c]", "hosts.yaml:4:", "want a single value")
	f("nodes:\n- {host: a, zone: x}\n\n- b", "hosts.yaml:4:", "b and the server on line 2 must both have a zone")
}

func TestAMissingValueHasThePositionOfItsServer(t *testing.T) {
	f, err := Parse("hosts.yaml", []byte("nodes:\n- host: a\n  zone: b\n"))
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]int{"zone": 3, "address": 2} {
		if at := f.Nodes[0].ValueAt(key); at == nil || at.Position.Line != want {
			t.Errorf("ValueAt(%q) = %v, want line %d", key, at, want)
		}
	}
}
