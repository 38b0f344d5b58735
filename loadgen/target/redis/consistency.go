package redis

import (
	"context"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/serverinfo"
)

// detectConsistency records the consistency guarantee if the servers are Headroom nodes. Their guarantee
// depends on their namespace, whereas the guarantee of Redis depends on the number of servers. Any other
// server, or one that denies INFO, leaves the default in place.
func detectConsistency(ctx context.Context, t stream.QueryableTarget) stream.Consistency {
	consistency := stream.ConsistencyUnstated
	for _, addr := range t.Servers() {
		consistency = queryConsistency(ctx, t, addr)
		if consistency != stream.ConsistencyStrong {
			break
		}
	}
	t.SetConsistency(consistency)
	return consistency
}

func queryConsistency(ctx context.Context, t stream.QueryableTarget, addr string) stream.Consistency {
	conn, err := t.Connect(ctx, addr)
	if err != nil { // a proxy accepts no query
		return stream.ConsistencyUnstated
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	replies, err := NewConsole(conn).Do([]string{"INFO", "server"})
	if err != nil {
		return stream.ConsistencyUnstated
	}

	switch serverinfo.ParseRedis(replies[0].Text)["headroom_strong_consistency"] {
	case "0":
		return stream.ConsistencyWeak
	case "1":
		return stream.ConsistencyStrong
	}
	return stream.ConsistencyUnstated
}
