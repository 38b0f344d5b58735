package serve

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"html/template"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/reports/internal/runs"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/text"
)

// reportFiles are the files that mark a folder with a report, in order of precedence.
var reportFiles = []string{
	"device.json", "run.json", "knee.json", "matrix.json", "overload.json", "calibrate.json", "survey.json",
	"comparison.json", "plan.json",
}

// maxDocumentBytes limits the size of a file that is read for the list.
const maxDocumentBytes = 8 << 20

// folderEntry is one listed folder.
type folderEntry struct {
	Path, Kind, Workload, Target string
	Started                      time.Time
	Verdict                      verdict
	Reason                       string // the checks that caused the verdict

	// Cluster is the recommendation of a sizing job (a run of headroom-planner size), and Inner is the number of
	// results in its folder.
	Cluster string
	Inner   int

	rate, p99US          float64 // operations per second and p99; NaN if the folder has no single value
	servers, usdPerMonth float64 // the size and price of a recommended cluster; each NaN if unknown
	sizingJobPath        string  // the Path of the sizing job that this folder belongs to, or ""
	file                 string  // the path of the folder's main document
	version              string  // changes when a file of the folder does
}

// verdict is the stamp of a folder's report.
type verdict struct {
	Text string
	Tone page.Tone
}

var unreadable = verdict{Text: "Unreadable"}

// Class returns the verdict's CSS class.
func (v verdict) Class() string {
	if v.Text == "" {
		return "faint"
	}
	return cmp.Or(strings.TrimPrefix(string(v.Tone), "is-"), "bad")
}

// severity is higher for a worse verdict.
func (v verdict) severity() int {
	return slices.Index([]string{"faint", "good", "caution", "bad"}, v.Class())
}

// Throughput returns the formatted throughput.
func (e folderEntry) Throughput() string {
	if math.IsNaN(e.rate) {
		return "–"
	}
	return display.Rate(e.rate) + " ops/s"
}

// P99 returns the formatted p99 of all operations.
func (e folderEntry) P99() string {
	switch {
	case math.IsNaN(e.p99US):
		return "–"
	case math.IsInf(e.p99US, 1):
		return "∞"
	}
	return display.Micros(e.p99US)
}

// findEntry returns the entry of the folder at path, if it has a report. Server.read completes it.
func findEntry(path, rel string) (folderEntry, bool) {
	for _, name := range reportFiles {
		file := filepath.Join(path, name)
		info, err := os.Lstat(file)
		if err != nil || !info.Mode().IsRegular() || (name == "plan.json" && !hasReport(path)) {
			continue
		}

		e := folderEntry{Path: rel, Kind: strings.TrimSuffix(name, ".json"), file: file, Started: info.ModTime(),
			rate: math.NaN(), p99US: math.NaN(), servers: math.NaN(), usdPerMonth: math.NaN()}
		if name == result.ComparisonFile && result.FormatOf(file) == result.ComparisonFormat {
			e.Kind = "live comparison"
		}
		return e, true
	}
	return folderEntry{}, false
}

// versionOf returns a text that changes with the files of a folder and of its subfolders, such as nodes.
func versionOf(dir string) string {
	var size, changed int64
	for _, pattern := range []string{"*", "*/*"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		for _, name := range names {
			if info, err := os.Lstat(filepath.Join(dir, name)); err == nil {
				size += info.Size()
				changed = max(changed, info.ModTime().UnixNano())
			}
		}
	}
	return fmt.Sprint(size, changed)
}

// read fills in the results of an entry. Summarizing a long run takes seconds, so the entries are cached.
func (s *Server) read(e *folderEntry) {
	s.mu.Lock()
	defer s.mu.Unlock()

	e.version = versionOf(filepath.Dir(e.file))
	if cached, ok := s.entries[e.file]; ok && cached.version == e.version {
		cached.Inner, cached.sizingJobPath = e.Inner, e.sizingJobPath
		*e = cached
		return
	}

	var err error
	switch {
	case e.Kind == "run":
		err = e.readRun()
	case e.isSizing():
		err = e.readSizing()
	default:
		err = e.readStudy(s.cfg.Render)
	}
	if err != nil {
		e.Verdict, e.Reason = unreadable, filepath.Base(e.file)
	}

	if len(s.entries) >= maxScannedEntries {
		clear(s.entries)
	}
	s.entries[e.file] = *e
}

// readRun shows the figures and the verdict of a run's summary.
func (e *folderEntry) readRun() error {
	run, err := summary.Open(filepath.Dir(e.file))
	if err != nil {
		return err
	}

	s := &run.Summary
	e.Workload, e.Target, e.Started = s.Workload.Name, string(s.Target), cmp.Or(s.Started, e.Started)
	if s.All.Count > 0 {
		e.rate, e.p99US = s.AchievedOpsPerSec, s.All.Response.Value("p99")
	}
	e.setVerdict(runs.Opening(&stats.RunStats{Run: run}))
	return nil
}

// studyHeader holds the fields of the studies that the list shows. Each kind keeps its result in a different field.
type studyHeader struct {
	Started  time.Time
	Workload struct{ Name string }
	Target   address.MaskedAddress

	Rows []struct {
		MaxRate *float64 `json:"ops_per_s"` // set in the first row of a survey
	}
	FoundRate *float64           `json:"answer_ops_per_s"` // set for a rate search
	Response  result.Percentiles `json:"response_us"`
}

