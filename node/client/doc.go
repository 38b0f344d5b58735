// Package client is the Go SDK for a Headroom cluster. A Client keeps one connection to each
// node. The nodes push partition maps to it, so it sends each request directly to the record's
// master. If a node fails or a partition moves, the client retries until the call's deadline.
//
//	c, err := client.Dial(ctx, client.Config{Seeds: []string{"127.0.0.1:4300"}, Credentials: dir})
//	...
//	key := client.Key{Set: "users", Value: record.Int(7)}
//	err = c.Put(ctx, key, []record.Bin{{Name: "name", Value: record.String("Ada")}})
//	rec, err := c.Get(ctx, key)
//
// To import this package from another module, see node/docs/clients.md.
//
// # Outcomes
//
// Every call has one of three outcomes:
//   - It succeeded: the error is nil, or ErrNotFound, which is a definite result.
//   - It failed and was not applied: ErrTimeout, ErrUnavailable, ErrBusy, ErrGeneration and others.
//   - It is in doubt: ErrInDoubt means that the write may have been applied, or may still be
//     applied shortly afterwards.
//
// Errors have the type *OpError. Compare them with errors.Is.
//
// # Retries
//
// A write is in doubt if its connection was lost after it was sent, or if a node reports it as
// such. The client then resends a put, delete or touch within the same call, unless it has a
// generation check. The write may be applied twice, which increments the generation twice, but
// it still takes effect before the call returns.
//
// The exception is a network partition in an AP namespace. If the client moves from one side to
// the other, the write that it sent to the first side may be applied there after newer writes.
//
// An Operate that writes, a write with a generation check, and any write to a strong-consistency
// namespace are never resent. They return ErrInDoubt. Read the record to find out what happened,
// or use Once.
//
// The client keeps waiting for the node that received a write while that node is a connected
// member, even if the partition has moved. That node may be forwarding the write, and a
// forwarded duplicate could overwrite a newer write.
//
// # Overload
//
// If a node's latency keeps growing, the client limits its calls in flight to that node, and holds the others. If
// that lasts for a second, and for a third of the timeout, the excess fails at once with ErrBusy. Retries are limited to
// about a tenth of the calls. A fixed number of calls in flight only slows down, if they take less than a second.
//
// # Terms
//
// A View is a cluster membership on which the nodes have agreed. An AP namespace accepts writes on both
// sides of a network partition, whereas a strong-consistency namespace needs a quorum of its voters. A
// call is parked while it waits in the client for a reachable master or for its next attempt.
//
// # Internals
//
// Package route has the routing and retry rules, package transport the sockets, and package wire
// the message layouts.
//
// Invariant: every Call completes exactly once, and a late reply is ignored. A Call is always in
// exactly one place: a connection's in-flight table or window, the parked list, or the goroutine that
// removed it from one of those. Only that goroutine may finish or resend it.
//
// Lock order: Client.mu, then conn.mu or Client.parkMu, then the link's lock. No lock is held
// while Call.Done runs.
//
// Start reading at Client, then Submit in call.go (the path of one operation), conn.go (the
// in-flight table), timer.go (deadlines, retries, failover) and router.go (the current map).
package client
