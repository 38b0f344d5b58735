package poll

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"headroom/node/health"
	"headroom/node/status"
)

// maxStatusBytes limits the status of one node, which grows with its members, namespaces and devices.
const maxStatusBytes = 16 << 20

// HTTP polls one node through its /status page, which needs no credentials. The response has no vitals, so
// health.Diagnose leaves out the findings that need them, such as packet loss.
func HTTP(ctx context.Context, statusURL string) (health.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, statusURL, nil)
	if err != nil {
		return health.Response{}, err
	}
	asked := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return health.Response{}, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return health.Response{}, fmt.Errorf("%s: HTTP status %s", request.URL.Redacted(), response.Status)
	}

	text, err := io.ReadAll(io.LimitReader(response.Body, maxStatusBytes))
	if err != nil {
		return health.Response{}, err
	}
	s, err := status.Parse(text)
	if err != nil {
		return health.Response{}, fmt.Errorf("%s: %w", request.URL.Redacted(), err)
	}
	return health.Response{Node: s.Node, Addr: s.Addr, At: asked, Status: s}, nil
}
