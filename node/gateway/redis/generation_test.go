package redis_test

import (
	"regexp"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

func TestTheGenerationOfADatabaseCoversTheWholeCluster(t *testing.T) {
	testmark.Slow(t)
	nodes := startCluster(t, 3, func(*daemon.Config) {})
	c := dial(t, nodes[0].RedisAddr())
	field := func(c *conn, name string) string {
		return regexp.MustCompile(name + `:\S+`).FindString(c.do("info generation"))
	}

	other := dial(t, nodes[1].RedisAddr())

	// The writes of a copy do not count.
	copier := dial(t, nodes[2].RedisAddr())
	copier.expect("client setname headroom-copy -> +OK")
	copier.expect("set a 1 -> +OK")
	other.expect("del a -> :1")
	other.expect("exists a -> :0")
	copier.expect("select 1 -> +OK", "eval return(1) 1 a -> :1", "select 2 -> +OK", "eval return(1) 0 -> :1")
	eventually(t, "a deletion through another node is counted, and so is a copy's script without keys", func() bool {
		return field(c, "writes_db0")+" "+field(c, "writes_db1")+" "+field(c, "writes_db2") == "writes_db0:1 writes_db1:0 writes_db2:1"
	})
	if members := field(c, "headroom_members"); members != field(other, "headroom_members") || members == "" {
		t.Errorf("the nodes do not list the same members: %q", members)
	}

	other.expect("set a 2 -> +OK")
	other.expect("set a 3 -> +OK")
	eventually(t, "the writes between two queries count once", func() bool { return field(c, "writes_db0") == "writes_db0:2" })
	if strings.Contains(c.do("info all"), "# Generation") {
		t.Error("INFO ALL waits for the other members")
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
