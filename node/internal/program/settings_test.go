package program

import (
	"os"
	"path/filepath"
	"testing"

	"headroom/node/internal/daemon"
)

func TestATildeIsTheHomeDirectory(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	file := filepath.Join(home, "node.yaml")
	text := "data-dir: ~/data\ncredentials: ~/\nnamespaces:\n  - name: a\n    device: ~/a.dev, emulated:nvme:~/b.dev, ~else/c.dev, /d~\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, _, err := configure("run", []string{"--config=~/node.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	if cfg.DataDir != home+"/data" || cfg.Credentials != home {
		t.Errorf("data-dir %q, credentials %q, want them below %s", cfg.DataDir, cfg.Credentials, home)
	}
	want := []string{home + "/a.dev", "emulated:nvme:" + home + "/b.dev", "~else/c.dev", "/d~"}
	for i, d := range cfg.Namespaces[0].Devices {
		if d != want[i] {
			t.Errorf("device %q, want %q", d, want[i])
		}
	}
	// Who has a directory of that name keeps it.
	if err := os.Mkdir("~", 0o700); err != nil {
		t.Fatal(err)
	}
	var kept daemon.Config
	if err := nodeSettings(&kept).set("data-dir", "~/data"); err != nil || kept.DataDir != "~/data" {
		t.Errorf("data-dir %q beside a directory called ~, %v", kept.DataDir, err)
	}
}
