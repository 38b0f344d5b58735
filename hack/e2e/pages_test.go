package e2e

import (
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"headroom/hack/stored"
	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/planner/planfile"
	"headroom/reports/sample"
	"headroom/workloads/display"
)

// sampleRun writes a run folder with a kill; the run is made up, its files are
// as the load generator writes them.
func sampleRun(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	if err := sample.Write(dir); err != nil {
		t.Fatal(err)
	}
	return dir
}

// renderReport makes a page by the command a user has.
func renderReport(t *testing.T, args ...string) string {
	t.Helper()
	page := filepath.Join(t.TempDir(), "r.html")
	out, err := exec.Command(filepath.Join(bin, "headroom-reports"), append(args, "-o", page)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return page
}

// rawPercentile is the p99 of all operations of the seconds [from, to), from
// the logs through the load generator's own reader.
func rawPercentile(t *testing.T, dir string, from, to int) float64 {
	t.Helper()
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	sum, failed := result.NewHistogram(), int64(0)
	for op := range run.Summary.Operations {
		list, err := run.Intervals(op, result.Response)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range list {
			if s := i.From.Sub(run.Summary.MeasuredFrom).Seconds(); s > float64(from)-0.5 && s < float64(to)-0.5 {
				sum.Merge(i.Hist)
			}
		}
	}
	for _, r := range run.Series {
		if r.TSec >= from && r.TSec < to {
			failed += r.Failed + r.InDoubt
		}
	}
	counts := hlog.CountsOf(sum)
	if counts.Infinite = failed; counts.Total+failed == 0 {
		t.Fatal("no samples")
	}
	return counts.Quantile(0.99)
}

// shownSelection is the stretch and the p99 that the page shows.
type shownSelection struct{ Choice, P99 string }

const readSelectionScript = `(async () => { const c = document.querySelector(".chooser"); for (let i = 0; i < 2000; i++) {
  const cell = c.querySelector("td[data-label=p99]");
  if (!c.hidden && cell && cell.textContent !== %q)
    return {Choice: c.querySelector(".choice").textContent, P99: cell.textContent};
  await new Promise(r => setTimeout(r, 25)); } return {Choice: "never", P99: ""}; })()`

func TestAStretchOfTimeShowsTheRawPercentile(t *testing.T) {
	dir := sampleRun(t)
	page := renderReport(t, "show", dir)
	b := openTab(t, 1200)
	for _, width := range []int{1200, 390} {
		b.resize(t, width)
		b.navigate(t, page)
		box := eval[struct{ X, Y, W, H, Left, Right, To float64 }](t, b,
			`(() => { const s = [...document.querySelectorAll("#plot-latency svg")].find(s => s.getBoundingClientRect().width > 0);
			s.scrollIntoView({block: "center"});
			const r = s.getBoundingClientRect(), f = s.dataset.frame.split(" ").map(Number), k = r.width / s.viewBox.baseVal.width;
			return {X: r.left, Y: r.top, W: r.width, H: r.height, Left: r.left + f[0]*k, Right: r.left + f[1]*k, To: f[5]}; })()`)
		at := func(s float64) float64 { return box.Left + s/box.To*(box.Right-box.Left) }
		y, last := box.Y+box.H/2, ""
		for _, w := range [][2]int{{12, 20}, {30, 37}} {
			from, to := at(float64(w[0])+0.5), at(float64(w[1])-0.5)
			b.do(t, chromedp.MouseEvent("mousePressed", from, y, chromedp.ButtonLeft, chromedp.ClickCount(1)),
				chromedp.MouseEvent("mouseMoved", (from+to)/2, y, chromedp.ButtonLeft),
				chromedp.MouseEvent("mouseMoved", to, y, chromedp.ButtonLeft),
				chromedp.MouseEvent("mouseReleased", to, y, chromedp.ButtonLeft, chromedp.ClickCount(1)))
			got := eval[shownSelection](t, b, fmt.Sprintf(readSelectionScript, last))
			want := display.Micros(rawPercentile(t, dir, w[0], w[1]) / 1e3)
			if !strings.Contains(got.Choice, fmt.Sprintf("from %d s to %d s", w[0], w[1])) || got.P99 != want {
				t.Errorf("width %d: the page shows %q with p99 %s, the raw files give %s for %d to %d s", width, got.Choice, got.P99, want, w[0], w[1])
			}
			last = got.P99
		}
		// The stretch with failed operations is infinite, in words that say so.
		if ns := rawPercentile(t, dir, 10, 11); !math.IsInf(ns, 1) {
			t.Fatalf("the second of the kill has a finite p99 of %g ns: nothing is tested", ns)
		}
		eval[int](t, b, "headroom.choose(10.2, 10.8), 1")
		infinite := eval[shownSelection](t, b, fmt.Sprintf(readSelectionScript, last))
		if infinite.P99 != "∞" {
			t.Errorf("the second of the kill shows %q, want ∞", infinite.P99)
		}
		b.checkNoErrors(t, page)
	}
}

func TestArrowKeysMoveTheSelectionWithinTheRun(t *testing.T) {
	dir := sampleRun(t)
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	end := run.Series[len(run.Series)-1].TSec + 1

	page := renderReport(t, "show", dir)
	b := openTab(t, 1200)
	b.navigate(t, page)
	const pressKey = `(async () => {
		const panel = document.querySelector(".chooser");
		await headroom.choose(%d, %d);
		panel.parentNode.dispatchEvent(new KeyboardEvent("keydown", {key: %q, shiftKey: %t}));
		await new Promise(resolve => setTimeout(resolve));
		return panel.querySelector(".choice").textContent;
	})()`
	for _, c := range []struct {
		before [2]int
		key    string
		shift  bool
		after  [2]int
	}{
		{[2]int{3, 5}, "ArrowRight", false, [2]int{4, 6}},
		{[2]int{3, 5}, "ArrowLeft", false, [2]int{2, 4}},
		{[2]int{3, 5}, "ArrowRight", true, [2]int{3, 6}},
		{[2]int{3, 4}, "ArrowLeft", true, [2]int{3, 4}},
		{[2]int{0, 1}, "ArrowLeft", false, [2]int{0, 1}},
		{[2]int{end - 1, end}, "ArrowRight", false, [2]int{end - 1, end}},
	} {
		got := eval[string](t, b, fmt.Sprintf(pressKey, c.before[0], c.before[1], c.key, c.shift))
		if want := fmt.Sprintf("from %d s to %d s", c.after[0], c.after[1]); !strings.Contains(got, want) {
			t.Errorf("%s with shift %t at %v shows %q, want %q", c.key, c.shift, c.before, got, want)
		}
	}
	b.checkNoErrors(t, page)
}

func TestSeriesAreSwitchedOffAndValuesShown(t *testing.T) {
	page := renderReport(t, "show", sampleRun(t))
	b := openTab(t, 1200)
	b.navigate(t, page)
	const toggle = `(() => { const f = document.getElementById("plot-latency"); f.querySelectorAll("button.series")[1].click();
		return [...f.querySelectorAll('g[data-s="1"]')].filter(g => g.style.display === "none" && g.querySelector("path")).length; })()`
	hidden := eval[int](t, b, toggle)
	shown := eval[int](t, b, toggle)
	if hidden == 0 || shown != 0 {
		t.Errorf("%d parts of p99 were hidden by a click, %d after the second; want some and none", hidden, shown)
	}
	text := eval[string](t, b, `(() => { const s = document.querySelector("#plot-latency .wide svg"), r = s.getBoundingClientRect();
		s.dispatchEvent(new PointerEvent("pointermove", {clientX: r.left + r.width / 2, clientY: r.top + 50}));
		return document.querySelector("#plot-latency .readout").textContent; })()`)
	if !strings.Contains(text, "second ") || !strings.Contains(text, "ms") {
		t.Errorf("a pointer in the middle of the figure shows %q", text)
	}
	b.checkNoErrors(t, page)
}

// kneeFolder writes the result of a rate search with synthetic probes, and returns its directory.
func kneeFolder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	at := func(v float64) *float64 { return &v }
	k := &result.Knee{
		Study:         result.Study{Format: result.KneeFormat, ID: "knee-1"},
		SLO:           []result.Limit{{Percentile: "p99", P: 0.99, LatencyUS: 2000}},
		KneeOpsPerSec: at(2000),
		LowOpsPerSec:  at(2000),
		HighOpsPerSec: at(3000),
	}
	for i, outcome := range []result.Outcome{result.SLOMet, result.SLOMet, result.SLOMissed} {
		rate := float64(i+1) * 1000
		k.Probes = append(k.Probes, result.Probe{
			N:                 i + 1,
			OfferedOpsPerSec:  rate,
			AchievedOpsPerSec: rate,
			Outcome:           outcome,
			Reason:            "made up",
			Response:          result.Percentiles{P50: at(rate / 10), P99: at(rate)},
			ResourceUse:       []result.ResourceUse{{Resource: "node-cpu", Node: "node1", Utilisation: rate / 3000}},
		})
	}
	if err := result.WriteStudy(dir, result.KneeFile, k); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestPagesAreWholeWithoutScriptsAndWiderThanNoScreen(t *testing.T) {
	dir := sampleRun(t)
	pages := map[string]string{"run": renderReport(t, "show", dir), "compare": renderReport(t, "compare", dir, dir), "trend": renderReport(t, "trend", dir, dir, dir),
		"knee": renderReport(t, "show", kneeFolder(t)), "plan": renderReport(t, "show", filepath.Join("..", "..", "reports", "capacity", "testdata", "plan.json"))}
	b := openTab(t, 1200)
	if _, err := chromedp.Call(b.ctx, emulation.SetScriptExecutionDisabled,
		emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	for name, page := range pages {
		for _, width := range []int{390, 1200} {
			b.resize(t, width)
			b.navigate(t, page)
			r := eval[struct{ Overflow, Figures, Tables float64 }](t, b,
				`({Overflow: document.documentElement.scrollWidth - document.documentElement.clientWidth,
				Figures: [...document.querySelectorAll("svg.chart")].filter(s => s.getBoundingClientRect().height > 50).length,
				Tables: document.querySelectorAll("table").length})`)
			if r.Overflow > 0 || r.Figures < 2 || r.Tables < 1 {
				t.Errorf("%s at %d: %g pixels wider than the screen, %g figures, %g tables", name, width, r.Overflow, r.Figures, r.Tables)
			}
			b.checkNoErrors(t, page)
		}
	}
}

func TestTheCapacitySummaryFitsOneScreenAndOnePrintedPage(t *testing.T) {
	page := renderReport(t, "show", filepath.Join("..", "..", "reports", "capacity", "testdata", "plan.json"))
	b := openTab(t, 1280)
	b.navigate(t, page)
	const visible = `[...document.querySelectorAll(".figures dt, figure")].filter(e => e.getBoundingClientRect().bottom <= innerHeight).map(e => e.id || e.textContent).join(", ")`
	if got, want := eval[string](t, b, visible), "Servers, Cost per month, Survives the loss of, Confidence, Verification, plot-options, plot-utilization"; got != want {
		t.Errorf("the first screen has %q, want %q", got, want)
	}
	b.checkNoErrors(t, page)
	wantPrintedSummary(t, b, 1)
}

func TestAMeasuredPlanShowsItsCurvesOnTheFirstScreenAndPrintsOnTwoPages(t *testing.T) {
	dir := scratchDir(t)
	if err := stored.Unpack(filepath.Join("testdata", "0.3-sizing.tar.zst"), dir); err != nil {
		t.Fatal(err)
	}
	// A full table of options and a failure make the summary as long as that of a disturbed demo.
	file := filepath.Join(dir, "sizing", planfile.PlanFile)
	p := readStoredPlan(t, file)
	p.Sizing.Disturbed = true
	for range planfile.MaxOptions {
		o := p.Summarize()
		o.Kind = planfile.OptionPlanned
		p.Options = append(p.Options, o)
	}
	if err := p.Write(file); err != nil {
		t.Fatal(err)
	}
	b := openTab(t, 1280)
	b.navigate(t, renderReport(t, "show", file))
	const first = `[...document.querySelectorAll(".figures dt, figure")].filter(e => e.getBoundingClientRect().top < innerHeight / 1.5).slice(0, 2).map(e => e.id).join()`
	if got := eval[string](t, b, first); got != "plot-options,plot-curves" {
		t.Errorf("the first charts or key numbers are %q, want the bill and the curves", got)
	}
	wantPrintedSummary(t, b, 2)
}

// wantPrintedSummary removes all but the first part from the open report, and checks that it prints on at most maxPages.
func wantPrintedSummary(t *testing.T, b *tab, maxPages int) {
	t.Helper()
	wantReadablePrint(t, b)
	eval[int](t, b, `document.querySelectorAll(".sheet:not(:first-child), footer").forEach(e => e.remove()), 1`)
	pdf, err := chromedp.Run(b.ctx, chromedp.PrintToPDF(chromedp.PDFPaper(chromedp.PaperLetter)))
	if err != nil {
		t.Fatal(err)
	}
	if pages := len(regexp.MustCompile(`/Type\s*/Page\b`).FindAll(pdf, -1)); pages < 1 || pages > maxPages {
		t.Errorf("the summary prints on %d pages, want 1 to %d", pages, maxPages)
	}
}

// wantReadablePrint checks that the open report prints no text below 8 points, apart from the labels of its charts.
func wantReadablePrint(t *testing.T, b *tab) {
	t.Helper()
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Media: "print"}); err != nil {
		t.Fatal(err)
	}
	points := eval[float64](t, b, `Math.min(...[...document.querySelectorAll("body :not(svg, svg *)")].filter(e => e.checkVisibility())
		.map(e => parseFloat(getComputedStyle(e).fontSize) * e.currentCSSZoom * 72 / 96))`)
	if points < 7.99 {
		t.Errorf("the smallest printed text has %.1f points, want at least 8", points)
	}
}
