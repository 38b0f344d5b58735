package hack

import (
	"go/version"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// newestRequiredGo returns the highest version that a go.mod of the repository requires, such as "go1.26.7".
func newestRequiredGo(t *testing.T) (newest string) {
	t.Helper()
	for _, file := range trackedFiles(t) {
		if path.Base(file) != "go.mod" {
			continue
		}
		required := "go" + regexp.MustCompile(`(?m)^go (\S+)`).FindStringSubmatch(readPage(t, file))[1]
		if version.Compare(required, newest) > 0 {
			newest = required
		}
	}
	return newest
}

// workflowStep is the part of a workflow's step that selects a version of Go.
type workflowStep struct {
	Uses string
	With struct {
		GoVersion   string `yaml:"go-version"`
		CheckLatest bool   `yaml:"check-latest"`
	}
}

// setupGoSteps returns the steps of a workflow that install Go.
func setupGoSteps(t *testing.T, file string) (steps []workflowStep) {
	t.Helper()
	var workflow struct {
		Jobs map[string]struct{ Steps []workflowStep }
	}
	if err := yaml.Unmarshal([]byte(readPage(t, file)), &workflow); err != nil {
		t.Fatalf("%s: %v", file, err)
	}

	for _, job := range workflow.Jobs {
		for _, step := range job.Steps {
			if strings.HasPrefix(step.Uses, "actions/setup-go@") {
				steps = append(steps, step)
			}
		}
	}
	return steps
}

// setup-go sets GOTOOLCHAIN=local, so a module that requires a newer Go does not build. Without check-latest, setup-go
// takes any patch release that the runner has.
func TestWorkflowsInstallAGoThatSatisfiesEveryModule(t *testing.T) {
	required := newestRequiredGo(t)
	want := strings.TrimPrefix(version.Lang(required), "go")

	checked := 0
	for _, file := range trackedFiles(t, ".github/workflows") {
		for _, step := range setupGoSteps(t, file) {
			checked++
			isLatestPatch := step.With.GoVersion == want && step.With.CheckLatest
			if step.With.GoVersion != "stable" && !isLatestPatch {
				t.Errorf("%s may install a Go older than %s; set go-version to %q, and check-latest", file, required, want)
			}
		}
	}
	if checked == 0 {
		t.Error("no workflow installs Go")
	}
}

// The golang images set GOTOOLCHAIN=local too.
func TestTheDockerfileUsesTheGoOfTheModule(t *testing.T) {
	got := dockerfileWords(t, `^FROM golang:(\S+)`)[0]
	if !strings.Contains(readPage(t, "go.mod"), "\ngo "+got+".") {
		t.Errorf("the Dockerfile builds with Go %s, and go.mod names another release", got)
	}
}
