package program

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"headroom/node/internal/daemon"
)

// A new key needs a decision about what happens when nodes differ in it.
func TestEveryKeyHasARuleForMismatches(t *testing.T) {
	const page = "../../docs/configuration.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]bool{}
	for _, m := range regexp.MustCompile("(?m)^\\| `([a-z.`, -]+)` \\| (\\w+) \\|(.*)\\|$").FindAllStringSubmatch(string(text), -1) {
		keys, class, result := m[1], m[2], m[3]
		for key := range strings.SplitSeq(keys, "`, `") {
			rows[key] = true
		}
		if class != "local" && (class != "safe" && class != "rejected" || len(result) < 10) {
			t.Errorf("%s: %s is %q: want local, or safe or rejected with the result of a mismatch", page, keys, class)
		}
	}
	for prefix, keys := range map[string][]string{
		"": nodeKeys.keysInFile(), "namespaces.": namespaceKeys.keysInFile(), "xdr.": linkSettings(new(daemon.LinkConfig)).keysInFile(),
		"xdr-accept.": acceptSettings(new(daemon.AcceptConfig)).keysInFile(),
	} {
		for _, key := range keys {
			if !rows[prefix+key] {
				t.Errorf("%s has no row for %s: make a mismatch safe or reject it (node/internal/member/admit.go), and add the row", page, prefix+key)
			}
			delete(rows, prefix+key)
		}
	}
	for key := range rows {
		t.Errorf("%s has a row for %s, which is not a key", page, key)
	}
}
