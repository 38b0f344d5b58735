package redis

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	noderedis "headroom/node/redis"
	"headroom/planner/internal/observe"
	"headroom/workloads/rediscmd"
)

// describedCommand is a reply to COMMAND INFO.
type describedCommand struct {
	name       string
	arity      int
	flags      []string
	keys       string // the first key, the last key and the step
	categories []string
}

// describeCommands returns the server's description of each of its commands that package rediscmd knows. The description
// of a command with subcommands has the flags and keys of its subcommands.
func (r *realRedis) describeCommands() (list []describedCommand) {
	replies, err := r.admin.Do([]string{"COMMAND", "INFO"})
	if err != nil || replies[0].Err != nil {
		r.Fatal(err, replies)
	}

	for _, reply := range replies[0].Elements() {
		fields := reply.Elements()
		c := describedCommand{name: fields[0].Text}
		c.arity, _ = strconv.Atoi(fields[1].Text)
		for _, variant := range append(fields[9].Elements(), reply) {
			f := variant.Elements()
			c.flags = append(c.flags, f[2].Words()...)
			c.categories = append(c.categories, f[6].Words()...)
			c.keys = max(c.keys, f[3].Text+" "+f[4].Text+" "+f[5].Text)
		}
		if rediscmd.Lookup(c.name).Group != "" {
			list = append(list, c)
		}
	}

	if len(list) < 200 {
		r.Fatalf("only %d of the server's commands are in the table", len(list))
	}
	return list
}

func TestCommandTableAgreesWithTheServer(t *testing.T) {
	onRedisAndValkey(t, func(r *realRedis) {
		for _, c := range r.describeCommands() {
			checkAccess(r.T, c)
			checkKeys(r.T, c)
			checkGroup(r.T, c)
			checkClass(r.T, c)
			checkNodeCommand(r.T, c)
		}
	})
}

func checkAccess(t *testing.T, c describedCommand) {
	known := rediscmd.Lookup(c.name)
	writes, reads := slices.Contains(c.flags, "write"), slices.Contains(c.flags, "readonly")

	// The server has neither flag for scripts, messages and most administrative commands.
	hasFlag := !slices.Contains([]rediscmd.Group{rediscmd.Scripts, rediscmd.PubSub, rediscmd.Admin}, known.Group)
	if (known.ReadOnly && writes) || (hasFlag && known.ReadOnly != (reads && !writes)) {
		t.Errorf("%s: ReadOnly is %v, but the server has the flags %v", c.name, known.ReadOnly, c.flags)
	}
}

// keyRanges holds the first key, the last key and the step of each layout. The server gives only the keys at fixed positions.
var keyRanges = map[rediscmd.KeyLayout]string{
	rediscmd.NoKeys: "0 0 0", rediscmd.WholeServer: "0 0 0", rediscmd.ConnectionState: "0 0 0",
	rediscmd.FirstKey: "1 1 1", rediscmd.SecondKey: "2 2 1", rediscmd.TwoKeys: "1 2 1", rediscmd.AllKeys: "1 -1 1",
	rediscmd.AllButFirst: "2 -1 1", rediscmd.AllButLast: "1 -2 1", rediscmd.KeyValuePairs: "1 -1 2",
	rediscmd.KeyCountFirst: "0 0 0", rediscmd.KeyCountSecond: "0 0 0", rediscmd.DestThenKeyCount: "1 1 1", rediscmd.StreamKeys: "0 0 0",
}

func checkKeys(t *testing.T, c describedCommand) {
	// Templates must give the key prefix to a channel, and must treat the other commands as unsafe whatever their keys are.
	exceptions := []string{"publish", "ssubscribe", "sunsubscribe", "memory", "migrate"}

	layout := rediscmd.Lookup(c.name).Keys
	if layout != rediscmd.UnknownKeys && keyRanges[layout] != c.keys && !slices.Contains(exceptions, c.name) {
		t.Errorf("%s: the keys are %q, but the server has %q", c.name, keyRanges[layout], c.keys)
	}
}

var groupCategories = map[rediscmd.Group]string{
	rediscmd.Strings: "@string", rediscmd.Hashes: "@hash", rediscmd.Lists: "@list", rediscmd.Sets: "@set",
	rediscmd.SortedSets: "@sortedset @geo", rediscmd.Streams: "@stream", rediscmd.Bitmaps: "@bitmap @hyperloglog",
	rediscmd.AnyType: "@keyspace", rediscmd.Database: "@keyspace", rediscmd.Scripts: "@scripting", rediscmd.PubSub: "@pubsub",
}

func checkGroup(t *testing.T, c describedCommand) {
	want := strings.Fields(groupCategories[rediscmd.Lookup(c.name).Group])
	if len(want) > 0 && !slices.ContainsFunc(want, func(category string) bool { return slices.Contains(c.categories, category) }) {
		t.Errorf("%s: want one of the categories %v, but the server has %v", c.name, want, c.categories)
	}
}

// checkClass checks that the observer counts a command as a write if the server does.
func checkClass(t *testing.T, c describedCommand) {
	u, _ := Classify(c.name)
	isException := slices.Contains([]string{"sort", "georadius", "georadiusbymember", "publish", "spublish"}, c.name)
	isLoad := !u.isAdmin && u.Class != observe.ClassUnmodelled
	if isLoad && !isException && u.isReplicated() != slices.Contains(c.flags, "write") {
		t.Errorf("%s: isReplicated is %v, but the server has the flags %v", c.name, u.isReplicated(), c.flags)
	}
}

func checkNodeCommand(t *testing.T, c describedCommand) {
	own := noderedis.Named([]byte(c.name))
	if own == nil || !own.HasKeys() {
		return
	}
	if own.Arity != c.arity || own.Writes != slices.Contains(c.flags, "write") {
		t.Errorf("%s: a node has %+v, but the server has the arity %d and the flags %v", c.name, own, c.arity, c.flags)
	}
}
