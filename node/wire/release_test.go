package wire

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAHeartbeatAndAHelloIgnoreFieldsAtTheirEnd(t *testing.T) {
	const later = "a later field"

	heartbeat := fullPulse()
	if got, err := ParseHeartbeat(append(heartbeat.Append(nil), later...)); err != nil || !cmp.Equal(got, heartbeat) {
		t.Errorf("ParseHeartbeat = %+v, %v; want %+v", got, err, heartbeat)
	}

	hello := Hello{Protocol: ProtocolV1, Name: "app"}
	var got Hello
	if err := got.Parse(append(hello.Append(nil), later...)); err != nil || got != hello {
		t.Errorf("Parse gives %+v, %v; want %+v", got, err, hello)
	}
}

// Release 0.10 rejects any other payload, so the release is in the header.
func TestAHelloStatesTheReleaseInItsHeader(t *testing.T) {
	if got := (&Hello{Protocol: ProtocolV1, Name: "app"}).Append(nil); string(got) != "\x01\x00\x03app" {
		t.Errorf("the payload is %q", got)
	}
	if got := StatedRelease(HelloHeader().ID); got != CurrentRelease {
		t.Errorf("the header states release %d, want %d", got, CurrentRelease)
	}
	if err := StatedRelease(0).Check(); err != nil {
		t.Errorf("a client of 0.10 is rejected: %v", err)
	}
}

func TestBucketHashesWithoutARangeCoverThePartition(t *testing.T) {
	b := (&BucketHashes{Range: Range{1, 2}}).Append(nil)
	var got BucketHashes
	if err := got.Parse(b[:len(b)-2]); err != nil || got.Range != (Range{End: PositionEnd}) {
		t.Errorf("the range is %v, error %v; want the whole partition", got.Range, err)
	}
}
