package program

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/workloads/command"
)

// TestMain fixes the date, so that no test depends on the age of the shipped prices.
func TestMain(m *testing.M) {
	os.Setenv("SOURCE_DATE_EPOCH", "1798243200") // 2026-12-26
	os.Exit(m.Run())
}

func TestImportedPricesReachThePlan(t *testing.T) {
	dir := t.TempDir()
	prices, list := filepath.Join(dir, "azure.json"), filepath.Join(dir, "brazil.csv")
	item := `{"serviceName":"Virtual Machines","armSkuName":"Standard_E4ps_v6","armRegionName":"brazilsouth","type":"Consumption","retailPrice":0.293,"currencyCode":"USD"}`
	if err := os.WriteFile(prices, []byte(`{"Items":[`+item+`]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, out, errOut := run(t, "catalog", "import", prices, "-o", list); code != command.ExitOK ||
		!strings.Contains(out, "1 server type in brazilsouth") {
		t.Fatalf("exit code %d: %s%s", code, out, errOut)
	}
	args := []string{"plan", "local", "--catalog", list, "--provider", "azure", "--set", "draws=100"}
	if code, out, errOut := run(t, args...); code != command.ExitOK || errOut != "" || !strings.Contains(out, "x E4ps_v6") ||
		!strings.Contains(out, "Azure (brazilsouth)") {
		t.Errorf("exit code %d, want the only type of the region: %s%s", code, out, errOut)
	}
	for _, bad := range [][]string{{"catalog", "import", prices, "--region", "mars"},
		{"catalog", "import", prices, "--payment", "later"}, {"catalog", "import", list},
		{"catalog", "import", filepath.Join(dir, "none")}, {"plan", "local", "--provider", "mars"},
		{"plan", "local", "--catalog", list, "--region", "mars"}} {
		if code, out, _ := run(t, bad...); code != command.ExitUsage || out != "" {
			t.Errorf("%v: exit code %d, output %q", bad, code, out)
		}
	}
}

func TestOldPricesCauseAWarning(t *testing.T) {
	testmark.Slow(t)
	args := []string{"plan", "local", "--set", "catalog.types=r7g.large", "--set", "draws=100"}
	if _, _, errOut := run(t, args...); errOut != "" {
		t.Errorf("warning about current prices: %s", errOut)
	}
	if _, _, errOut := run(t, append(args, "--set", "catalog.price=reserved-1y")...); !strings.Contains(errOut,
		"2023-08-30, more than a year ago") {
		t.Errorf("no warning about an old price: %s", errOut)
	}
}

func TestEveryCommandWarnsOfARegionWithoutPrices(t *testing.T) {
	testmark.Slow(t)
	for _, line := range []string{"plan local", "whatif local --set reads=1k/s", "reverse local --servers 3 --type i4i.2xlarge",
		"replace local --from 3xi4i.2xlarge --to 4xi4i.2xlarge", "sites local --rtt a-b=1ms,a-c=1ms,b-c=1ms"} {
		code, _, errOut := run(t, strings.Fields(line+" --region eu-west-1"+smallSearch)...)
		if code != command.ExitOK || !strings.Contains(errOut, "in eu-west-1, so those of us-east-1 are used") {
			t.Errorf("%s: exit code %d: %s", line, code, errOut)
		}
	}
}

func TestADerivedPriceIsMarkedWhereverItAppears(t *testing.T) {
	testmark.Slow(t)
	report := filepath.Join(t.TempDir(), "report.html")
	args := strings.Fields("plan --keys 2M --reads 1k/s --store redis@7.4 --today 2xB5 --set catalog.types=B5 --set draws=100")
	_, short, _ := run(t, args...)
	_, verbose, _ := run(t, append(args, "--verbose", "-o", report)...)
	html, _ := os.ReadFile(report)

	unmarked := regexp.MustCompile(`.{0,60}[^~]\$(228|0\.156)\b`) // 2 nodes x $0.156 x 730 hours
	for _, text := range []string{short, verbose, string(html)} {
		if found := unmarked.FindAllString(text, -1); found != nil || !strings.Contains(text, "~$228") || !strings.Contains(text, "~ marks") {
			t.Errorf("unmarked prices %q in:\n%.1000s", found, text)
		}
	}
	if _, out, _ := run(t, append(args, "--set", "today.usd-per-hour=0.312")...); !strings.Contains(out, " $228") || strings.Contains(out, "~$228") {
		t.Errorf("a stated price is marked:\n%s", out)
	}
}
