package program

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/planner/planfile"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// twoSystems serves the gauges of two servers to the tenant team-a. The observe package tests the queries on a real server.
func twoSystems(t *testing.T) string {
	gauges := map[string]map[string]string{
		"sum without (db) (redis_db_keys{": {"roomy": "1000", "tight": "1000"},
		"redis_memory_used_bytes{":         {"roomy": "1e9", "tight": "3.9e9"},
		"sum(redis_memory_used_bytes{":     {"roomy": "1e9", "tight": "3.9e9"},
		"count(redis_memory_used_bytes{":   {"roomy": "1", "tight": "1"},
		"redis_up{":                        {"dead": "0"},
		"redis_memory_max_bytes{":          {"roomy": "4e9", "tight": "4e9"},
	}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Scope-OrgID") != "team-a" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		query := r.FormValue("query")
		var results []string
		for job, value := range gauges[query[:strings.Index(query, "{")+1]] {
			if !strings.Contains(query, "job=") || strings.Contains(query, job) {
				results = append(results, fmt.Sprintf(`{"metric":{"job":%q,"instance":%[1]q},"value":[1,%q]}`, job, value))
			}
		}
		fmt.Fprintf(w, `{"status":"success","data":{"result":[%s]}}`, strings.Join(results, ","))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

func TestSeveralSystemsAreATableAndNeverAFile(t *testing.T) {
	url, header := twoSystems(t), "--header=@"+writeFile(t, "Other: 1\r\nX-Scope-OrgID: team-a\n")
	code, out, errOut := run(t, "observe", url, header)
	rows := regexp.MustCompile(`(?s)"dead"[^\n]*availability.*'job="tight"'[^\n]* memory[^\n]*at risk: memory.*'job="roomy"'[^\n]* 300% +\w*memory`)
	if code != command.ExitFailed || out != "" || !rows.MatchString(errOut) {
		t.Errorf("exit code %d:\n%s%s", code, out, errOut)
	}
	for device, want := range map[string]int{"/dev/ptmx": command.ExitOK, os.DevNull: command.ExitFailed} {
		f, err := os.OpenFile(device, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var errOut strings.Builder
		code := newProgram().Main(t.Context(), []string{"headroom-planner", "observe", url, header}, f, &errOut)
		if code != want || rows.MatchString(errOut.String()) != (want == command.ExitFailed) {
			t.Errorf("to %s: exit code %d, want %d; standard error:\n%s", device, code, want, &errOut)
		}
	}
	path := filepath.Join(t.TempDir(), "needs.yaml")
	exits(t)(command.ExitFailed, "no requirements were written", "observe", url, header, "-o", path)
	if _, err := os.Stat(path); err == nil {
		t.Error("a file was written")
	}
	if code, out, _ := run(t, "observe", url, header, "-o", "-"); code != command.ExitFailed || out != "" {
		t.Errorf("-o -: exit code %d, and the output %q", code, out)
	}
	exits(t)(command.ExitFailed, `dead (--selector 'job="dead"`, "plan", url, header, fewDraws)
	exits(t)(command.ExitFailed, "the server is down", "observe", url, header, "--selector", "job=dead")
	exits(t)(command.ExitFailed, "a tenant needs --header", "observe", url)
	if code, _, errOut := run(t, "observe", url, "--header", "Authorization Bearer hunter2"); code == command.ExitOK || strings.Contains(errOut, "hunter2") {
		t.Errorf("an invalid header: exit code %d: %s", code, errOut)
	}
}

func TestEachRowOfAPrometheusEqualsItsSinglePlan(t *testing.T) {
	flags := []string{twoSystems(t), "--header=X-Scope-OrgID: team-a", "--reads=5k/s"}
	_, rows := planTable(t, command.ExitFailed, flags...) // one server is down
	for _, name := range []string{"roomy", "tight"} {
		wantEqualToSinglePlan(t, rows[name], append([]string{"plan", fewDraws, "--selector=job=" + name}, flags...))
	}
	expect.Equal(t, "the server with full memory", rows["tight"].Status, planfile.SystemInsufficient)
	expect.Equal(t, "the server of an unknown type", rows["roomy"].IsRight(), false)
}
