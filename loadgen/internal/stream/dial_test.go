package stream

import (
	"fmt"
	"net"
	"testing"
)

// TestAllAddressesOfANameAreTried: the first one is dead.
func TestAllAddressesOfANameAreTried(t *testing.T) {
	live, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer live.Close()
	dead, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone := dead.Addr().String()
	dead.Close()
	c, err := Dial(t.Context(), []string{gone, live.Addr().String()}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if _, err := Dial(t.Context(), []string{gone}, nil); err == nil {
		t.Error("connected to a port that nobody has")
	}
	list, err := resolve(t.Context(), []string{"127.0.0.1:1", "[::1]:2", "127.0.0.1:1"})
	if got := fmt.Sprint(list); err != nil || got != "[{127.0.0.1 127.0.0.1:1} {::1 [::1]:2}]" {
		t.Errorf("resolve gives %s, %v", got, err)
	}
}
