package studies

import (
	"bytes"
	"errors"
	"io/fs"
	"testing"

	"headroom/loadgen/result"
	"headroom/reports/page"
)

func TestStudiesAreComparedSideBySide(t *testing.T) {
	a, b, slower := t.TempDir(), t.TempDir(), knee()
	slower.KneeOpsPerSec = ptr(10_000)
	document(t, a, result.KneeFile, knee())
	document(t, b, result.KneeFile, slower)
	d, err := Compare([]string{a, b})
	if err != nil {
		t.Fatal(err)
	}
	var md bytes.Buffer
	if err := page.WriteMarkdown(&md, d); err != nil {
		t.Fatal(err)
	}
	wantText(t, md.String(), "not tested for significance", "| 20.0k ops/s meets", "| 10.0k ops/s meets")
	if row := d.Tables()[0].Rows[2]; row[1].Text != "20.0k ops/s" || row[2].Text != "10.0k ops/s" {
		t.Errorf("the first key number is %+v", row)
	}
	if _, err := Compare([]string{a, t.TempDir()}); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a study and another folder: %v", err)
	}
}
