package probe

import (
	"slices"
	"strconv"
)

// commandsPerRequest keeps the replies to COMMAND INFO within the buffer that every connection already has.
const commandsPerRequest = 8

// ReadCommands reports whether the server has each of the given commands under its usual name, and how many commands
// it has in all. The map is nil if the server does not reveal that, or if the connection fails.
func (c *RedisConn) ReadCommands(names []string) (_ map[string]bool, total Count) {
	if replies, err := c.Request([]string{"COMMAND", "COUNT"}); err == nil {
		n, err := strconv.ParseInt(replies[0].Text, 10, 64)
		total = Count{n, err == nil}
	}

	exists := map[string]bool{}
	for chunk := range slices.Chunk(names, commandsPerRequest) {
		replies, err := c.Request(append([]string{"COMMAND", "INFO"}, chunk...))
		if err != nil || len(replies[0].Elements()) != len(chunk) {
			return nil, total
		}
		for i, description := range replies[0].Elements() {
			exists[chunk[i]] = len(description.Elements()) > 0
		}
	}
	return exists, total
}
