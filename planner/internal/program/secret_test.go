package program

import (
	"strings"
	"testing"

	"headroom/workloads/command"
)

func TestNoCommandRepeatsAPassword(t *testing.T) {
	const password = "hunter2"
	for _, verb := range []string{"observe", "plan", "size", "fit", "verify"} {
		for _, address := range []string{"redis://" + password + "@127.0.0.1:x", "u:" + password + "@127.0.0.1",
			"http://u:" + password + "/x@127.0.0.1:1"} {
			if code, out, errOut := run(t, verb, address); code == command.ExitOK || strings.Contains(out+errOut, password) {
				t.Errorf("%s %s: exit %d\n%s%s", verb, address, code, out, errOut)
			}
		}
	}
}
