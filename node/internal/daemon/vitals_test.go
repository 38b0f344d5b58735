package daemon

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"net"
	"testing"

	"headroom/node/record"
)

func TestVitalsPointToAKeyOfTheLargestRedisPartition(t *testing.T) {
	n, _, _ := twoDoors(t, func(c *Config) { c.RedisProtocol = "127.0.0.1:0" })
	if got := n.vitals().LargestPartitions; got != nil {
		t.Errorf("an empty node reports %+v", got)
	}

	c, err := net.Dial("tcp", n.RedisAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	tagged := map[string]bool{}
	replies := bufio.NewReader(c)
	for i := range 300 {
		key := fmt.Sprint("{shop}:", i)
		d := record.RedisDigest(0, []byte(key))
		tagged[hex.EncodeToString(d[:])] = true

		fmt.Fprintf(c, "mset %s v {other%d} v\r\n", key, i%3)
		if reply, err := replies.ReadString('\n'); reply != "+OK\r\n" {
			t.Fatal(reply, err)
		}
	}

	got := n.vitals().LargestPartitions
	if len(got) != 1 || !tagged[got[0].Digest] || got[0].Records != 300 || got[0].TotalRecords != 303 || got[0].Partitions != 4096 {
		t.Errorf("got %+v", got)
	}
}
