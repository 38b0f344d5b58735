package testbed

import (
	"strings"
	"testing"

	"headroom/loadgen/host"
)

func TestHostFaultsNameAZoneInBothSpellings(t *testing.T) {
	inv := (&host.Kubernetes{Nodes: 4, Racks: 2}).Inventory()
	for _, word := range []string{"zone", "rack"} {
		f, err := ParseHostFault("kill "+word+"2 @1s", inv)
		if n, ok := f.numberAfter("zone"); err != nil || !ok || n != 2 || f.Node != word+"2" {
			t.Errorf("%s2 gives %+v, %v; want zone 2 under the given name", word, f, err)
		}
		if _, err := ParseHostFault("kill "+word+"3 @1s", inv); err == nil || !strings.Contains(err.Error(), "names 2 zones") {
			t.Errorf("%s3: error %v, want the number of zones", word, err)
		}
	}
}
