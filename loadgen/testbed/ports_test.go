package testbed

import (
	"net"
	"slices"
	"strconv"
	"testing"
)

func TestFreeAddrsAreFreeForBothProtocolsAndDiffer(t *testing.T) {
	const n = 50
	list, free, err := FreeAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	defer free()
	if each := slices.Compact(slices.Sorted(slices.Values(list))); len(each) != n {
		t.Errorf("%d different addresses, want %d", len(each), n)
	}
	for _, addr := range list {
		udp, err := net.ListenPacket("udp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer udp.Close()
		tcp, err := net.Listen("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer tcp.Close()
	}
}

// Another process may look for ports before ours listens, or while it is down.
func TestAnAddressIsTheCallersUntilItIsFreed(t *testing.T) {
	list, free, err := FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := net.SplitHostPort(list[0])
	port, _ := strconv.Atoi(text)
	if c, err := claimPort(port); err == nil {
		c.Close()
		t.Errorf("port %d was given to another caller", port)
	}
	free()
	c, err := claimPort(port)
	if err != nil {
		t.Fatalf("port %d after it was freed: %v", port, err)
	}
	c.Close()
}
