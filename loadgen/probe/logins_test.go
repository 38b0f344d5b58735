package probe

import (
	"fmt"
	"strings"
	"testing"
)

func TestALoginIsAcceptedAsByAServer(t *testing.T) {
	users := ParseUsers([]string{"user default on nopass +@all", "user open on nopass", "user app on " + string(hashPassword("a")),
		"user old off " + string(hashPassword("a"))})
	for text, want := range map[string]bool{"default:": true, "default:a": false, "open:a": true, "app:a": true, "app:b": false,
		"app:": false, "old:a": false, "absent:a": false} {
		user, password, _ := strings.Cut(text, ":")
		if got := users.Accept(Login{user, hashPassword(password)}); got != want {
			t.Errorf("%s is accepted: %t, want %t", text, got, want)
		}
	}
}

func TestAPrintedSnapshotHasNoHash(t *testing.T) {
	hash := hashPassword("a")
	all := []any{RedisServer{PeerLogin: Login{"app", hash}}, ParseUsers([]string{"user app on " + string(hash)})}
	if text := fmt.Sprintf("%v %+[1]v %#[1]v", all); strings.Contains(text, string(hash)[1:9]) {
		t.Error(text)
	}
}
