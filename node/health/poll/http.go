package poll

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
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

	var s status.Status
	err = json.NewDecoder(io.LimitReader(response.Body, maxStatusBytes)).Decode(&s)
	if ctx.Err() != nil {
		return health.Response{}, ctx.Err()
	}
	if err != nil || !strings.HasPrefix(s.Format, "headroom-status/") {
		return health.Response{}, fmt.Errorf("%s is not the status of a Headroom node", request.URL.Redacted())
	}
	if err := s.CheckRelease(); err != nil {
		return health.Response{}, err
	}
	return health.Response{Node: s.Node, Addr: s.Addr, At: asked, Status: &s}, nil
}
