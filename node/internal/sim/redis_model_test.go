package sim

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"headroom/node/cluster"
)

const redisOK, redisNull = "+OK\r\n", "$-1\r\n"

func (c *redisCommand) has(option string) bool { return slices.Contains(c.args, option) }

// delta returns what the command adds to a counter.
func (c *redisCommand) delta() int64 {
	n := int64(1)
	if strings.HasSuffix(c.name, "by") {
		n, _ = strconv.ParseInt(c.args[0], 10, 64)
	}

	switch c.name {
	case "incr", "incrby":
		return n
	case "decr", "decrby":
		return -n
	}
	return 0
}

// redisValue is the state of a key in the model, which shares no code with package redis.
type redisValue struct {
	text    string // empty if the key is missing
	expires bool
}

func (v redisValue) bulk() string {
	if v.text == "" {
		return redisNull
	}
	return fmt.Sprintf("$%d\r\n%s\r\n", len(v.text), v.text)
}

// after returns the state after a command, and the command's reply.
func (v redisValue) after(c *redisCommand) (redisValue, string) {
	exists := v.text != ""
	switch c.name {
	case "get":
		return v, v.bulk()

	case "getrange":
		return v, fmt.Sprintf("$%d\r\n%s\r\n", len(v.text), v.text)

	case "del", "delifeq":
		if !exists || c.name == "delifeq" && c.args[0] != v.text {
			return v, ":0\r\n"
		}
		return redisValue{}, ":1\r\n"

	case "set":
		next, reply := redisValue{text: c.args[0], expires: c.has("px")}, redisOK
		if c.has("nx") && exists || c.has("xx") && !exists || c.has("ifeq") && c.args[2] != v.text {
			next, reply = v, redisNull
		}
		if c.has("get") {
			reply = v.bulk()
		}
		return next, reply
	}

	old, _ := strconv.ParseInt(cmp.Or(v.text, "0"), 10, 64)
	v.text = strconv.FormatInt(old+c.delta(), 10)
	return v, ":" + v.text + "\r\n"
}

// redisModel trusts no clock: a key with a TTL may expire at any time, but stays missing once a command has seen that.
var redisModel = porcupine.NondeterministicModel{
	Init: func() []any { return []any{redisValue{}} },
	Step: func(state, input, _ any) (next []any) {
		c, states := input.(*redisCommand), []redisValue{state.(redisValue)}
		if states[0].expires {
			states = append(states, redisValue{})
		}

		for _, v := range states {
			if after, reply := v.after(c); reply == c.reply || c.outcome == outcomeInDoubt {
				next = append(next, after)
			}
		}
		return next
	},
}

// checkRedisLinearizable checks that no acknowledged increment is lost or applied twice, and that a lock is not granted
// while it is held. A command in doubt never ends, so it may take effect at any later time, or after all others.
func checkRedisLinearizable(k *redisKey) error {
	var history []porcupine.Operation
	for _, c := range k.commands {
		end := int64(c.end)
		if c.outcome == outcomeInDoubt {
			end = math.MaxInt64
		}
		if c.outcome != outcomeNoEffect {
			history = append(history, porcupine.Operation{ClientId: len(history), Input: c, Call: int64(c.start), Return: end})
		}
	}

	if result := porcupine.CheckOperationsTimeout(redisModel.ToModel(), history, linearLimit); result != porcupine.Ok {
		return fmt.Errorf("the commands on the Redis key %s are not linearizable (%s):\n%s", k.name, result, k.describeCommands())
	}
	return nil
}

// checkRedisAtMostOnce checks that each value that a command saw was produced by the others, each applied at most once
// and none after its rejection. That holds even if a merge discards writes.
func checkRedisAtMostOnce(k *redisKey) error {
	produced := map[int64]bool{0: true} // the values that acknowledged increments, or any SET, may have stored
	var inDoubt []int64                 // the increments in doubt
	for _, c := range k.commands {
		switch {
		case c.outcome == outcomeNoEffect:
		case c.name == "set":
			value, _ := strconv.ParseInt(c.args[0], 10, 64)
			produced[value] = true
		case c.delta() != 0 && c.outcome == outcomeInDoubt:
			inDoubt = append(inDoubt, c.delta())
		case c.delta() != 0:
			produced[c.repliedNumber()] = true
		}
	}

	for _, c := range k.commands {
		showsValue := c.outcome == outcomeDone && (strings.HasPrefix(c.name, "get") || c.has("get") || c.delta() != 0)
		if before := c.repliedNumber() - c.delta(); showsValue && !isReachable(before, produced, inDoubt) {
			return fmt.Errorf("%v saw the value %d of the Redis key %s, which the other commands cannot produce:\n%s",
				c, before, k.name, k.describeCommands())
		}
	}
	return nil
}

