package relay

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"
)

// TestALineKeepsOrderAndTime runs a line in virtual time.
func TestALineKeepsOrderAndTime(t *testing.T) {
	start := time.Unix(0, 0)
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	l := delayQueue{latency: 5 * time.Millisecond}
	sent, got := 0, 0
	for ms := 0; sent < 1000 || !l.isEmpty(); ms++ {
		for range ms % 4 * min(1, 1000-sent) { // bursts of up to three in a millisecond
			if !l.push(queuedBurst{burst: burst{arrivedAt: at(ms), data: fmt.Append(nil, sent)}}) {
				t.Fatal("there was room")
			}
			sent++
		}
		for {
			d, wait, ok := l.pop(at(ms))
			if !ok {
				if wait < 0 || wait > l.latency || (wait == 0) != l.isEmpty() {
					t.Fatalf("at %d ms: wait %v, empty %v", ms, wait, l.isEmpty())
				}
				break
			}
			if string(d.data) != fmt.Sprint(got) || !at(ms).Equal(d.arrivedAt.Add(l.latency)) {
				t.Fatalf("at %d ms came %s, which arrived at %v; want %d after %v", ms, d.data, d.arrivedAt.Sub(start), got, l.latency)
			}
			got++
		}
	}
	if got != sent || l.queuedBytes != 0 {
		t.Errorf("%d of %d came, %d bytes are left", got, sent, l.queuedBytes)
	}
}

func TestALineIsBounded(t *testing.T) {
	l := delayQueue{latency: time.Hour}
	n := 0
	for ; l.push(queuedBurst{burst: burst{data: make([]byte, 1<<16)}}); n++ {
	}
	if n != maxQueueBytes>>16 {
		t.Errorf("%d datagrams of 64 KiB fit, want %d", n, maxQueueBytes>>16)
	}
	if _, _, ok := l.pop(time.Time{}.Add(time.Hour)); !ok || !l.push(queuedBurst{burst: burst{data: make([]byte, 1<<16)}}) {
		t.Error("there is no room after one has left")
	}
}

// TestARelayDelaysAndDropsWhileItIsCut asks an echo through a relay whose ways take 20 ms.
func TestARelayDelaysAndDropsWhileItIsCut(t *testing.T) {
	echo, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer echo.Close()
	go func() {
		buf := make([]byte, 100)
		for {
			n, from, err := echo.ReadFrom(buf)
			if err != nil {
				return
			}
			echo.WriteTo(buf[:n], from)
		}
	}()
	const latency = 20 * time.Millisecond
	there, err1 := NewWay(latency)
	back, err2 := NewWay(0)
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	defer there.Close()
	r, err := New("127.0.0.1:0", echo.LocalAddr().String(), func(from netip.Addr) Ways {
		if from == netip.MustParseAddr("127.0.0.2") {
			return Ways{back, back} // a neighbour, who is never cut off
		}
		return Ways{there, back}
	})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	c, neighbour := dialFrom(t, "127.0.0.1", r.Addr()), dialFrom(t, "127.0.0.2", r.Addr())
	began := time.Now()
	if got := ask(t, c, "one"); got != "one" || time.Since(began) < latency {
		t.Fatalf("answer %q after %v", got, time.Since(began))
	}
	there.SetCut(true)
	tell(t, c, "two")
	ask(t, neighbour, "hello") // the relay reads in order: it has dropped "two"
	there.SetCut(false)
	if got := ask(t, c, "three"); got != "three" {
		t.Errorf("answer %q after the heal", got)
	}
	there.Close() // what has left is counted then
	if s := there.Stats(); s.Datagrams != 2 || s.Bytes != 8 || s.Dropped != 0 || s.AddedDelay.TotalCount() != 2 {
		t.Errorf("%+v, want two datagrams of 8 bytes", s)
	}
}

func dialFrom(t *testing.T, ip, to string) *net.UDPConn {
	t.Helper()
	addr, err := net.ResolveUDPAddr("udp4", to)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.DialUDP("udp4", &net.UDPAddr{IP: net.ParseIP(ip)}, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func tell(t *testing.T, c *net.UDPConn, text string) {
	t.Helper()
	if _, err := c.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// ask returns the next answer.
func ask(t *testing.T, c *net.UDPConn, text string) string {
	t.Helper()
	tell(t, c, text)
	c.SetReadDeadline(time.Now().Add(time.Minute))
	buf := make([]byte, 100)
	n, _ := c.Read(buf)
	return string(buf[:n])
}
