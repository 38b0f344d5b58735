package hack

import (
	"fmt"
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

// The packages have no scripts here. That of 0.8 owns node.yaml as a conffile, and later ones do not.
func TestTheManualDowngradesThePackageWithoutAQuestion(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip(err)
	}
	downgrade := regexp.MustCompile(`(?m)^dpkg (.*)`).FindStringSubmatch(readPage(t, "node/docs/upgrading.md"))[1]

	for arguments, wantSuccess := range map[string]bool{downgrade: true, "-i previous.deb": false} {
		r := packageRoot{t, t.TempDir()}
		for name, version := range map[string]string{"previous": "1:0.8.0", "current": "1:0.10.0"} {
			r.write(name+"/DEBIAN/control", fmt.Sprintf("Package: headroom\nVersion: %s\nArchitecture: all\nMaintainer: m\nDescription: d\n", version))
		}
		r.write("previous/DEBIAN/conffiles", "/etc/headroom/node.yaml\n")
		r.write("previous/etc/headroom/node.yaml", "# the example")
		r.write("root/etc/headroom/node.yaml", "cluster-name: shop")
		r.write("root/var/lib/dpkg/status", "")

		// This machine's dpkg.cfg may already answer the question.
		const dpkg = `dpkg --root="$PWD/root" --log=log --force-not-root,bad-path --refuse-confold,confdef,confnew `
		if out, err := r.run("chmod 755 */DEBIAN; dpkg-deb -b previous; dpkg-deb -b current; " + dpkg + "-i current.deb"); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if out, err := r.run(dpkg + arguments); (err == nil) != wantSuccess {
			t.Errorf("dpkg %s: %v, want success: %v\n%s", arguments, err, wantSuccess, out)
		}
		if got := r.read("root/etc/headroom/node.yaml"); got != "cluster-name: shop" {
			t.Errorf("dpkg %s has replaced the configuration with %q", arguments, got)
		}
	}
}
