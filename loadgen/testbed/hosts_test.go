package testbed

import (
	"strings"
	"testing"

	"headroom/loadgen/host"
)

func TestHostFaultsNameAZone(t *testing.T) {
	inv := (&host.Kubernetes{Nodes: 4, Racks: 2}).Inventory()
	f, err := ParseHostFault("kill zone2 @1s", inv)
	if n, ok := f.numberAfter("zone"); err != nil || !ok || n != 2 {
		t.Errorf("zone2 gives %+v, %v; want zone 2", f, err)
	}
	if _, err := ParseHostFault("kill zone3 @1s", inv); err == nil || !strings.Contains(err.Error(), "names 2 zones") {
		t.Errorf("zone3: error %v, want the number of zones", err)
	}
}