// isReachable reports whether value is one of starts plus some of the increments.
func isReachable(value int64, starts map[int64]bool, increments []int64) bool {
	for i, n := range increments {
		if starts[value] || isReachable(value-n, starts, increments[i+1:]) {
			return true
		}
	}
	return starts[value]
}

// repliedNumber returns the number in an integer or bulk reply, and otherwise zero.
func (c *redisCommand) repliedNumber() int64 {
	lines := strings.Fields(c.reply)
	if len(lines) == 0 {
		return 0
	}
	n, _ := strconv.ParseInt(strings.TrimPrefix(lines[len(lines)-1], ":"), 10, 64)
	return n
}

// String describes the command for failure messages.
func (c *redisCommand) String() string {
	return fmt.Sprintf("%s %v [%v, %v] %s %q", c.name, c.args, time.Duration(c.start), time.Duration(c.end), outcomeNames[c.outcome], c.reply)
}

func (k *redisKey) describeCommands() string {
	var b strings.Builder
	for _, c := range k.commands {
		fmt.Fprintf(&b, "  %v\n", c)
	}
	return b.String()
}

func TestTheRedisChecksRejectWhatNoNamespaceAllows(t *testing.T) {
	// Each step is a command and its reply, with "?" if it is in doubt and "!" if it was rejected.
	f := func(wantLinearizable, wantAtMostOnce bool, steps ...string) {
		t.Helper()
		k := new(redisKey)
		for i, step := range steps {
			words, reply, _ := strings.Cut(step, " = ")
			c := redisCommandOf(strings.Fields(words)...)
			c.start, c.end = cluster.Instant(2*i), cluster.Instant(2*i+1)
			c.outcome, c.reply = outcomeDone, strings.ReplaceAll(reply, " ", "\r\n")+"\r\n"
			if outcome, ok := map[string]opOutcome{"?": outcomeInDoubt, "!": outcomeNoEffect}[reply]; ok {
				c.outcome, c.reply = outcome, ""
			}
			k.commands = append(k.commands, c)
		}

		linearizable, atMostOnce := checkRedisLinearizable(k) == nil, checkRedisAtMostOnce(k) == nil
		if linearizable != wantLinearizable || atMostOnce != wantAtMostOnce {
			t.Errorf("%q: linearizable %v and at most once %v, want %v and %v", steps, linearizable, atMostOnce, wantLinearizable, wantAtMostOnce)
		}
	}

	f(true, true, "incrby 10 = :10", "decr = :9", "get = $1 9")
	f(true, true, "incrby 10 = ?", "incr = :1", "incr = :12")
	f(true, true, "incrby 10 = ?", "get = $-1")
	f(false, true, "incrby 10 = :10", "incr = :1")  // lost
	f(false, false, "incrby 10 = :20")              // applied twice
	f(false, false, "incrby 10 = ?", "get = $2 20") // in doubt, and applied twice
	f(false, false, "incrby 10 = !", "incr = :11")  // applied despite its rejection

	f(true, true, "set 1 nx = +OK", "set 2 nx = $-1", "delifeq 2 = :0", "delifeq 1 = :1", "set 3 xx = $-1", "set 4 nx get = $-1")
	f(true, true, "set 1 nx px 5 = +OK", "set 2 nx = +OK")
	f(false, true, "set 1 nx = +OK", "set 2 nx = +OK")               // granted twice
	f(false, true, "set 1 nx = +OK", "set 2 ifeq 3 = +OK")           // taken from another owner
	f(false, true, "set 1 nx px 5 = +OK", "get = $-1", "get = $1 1") // back after it expired
	f(false, false, "set 1 nx = !", "set 2 nx get = $1 1")
}
