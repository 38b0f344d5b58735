package program

import (
	"bytes"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/node/sizing"
)

func deployed(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../../../hack/deploy/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The configuration that packages install is right as it is, and with every comment
// taken as a setting.
func TestTheShippedConfigurationIsRight(t *testing.T) {
	text := deployed(t, "node.yaml")
	whole := regexp.MustCompile(`(?m)^#([ a-z-]+:|  )`).ReplaceAllString(text, "$1")
	if strings.Count(whole, "#") > strings.Count(text, "#")-10 {
		t.Error("the settings in comments are not found")
	}
	cfg, _, err := configure("run", []string{"--config", write(t, text)})
	if err != nil || cfg.DataDir != "/var/lib/headroom" || len(cfg.Namespaces) != 0 {
		t.Errorf("%+v, %v", cfg, err)
	}
	cfg, _, err = configure("run", []string{"--config", write(t, whole)})
	if err != nil || len(cfg.Namespaces) != 2 || len(cfg.Seeds) != 2 {
		t.Errorf("%+v, %v", cfg, err)
	}
}

// parses asks the program whether it knows a command line.
func parses(t *testing.T, args []string) {
	t.Helper()
	var out, errs bytes.Buffer
	if code := dispatch(append(args, "--help"), &out, &errs); code != 0 {
		t.Errorf("%q: exit %d: %s", args, code, errs.String())
	}
}

func TestCommandsOfContainersAndUnitParse(t *testing.T) {
	if m := regexp.MustCompile(`(?m)^ExecStart=/usr/bin/headroom-node (.*)$`).FindStringSubmatch(deployed(t, "headroom-node.service")); m == nil {
		t.Error("the unit starts no node")
	} else {
		parses(t, strings.Fields(m[1]))
	}
	for _, m := range regexp.MustCompile(`CMD (\[.*\])`).FindAllStringSubmatch(deployed(t, "Dockerfile"), -1) {
		var args []string
		if err := json.Unmarshal([]byte(m[1]), &args); err != nil {
			t.Fatal(err)
		}
		parses(t, args[strings.Count(args[0], "headroom-node"):])
	}
}

// The chart's command lines are lists with one argument in each line.
func TestCommandsOfTheChartParse(t *testing.T) {
	text := strings.NewReplacer("$(POD)", "headroom-0", "{{ $service }}", "headroom.db.svc", "--config=/pod/headroom-data/node.yaml", "--config="+write(t, "rack: 1")).
		Replace(deployed(t, "chart/templates/statefulset.yaml"))
	text = regexp.MustCompile(`{{.*}}`).ReplaceAllString(regexp.MustCompile(`(?m)^ *{{.*}}\n`).ReplaceAllString(text, ""), "1")
	lists := regexp.MustCompile(`(?m)^ *- (init-pod|run|quiesce)\n( *- --.*\n)+`).FindAllString(text, -1)
	if len(lists) != 3 {
		t.Fatalf("%d command lines, want 3", len(lists))
	}
	for _, list := range lists {
		args := strings.Fields(strings.ReplaceAll(list, " - ", " "))
		parses(t, args)
		if args[0] != "run" {
			continue
		}
		cfg, _, err := configure("run", args[1:])
		if err != nil || cfg.Validate() != nil || cfg.Advertise != "headroom-0.headroom.db.svc:4300" {
			t.Errorf("%+v, %v, %v", cfg, err, cfg.Validate())
		}
	}
}

func TestTheUnitAndTheChartLeaveTimeToSaveTheLargestIndex(t *testing.T) {
	const slowDiskBytesPerSec = 125_000_000 // a cloud's default volume
	want := 25*time.Second + sizing.MaxRecords*sizing.SavedIndexBytesPerRecord/slowDiskBytesPerSec*time.Second

	unit := regexp.MustCompile(`(?m)^TimeoutStopSec=(.*)`).FindStringSubmatch(deployed(t, "headroom-node.service"))
	chart := regexp.MustCompile(`GracePeriodSeconds: .*handoverSeconds (\d+)`).FindStringSubmatch(deployed(t, "chart/templates/statefulset.yaml"))
	for name, text := range map[string]string{"unit": unit[1], "chart": chart[1] + "s", "pod": indexSaveTimeout.String()} {
		if got, err := time.ParseDuration(text); err != nil || got < want {
			t.Errorf("the %s allows %s, want at least %v", name, text, want)
		}
	}
}

func TestCheckWarnsIfTheSavedIndexMayNotFit(t *testing.T) {
	f := func(want bool, flags ...string) {
		t.Helper()
		dir := t.TempDir()
		args := append([]string{"check", "--other-machine", "--insecure", "--data-dir", dir + "/new/data"}, flags...)
		if len(flags) > 0 {
			args = append(args, "--device", dir+"/dev")
		}

		var out, errs bytes.Buffer
		if code := dispatch(args, &out, &errs); code != 0 || strings.Contains(errs.String(), "saved index") != want {
			t.Errorf("%q: exit %d and %q, want exit 0 and a warning: %v", flags, code, &errs, want)
		}
	}
	f(false)
	f(false, "--device-size=64MiB", "--memory-limit=400GiB")
	f(true, "--device-size=500TiB", "--memory-limit=64MiB") // the device file takes all space
	f(false, "--device-size=500TiB", "--data-in-memory=true")
}
