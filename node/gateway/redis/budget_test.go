package redis_test

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

const smallestInFlightLimit = 32 << 20

func smallNode(t *testing.T) *daemon.Node {
	return startCluster(t, 1, func(c *daemon.Config) { c.InFlightLimit = smallestInFlightLimit })[0]
}

func TestStalledClientsDoNotFailTheOthers(t *testing.T) {
	testmark.Slow(t)
	value := strings.Repeat("x", 500_000)
	set := fmt.Sprintf("*3\r\n$3\r\nset\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value)
	for name, input := range map[string]string{
		"unread replies":     strings.Repeat("get big\r\n", 30),
		"unfinished request": set[:len(set)-10],
		"open transaction":   "multi\r\n" + set + set,
	} {
		t.Run(name, func(t *testing.T) {
			n := smallNode(t)
			good := dial(t, n.RedisAddr())
			good.expect("set small 1 -> +OK", "set big "+value+" -> +OK")

			var wg sync.WaitGroup
			for range 50 {
				c := dial(t, n.RedisAddr())
				wg.Go(func() { io.WriteString(c, input) })
			}
			wg.Wait()

			eventually(t, "the budget has space", func() bool {
				good.expect("strlen small -> :1")
				s := n.Status()
				return s.RedisProtocol.Slow > 0 && s.InFlight.Bytes < smallestInFlightLimit/4*3
			})
			if n.Status().RedisProtocol.Connections < 5 {
				t.Error("more clients were closed than the budget requires")
			}
		})
	}
}
