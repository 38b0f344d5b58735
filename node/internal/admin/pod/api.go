package pod

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	apiTimeout = 30 * time.Second
	// maxObjectBytes limits a response of the API server.
	maxObjectBytes = 32 << 20
)

// ErrDenied is wrapped by the error for a request that the pod may not make.
var ErrDenied = errors.New("the API server rejected the request")

// API is the Kubernetes API server, as a pod reaches it.
type API struct {
	Addr           string // HOST:PORT
	ServiceAccount string // directory with token and ca.crt
}

// request describes a call of the API.
type request struct {
	path       string
	permission string // the permission that the call needs, for an error message
}

// get requests an object, and decodes it into v.
func (a API) get(ctx context.Context, r request, v any) error {
	// The kubelet replaces the token before it expires.
	token, err := os.ReadFile(filepath.Join(a.ServiceAccount, "token"))
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(filepath.Join(a.ServiceAccount, "ca.crt"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca) // if ca.crt holds no certificate, the TLS handshake reports the error

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+a.Addr+r.path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))

	client := http.Client{
		Timeout:   apiTimeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%s: %w", r.path, os.ErrNotExist)
	}
	if resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%w with %s; the pod's service account needs the permission to %s", ErrDenied, resp.Status, r.permission)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the API server responded with %s", resp.Status)
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxObjectBytes)).Decode(v)
}
