package program

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"headroom/node/status"
	"io"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

func TestARosterIsShownAndChanged(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	n, err := daemon.Start(context.Background(), daemon.Config{Node: 3, Listen: "127.0.0.1:0", HTTP: "off", DataDir: dir,
		Namespaces: []daemon.NamespaceConfig{{Name: "bank", Strong: true}, {Name: "other", Available: true}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	f := func(code int, want string, args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		if code == 0 {
			args = append(args, "--timeout", "1m")
		}
		got := dispatch(append(args, "--addr", n.Addr(), "--credentials", dir+"/certs"), &out, &errs)
		if text := out.String() + errs.String(); got != code || !strings.Contains(text, want) {
			t.Errorf("%v: exit %d, %s; want %d and %q", args, got, text, code, want)
		}
		return out.String()
	}
	for n.View() == nil { // no other process takes part: at once
		f(0, "node3", "status")
	}
	f(0, "written", "put", "1", "a=0", "--namespace", "bank")
	f(0, "roster 1: 1 of 1 votes present, 1 needed", "roster")
	f(2, "--nodes all", "roster", "set")
	f(2, "--nodes", "roster", "set", "--nodes", "x")
	f(1, "does not use strong consistency", "roster", "--namespace", "other")
	f(1, `unknown namespace "third"; this node has bank, other`, "roster", "--namespace", "third")
	f(1, "node9", "roster", "set", "--nodes", "3,9")
	f(0, "node3 would be: node3, 1 of 1", "roster", "set", "--nodes", "3", "--dry-run")
	f(0, "is already", "roster", "set", "--nodes", "all", "--dry-run")
	f(0, "roster 1: 1 of 1 votes present, 1 needed", "roster", "set", "--nodes", "all")
	f(0, "they are fixed", "roster", "set", "--namespace", "bank", "--nodes", "3")
	f(0, `"follows_members":true`, "roster", "set", "--nodes", "all", "--json")
	f(0, "masters are placed at site 2 if possible; NO NODE of that site is up", "roster", "set", "--nodes", "all", "--masters-at", "2")
	f(0, "It loses its quorum if one of these voters fails", "roster")
	f(0, "written", "put", "1", "a=1", "--namespace", "bank")
	f(0, `"a":1`, "get", "1", "--namespace", "bank")
	f(0, "nothing to revive", "revive", "--namespace", "bank")
	f(0, `"partitions":0`, "revive", "--namespace", "bank", "--json")
	f(0, "has nothing to revive", "revive", "--namespace", "bank", "--accept-loss")
	f(0, "has nothing to revive", "revive", "--namespace", "other")
	for _, json := range []bool{false, true} {
		a := adminFlags{json: json}
		if err := a.printDataLoss(&daemon.Loss{Partitions: 1}, "bank", io.Discard); !errors.Is(err, errTargetNotMet) {
			t.Errorf("a loss that was not accepted ends with %v, json %v", err, json)
		}
	}
	var s status.Strong
	if err := json.Unmarshal([]byte(f(0, `"open":true`, "roster", "--json")), &s); err != nil || s.Roster == nil || s.Roster.Casting != "node3" {
		t.Errorf("roster --json: %+v, %v", s, err)
	}
}

func TestALossIsToldBeforeItIsAccepted(t *testing.T) {
	f := func(l daemon.Loss, want, not string) {
		t.Helper()
		if got := describeDataLoss("bank", &l); !strings.Contains(got, want) || strings.Contains(got, not) {
			t.Errorf("%+v: %q, want %q and not %q", l, got, want, not)
		}
	}
	f(daemon.Loss{Partitions: 7, Empty: 7}, "For 7 of them, no node has any record", "others")
	f(daemon.Loss{Partitions: 7, Empty: 3}, "it is not known since when", "1970")
	f(daemon.Loss{Partitions: 7, SinceMS: 1_700_000_000_000}, "writes acknowledged since 2023-11-1", "no node")
}
