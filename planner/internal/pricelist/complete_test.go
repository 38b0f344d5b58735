package pricelist

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"headroom/planner/catalog"
)

// azurePages returns the n pages of one request.
func azurePages(n, size int, filter string) []string {
	var pages []string
	for i := 1; i <= n; i++ {
		link := fmt.Sprintf(`"https://prices.example/prices?$filter=%s&$skip=%d"`, filter, i*size)
		if i == n {
			link = "null"
		}
		pages = append(pages, fmt.Sprintf(`{"Items":[%s],"NextPageLink":%s}`, azure(float64(i), `"skuName":"`+filter+`"`), link))
	}
	return pages
}

// summarize imports the files for two types of Azure.
func summarize(t *testing.T, cfg Config, files []string) (Summary, error) {
	cfg.Types = []catalog.MachineType{{Name: "E4ps_v6", Provider: "azure"}, {Name: "E4s_v5", Provider: "azure"}}
	cfg.Now = today
	l := New(cfg)
	for _, file := range files {
		if err := l.Read(t.Context(), strings.NewReader(file)); err != nil {
			return Summary{}, err
		}
	}
	return l.Write(io.Discard)
}

func TestMissingPagesAreNoticedInAnyOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	f := func(want error, duplicates int, parts ...[]string) {
		t.Helper()
		pages := slices.Concat(parts...)
		rng.Shuffle(len(pages), func(i, j int) { pages[i], pages[j] = pages[j], pages[i] })
		for _, files := range [][]string{pages, {strings.Join(pages, "\n")}, {"[" + strings.Join(pages, ",") + "]"}} {
			_, strict := summarize(t, Config{}, files)
			s, err := summarize(t, Config{AllowPartial: true}, files)
			if !errors.Is(strict, want) || err != nil || !errors.Is(s.IncompleteErr, want) || s.DuplicatePages != duplicates ||
				!slices.Contains(s.UnpricedTypes, "E4s_v5") {
				t.Fatalf("error %v, want %v; with AllowPartial: %v, %+v", strict, want, err, s)
			}
		}
	}
	for _, size := range []int{100, 1000} {
		a, b := azurePages(5, size, "a"), azurePages(2, size, "b")
		f(nil, 0, a, b)
		f(nil, 2, a, a[3:])
		f(ErrIncomplete, 0, b[:1])
		f(ErrIncomplete, 1, a, a[4:], b[:1])
		for _, lost := range []int{0, 1, 2, 4} { // the links cannot show that the page before the last is missing
			f(ErrIncomplete, 1, a[:lost], a[3:4], a[lost+1:])
		}
		for _, body := range []string{`{"Error":{"Code":"429","Message":"Too many requests"}}`, `{"statusCode":429,"message":"Wait"}`} {
			f(ErrIncomplete, 0, a[:3], []string{body}, a[4:])
		}
	}
}

func TestListsThatASpreadsheetSavedGiveTheSamePrices(t *testing.T) {
	text := asCSV("AmazonEC2", ec2)
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(text) }
	for name, file := range map[string]string{
		"German":       replace(`","`, ";", `"`, "", "0.1292000000", "0,1292", "700.8", "700,8", "1314", "1.314"),
		"currency":     replace("0.1292000000", "$0.1292 ", "1314", "$1,314"),
		"UTF-16":       "\xff\xfe" + strings.Join(strings.Split(replace(`","`, "\t", `"`, ""), ""), "\x00") + "\x00",
		"padded":       "Prices\n,,\n" + replace("\n", ",,\r\n") + ",,,\n",
		"Macintosh":    replace("\n", "\r"),
		"repeated row": text + ec2[6].csv(),
	} {
		types, _, err := imported(t, Config{}, file)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		k, _ := catalog.Find(types, "r7g.large")
		checkPrices(t, k, 0.1292, 0.08, 0.05, 0)
	}
	for want, file := range map[string]string{
		"may be 1314 or 1.314": strings.Replace(asCSV("AmazonEC2", ec2[10:11]), "1314", "1,314", 1),
		"not a price":          replace("0.1292000000", "1.292.000.000"),
		"1048576 rows":         text + strings.Repeat("\n", maxSheetRows-1-strings.Count(text, "\n")) + ec2[0].csv(),
	} {
		if _, _, err := imported(t, Config{}, file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %q", err, want)
		}
	}
}

func TestGoogleCloudPricesAreImported(t *testing.T) {
	const machines = `---
about:
  timestamp: 1798243200
compute:
  instance:
    n4-highmem-4:
      cost:
        asia-east1:
          hour: 9
        europe-west4:
          hour: 0.3
          hour_spot: 0.05
          month: 9
          month_1y: 146
          month_3y: 73
`
	cfg := Config{Region: "europe-west4"}
	types, _, err := imported(t, cfg, machines+"  license:\n")
	if err != nil {
		t.Fatal(err)
	}
	k, _ := catalog.Find(types, "n4-highmem-4")
	checkPrices(t, k, 0.3, 0.2, 0.1, 0.05)
	if k.PricesDate != "2026-12-26" {
		t.Errorf("date %q, want that of the file", k.PricesDate)
	}
	if _, _, err := imported(t, cfg, machines); err == nil {
		t.Error("a file that is cut off is accepted")
	}
}
