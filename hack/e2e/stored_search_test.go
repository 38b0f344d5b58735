package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The archives of kind "search" hold the data directory of one of two nodes with records in memory. Both crashed, and
// this node has run alone since, so only node.search or node.members names the other.
// formerMemberFile has that node's address.
const formerMemberFile = "former-member.txt"

func TestStoredSearchesGoOnWaitingForFormerMembers(t *testing.T) {
	forEachArchive(t, "search", writeSearch, func(t *testing.T, dir string) {
		runWithoutFormerMember(t, program("node"), dir)
	})
}

// runWithoutFormerMember starts a node without seeds, waits until it reports its search, and kills it.
func runWithoutFormerMember(t *testing.T, program, dir string) {
	addr := freeAddr(t)
	kill := startMemoryNode(t, program, dir, "--node-id", "1", "--listen", addr)
	defer kill()

	formerMember := string(readFile(t, filepath.Join(dir, formerMemberFile)))
	awaitStatusWith(t, "it waits for "+formerMember, program, "--insecure", "--addr", addr)
}

func startMemoryNode(t *testing.T, program, dir string, flags ...string) (kill func()) {
	return startNodeIn(t, program, dir, append(flags, "--insecure", "--http", "off", "--data-dir", "data")...)
}

// writeSearch makes a released node write an archive of kind "search" to dir.
func writeSearch(t *testing.T, dir string) {
	old := previousProgram(t, "node")
	first := freeAddr(t)
	second := strings.Replace(freeAddr(t), "127.0.0.1", "127.0.0.2", 1) // no later run gives this address to the first node

	killFirst := startMemoryNode(t, old, dir, "--node-id", "1", "--listen", first, "--seed", second)
	killSecond := startMemoryNode(t, old, t.TempDir(), "--node-id", "2", "--listen", second, "--seed", first)
	awaitStatusWith(t, `"redundant": true`, old, "--insecure", "--addr", first)
	killFirst()
	killSecond()

	if err := os.WriteFile(filepath.Join(dir, formerMemberFile), []byte(second), 0o600); err != nil {
		t.Fatal(err)
	}
	runWithoutFormerMember(t, old, dir)
}
