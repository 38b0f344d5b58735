package redis

import (
	"bufio"
	"strings"
	"testing"

	"headroom/loadgen/target"
	"headroom/workloads/expect"
)

func TestRepliesOfCommandsDecideTheOutcome(t *testing.T) {
	f := func(replies string, n int, want target.Outcome, wantRetry bool) {
		t.Helper()
		in := bufio.NewReader(strings.NewReader(strings.ReplaceAll(replies+"|", "|", "\r\n")))
		r := target.Result{Outcome: target.OK}
		err := decodeCommands(in, n, &r)
		expect.Equal(t, replies+": error", err, nil)
		expect.Equal(t, replies+": outcome", r.Outcome, want)
		expect.Equal(t, replies+": retried", isRetried(r.Err), wantRetry)
		expect.Equal(t, replies+": bytes left", in.Buffered(), 0)
	}
	f("*2|*2|$5|-a|b|$-1|*0", 1, target.OK, false)
	f("*2|$-1|$-1", 1, target.NotFound, false)
	f(":1|*0", 2, target.NotFound, false)
	f("$-1|:-2", 2, target.OK, false)
	f("+OK|+QUEUED|*-1", 3, target.NotFound, false)
	f("+OK|+QUEUED|+QUEUED|*2|:1|-WRONGTYPE x", 4, target.Failed, false)
	f("-MOVED 1 a:1|-MOVED 1 a:1", 2, target.Failed, true)
	f("+OK|-ASK 1 a:1|-EXECABORT x", 3, target.Failed, true)
	f("+OK|+QUEUED|-MOVED 1 a:1", 3, target.Failed, true)
	f("+OK|-TRYAGAIN x|-EXECABORT x", 3, target.Failed, true)
	f("+OK|-MOVED 1 a:1", 2, target.InDoubt, true) // only the second command is sent again
	f("-ASK 1 a:1|-WRONGTYPE x", 2, target.Failed, false)
	f("-ASK 1 a:1|+OK|+QUEUED|*1|:1", 4, target.OK, false)
	f("+OK|+QUEUED|+QUEUED|*2|:1|-READONLY x", 4, target.InDoubt, false)
}

func TestSkippingAReplyAllocatesNothing(t *testing.T) {
	in := bufio.NewReader(strings.NewReader(strings.Repeat("+QUEUED\r\n*2\r\n$1\r\na\r\n*1\r\n:-1\r\n", 101)))
	var r target.Result
	if n := testing.AllocsPerRun(100, func() { _ = decodeCommands(in, 2, &r) }); n != 0 {
		t.Errorf("%v allocations per operation", n)
	}
}
