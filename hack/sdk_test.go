package hack

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/hack/pages"
	"headroom/hack/testmark"
)

// TestSDKRecipeWorksInAnotherModule runs the program of node/docs/clients.md against this tree.
// Dependencies come from the module cache, so it needs no network.
func TestSDKRecipeWorksInAnotherModule(t *testing.T) {
	testmark.Slow(t)
	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	writeMain(t, dir, sdkBlock(t, "package main"))
	if out := runShell(t, dir, sdkBlock(t, "$HEADROOM"), "HEADROOM="+root, "GOPROXY=off"); !strings.Contains(out, "Ada") {
		t.Errorf("output %q, want the record that the program wrote", out)
	}
}

// TestSDKRecipeWorksWithAHostedRepository runs the commands of node/docs/clients.md against a local Git
// repository, which Git substitutes for the hosted one. To save compile time, the repository has
// only the module files and node/record with its imports.
func TestSDKRecipeWorksWithAHostedRepository(t *testing.T) {
	testmark.Slow(t)
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	const address = "github.com/example/headroom"
	repository, dir := t.TempDir(), t.TempDir()
	env := []string{
		"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GIT_ALLOW_PROTOCOL=file",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + repository + ".insteadOf", "GIT_CONFIG_VALUE_0=https://" + address,
		"COPY=" + repository,
	}
	commit := runShell(t, "..", `
		packages=$(go list -deps ./node/record | sed -n 's,^headroom/,,p')
		tar -cf - go.mod go.sum $packages | tar -xf - -C "$COPY"
		cd "$COPY"
		git init -q
		git add .
		git -c user.name=test -c user.email=test@example.com commit -qm test
		git rev-parse --short=12 HEAD`, env...)

	// The user's module cache serves as the proxy for the dependencies, and stays unchanged.
	proxy := "file://" + runShell(t, "..", "go env GOMODCACHE") + "/cache/download"
	env = append(env, "REPOSITORY="+address, "REVISION="+commit, "GOPRIVATE="+address, "GONOPROXY="+address,
		"GOPROXY="+proxy, "GOMODCACHE="+t.TempDir(), "GOFLAGS=-modcacherw -trimpath")
	writeMain(t, dir, `package main
		import ("fmt"; "headroom/node/record")
		func main() { fmt.Println(record.String("Ada")) }`)
	if out := runShell(t, dir, sdkBlock(t, "$REPOSITORY"), env...); !strings.Contains(out, "Ada") {
		t.Errorf("output %q, want the value that the program printed", out)
	}
	pinned := regexp.MustCompile(`replace headroom => ` + address + ` v0\.0\.0-\d{14}-` + commit)
	if mod := runShell(t, dir, "cat go.mod"); !pinned.MatchString(mod) {
		t.Errorf("go.mod does not match %q:\n%s", pinned, mod)
	}
}

// sdkBlock returns the first code block of node/docs/clients.md that contains a text.
func sdkBlock(t *testing.T, text string) string {
	t.Helper()
	for _, b := range pages.Parse("clients.md", readPage(t, "node/docs/clients.md")).Blocks {
		if strings.Contains(b.Text, text) {
			return b.Text
		}
	}
	t.Fatalf("clients.md has no block with %q", text)
	return ""
}

func writeMain(t *testing.T, dir, source string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte(source+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

// runShell runs a script in dir with additional environment variables, and returns its output.
func runShell(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "sh", "-exc", script)
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(append(os.Environ(), "GOSUMDB=off", "GOWORK=off"), env...)
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s%s", err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}
