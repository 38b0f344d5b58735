package host

import (
	"os/exec"
	"strings"
	"testing"
)

// A lost connection cancels the whole run, which would hide why the agent did not start.
func TestAnAgentThatDoesNotStartIsNoLostConnection(t *testing.T) {
	for range 30 { // the end of the command races with the first call
		stream, err := startStream(exec.Command("sh", "-c", "echo no such program >&2; exit 127"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = new(Agent).open(t.Context(), stream, func(cause error) { t.Errorf("reported as lost: %v", cause) })
		if err == nil || !strings.Contains(err.Error(), "no such program") {
			t.Fatalf("open = %v, want the message of the command", err)
		}
	}
}
