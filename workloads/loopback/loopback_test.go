package loopback

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestGuardAcceptsOnlyLoopbackAndNamedHosts(t *testing.T) {
	h := Guard(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), "box:9300")
	for host, want := range map[string]int{
		"127.0.0.1:80": 200, "127.8.0.1": 200, "localhost": 200, "LocalHost:1": 200, "[::1]:9": 200, "[::1]": 200, "box:1": 200,
		"rebound.example:80": 403, "localhost.example": 403, "127.0.0.1.example": 403, "10.0.0.1": 403, "0.0.0.0": 403, "": 403,
	} {
		r, w := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		r.Host = host
		h.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("Host %q: status %d, want %d", host, w.Code, want)
		}
	}
}
