package logins

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func read(t *testing.T, text string, mode os.FileMode) (Users, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
	return ReadFile(path)
}

func TestAFileListsPasswordsAndRestrictions(t *testing.T) {
	got, err := read(t, "\ufeff# note: x\n#bob:leaked\n \t# eve:leaked\n\n  \nread-only  my report \r\n"+
		"app:one\r\napp:two\napp:one\nmy report:x\nno-flush app\nread-only:y", 0o640)
	want := Users{
		"app":       {Passwords: []string{"one", "two"}, Denied: Flush},
		"my report": {Passwords: []string{"x"}, Denied: Write | Flush},
		"read-only": {Passwords: []string{"y"}},
	}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

func TestAPasswordMayContainAnything(t *testing.T) {
	for _, password := range []string{"a:b", " a ", "#a", "a # b", "a read-only", "a:no-flush", " ", "\"\\\t\xff", strings.Repeat("x", 72)} {
		got, err := read(t, "app:"+password+"\n", 0o600)
		if diff := cmp.Diff(Users{"app": {Passwords: []string{password}}}, got); err != nil || diff != "" {
			t.Errorf("%q: %v\n%s", password, err, diff)
		}
	}
}

func TestABadFileIsRejectedWithItsLine(t *testing.T) {
	f := func(text string, mode os.FileMode, want string) {
		t.Helper()
		_, err := read(t, text, mode)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.40q: got %v, want an error with %q and without the password", text, err, want)
		}
	}
	f("a:b\nsecret\n", 0o600, "users:2: expected")
	f("a:b\n\n:secret\n", 0o600, "users:3: expected")
	f("a:\n", 0o600, "users:1: expected")
	f("a:"+strings.Repeat("x", 73), 0o600, "users:1: expected")
	f("a:b\nreadonly a\n", 0o600, "users:2: expected")
	f("a:b\nread-only\n", 0o600, "users:2: expected")
	f("a:b\nread-only: a\n", 0o600, "users:2: write `read-only NAME` without a colon")
	f("no-flush:a\na:b\n", 0o600, "users:1: write `no-flush NAME` without a colon")
	f("a:b\nread-only c\n", 0o600, "users:2: the restricted user")
	f("a:b\nno-flush a # why: secret\n", 0o600, "users:2: the restricted user")
	f("a:1\na:2\na:3\na:4\na:5\na:6\na:7\na:8\na:9\n", 0o600, "users:9: a user may have at most 8")
	f("#a:b\n", 0o600, "lists no users")
	f("a:b"+strings.Repeat("\n", maxFileBytes), 0o600, "4 MiB")
	f("a:b\n", 0o644, "chmod 640")
	f("a:b\n", 0o660, "chmod 640")
}

// A session is valid exactly while its password has been in every file since the login, with the latest rights.
func TestSessionsFollowEveryReplacement(t *testing.T) {
	type session struct {
		login          *Login
		user, password string
		removed        bool
	}
	r := rand.New(rand.NewPCG(1, 2))
	table := NewTable(nil)
	var sessions []*session

	for round := range 100 {
		users := Users{}
		for range r.IntN(8) {
			users.addLine(fmt.Sprintf("u%d:p%d", r.IntN(2), r.IntN(3)))
		}
		users.addLine([]string{"", "read-only u0", "no-flush u1"}[r.IntN(3)])
		table.Replace(users)

		s := &session{user: fmt.Sprint("u", r.IntN(2)), password: fmt.Sprint("p", r.IntN(3))}
		s.login = table.ByPassword(s.user, s.password)
		sessions = append(sessions, s)

		for _, s := range sessions {
			s.removed = s.removed || !slices.Contains(users[s.user].Passwords, s.password)
			for _, a := range []Access{Read, Write, Flush} {
				if want := !s.removed && users[s.user].Denied&a == 0; table.Allows(s.login, a) != want {
					t.Fatalf("round %d: %+v has access %d: %v, want %v", round, s, a, !want, want)
				}
			}
			if s.login != nil && (table.ByToken(s.user, s.login.Token()) == nil) != s.removed {
				t.Fatalf("round %d: the token of %+v does not follow its password", round, s)
			}
		}
	}
}
