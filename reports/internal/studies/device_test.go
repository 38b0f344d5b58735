package studies

import (
	"math"
	"path/filepath"
	"testing"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/result"
	"headroom/reports/internal/reporttest"
	"headroom/reports/page"
)

func TestASetOfDevicesHasAVerdictForEach(t *testing.T) {
	dir := t.TempDir()
	for folder, doc := range map[string]map[string]any{
		"device1": {"path": "/dev/a", "outcome": "passed", "measured_s": 30},
		"device2": {"path": "/dev/b", "outcome": "failed", "why": "syncs fell behind"},
		"device3": {"path": "/dev/c", "outcome": "inconclusive", "incomplete": true},
	} {
		doc["format"] = devicefile.Format
		if err := result.WriteStudy(filepath.Join(dir, folder), devicefile.FileName, doc); err != nil {
			t.Fatal(err)
		}
	}
	set := devicefile.Document{Format: devicefile.Format, Outcome: devicefile.Failed, Reason: "/dev/b is slow", Rate: 6000, ACTMultiple: new(2.0),
		Devices: []string{"device1", "device2", "device3"}}
	wantText(t, document(t, dir, devicefile.FileName, set), "/dev/b is slow", "The set of 3 devices does not pass at 6.00k ops/s each (2x of ACT)")
	s, err := New(dir, &set)
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, v := range s.KeyNumbers[:3] {
		lines = append(lines, v.Label+" | "+v.Text+" | "+v.Note)
	}
	reporttest.EqualLines(t, "verdicts", lines,
		"device1 | passed | /dev/a",
		"device2 | failed | /dev/b; syncs fell behind", "device3 | inconclusive | /dev/c; the test is still running, or was killed")
}

func TestARatingIsShownAmongThePublishedOnes(t *testing.T) {
	v := devicefile.Document{Path: "/dev/a", Rate: 90_000, ACTMultiple: new(30.0), Outcome: devicefile.Passed, MeasuredSec: 60}
	if ratingTable(&v) != nil {
		t.Error("an old folder, whose load had no flushes, has a rating")
	}
	v.Load.Pattern = "act"
	reporttest.EqualLines(t, "ratings", reporttest.TableLines(ratingTable(&v))[1:4],
		"i3en.3xlarge, a drive of 7500 GB | 54x | 162k ops/s =162000 | from a published rating",
		"The device /dev/a | 30x | 90.0k ops/s =90000 | measured; no higher rate was tried",
		"i3en.xlarge, a drive of 2500 GB | 18x | 54.0k ops/s =54000 | from a published rating")
	reporttest.Contains(t, ratingText(&v), "ACT certifies over 24 hours")
	v.Limits = []string{"5%>1s"}
	reporttest.Contains(t, deviceTitle(&v), "(30x of ACT), with other limits than ACT's (5%>1s)")
}

func TestTheCollapseOfOneStreamIsDrawn(t *testing.T) {
	var series []result.SeriesRow
	for s := range 1201 {
		write := result.SeriesRow{TSec: s, Op: "block-write", OK: 24, ResponseMaxUS: 500}
		if s >= 900 {
			write.OK, write.ResponseMaxUS = 4, float64(s)*1e3
		}
		series = append(series, result.SeriesRow{TSec: s, Op: "read", OK: 2000, ResponseMaxUS: math.NaN()}, write)
	}
	figures := streamCharts(series)
	reporttest.Contains(t, figures[0].(*page.Figure).Caption, "reads ran at 2.00k a second at the start, and at 2.00k at the end")
	reporttest.Contains(t, figures[1].(*page.Figure).Caption, "block-writes ran at 24 a second at the start, and at 4 at the end")
	_, longest := streamCurves(series, "block-write", 1201, 3)
	reporttest.Equal(t, "the longest write from second 900 to 903", longest[300].Y, 902e3)
}
