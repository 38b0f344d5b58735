package tlsrecord

import (
	"bytes"
	"io"
	"net"
	"slices"
	"testing"
)

func TestConnReturnsRecordsThatArriveTogetherOneAtATime(t *testing.T) {
	records := [][]byte{{23, 3, 3, 0, 2, 'a', 'b'}, {23, 3, 3, 0, 0}, {21, 3, 3, 0, 1, 'c'}}
	near, far := net.Pipe()
	go func() {
		far.Write(slices.Concat(records...))
		far.Close()
	}()
	c, b := &Conn{Conn: near}, make([]byte, 64)
	for _, want := range records {
		if n, err := c.Read(b); err != nil || !bytes.Equal(b[:n], want) {
			t.Fatalf("Read = %v, %v; want %v", b[:n], err, want)
		}
	}
	if n, err := c.Read(b); n != 0 || err != io.EOF {
		t.Errorf("Read at the end = %d, %v; want EOF", n, err)
	}
}
