package certs

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
)

// Replicas make random decisions with wrong clocks, and merge through the stored format.
func TestRevocationListsConvergeInAnyOrder(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		replicas := []revocationEntries{{}, {}, {}, {}}
		send := func(from, to revocationEntries) {
			t.Helper()
			decoded, err := decodeEntries(from.encode())
			if err != nil || !maps.Equal(decoded, from) {
				t.Fatalf("seed %d: %v became %v, %v", seed, from, decoded, err)
			}
			to.merge(decoded)
		}
		for range 40 {
			es, other := replicas[random.IntN(4)], replicas[random.IntN(4)]
			k := entryKey{Revocation(fmt.Sprint("client c", random.IntN(3))), cluster.NodeID(random.IntN(2))}
			stale, undone := maps.Clone(es), random.IntN(2) == 0
			es.recordDecision(k, undone, time.UnixMilli(random.Int64N(20)))
			send(stale, es)
			if es[k].undone != undone {
				t.Fatalf("seed %d: an earlier state has overruled a decision", seed)
			}
			if random.IntN(2) == 0 {
				send(es, other)
			}
		}
		for _, i := range slices.Concat(random.Perm(4), random.Perm(4)) {
			for _, to := range replicas {
				send(replicas[i], to)
			}
		}
		for _, es := range replicas {
			if es.encode() != replicas[0].encode() {
				t.Fatalf("seed %d: the lists differ:\n%s\n%s", seed, es.encode(), replicas[0].encode())
			}
		}
	}
}

func TestTheStoredListIsAlsoAPlainList(t *testing.T) {
	es, err := decodeEntries("client ada\nserial 1f\n")
	if err != nil {
		t.Fatal(err)
	}
	es.recordDecision(entryKey{revocation: "client ada"}, true, time.Now())
	es.recordDecision(entryKey{"client bob", 3}, false, time.Now())
	got, err := parseRevocations(es.encode())
	if want := (revocations{"serial 1f": {}, "client bob": {}}); err != nil || !maps.Equal(got, want) {
		t.Errorf("the plain lines are %v, %v; want %v", got, err, want)
	}
	for _, bad := range []string{"#v 1 0 revoked", "#v x 0 revoked client a", "#v 1 0 maybe client a", "#v 18446744073709551615 0 revoked client a", "#v 1 0 revoked client a/b"} {
		if _, err := decodeEntries(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestARevocationInAFilePropagatesUntilItIsDeleted(t *testing.T) {
	dir := t.TempDir()
	a, b := devNode(t, dir, 1), devNode(t, dir, 2)
	f := func(file string, want ...Revocation) {
		t.Helper()
		check(t, os.WriteFile(filepath.Join(dir, "node1", fileRevoked), []byte(file), 0o600))
		check(t, a.MergeRevocations(b.ExportRevocations()))
		_, err := a.RereadRevoked()
		check(t, err)
		check(t, b.MergeRevocations(a.ExportRevocations()))
		if got := b.Revocations(); !slices.Equal(got, want) {
			t.Errorf("node1 lists %q, and node2 rejects %v; want %v", file, got, want)
		}
	}
	f("client ada\nclient bob\n", "client ada", "client bob")
	check(t, b.Allow("client ada"))
	f("client ada\nclient bob\n", "client ada", "client bob") // the file overrules the undoing
	check(t, b.Revoke("client bob"))
	f("", "client bob") // deleting the line does not undo the command
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func devNode(t *testing.T, dir string, id cluster.NodeID) Credentials {
	t.Helper()
	c, err := EnsureDevCredentials(dir, id)
	check(t, err)
	return c
}
