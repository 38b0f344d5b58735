package hack

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// dockerfileWords returns the words in the first group of each match of pattern in the Dockerfile.
func dockerfileWords(t *testing.T, pattern string) (words []string) {
	t.Helper()
	for _, m := range regexp.MustCompile("(?m)"+pattern).FindAllStringSubmatch(readPage(t, "hack/deploy/Dockerfile"), -1) {
		words = append(words, strings.Fields(m[1])...)
	}
	if len(words) == 0 {
		t.Fatalf("nothing in the Dockerfile matches %s", pattern)
	}
	return words
}

// dockerContext returns a function that reports whether a file enters the build context. As in Docker, a pattern
// also matches everything below a directory, and the last matching pattern decides.
func dockerContext(t *testing.T) func(file string) bool {
	t.Helper()
	type rule struct {
		pattern *regexp.Regexp
		allows  bool
	}
	var rules []rule
	wildcards := strings.NewReplacer(`\*\*/`, `(.*/)?`, `\*`, `[^/]*`)
	for _, line := range regexp.MustCompile(`(?m)^[^#\s].*`).FindAllString(readPage(t, "hack/deploy/Dockerfile.dockerignore"), -1) {
		glob, allows := strings.CutPrefix(line, "!")
		rules = append(rules, rule{regexp.MustCompile("^" + wildcards.Replace(regexp.QuoteMeta(glob)) + "(/|$)"), allows})
	}

	return func(file string) bool {
		for _, r := range slices.Backward(rules) {
			if r.pattern.MatchString(file) {
				return r.allows
			}
		}
		return true
	}
}

// A container runtime creates the missing parents of a mount point as root, and the node cannot write to those.
func TestTheImageHasTheParentOfTheExamplesMount(t *testing.T) {
	owned := dockerfileWords(t, `^RUN install -d .*-o 65532 -g 65532 (.*)`)
	for _, target := range dockerfileWords(t, `:(/data/\S+):ro`) {
		if !slices.Contains(owned, "/out"+path.Dir(target)) {
			t.Errorf("the node's user does not own the parent of %s", target)
		}
	}

	withoutDocker := readPage(t, "hack/image/main.go")
	for _, dir := range owned {
		header := `Name: "` + strings.TrimPrefix(dir, "/out/") + `/", Mode: 0o700, Uid: nonRootUID, Gid: nonRootUID`
		if !strings.Contains(withoutDocker, header) {
			t.Errorf("hack/image lacks the Dockerfile's directory: %s", header)
		}
	}
}

func TestTheDockerExamplePublishesBothProtocols(t *testing.T) {
	published := dockerfileWords(t, ` -p (\S+)`)
	for _, want := range []string{"4300:4300/udp", "4300:4300/tcp"} {
		if !slices.Contains(published, want) {
			t.Errorf("the example publishes %v, but not %s", published, want)
		}
	}
}

func TestKeysStayOutOfTheDockerContext(t *testing.T) {
	inContext := dockerContext(t)
	private := strings.Fields("shop/ca/ca.key shop/10.0.0.1/install.sh shop/10.0.0.1/node.yaml node1/node.key node.key .env .git/config")

	// A user may run init or certs in any directory of the checkout.
	dirs := map[string]bool{}
	for _, file := range trackedFiles(t) {
		dirs[path.Dir(file)] = true
	}
	for dir := range dirs {
		for _, name := range private {
			if file := path.Join(dir, name); inContext(file) {
				t.Fatalf("%s enters the build context", file)
			}
		}
	}
}

func TestTheDockerBuildHasTheSourcesOfThePrograms(t *testing.T) {
	mains := "./" + strings.Join(dockerfileWords(t, `^RUN for p in ([^;]*); .* \./\$p `), " ./")
	if got := runShell(t, "..", "go list -f '{{.Name}}' "+mains); got != "main\nmain\nmain\nmain" {
		t.Errorf("%s are the packages %q, want four programs", mains, got)
	}

	// The ignored files are those of other architectures.
	format := "{{if and .Module .Module.Main}}"
	for _, kind := range strings.Fields("GoFiles IgnoredGoFiles SFiles IgnoredOtherFiles EmbedFiles") {
		format += "{{range ." + kind + "}}{{$.ImportPath}}/{{.}} {{end}}"
	}
	sources := strings.Fields(runShell(t, "..", "go list -deps -f '"+format+"{{end}}' "+mains))
	sources = append(sources, "go.mod", "go.sum", "LICENSE", "hack/notices.sh")

	inContext := dockerContext(t)
	copied := dockerfileWords(t, `^COPY ([^-].*) \S+$`)
	for _, file := range sources {
		file = strings.TrimPrefix(file, "headroom/")
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		if !inContext(file) {
			t.Errorf("hack/deploy/Dockerfile.dockerignore does not allow %s", file)
		}
		if !slices.ContainsFunc(copied, func(source string) bool { return strings.HasPrefix(file+"/", source+"/") }) {
			t.Errorf("no COPY of the Dockerfile names %s or its folder", file)
		}
	}
}
