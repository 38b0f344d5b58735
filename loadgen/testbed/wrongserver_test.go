package testbed

import (
	"os"
	"path/filepath"
	"testing"
)

func TestValkeyUnderTheNameOfRedis(t *testing.T) {
	for version, warns := range map[string]bool{"Valkey server v=9.1.0": true, "Redis server v=7.0.15": false} {
		path := filepath.Join(t.TempDir(), "redis-server")
		if err := os.WriteFile(path, []byte("#!/bin/sh\necho "+version+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if got := ServerMismatchWarning(t.Context(), "redis", path); (got != "") != warns || ServerMismatchWarning(t.Context(), "valkey", path) != "" {
			t.Errorf("%s: warning %q", version, got)
		}
	}
}
