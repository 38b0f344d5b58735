package member

import (
	"testing"
	"time"

	"headroom/node/record"
	"headroom/node/wire"
)

func TestQueueDelayEstimateIgnoresClockOffset(t *testing.T) {
	var c queueDelayEstimator
	f := func(sent uint32, now int64, want uint32) {
		t.Helper()
		if got := c.queuedMS(sent, now); got != want {
			t.Errorf("sent %d, now %d: queued %d ms, want %d", sent, now, got, want)
		}
	}
	const other = 4_000_000_000 // the sender's clock is far away and about to wrap
	f(other, 1000, 0)
	f(other+100, 1105, 5)
	f(other+200, 4200, 3000) // lay in a paused node's buffer
	f(other+3200, 4199, 0)   // a shorter passage stands for none from now on
	wraps := uint32(1<<32 - 1 - other + 500)
	f(uint32(other+uint64(wraps)), 1000+int64(wraps)-1, 0) // wrapped
	// The clocks differ by 24.8 days, so the passage is on either side of the greatest int32.
	c = queueDelayEstimator{}
	f(1<<31+1001, 1000, 0)
	f(1<<31+1101, 1105, 5)
	f(1<<31+1201, 1200, 0)
}

func TestRequestsAreServedAgainAfterTheSendersClockPauses(t *testing.T) {
	// f receives 100 requests, 10 ms apart, and counts the overdue ones.
	f := func(name string, delayMS func(i int64) int64, want int) {
		t.Helper()
		var c queueDelayEstimator
		c.queuedMS(0, 0)

		overdue := 0
		for i := range int64(100) {
			now := 10_000 + 10*i
			c.framesInRead++
			if c.remainingTime(c.queuedMS(uint32(now-delayMS(i)), now), now, time.Second) <= 0 {
				overdue++
			}
			c.endRead()
		}
		if overdue != want {
			t.Errorf("%s: %d requests are overdue, want %d", name, overdue, want)
		}
	}
	f("stopped clock", func(i int64) int64 { return 3000 + i%7 }, 25)
	f("shrinking queue", func(i int64) int64 { return 3000 - 10*i }, 100)
	f("growing queue", func(i int64) int64 { return 3000 + 5*i }, 100)
	f("overload", func(i int64) int64 { return 999 + i%4 }, 75)
}

// inputModel is a connection whose requests reach a node after delays that the test chooses.
type inputModel struct {
	host   *isolatedHost
	client *caller
}

func newInputModel(t *testing.T) *inputModel {
	m := &inputModel{host: startAlone(t), client: &caller{t: t}}
	m.receive(100, 1, func(int) time.Duration { return 0 })
	return m
}

// inputResult counts the outcomes of requests.
type inputResult struct {
	served, rejected, overdue int
	longestServedDelay        time.Duration
}

// receive delivers one request in each millisecond, and perRead of them before the input is drained. The request i has been
// delayed by delay(i), and has a timeout of 2 s.
func (m *inputModel) receive(requests, perRead int, delay func(i int) time.Duration) (r inputResult) {
	for i := range requests {
		m.host.run(time.Millisecond)
		m.client.session.clockUsesLeft = 0 // a real node handles a request in far less than a millisecond
		sentMS := uint32((time.Duration(m.host.now) - delay(i)).Milliseconds())

		switch s := m.client.ask(m.host.node, wire.KindGet, wire.Request{Digest: record.Digest{1}, SentMS: sentMS, DeadlineMS: 2000}); {
		case s == wire.StatusNotFound:
			r.served++
			r.longestServedDelay = max(r.longestServedDelay, delay(i))
		case s == wire.StatusTimeout:
			r.overdue++
		case m.client.reply.Queue() == wire.QueueInput:
			r.rejected++
		default:
			m.client.t.Fatalf("request %d ends with %v", i, s)
		}
		if (i+1)%perRead == 0 {
			m.host.node.HandleInputDrained(&m.client.session)
		}
	}
	return r
}

func steadyDelay(d time.Duration) func(int) time.Duration {
	return func(int) time.Duration { return d }
}

func TestAGrowingInputQueueIsRejectedUntilItIsShort(t *testing.T) {
	for _, load := range []float64{1.2, 2, 10} {
		m := newInputModel(t)
		r := m.receive(2000, 50, func(i int) time.Duration { return time.Duration(float64(i) * (1 - 1/load) * 1e6) })
		if r.rejected == 0 || r.longestServedDelay > 400*time.Millisecond {
			t.Errorf("load %v: %+v, want rejections before the delay reaches 400 ms", load, r)
		}
		if got := m.host.node.Load().Rejections[wire.QueueInput]; got != uint64(r.rejected) {
			t.Errorf("load %v: %d rejections are counted, want %d", load, got, r.rejected)
		}
		if r := m.receive(100, 50, steadyDelay(20*time.Millisecond)); r.served != 100 {
			t.Errorf("load %v: %+v with a short queue, want all served", load, r)
		}
	}
}

func TestAnInputDelayThatIsNoOverloadIsNotRejected(t *testing.T) {
	f := func(name string, perRead int, delay func(i int) time.Duration) {
		t.Helper()
		if r := newInputModel(t).receive(1000, perRead, delay); r.served != 1000 {
			t.Errorf("%s: %+v, want all served", name, r)
		}
	}
	f("single burst", 1000, func(i int) time.Duration { return time.Duration(i) * 995 * time.Microsecond })
	f("backlog of a pause", 1000, func(i int) time.Duration { return time.Second - time.Duration(i)*time.Millisecond })
	f("closed loop", 50, steadyDelay(500*time.Millisecond))
	f("lengthening network path", 1, func(i int) time.Duration { return time.Duration(i) * time.Millisecond / 2 })
}

func TestASteadyQueueIsNotTakenForAStoppedClock(t *testing.T) {
	if r := newInputModel(t).receive(2000, 50, steadyDelay(3*time.Second)); r.served > 0 {
		t.Errorf("requests that arrive together: %+v, want none served after its deadline", r)
	}
	if r := newInputModel(t).receive(2000, 1, steadyDelay(3*time.Second)); r.served < 1500 {
		t.Errorf("requests that arrive one by one: %+v, want them served within half a second", r)
	}
}

// A busy client's requests arrive several at a time, although the node reads them at once.
func TestABusyClientIsServedAgainAfterItsClockPauses(t *testing.T) {
	m := newInputModel(t)
	m.receive(5000, 2, steadyDelay(3*time.Second))
	if r := m.receive(100, 2, steadyDelay(3*time.Second)); r.served != 100 {
		t.Errorf("%+v 5 s after the pause, want all served", r)
	}
}
