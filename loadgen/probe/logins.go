package probe

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
)

// PasswordHash stands for a password in a snapshot. It is only for comparisons, and prints as a placeholder, because
// a weak password can be found from its hash.
type PasswordHash string

// NoPassword is the PasswordHash of a client that sends no password, and of a user that needs none.
const NoPassword PasswordHash = "nopass"

// Format implements fmt.Formatter.
func (PasswordHash) Format(f fmt.State, _ rune) { fmt.Fprint(f, "(hidden)") }

// hashPassword returns the hash that ACL LIST has for a password.
func hashPassword(password string) PasswordHash {
	if password == "" {
		return NoPassword
	}
	return PasswordHash(fmt.Sprintf("#%x", sha256.Sum256([]byte(password))))
}

// Login is the credentials with which a server connects to another. The zero value is unknown.
type Login struct {
	User     string
	Password PasswordHash
}

// User is an enabled user of a server's access control list.
type User struct {
	Passwords []PasswordHash
	Rights    string // the rules for commands, keys and channels, without differences in order that have no effect
}

// Users has the enabled users of a server by name. It is nil if they are unknown.
type Users map[string]User

// Accept reports whether a login succeeds. The default user rejects a password that it does not need.
func (u Users) Accept(l Login) bool {
	passwords := u[l.User].Passwords
	return slices.Contains(passwords, l.Password) || l.User != "default" && slices.Contains(passwords, NoPassword)
}

// parseConfig reads replies to CONFIG GET, and removes the secrets. The settings with the given names are the login.
func parseConfig(replies []redis.Reply, userName, passwordName string) (config serverinfo.Table, login Login) {
	config = serverinfo.Table{}
	for _, r := range replies {
		maps.Copy(config, r.Fields())
	}
	if password, ok := config[passwordName]; ok {
		login = Login{User: "default", Password: hashPassword(password)}
		if password != "" { // a server sends its user's name only with a password
			login.User = cmp.Or(config[userName], "default")
		}
	}

	maps.DeleteFunc(config, func(name, _ string) bool { return strings.HasSuffix(name, "pass") || strings.HasSuffix(name, "auth") })
	return config, login
}

// ReadUsers returns the server's users, or nil if it does not reveal them or the connection fails.
func (c *RedisConn) ReadUsers() Users {
	replies, err := c.Request([]string{"ACL", "LIST"})
	if err != nil {
		return nil
	}
	if replies[0].Err == nil {
		return ParseUsers(replies[0].Words())
	}

	// A server before Redis 6 has one user, and none of the settings for access control lists.
	replies, err = c.Request([]string{"CONFIG", "GET", "requirepass"}, []string{"CONFIG", "GET", "aclfile"})
	if err != nil || len(replies[0].Words()) == 0 || len(replies[1].Words()) > 0 {
		return nil
	}
	return Users{"default": {Passwords: []PasswordHash{hashPassword(replies[0].Fields()["requirepass"])}, Rights: "+@all"}}
}

// impliedRules are the rules that only some versions list, and that do not restrict a user.
var impliedRules = []string{"on", "sanitize-payload", "skip-sanitize-payload", "resetchannels", "alldbs"}

// ParseUsers reads the lines of ACL LIST, which have the form "user NAME on #HASH ~keys:* &* -@all +get +set".
func ParseUsers(lines []string) Users {
	users := Users{}
	for _, line := range lines {
		words := strings.Fields(line)
		if len(words) < 2 || slices.Contains(words[2:], "off") {
			continue
		}

		var user User
		var rules []string
		for _, word := range words[2:] {
			if word[0] == '#' || word == string(NoPassword) {
				user.Passwords = append(user.Passwords, PasswordHash(word))
			} else if !slices.Contains(impliedRules, word) {
				rules = append(rules, word)
			}
		}

		// The order matters only between rules of different kinds, such as one that allows and one that denies.
		for start, end := 0, 1; start < len(rules); end++ {
			if end == len(rules) || rules[end][0] != rules[start][0] {
				slices.Sort(rules[start:end])
				start = end
			}
		}
		user.Rights = strings.Join(rules, " ")
		users[words[1]] = user
	}
	return users
}
