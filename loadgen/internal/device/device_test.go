package device

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/internal/device/fio"
	"headroom/node/disk/profile"
)

func act(rate float64) Load {
	return Load{Rate: rate, ReadShare: ACTReadShare, RecordBytes: ACTRecordBytes, BlockBytes: ACTBlockBytes,
		DefragLowWater: ACTLowWater, AlignBytes: 512}
}

// ACT's own derived configuration for 1x: 128 KiB hold 85 records of 1,536
// bytes, 1000/85 x 100/(100-50) blocks a second.
func TestRatesAreThoseThatACTDerives(t *testing.T) {
	l := act(ACTRate)
	got := l.Rates()
	x, standard := l.ACTMultiple()
	if math.Abs(got[0]-2000) > 1e-6 || math.Abs(got[1]-2000.0/85) > 1e-9 || got[2] != got[1] ||
		l.ReadSize() != 1536 || x != 1 || !standard {
		t.Errorf("1x is %v requests a second of %d bytes, want 2000, 23.53 and 23.53 of 1536", got, l.ReadSize())
	}
	l.DefragLowWater, l.AlignBytes = 0, 4096
	if got := l.Rates(); math.Abs(got[1]-1000.0/85) > 1e-9 || l.ReadSize() != 4096 {
		t.Errorf("without defragmentation %v of %d bytes", got, l.ReadSize())
	}
}

func TestLimitsParseAndPrint(t *testing.T) {
	for _, text := range []string{"5%>1ms", "0.1%>64ms"} {
		if l, err := ParseLimit(text); err != nil || l.String() != text {
			t.Errorf("ParseLimit(%q) = %v, %v", text, l, err)
		}
	}
	for _, text := range []string{"", "5>1ms", "0%>1ms", "101%>1ms", "NaN%>1ms", "5%>1", "5%>-1ms"} {
		if l, err := ParseLimit(text); err == nil {
			t.Errorf("ParseLimit(%q) = %v, want an error", text, l)
		}
	}
}

func TestMeasuredProfilesAreValid(t *testing.T) {
	h := []int64{50_000, 60_000, 60_000, 90_000, 2_000_000}
	hist := newRequestStats(0).response
	for range 1000 {
		for _, ns := range h {
			recordClamped(hist, time.Duration(ns))
		}
	}
	p := &profile.Profile{Name: "m", Channels: concurrencyAt(59_000, 103e-6), Service: []profile.ServiceTimes{
		{Op: profile.Read, Size: 4096, Points: histogramQuantiles(hist)},
		{Op: profile.Write, Size: 4096, Points: histogramQuantiles(hist)}}}
	if err := p.Validate(); err != nil || p.Channels != 6 {
		t.Errorf("%v; %d channels, want 6 of 59,000/s at 103 us", err, p.Channels)
	}
	if got := p.Quantile(profile.Read, 4096, 0.5); (got - 60*time.Microsecond).Abs() > time.Microsecond {
		t.Errorf("median %v, want 60us", got)
	}
}

func TestGuardKeepsWhatIsThere(t *testing.T) {
	dir := t.TempDir()
	full, fresh := filepath.Join(dir, "full"), filepath.Join(dir, "fresh")
	if err := os.WriteFile(full, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	refused := func(path string, overwrite bool, want string) {
		t.Helper()
		if _, err := CheckSafeToWrite(path, overwrite); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Guard(%s, %v): %v, want %q", path, overwrite, err, want)
		}
	}
	refused(full, false, "--overwrite")
	refused(dir, true, "is a directory")
	refused(filepath.Join(dir, "no", "where"), true, "does not exist")
	refused("/dev/headroom-no-such-device", true, "there is no device")
	refused("/dev/null", true, "neither a file nor a block device")
	if create, err := CheckSafeToWrite(full, true); err != nil || create {
		t.Errorf("told to overwrite: %v, %v", create, err)
	}
	if create, err := CheckSafeToWrite(fresh, false); err != nil || !create {
		t.Errorf("a new file: %v, %v", create, err)
	}
}

const fioText = `{"fio version":"fio-3.33","global options":{"bs":"4k"},"jobs":[
{"jobname":"qd1","job options":{"rw":"randread","iodepth":"1"},"read":{"iops":9500,"bw_bytes":38912000,"total_ios":95000,
 "clat_ns":{"min":40000,"max":900000,"mean":104000,"N":95000,"percentile":{"50.000000":52000,"99.000000":237000}}},"write":{"total_ios":0}},
{"jobname":"qd16","job options":{"rw":"randread","iodepth":"16"},"read":{"iops":59000,"bw_bytes":241664000,"total_ios":590000,
 "clat_ns":{"min":60000,"max":2900000,"mean":270000,"N":590000,"percentile":{"50.000000":200000,"99.000000":930000}}},"write":{"total_ios":0}},
{"jobname":"w","job options":{"rw":"write","bs":"128k","iodepth":"1"},"read":{"total_ios":0},"write":{"iops":3000,"bw_bytes":393216000,"total_ios":30000,
 "clat_ns":{"min":90000,"max":5000000,"mean":300000,"N":30000,"bins":{"100000":10000,"200000":15000,"5000000":5000}}}}]}`

func importFio(text []byte) (*profile.Profile, error) {
	run, err := fio.Parse(text)
	if err != nil {
		return nil, err
	}
	return ProfileFromFio(run)
}

func TestFioJobsBecomeAProfile(t *testing.T) {
	p, err := importFio([]byte(fioText))
	if err != nil {
		t.Fatal(err)
	}
	if got := p.Quantile(profile.Read, 4096, 0.99); got != 237*time.Microsecond {
		t.Errorf("read p99 %v, want that of queue depth 1", got)
	}
	if got := p.Quantile(profile.Write, 128<<10, 25.0/30); got != 200*time.Microsecond {
		t.Errorf("write p83 %v, want 200us from the bins", got)
	}
	if p.IOPS.Read != 59000 || p.Bandwidth.Write != 393216000 || p.Channels < 4 || p.Channels > 8 {
		t.Errorf("rates and channels: %+v %+v %d", p.IOPS, p.Bandwidth, p.Channels)
	}
	if _, err := profile.Parse("again.yaml", p.YAML()); err != nil {
		t.Errorf("what is imported does not parse: %v", err)
	}
	for _, bad := range []string{"", "{}", "[]", `{"fio version":"x","jobs":[]}`} {
		if _, err := importFio([]byte(bad)); err == nil {
			t.Errorf("%.40q was imported", bad)
		}
	}
}

func FuzzFromFio(f *testing.F) {
	f.Add([]byte(fioText))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := importFio(text)
		if err != nil {
			return
		}
		if _, err := profile.Parse("again.yaml", p.YAML()); err != nil {
			t.Errorf("what is imported does not parse: %v\n%s", err, p.YAML())
		}
	})
}
