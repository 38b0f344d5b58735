package observe

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/planner/requirements"
)

func distinctPatterns(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(keyPatterns(names))))
}

func TestKeysAreGroupedByTheirStructure(t *testing.T) {
	f := func(n int, formats, want string) {
		t.Helper()
		var names []string
		for _, format := range strings.Fields(formats) {
			for i := range n {
				names = append(names, strings.ReplaceAll(format, "N", fmt.Sprint(i)))
			}
		}
		if got := strings.Join(distinctPatterns(names), " "); got != want {
			t.Errorf("%d keys each of %s: got %s, want %s", n, formats, got, want)
		}
	}
	f(100, "user:N:cart user:N:profile session:N", "session:* user:*:cart user:*:profile")
	f(2, "user:N:cart queue:default", "queue:default user:*:cart")
	f(100, "user_N_cart img/N/thumbnail userN", "img/*/thumbnail user* user_*_cart")
	f(100, "cart:{N}:items cart:{N}", "cart:{*} cart:{*}:items")
	f(100, "acme:v2:geocodes:N acme:v2:user:N:2024-01-N", "acme:v2:geocodes:* acme:v2:user:*")
	f(100, "order:N:frobs", "order:*:frobs")
	f(100, "useralice:msg:N userbob:msg:N", "user*:msg:*")
	f(100, "inbox:alice:N", "inbox:*")
	f(100, "acme:alice:N acme:bob:N", "acme:*")
	f(100, "alice:cart:N bob:cart:N", "*:cart:*")
	f(100, "user:john.smith:msg:N", "user:*:msg:*")
	f(100, "cart:uN@example.com:items", "cart:*:items")
	f(1, "alice bob \x1b[2J\xff ::", "*")
}

// Whatever the identifiers, separators and number of keys, a pattern has only the words of the keys' structure.
func TestPatternsContainNoIdentifier(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 1))
		letters := func(n int) string {
			b := make([]byte, n)
			for i := range b {
				b[i] = "qxzjkw"[rng.IntN(6)]
			}
			return string(b)
		}
		id := []func() string{
			func() string { return fmt.Sprint(rng.Int64()) },
			func() string { return fmt.Sprintf("%08x-%04x-%04x", rng.Uint32(), rng.IntN(1<<16), rng.IntN(1<<16)) },
			func() string { return base64.StdEncoding.EncodeToString(fmt.Append(nil, rng.Int64())) },
			func() string { return letters(5) + "." + letters(6) + "@" + "qq.zz" },
			func() string { return letters(7) },
			func() string { return letters(6) + fmt.Sprint(rng.IntN(99)) },
		}[rng.IntN(6)]
		sep := []string{":", "/", "_", "-", ".", "|", " ", ""}[rng.IntN(8)]
		format := []string{"user,%s,cart", "session,%s", "%s", "%s,profile"}[rng.IntN(4)]
		var names []string
		for range []int{1, 3, 30, 400}[rng.IntN(4)] {
			names = append(names, fmt.Sprintf(strings.ReplaceAll(format, ",", sep), id()))
		}
		for _, pattern := range distinctPatterns(names) {
			rest := strings.NewReplacer("user", "", "cart", "", "session", "", "profile", "").Replace(pattern)
			if strings.Trim(rest, keySeparators+wildcard) != "" {
				t.Fatalf("seed %d: keys such as %q have the pattern %q", seed, names[0], pattern)
			}
			if err := requirements.Blank().Set("today.patterns=" + requirements.Pattern{Name: pattern, Type: "set"}.String()); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}
