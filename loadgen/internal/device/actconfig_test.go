package device

import (
	"math"
	"strings"
	"testing"
	"time"

	"headroom/workloads/expect"
)

const twoDevicesAt30x = "# comment\ndevice-names: a, b # two\r\ntest-duration-sec: 86400\n" +
	"read-reqs-per-sec: 120000\nwrite-reqs-per-sec:60000\nservice-threads: 40\ncompress-pct: 100\n"

func TestACTConfigGivesTheLoadOfEachDevice(t *testing.T) {
	c, err := ParseACTConfig([]byte(twoDevicesAt30x))
	if err != nil {
		t.Fatal(err)
	}
	x, standard := c.Load.ACTMultiple()
	expect.DeepEqual(t, "test", []any{c.Devices, c.Duration, c.MaxLag, x, standard},
		[]any{[]string{"a", "b"}, 24 * time.Hour, 10 * time.Second, 30.0, true})

	c, err = ParseACTConfig([]byte(twoDevicesAt30x + "replication-factor: 2\nupdate-pct: 50\nrecord-bytes: 1000\n" +
		"large-block-op-kbytes: 1024\ndefrag-lwm-pct: 60\ncommit-to-device: yes\n"))
	if err != nil {
		t.Fatal(err)
	}
	// These are the totals that act_storage prints as its derived configuration.
	for k, total := range map[StreamKind]float64{Reads: 150_000, RecordWrites: 120_000, BlockReads: 288.46, BlockWrites: 173.08} {
		if got := 2 * c.Load.Rates()[k]; math.Abs(got-total) > 0.01 {
			t.Errorf("%vs: %g a second, want %g", k, got, total)
		}
	}
}

func TestACTConfigRejectsWhatItCannotReproduce(t *testing.T) {
	for text, want := range map[string]string{
		twoDevicesAt30x + "tomb-raider: yes":       "line 8: tomb-raider: yes is not supported",
		twoDevicesAt30x + "compress-pct: 40":       "compress-pct: 40 is not supported",
		twoDevicesAt30x + "cache-threads: 8":       "act_index are not supported",
		twoDevicesAt30x + "record-bytes: 1k":       "not a whole number",
		twoDevicesAt30x + "record-bytes: 200000":   "records of 200000 bytes",
		twoDevicesAt30x + "max-lag-sec: 0":         "not supported",
		twoDevicesAt30x + "replication-factor: 0":  "at least 1",
		twoDevicesAt30x + "commit-to-device: true": "want yes or no",
		"":                "device-names is missing",
		"device-names: a": "test-duration-sec",
		"device-names: a\ntest-duration-sec: 86400 \n": "both missing or zero",
	} {
		if _, err := ParseACTConfig([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestATableHeaderAcrossLinesIsAnError(t *testing.T) {
	for _, text := range []string{"slice\n1", "slice \r\n 1 8 64\n1 0 0 0"} {
		if _, err := ImportACT([]byte(text), time.Hour, ACTLimits()); err == nil {
			t.Errorf("%q was imported", text)
		}
	}
}
