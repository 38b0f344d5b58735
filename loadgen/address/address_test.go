package address

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
)

const password = "hunter2"

func TestAPasswordIsPrintedByNothing(t *testing.T) {
	type spec struct {
		Scheme string
		Text   Address
		pass   Secret
	}
	for _, text := range []string{
		"redis://user:" + password + "@host:6379/2", "redis://:" + password + "@host", "rediss://user:" + password + "@host?connections=4",
		"redis://user:a@b/c#d?" + password + "@host", "memcached://user:%20" + password + "@[::1]:11211", "user:" + password + "@host:6379",
		"redis://host:1?password=" + password, "redis://user:" + password + " x@host",
	} {
		a, s := New(text), NewSecret(password)
		both := spec{"redis", a, s}
		asJSON, err := json.Marshal(map[string]any{"a": a, "s": s, "both": both})
		if err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		slog.New(slog.NewTextHandler(&log, nil)).Info("connect", "to", a, "with", s, "all", both)
		for _, got := range []string{a.String(), s.String(), fmt.Sprintf("%v %+v %#v %s %q %x %d", a, a, a, a, a, a, a),
			fmt.Sprintf("%v %+v %#v %s %q %x %d", s, s, s, s, s, s, s), fmt.Sprintf("%v %+v %#v", both, both, both),
			fmt.Sprintf("%+v %#v", &both, []spec{both}), string(asJSON), log.String(), errors.Join(fmt.Errorf("dial %v", a)).Error()} {
			if strings.Contains(got, password) || strings.Contains(got, fmt.Sprintf("%x", password)) {
				t.Errorf("%s: the password is in %s", text, got)
			}
		}
		if a.Reveal() != text || s.Reveal() != password {
			t.Errorf("Reveal gives %q and %q", a.Reveal(), s.Reveal())
		}
	}
}

func TestMaskKeepsWhatIsNoPassword(t *testing.T) {
	f := func(word, want string) {
		t.Helper()
		if got := MaskArgs([]string{word})[0]; got != want {
			t.Errorf("MaskArgs(%q) = %q, want %q", word, got, want)
		}
	}
	f("redis://user:x@host:6379/2", "redis://user:***@host:6379/2")
	f("--target=redis://:x@host", "--target=redis://:***@host")
	f("--target=user:x@host:1", "--target=user:***@host:1")
	f("redis://x@host", "redis://***@host")
	f("redis://[::1]:6379,b:1/2?sentinel=main", "redis://[::1]:6379,b:1/2?sentinel=main")
	f("--target-password-file=/run/secret", "--target-password-file=/run/secret")
	f("--image=registry.example:5000/headroom@sha256:0a1b", "--image=registry.example:5000/headroom@sha256:0a1b")
	f("root@host", "root@host")
	f("exec redis-cli -a x@y shutdown @40%", "exec redis-cli *** @40%")
	f("--fault=exec AUTH=x ./kill @2s", "--fault=exec *** @2s")
	f("exec ./failover.sh @1m30s", "exec ./failover.sh @1m30s")
	f("--set=requirepass=x", "--set=requirepass=***")
	f("tls-auth-clients=no", "tls-auth-clients=no")
	f("redis://host:6379", "redis://host:6379")
	f("quic://a:4300,b:4300", "quic://a:4300,b:4300")
	f("kill node3 @10s", "kill node3 @10s")
	f("emulated:nvme@4:/tmp/x", "emulated:nvme@4:/tmp/x")
	f("device:emulated:nvme@4:file", "device:emulated:nvme@4:file")
	f("--device=emulated:nvme@10", "--device=emulated:nvme@10")
	f("--set=value-size=100B", "--set=value-size=100B")
	f("redis://h:1?connections=5&auth_token=x&a=b", "redis://h:1?connections=5&auth_token=***&a=b")
	f("", "")
}

func TestAnErrorDoesNotRepeatTheCommandLinesPassword(t *testing.T) {
	args := []string{"headroom-loadgen", "run", `redis://u:pa"ss@h`, "--rate=redis://u:word@h"}
	for _, text := range []string{`no workload redis://u:pa"ss@h`, fmt.Sprintf("no workload %q", args[2]), "--rate: redis://u:word@h is no rate",
		`invalid argument "redis://u:word@h"`} {
		if got := MaskSecrets(text, args); strings.Contains(got, "ss@") || strings.Contains(got, "word@") || !strings.Contains(got, "u:***@h") {
			t.Errorf("MaskSecrets(%s) = %s", text, got)
		}
	}
	if got := MaskSecrets("a plain error", args); got != "a plain error" {
		t.Errorf("MaskSecrets changed a plain error to %q", got)
	}
}

func TestNoSpellingShowsARandomPassword(t *testing.T) {
	const marker, alphabet = "Zq", `@:/?#&%=,;"' \[]+`
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		secret := marker
		for range rnd.IntN(8) {
			secret += string(alphabet[rnd.IntN(len(alphabet))]) + marker
		}
		for _, form := range []string{"redis://u:%s@h:1/2", "REDISS://:%s@[::1]:1", "u:%s@h", "http://u:%s@h/prom?x=1", "redis://h:1?a=b&password=%s", "h:1,password=%s"} {
			text := fmt.Sprintf(form, secret)
			line := []string{"run", "--target", text, "--target=" + text}
			for _, got := range []string{New(text).String(), fmt.Sprint(MaskArgs(line)), MaskSecrets(fmt.Sprintf("%s, %q", text, text), line)} {
				// "&KEY=" starts the next setting.
				if strings.Contains(got, marker) && !(strings.Contains(form, "password=") && strings.Contains(secret, "&"+marker+"=")) {
					t.Fatalf("%s is shown as %s", text, got)
				}
			}
		}
	}
}

func TestARenewedSecretOutlastsAnEmptyReadingAndHidesItsFormerText(t *testing.T) {
	var current string
	s := NewRenewableSecret("plum", func() string { return current })
	for _, step := range [][2]string{{"", "plum"}, {"plum-2", "plum-2"}, {"", "plum-2"}} {
		current = step[0]
		if got := s.Reveal(); got != step[1] {
			t.Errorf("after reading %q, Reveal() = %q, want %q", current, got, step[1])
		}
	}
	if got, want := s.Hide("a plum, a plum-2"), "a ***, a ***"; got != want {
		t.Errorf("Hide = %q, want %q", got, want)
	}
}
