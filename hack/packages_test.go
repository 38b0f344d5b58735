package hack

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// packageRoot is a temporary directory that stands for the root of a server.
type packageRoot struct {
	t   *testing.T
	dir string
}

func (r packageRoot) write(path, text string) {
	r.t.Helper()
	path = filepath.Join(r.dir, path)
	os.MkdirAll(filepath.Dir(path), 0o755)
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		r.t.Fatal(err)
	}
}

func (r packageRoot) read(path string) string {
	text, _ := os.ReadFile(filepath.Join(r.dir, path))
	return strings.TrimSpace(string(text))
}

// run runs a script in the directory, without input.
func (r packageRoot) run(script string) (string, error) {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = r.dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestThePackageOnlyRaisesTheSocketBuffers(t *testing.T) {
	r := packageRoot{t, t.TempDir()}
	installed := regexp.MustCompile(`/usr/lib/sysctl.d/[^"]+`).FindString(readPage(t, "hack/packages/build.sh"))
	if filepath.Base(installed) > "01" {
		t.Errorf("at boot, %s overrides the administrator's files with lower numbers", installed)
	}
	r.write(installed, readPage(t, "hack/deploy/90-headroom.conf"))
	r.write("etc/headroom/node.yaml", "")
	r.write("run/systemd/system/unit", "")
	r.write("proc/sys/net/core/rmem_max", "134217728\n")
	r.write("proc/sys/net/core/wmem_max", "212992\n")

	// The script's absolute paths become relative, and the commands that change a server do nothing.
	script := regexp.MustCompile(`([\s=])/(etc|proc|run|usr|var)/`).ReplaceAllString(readPage(t, "hack/packages/scripts/postinstall.sh"), "$1./$2/")
	if out, err := r.run("getent() { :; }; install() { :; }; chgrp() { :; }; systemctl() { :; }\n" + script); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for key, want := range map[string]string{"rmem_max": "134217728", "wmem_max": "7500000"} {
		if got := r.read("proc/sys/net/core/" + key); got != want {
			t.Errorf("%s is %s, want %s", key, got, want)
		}
	}
}
