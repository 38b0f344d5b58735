package adminclient

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/quic-go/quic-go"

	"headroom/node/transport"
)

func TestANodeOfAnotherClusterIsToldFromASilentOne(t *testing.T) {
	refused := fmt.Errorf("dial: %w", transport.ErrPeerRejected)
	for want, c := range map[string]struct {
		a   Flags
		err error
	}{
		"is a node running there?":              {Flags{}, &quic.IdleTimeoutError{}},
		"does not accept the certificates":      {Flags{Credentials: "ada"}, refused},
		"replace --insecure with --credentials": {Flags{Insecure: true}, refused},
	} {
		if err := c.a.explainDialError(context.Background(), c.err); !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q in it", c.err, err, want)
		}
	}
}
