package linux

import (
	"errors"
	"testing"
)

func TestOtherSystemsAreToldWhichFeatureNeedsLinux(t *testing.T) {
	if err := requireLinuxOn("linux", "--local-nodes"); err != nil {
		t.Errorf("on Linux: %v", err)
	}
	err := requireLinuxOn("darwin", "--local-nodes")
	if want := "--local-nodes requires Linux, and this system is darwin"; !errors.Is(err, ErrRequiresLinux) || err.Error() != want {
		t.Errorf("on macOS: %v, want %s", err, want)
	}
}
