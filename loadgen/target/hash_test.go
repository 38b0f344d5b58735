package target

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/client"
	"headroom/node/server"
)

// describeFields lists the fields of a result in the order of their numbers.
func describeFields(r *Result) string {
	var list []string
	for _, f := range slices.SortedFunc(slices.Values(r.Fields), func(a, b Field) int { return cmp.Compare(a.Number, b.Number) }) {
		if f.Counter {
			f.Value = []byte("#")
		}
		list = append(list, fmt.Sprintf("%d=%s", f.Number, f.Value))
	}
	return strings.Join(list, " ") + string(r.Value)
}

// checker returns a function that executes one operation and checks its outcome and values.
func checker(t *testing.T, to Target) func(op Op, outcome Outcome, values string) {
	results := make(chan string, 1)
	lane, err := to.NewLane(4, func(r *Result) { results <- fmt.Sprint(r.Outcome, " ", describeFields(r), " ", r.Foreign, " ", r.Err) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { lane.Close() })
	return func(op Op, outcome Outcome, values string) {
		t.Helper()
		op.Budget = time.Minute
		if err := lane.Submit(&op); err != nil {
			t.Fatal(err)
		}
		lane.Flush()
		if got, want := <-results, fmt.Sprint(outcome, " ", values, " false <nil>"); got != want && (values != "*" || got[0] != want[0]) {
			t.Errorf("kind %d: got %.200s, want %.200s", op.Kind, got, want)
		}
	}
}

// fields returns fields for pairs of a number and a value.
func fields(pairs ...any) (list []Field) {
	for pair := range slices.Chunk(pairs, 2) {
		list = append(list, Field{Number: uint16(pair[0].(int)), Value: []byte(pair[1].(string))})
	}
	return list
}

// checkHashes is the contract of a target with hashes.
func checkHashes(t *testing.T, to Target) {
	f, counter := checker(t, to), []Field{{Number: 3, Counter: true}}
	f(Op{Kind: ReadHash, Key: 1}, NotFound, "")
	f(Op{Kind: ReadFields, Key: 1, Fields: fields(0, "")}, NotFound, "")
	f(Op{Kind: DeleteFields, Key: 1, Fields: fields(0, "")}, NotFound, "")
	f(Op{Kind: WriteHash, Key: 1, Fields: fields(2, "a\r\n", 10, "b", 999, "c")}, OK, "")
	f(Op{Kind: WriteFields, Key: 1, Fields: fields(10, "new"), TTL: time.Hour}, OK, "")
	f(Op{Kind: IncrementField, Key: 1, Fields: counter}, OK, "")
	f(Op{Kind: ReadHash, Key: 1}, OK, "2=a\r\n 3=# 10=new 999=c")
	f(Op{Kind: ReadFields, Key: 1, Fields: fields(10, "")}, OK, "new")
	f(Op{Kind: ReadFields, Key: 1, Fields: fields(5, "", 999, "")}, OK, "c")
	f(Op{Kind: ReadFields, Key: 1, Fields: fields(5, "", 6, "")}, NotFound, "")
	f(Op{Kind: WriteFields, Key: 1, Fields: counter, KeepTTL: true}, OK, "")
	f(Op{Kind: IncrementField, Key: 1, Fields: counter}, OK, "")
	f(Op{Kind: DeleteFields, Key: 1, Fields: append(fields(2, "", 10, ""), counter...)}, OK, "")
	f(Op{Kind: ReadHash, Key: 1}, OK, "999=c")
	f(Op{Kind: DeleteFields, Key: 1, Fields: fields(999, "")}, OK, "")
	f(Op{Kind: Delete, Key: 1}, NotFound, "")
	wide := make([]Field, MaxFields)
	for i := range wide {
		wide[i] = Field{Number: uint16(i), Value: []byte("v")}
	}
	f(Op{Kind: WriteFields, Key: 2, Fields: wide}, OK, "")
	f(Op{Kind: ReadFields, Key: 2, Fields: wide}, OK, "*")
	f(Op{Kind: ReadHash, Key: 2}, OK, describeFields(&Result{Fields: wide}))
}

// checkExpiry checks which operations set, keep and remove a TTL. expires reports whether the
// key that an operation of the given kind addresses has one.
func checkExpiry(t *testing.T, to Target, expires func(key uint64, kind Kind) bool) {
	f := checker(t, to)
	step := func(op Op, want bool) {
		t.Helper()
		if f(op, OK, "*"); expires(op.Key, op.Kind) != want {
			t.Errorf("after kind %d with TTL %v, the key expires: %v, want %v", op.Kind, op.TTL, !want, want)
		}
	}
	step(Op{Kind: Write, Key: 10, Value: []byte("v"), TTL: time.Hour}, true)
	step(Op{Kind: Write, Key: 10, Value: []byte("w"), KeepTTL: true}, true)
	step(Op{Kind: Touch, Key: 10, KeepTTL: true}, true)
	step(Op{Kind: Touch, Key: 10, TTL: NoExpiry}, false)
	step(Op{Kind: Operate, Key: 11}, false)
	step(Op{Kind: TouchCounter, Key: 11, TTL: time.Hour}, true)
	step(Op{Kind: Operate, Key: 11}, true)
	step(Op{Kind: ReadCounter, Key: 11}, true)
	step(Op{Kind: WriteCounter, Key: 11}, false)
	step(Op{Kind: WriteCounter, Key: 11, TTL: time.Hour}, true)
	step(Op{Kind: Operate, Key: 11}, true)
	f(Op{Kind: DeleteCounter, Key: 11}, OK, "")
	f(Op{Kind: ReadCounter, Key: 11}, NotFound, "")
	step(Op{Kind: WriteHash, Key: 12, Fields: fields(0, "a", 1, "b"), TTL: time.Hour}, true)
	step(Op{Kind: WriteFields, Key: 12, Fields: fields(0, "c"), KeepTTL: true}, true)
	step(Op{Kind: DeleteFields, Key: 12, Fields: fields(0, "")}, true)
	step(Op{Kind: IncrementField, Key: 12, Fields: []Field{{Counter: true}}}, true)
}

func recordExpires(t *testing.T, e Expirer) func(uint64, Kind) bool {
	return func(key uint64, _ Kind) bool {
		at, found, err := e.Expiry(t.Context(), key)
		if err != nil || !found {
			t.Fatalf("key %d: found %v, %v", key, found, err)
		}
		return !at.IsZero()
	}
}

func TestHashesAndExpiryOnRedis(t *testing.T) {
	addr := realServer(t, "redis")
	to := dialStream(t, "redis", addr, 1)
	checkHashes(t, to)
	consoles, err := (&Spec{Scheme: "redis", Addrs: []string{addr}}).Consoles(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer consoles[0].Close()
	checkExpiry(t, to, func(key uint64, kind Kind) bool {
		replies, err := consoles[0].Redis([]string{"TTL", string(DefaultKeySpace.appendName(nil, key, kind))})
		if err != nil || replies[0].Text == "-2" {
			t.Fatal(replies, err)
		}
		return replies[0].Text != "-1"
	})
	if _, err := consoles[0].Redis([]string{"HSET", "headroom:20", "field0", "x", "name", strings.Repeat("x", replyMax+1)}); err != nil {
		t.Fatal(err)
	}
	d := newDoor(t, to, 4)
	if r := d.do(t, Op{Kind: ReadHash, Key: 20, Budget: time.Minute}); !r.Foreign || r.Outcome != OK {
		t.Errorf("another program's hash: outcome %d, foreign %v, %v", r.Outcome, r.Foreign, r.Err)
	}
	if r := d.do(t, Op{Kind: Read, Key: 20, Token: 1, Budget: time.Minute}); !r.WrongType() {
		t.Errorf("a hash read as a string: %v", r.Err)
	}
}

// A cluster node that imports a slot needs ASKING before each of the two commands.
func TestARedirectedWriteToAHashStillSetsItsTTL(t *testing.T) {
	c, write := &redis{}, &Op{Kind: WriteFields, Fields: fields(0, "v"), TTL: time.Hour}
	if request := string(c.encode(c.encode(c.encode(nil, &Op{Kind: asking}), write), write)); strings.Count(request, "ASKING") != 2 {
		t.Errorf("want ASKING before the HSET and the PEXPIRE of the first write only: %q", request)
	}
	in := bufio.NewReader(strings.NewReader(":1\r\n+OK\r\n:1\r\n" + ":0\r\n:1\r\n" + ":0\r\n-ERR no\r\n" + "-ERR no\r\n:0\r\n"))
	for _, want := range []Outcome{OK, OK, InDoubt, Failed} {
		var r Result
		if _, err := c.decode(in, hashExpiring, 0, nil, &r, nil); err != nil || r.Outcome != want {
			t.Errorf("outcome %d, %v, want %d", r.Outcome, err, want)
		}
	}
}

func TestHashesAndExpiryOnANode(t *testing.T) {
	h := one(t)
	checkHashes(t, h)
	checkExpiry(t, h, recordExpires(t, h))
}

// The official Aerospike client talks to the gateway of a node.
func TestHashesAndExpiryThroughTheAerospikeClient(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	n, err := server.Start(ctx, server.Config{Node: 1, Listen: "127.0.0.1:0", ClientProtocol: "127.0.0.1:0", DataDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	var a *Aerospike
	for ready := false; !ready; { // the client learns the partitions only once the node has formed a cluster
		if a, err = DialAerospike(ctx, StreamConfig{Addrs: []string{n.GatewayAddr()}}, client.DefaultNamespace); err == nil {
			if _, _, err = a.Expiry(ctx, 0); err != nil {
				a.Close()
			}
		}
		if ready = err == nil; !ready && ctx.Err() != nil {
			t.Fatal(err)
		} else if !ready {
			<-time.After(100 * time.Millisecond)
		}
	}
	t.Cleanup(func() { a.Close() })
	checkHashes(t, a)
	checkExpiry(t, a, recordExpires(t, a))
}

func TestMemcachedExpiresCountersAndRefusesHashes(t *testing.T) {
	to := dialStream(t, "memcached", realServer(t, "memcached"), 1)
	if err := to.(Refuser).Refuse(WriteFields); err == nil {
		t.Error("memcached accepts hashes")
	}
	f := checker(t, to)
	f(Op{Kind: TouchCounter, Key: 1, TTL: time.Hour}, NotFound, "")
	f(Op{Kind: WriteCounter, Key: 1, TTL: time.Hour}, OK, "")
	f(Op{Kind: Operate, Key: 1}, OK, "2")
	f(Op{Kind: TouchCounter, Key: 1, TTL: time.Hour}, OK, "")
	f(Op{Kind: Read, Key: 1}, NotFound, "")
}
