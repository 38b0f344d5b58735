package redis_test

import (
	"regexp"
	"testing"

	"headroom/node/server"
)

func TestTheGenerationOfADatabaseCoversTheWholeCluster(t *testing.T) {
	nodes := startCluster(t, 3, func(*server.Config) {})
	c := dial(t, nodes[0].RedisAddr())
	field := func(c *conn, name string) string {
		return regexp.MustCompile(name + `:\S+`).FindString(c.do("info generation"))
	}

	other := dial(t, nodes[1].RedisAddr())
	if got, want := field(other, "headroom_members"), field(c, "headroom_members"); got != want || got == "" {
		t.Errorf("two nodes report the members %q and %q", got, want)
	}

	// A View for another reason may follow the start, and changes all generations.
	other.expect("select 1 -> +OK")
	eventually(t, "a flush through another node changes only its own database", func() bool {
		flushed, kept := field(c, "db1"), field(c, "db0")
		flushCluster(t, func() string { return other.do("flushdb") }, "+OK")
		if field(c, "db1") == flushed {
			t.Fatal("the flush has not changed the generation")
		}
		return field(c, "db0") == kept
	})

	before := field(c, "db0")
	nodes[2].Close()
	eventually(t, "the loss of a node changes the generation", func() bool { return field(c, "db0") != before })
}
