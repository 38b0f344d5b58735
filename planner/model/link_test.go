package model

import (
	"math"
	"testing"

	"headroom/node/record"
)

func TestLinksCostWhatWasMeasured(t *testing.T) {
	f := func(value int, ship, take, bytes float64) {
		t.Helper()
		body, err := RecordShape{ValueBytes: value, SetNameBytes: len("links")}.BodyBytes()
		if err != nil {
			t.Fatal(err)
		}
		if got := XDRCostOf(body); math.Abs(got.SendCPU-ship) > 0.01*ship || math.Abs(got.ReceiveCPU-take) > 0.01*take ||
			math.Abs(got.Bytes-bytes) > 0.01*bytes {
			t.Errorf("a value of %d bytes: %+v, want %g us, %g us and %g bytes", value, got, ship, take, bytes)
		}
	}
	f(100, 3.4, 1.6, 162)
	f(1<<10, 8.1, 8.1, 1128)
	f(10<<10, 49, 57, 10750)
	f(5632, 28.55, 32.55, 5939) // halfway
	f(100<<10, 458, 546, 106970)
	if c := XDRCostOf(0); c.SendCPU < 2 || c.ReceiveCPU < 0.5 || c.Bytes < 40 || c.Bytes > 100 {
		t.Errorf("a delete: %+v", c)
	}
}

// TestWhoShipsCanTakeTheSame: linked clusters are planned as if all writes came from
// clients of one of them. The others then have room for what the link brings.
func TestWhoShipsCanTakeTheSame(t *testing.T) {
	m := Priors()
	for body := 0; body <= record.MaxSize; body += 100 + body/10 {
		c := XDRCostOf(body)
		if serve := m.WriteCPU.P50 + m.PerKiBCPU.P50*float64(body)/1024 + c.SendCPU; serve < c.ReceiveCPU {
			t.Errorf("%d bytes: %g us to write and ship, %g to take", body, serve, c.ReceiveCPU)
		}
	}
}
