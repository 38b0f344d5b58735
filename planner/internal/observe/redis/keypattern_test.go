package redis

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/planner/requirements"
)

func distinctPatterns(names []string, shared bool) []string {
	var keys []measuredKey
	for _, name := range names {
		keys = append(keys, measuredKey{name, 100})
	}
	return slices.Compact(slices.Sorted(maps.Values(keyPatterns(keys, shared))))
}

func TestKeysAreGroupedByTheirStructure(t *testing.T) {
	f := func(n int, formats, onTerminal, inFile string) {
		t.Helper()
		var names []string
		for _, format := range strings.Fields(formats) {
			for i := range n {
				names = append(names, strings.ReplaceAll(format, "N", fmt.Sprint(i)))
			}
		}
		for shared, want := range map[bool]string{false: onTerminal, true: cmp.Or(inFile, onTerminal)} {
			if got := strings.Join(distinctPatterns(names, shared), " "); got != want {
				t.Errorf("%d keys each of %s, for a file %v: got %s, want %s", n, formats, shared, got, want)
			}
		}
	}
	f(100, "user:N:cart user:N:profile session:N", "session:* user:*:cart user:*:profile", "")
	f(2, "user:N:cart queue:default", "queue:default user:*:cart", "*")
	f(100, "user_N_cart img/N/thumbnail userN", "img/*/thumbnail user* user_*_cart", "")
	f(100, "cart:{N}:items cart:{N}", "cart:{*} cart:{*}:items", "")
	f(100, "acme:v2:geocodes:N acme:v2:user:N:2024-01-N", "acme:v2:geocodes:* acme:v2:user:*", "acme:*")
	f(100, "order:N:frobs", "order:*:frobs", "")
	f(100, "bull:emails:N bull:emails:wait bull:sms:N", "bull:emails:* bull:emails:wait bull:sms:*", "bull:*")
	f(100, ":1:geoip:N", ":*:geoip:*", ":*")
	f(100, "useralice:msg:N userbob:msg:N", "useralice:msg:* userbob:msg:*", "*")
	f(100, "inbox:alice:N", "inbox:alice:*", "inbox:*")
	f(100, "alice:cart:N bob:cart:N", "alice:cart:* bob:cart:*", "*")
	f(100, "user:john.smith:msg:N", "user:john.smith:msg:*", "user:*")
	f(100, "cart:uN@example.com:items", "cart:*:items", "")
	f(100, "celery celery:N", "celery celery:*", "* celery:*")
	f(2, "rq:job:fbbdbadf-abbN-bbee-4aaa-cafecafecafe", "rq:job:*", "*")
	f(1, "alice bob ::", "* alice bob", "*")
}

func TestALargeKeyKeepsItsNameAmongManyWords(t *testing.T) {
	keys := []measuredKey{{"celery", 1e6}}
	for i := range 500 {
		keys = append(keys, measuredKey{string([]byte{'a' + byte(i%26), 'a' + byte(i/26), 'x'}), 100})
	}
	if got := keyPatterns(keys, false); got["celery"] != "celery" || got["aax"] != wildcard {
		t.Errorf("patterns %q and %q, want celery and *", got["celery"], got["aax"])
	}
}

// Whatever the identifiers, separators and number of keys, a pattern for a file has only the words of the keys' structure.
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
		for _, pattern := range distinctPatterns(names, true) {
			rest := strings.NewReplacer("user", "", "cart", "", "session", "", "profile", "").Replace(pattern)
			if strings.Trim(rest, keySeparators+wildcard) != "" {
				t.Fatalf("seed %d: keys such as %q have the pattern %q", seed, names[0], pattern)
			}
			if err := requirements.Minimal().Set("today.patterns=" + requirements.KeyPattern{Name: pattern, Type: "set"}.String()); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
	}
}
