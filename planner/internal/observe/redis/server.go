package redis

import (
	"context"
	"strconv"
	"time"

	"headroom/loadgen/probe"
	"headroom/loadgen/target/redis"
)

const (
	// replyTimeout bounds one reading of a server, and redialTimeout that of a server which was lost.
	replyTimeout, redialTimeout = 10 * time.Second, 2 * time.Second
)

// probeOptions selects the first snapshot of the servers.
var probeOptions = probe.RedisOptions{CommandStats: true, Config: []string{"*"}, Timeout: 5 * time.Second}

// redisServer is one Redis or Valkey process.
type redisServer struct {
	*probe.RedisServer // as read before sampling
	*probe.RedisConn

	// selectedDB is the database of the connection selectedOn. Any other connection is in the database of the address.
	selectedDB, addressDB int
	selectedOn            *redis.Console

	multiKey         multiKeyEstimator
	highestUsedBytes float64 // the highest memory use during the watch
	slowLogHasGap    bool    // the last reading of the slow log may have missed a stall
}

// readCounters takes a snapshot without settings and topology. It reconnects if the connection was lost.
func (s *redisServer) readCounters(ctx context.Context) *probe.RedisServer {
	timeout := replyTimeout
	if !s.IsOpen() {
		timeout = redialTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return s.ReadServer(ctx, probe.RedisOptions{CommandStats: true, SkipCluster: true})
}

// selectDatabase selects a database, and reports whether the server allows that.
func (s *redisServer) selectDatabase(db int) (bool, error) {
	if s.selectedOn != s.Console() {
		s.selectedOn, s.selectedDB = s.Console(), s.addressDB
	}
	if db == s.selectedDB {
		return true, nil
	}

	r, err := s.Request([]string{"SELECT", strconv.Itoa(db)})
	if err != nil || r[0].Err != nil {
		return false, err
	}
	s.selectedDB = db
	return true, nil
}

// replyInteger returns the number in a reply, and whether there is one.
func replyInteger(r redis.Reply) (float64, bool) {
	n, err := strconv.ParseInt(r.Text, 10, 64)
	return float64(n), err == nil && r.Err == nil
}