// readStudy shows the result of a study, and the verdict of its report.
func (e *folderEntry) readStudy(render func(path string) (*page.Document, error)) error {
	var h studyHeader
	if err := e.readDocument(&h); err != nil {
		return err
	}
	d, err := render(filepath.Dir(e.file))
	if err != nil {
		return err
	}

	e.Workload, e.Target, e.Started = h.Workload.Name, string(h.Target), cmp.Or(h.Started, e.Started)
	e.rate, e.p99US = *cmp.Or(h.FoundRate, &e.rate), h.Response.Value("p99")
	if len(h.Rows) > 0 {
		e.rate = *cmp.Or(h.Rows[0].MaxRate, &e.rate)
	}
	e.setVerdict(d)
	return nil
}

func (e *folderEntry) readDocument(v any) error {
	b, err := text.Read(e.file, maxDocumentBytes)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// setVerdict gives the entry the stamp of its report, and names the checks that the report shows on top.
func (e *folderEntry) setVerdict(d *page.Document) {
	e.Verdict = verdict{d.Stamp, d.Tone}
	if d.Digest == nil {
		return
	}

	var names []string
	for _, v := range slices.Concat(d.Digest.Reasons, d.Digest.Notes) {
		if name := page.CheckTitle(v.Rule); v.Level != "pass" && v.Level != "info" && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	e.Reason = strings.Join(names, ", ")
}

// hasReport reports whether dir contains report.html. That file distinguishes a sizing job's folder from a folder that
// only contains a plan.
func hasReport(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "report.html"))
	return err == nil
}

// column is a sortable column of the list.
type column struct {
	Key, Title string
	Number     bool // aligned right, and sorted in descending order first
	compare    func(a, b folderEntry) int
	isMissing  func(folderEntry) bool // reports a folder without a value; may be nil
}

// numericColumn returns a column of values that are NaN if a folder has none.
func numericColumn(key, title string, value func(folderEntry) float64) column {
	return column{
		Key:       key,
		Title:     title,
		Number:    true,
		compare:   func(a, b folderEntry) int { return cmp.Compare(value(a), value(b)) },
		isMissing: func(e folderEntry) bool { return math.IsNaN(value(e)) },
	}
}

// listColumns returns the columns of a list, which depend on whether it has sizing jobs.
func listColumns(sizing bool) []column {
	list := []column{
		{"folder", "Folder", false, func(a, b folderEntry) int { return cmp.Compare(a.Path, b.Path) }, nil},
		{"date", "Date (UTC)", true, func(a, b folderEntry) int { return a.Started.Compare(b.Started) }, nil},
		{"workload", "Workload", false, func(a, b folderEntry) int { return cmp.Compare(a.Workload, b.Workload) }, nil},
		{"target", "Target", false, func(a, b folderEntry) int { return cmp.Compare(a.Target, b.Target) }, nil},
		numericColumn("throughput", "Throughput", func(e folderEntry) float64 { return e.rate }),
		numericColumn("p99", "p99", func(e folderEntry) float64 { return e.p99US }),
	}
	if sizing {
		list = append(list, numericColumn("servers", "Servers", func(e folderEntry) float64 { return e.servers }),
			numericColumn("cost", "Cost per month", func(e folderEntry) float64 { return e.usdPerMonth }))
	}
	return append(list, column{"verdict", "Verdict", false, func(a, b folderEntry) int { return cmp.Compare(b.Verdict.severity(), a.Verdict.severity()) }, nil})
}

// columnHeading is a column with the link that sorts by it.
type columnHeading struct {
	column
	Sorted string // "ascending", "descending", or empty if the list is sorted by another column
	Next   string // the order that the link requests
}

// sortBy sorts the list by the column with the given key, by default the date, and returns the
// headings. Sorting is done on the server, so that the page needs no script.
func sortBy(list []folderEntry, columns []column, key, order string) (headings []columnHeading) {
	if !slices.ContainsFunc(columns, func(c column) bool { return c.Key == key }) {
		key, order = "date", "descending"
	}

	for _, c := range columns {
		h := columnHeading{column: c, Next: "ascending"}
		switch {
		case c.Key == key && order == "descending":
			h.Sorted = "descending"
			slices.SortStableFunc(list, func(a, b folderEntry) int { return c.compare(b, a) })
		case c.Key == key:
			h.Sorted, h.Next = "ascending", "descending"
			slices.SortStableFunc(list, c.compare)
		case c.Number:
			h.Next = "descending"
		}

		if c.Key == key && c.isMissing != nil { // folders without a value stay at the end in both orders
			missing := slices.DeleteFunc(slices.Clone(list), func(e folderEntry) bool { return !c.isMissing(e) })
			present := slices.DeleteFunc(list, c.isMissing) // moves them to the front of list
			copy(list[len(present):], missing)
		}
		headings = append(headings, h)
	}
	return headings
}

//go:embed list.html
var listHTML string

var listTemplate = template.Must(template.New("list").Parse(listHTML))

// serveIndex lists the results. The results in a sizing job's folder are listed only on request, with
// the parameter job.
func (s *Server) serveIndex(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	job := query.Get("job")
	list := slices.DeleteFunc(s.scanFolders(), func(e folderEntry) bool { return e.sizingJobPath != job })
	for i := range list {
		s.read(&list[i])
	}
	slices.SortStableFunc(list, func(a, b folderEntry) int { return b.Started.Compare(a.Started) })

	title := display.Plural(len(list), "result")
	if len(list) > maxListedFolders {
		list = list[:maxListedFolders]
		title = fmt.Sprintf("The newest %d results", maxListedFolders)
	}

	sizing := slices.ContainsFunc(list, folderEntry.isSizing)
	headings := sortBy(list, listColumns(sizing), query.Get("sort"), query.Get("order"))
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	_ = listTemplate.Execute(w, struct { // fails only if the client has disconnected
		Style      template.CSS
		Title, Job string
		Sizing     bool
		Headings   []columnHeading
		List       []folderEntry
	}{template.CSS(page.Style()), title, job, sizing, headings, list}) //nolint:gosec // the embedded style sheet
}
