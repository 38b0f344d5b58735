package pricelist

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"headroom/planner/catalog"
)

var today = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

// line is a rate of an AWS price list. Empty attributes get the values of a plain Linux instance.
type line struct {
	sku, kind, term, unit, usd string
	lease, option, class       string
	other                      map[string]string
}

var attributeColumns = [][2]string{{"instanceType", "Instance Type"}, {"regionCode", "Region Code"}, {"location", "Location"}, {"locationType", "Location Type"},
	{"operatingSystem", "Operating System"}, {"tenancy", "Tenancy"}, {"preInstalledSw", "Pre Installed S/W"}, {"capacitystatus", "CapacityStatus"},
	{"marketoption", "MarketOption"}, {"cacheEngine", "Cache Engine"}, {"usagetype", "usageType"}}

func (l line) attributes() map[string]string {
	a := map[string]string{"instanceType": l.kind, "regionCode": "eu-central-1", "location": "EU (Frankfurt)", "locationType": "AWS Region"}
	if l.other["cacheEngine"] == "" {
		a["operatingSystem"], a["tenancy"], a["preInstalledSw"], a["capacitystatus"], a["marketoption"] = "Linux", "Shared", "NA", "Used", "OnDemand"
	}
	maps.Copy(a, l.other)
	return a
}

func (l line) offer() string { return strings.ReplaceAll(l.lease+l.option+l.class, " ", "") }

func (l line) csv() string {
	cells := []string{l.sku, l.offer(), l.term, l.unit, l.usd, "USD", l.lease, l.option, l.class}
	for _, c := range attributeColumns {
		cells = append(cells, l.attributes()[c[0]])
	}
	return `"` + strings.Join(cells, `","`) + "\"\n"
}

func asCSV(service string, lines []line) string {
	s := `"FormatVersion","v1.0"
"Disclaimer","Invented prices, for a test."
"Publication Date","2026-11-20T18:00:00Z"
"Version","20261120180000"
"OfferCode","` + service + `"
"SKU","OfferTermCode","TermType","Unit","PricePerUnit","Currency","LeaseContractLength","PurchaseOption","OfferingClass"`
	for _, c := range attributeColumns {
		s += `,"` + c[1] + `"`
	}
	s += "\n"
	for _, l := range lines {
		s += l.csv()
	}
	return s
}

func asJSON(service string, lines []line) string {
	type object = map[string]any
	child := func(o object, key string) object {
		if o[key] == nil {
			o[key] = object{}
		}
		return o[key].(object)
	}
	products, terms := object{}, object{}
	for _, l := range lines {
		products[l.sku] = object{"sku": l.sku, "attributes": l.attributes()}
		offer := child(child(child(terms, l.term), l.sku), l.sku+"."+l.offer())
		offer["termAttributes"] = object{"LeaseContractLength": l.lease, "PurchaseOption": l.option, "OfferingClass": l.class}
		child(offer, "priceDimensions")[l.unit] = object{"unit": l.unit, "pricePerUnit": object{"USD": l.usd}, "appliesTo": []string{}}
	}
	p, _ := json.MarshalIndent(products, "", " ")
	t, _ := json.MarshalIndent(terms, "", " ")
	return fmt.Sprintf(`{"formatVersion":"v1.0","offerCode":%q,"publicationDate":"2026-11-20T18:00:00Z","products":%s,"terms":%s,"attributesList":{}}`, service, p, t)
}

// decoy is another product of the same machine type, whose price must be ignored.
func decoy(key, value string) line {
	return line{sku: key + value, kind: "r7g.large", term: "OnDemand", unit: "Hrs", usd: "9", other: map[string]string{key: value}}
}

var ec2 = []line{
	decoy("operatingSystem", "Windows"), decoy("tenancy", "Dedicated"), decoy("preInstalledSw", "SQL Std"), decoy("capacitystatus", "UnusedCapacityReservation"),
	decoy("marketoption", "CapacityBlock"), decoy("locationType", "AWS Local Zone"),
	{sku: "A", kind: "r7g.large", term: "OnDemand", unit: "Hrs", usd: "0.1292000000"},
	{"A", "r7g.large", "Reserved", "Quantity", "876", "1yr", "All Upfront", "convertible", nil},
	{"A", "r7g.large", "Reserved", "Hrs", "0.0000000000", "1yr", "All Upfront", "standard", nil},
	{"A", "r7g.large", "Reserved", "Quantity", "700.8", "1yr", "All Upfront", "standard", nil},
	{"A", "r7g.large", "Reserved", "Quantity", "1314", "3yr", "All Upfront", "standard", nil},
	{"A", "r7g.large", "Reserved", "Quantity", "657", "3yr", "Partial Upfront", "standard", nil},
	{"A", "r7g.large", "Reserved", "Hrs", "0.03", "3yr", "Partial Upfront", "standard", nil},
	{"A", "r7g.large", "Reserved", "Hrs", "0.09", "1yr", "No Upfront", "standard", nil},
	{sku: "B", kind: "p5.48xlarge", term: "OnDemand", unit: "Hrs", usd: "98"},
	{sku: "C", kind: "r7g.xlarge", term: "OnDemand", unit: "Hrs", usd: "0.0000000000"},
}

func shippedTypes(t testing.TB) []catalog.MachineType {
	types, err := catalog.Load(catalog.DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	return types
}

// imported reads the files, and returns the default catalogs as the result amends them.
func imported(t *testing.T, cfg Config, files ...string) ([]catalog.MachineType, Summary, error) {
	t.Helper()
	cfg.Types = append(shippedTypes(t), cfg.Types...)
	cfg.Now = today
	l := New(cfg)
	for _, f := range files {
		if err := l.Read(t.Context(), strings.NewReader(f)); err != nil {
			return nil, Summary{}, err
		}
	}
	var out bytes.Buffer
	s, err := l.Write(&out)
	if err != nil {
		return nil, s, err
	}
	path := filepath.Join(t.TempDir(), "prices.csv")
	if err := os.WriteFile(path, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	types, err := catalog.Load(append(catalog.DefaultNames(), path))
	if err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	return types, s, nil
}

// checkPrices compares the prices in the order of catalog.PriceTypes. Zero stands for unknown.
func checkPrices(t *testing.T, k catalog.MachineType, want ...float64) {
	t.Helper()
	for i, by := range catalog.PriceTypes {
		if got := k.Price(by); math.IsNaN(got) != (want[i] == 0) || math.Abs(got-want[i]) > 1e-6 {
			t.Errorf("%s, %s: price %g, want %g", k.Name, by, got, want[i])
		}
	}
	if k.Warning != "" {
		t.Errorf("%s: warning %q", k.Name, k.Warning)
	}
}

func zipped(s string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, s)
	w.Close()
	return b.String()
}

func TestEC2PricesAreTheSameInEveryFormat(t *testing.T) {
	text := asCSV("AmazonEC2", ec2)
	for _, file := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), zipped(text), asJSON("AmazonEC2", ec2), zipped(asJSON("AmazonEC2", ec2))} {
		f := func(cfg Config, want ...float64) {
			t.Helper()
			types, s, err := imported(t, cfg, file, file) // a repeated file changes nothing
			if err != nil {
				t.Fatal(err)
			}
			k, _ := catalog.Find(types, "r7g.large")
			checkPrices(t, k, want...)
			if k.Region != "eu-central-1" || k.PriceDate(catalog.Reserved1Yr) != "2026-11-20" || k.OtherRegion || s.Types != 1 || s.NumUnknownTypes != 1 {
				t.Errorf("%+v, %+v", k, s)
			}
			if missing, _ := catalog.Find(types, "r7g.xlarge"); !missing.OtherRegion {
				t.Error("r7g.xlarge is not offered in the region, but competes at its shipped price")
			}
		}
		f(Config{}, 0.1292, 0.08, 0.05, 0)
		f(Config{Region: "EU (Frankfurt)", Payment: PartialUpfront}, 0.1292, 0, 0.055, 0)
		f(Config{Payment: NoUpfront}, 0.1292, 0.09, 0, 0)
		f(Config{Convertible: true}, 0.1292, 0.1, 0, 0)
	}
}

func TestElastiCachePricesDependOnTheEngine(t *testing.T) {
	node := func(engine, usage, usd string) line {
		return line{sku: engine + usage, kind: "cache.r7g.large", term: "OnDemand", unit: "Hrs", usd: usd,
			other: map[string]string{"cacheEngine": engine, "usagetype": usage + "NodeUsage:cache.r7g.large"}}
	}
	lines := []line{node("Redis", "EUC1-ExtendedSupportYr1_Yr2-", "9"), node("Valkey", "SyncDurability-", "9"), node("Dragonfly", "EUC1-", "9"),
		node("Memcached", "EUC1-", "0.5"),
		node("Valkey", "EUC1-", "0.15"), node("Redis", "EUC1-", "0.25")}
	for _, file := range []string{asCSV("AmazonElastiCache", lines), asJSON("AmazonElastiCache", lines)} {
		unlisted := catalog.MachineType{Name: "cache.custom", Service: "ElastiCache"} // a row without engines admits no other engine
		types, _, err := imported(t, Config{Types: []catalog.MachineType{unlisted}}, file)
		if err != nil {
			t.Fatal(err)
		}
		k, _ := catalog.Find(types, "cache.r7g.large")
		checkPrices(t, k.ForEngine("redis"), 0.25, 0, 0, 0)
		checkPrices(t, k.ForEngine("valkey"), 0.15, 0, 0, 0)
		checkPrices(t, k.ForEngine("memcached"), 0.5, 0, 0, 0)
		if _, runs := k.EnginePriceFactor("dragonfly"); runs {
			t.Errorf("engines %q, want only those of the catalog", k.Engines)
		}
		if plain, _ := catalog.Find(types, "r7g.large"); plain.OtherRegion || k.ReservedMemoryShare != 0.25 {
			t.Errorf("%+v, %+v", plain, k)
		}
	}
}

func azure(usd float64, more string) string {
	item := map[string]any{"currencyCode": "USD", "retailPrice": usd, "armRegionName": "brazilsouth", "location": "BR South", "armSkuName": "Standard_E4ps_v6",
		"serviceName": "Virtual Machines", "productName": "Virtual Machines Epsv6 Series", "skuName": "E4ps v6", "type": "Consumption", "effectiveStartDate": "2025-01-01T00:00:00Z"}
	if err := json.Unmarshal([]byte("{"+more+"}"), &item); err != nil {
		panic(err)
	}
	b, _ := json.Marshal(item)
	return string(b)
}

func TestAzurePagesMayBeJoinedInAnyWay(t *testing.T) {
	first := strings.Join([]string{azure(9, `"productName":"Virtual Machines Epsv6 Series Windows"`), azure(9, `"productName":"Epsv6 Series Cloud Services"`),
		azure(9, `"skuName":"E4ps v6 Low Priority"`), azure(9, `"type":"DevTestConsumption"`), azure(9, `"armRegionName":"eastus"`),
		azure(9, `"effectiveStartDate":"2027-01-01T00:00:00Z"`), azure(0.293, ""), azure(0.05, `"skuName":"E4ps v6 Spot"`)}, ",")
	second := strings.Join([]string{azure(9, `"effectiveStartDate":"2024-01-01T00:00:00Z"`), azure(1752, `"type":"Reservation","reservationTerm":"1 Year"`),
		azure(2628, `"type":"Reservation","reservationTerm":"3 Years"`), azure(9, `"type":"Reservation","reservationTerm":"5 Years"`)}, ",")
	page := func(items string) string {
		return `{"BillingCurrency":"USD","Items":[` + items + `],"NextPageLink":null,"Count":8}`
	}
	for _, files := range [][]string{
		{page(first), page(second)},
		{page(first) + "\n" + page(second)},
		{"[" + first + "," + second + "]"},
		{"[" + page(first) + "," + page(second) + "]"},
	} {
		types, _, err := imported(t, Config{Region: "brazilsouth"}, files...)
		if err != nil {
			t.Fatal(err)
		}
		k, _ := catalog.Find(types, "E4ps_v6")
		checkPrices(t, k, 0.293, 0.2, 0.1, 0.05)
		if k.PriceDate(catalog.OnDemand) != "2026-12-01" {
			t.Errorf("date %q, want that of the import", k.PricesDate)
		}
	}
}

func TestBadFilesAreRejected(t *testing.T) {
	f := func(cfg Config, file, want string) {
		t.Helper()
		if _, _, err := imported(t, cfg, file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: error %v, want %q", file, err, want)
		}
	}
	text, object := asCSV("AmazonEC2", ec2), asJSON("AmazonEC2", ec2)
	two := text + decoy("regionCode", "sa-east-1").csv()
	f(Config{}, two, "--region: eu-central-1, sa-east-1")
	f(Config{Region: "eu-west-9"}, two, "but for eu-central-1, sa-east-1")
	for _, file := range []string{"", "<html>", "type,od_usd_h\na,1\n", "{}", `{"a":1}`} {
		f(Config{}, file, "not a price file")
	}
	f(Config{}, `{"a":"`+strings.Repeat("x", 2*maxItemBytes), "more than 4 MiB")
	f(Config{}, text+strings.Repeat("x", 2*maxItemBytes), "more than 4 MiB")
	f(Config{}, text[:len(text)-20], "cut off")
	f(Config{}, object[:len(object)/2], "cut off")
	f(Config{}, object[:len(object)-1], "cut off")
	f(Config{}, zipped(text)[:len(zipped(text))-9], "cut off")
	f(Config{}, asCSV("AmazonRDS", nil), "AmazonRDS")
	f(Config{}, asJSON("AmazonRDS", nil), "AmazonRDS")
	f(Config{}, asCSV("AmazonEC2", nil), "no prices")
	f(Config{}, strings.ReplaceAll(text, `"USD"`, `"CNY"`), "CNY")
	f(Config{}, strings.ReplaceAll(text, "0.1292000000", "NaN"), "line 13")
	f(Config{}, "["+azure(1, `"currencyCode":"EUR"`)+"]", "EUR")
}

// repeater yields a text many times, and records the live heap at its end.
type repeater struct {
	text        string
	times, done int
	at          int
	heap        uint64
}

func (r *repeater) Read(p []byte) (int, error) {
	if r.done == r.times {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		r.heap = m.HeapAlloc
		return 0, io.EOF
	}
	n := copy(p, r.text[r.at:])
	if r.at += n; r.at == len(r.text) {
		r.at, r.done = 0, r.done+1
	}
	return n, nil
}

func TestLargeFilesAreStreamed(t *testing.T) {
	const size = 24 << 20
	padding := strings.Repeat("x", 4000)
	object := asJSON("AmazonEC2", ec2)
	before, after, _ := strings.Cut(object, `"Reserved": {`)
	for _, parts := range [][3]string{
		{asCSV("AmazonEC2", ec2), decoy("operatingSystem", padding).csv(), ""},
		{before + `"Reserved": {`, `"other":{"a":"` + padding + `"},`, after},
	} {
		l, middle := New(Config{Types: shippedTypes(t)}), &repeater{text: parts[1], times: size / len(parts[1])}
		if err := l.Read(t.Context(), io.MultiReader(strings.NewReader(parts[0]), middle, strings.NewReader(parts[2]))); err != nil {
			t.Fatal(err)
		}
		if len(l.prices) != 3 || middle.heap > size/3 {
			t.Errorf("%d prices with %d bytes of heap, want 3 with far less than the file's %d", len(l.prices), middle.heap, size)
		}
	}
}

func TestReadingStopsWhenTheContextEnds(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, file := range []string{asCSV("AmazonEC2", ec2), asJSON("AmazonEC2", ec2)} {
		if err := New(Config{}).Read(ctx, strings.NewReader(file)); !errors.Is(err, context.Canceled) {
			t.Errorf("error %v, want the context's", err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(asCSV("AmazonEC2", ec2))
	f.Add(asJSON("AmazonEC2", ec2))
	f.Add("[" + azure(1, "") + "]")
	types := shippedTypes(f)
	f.Fuzz(func(t *testing.T, file string) {
		if l := New(Config{Types: types, Now: today}); l.Read(t.Context(), strings.NewReader(file)) == nil {
			l.Write(io.Discard) // it must not panic
		}
	})
}

func TestAzureCachesArePricedByTheNode(t *testing.T) {
	cache := func(usd float64, product, meter, more string) string {
		size, _, _ := strings.Cut(meter, " ")
		return azure(usd, `"serviceName":"Redis Cache","armSkuName":"","productName":"Azure `+product+`","skuName":"`+size+`","meterName":"`+meter+`"`+more)
	}
	types, _, err := imported(t, Config{}, "["+strings.Join([]string{
		cache(0.6, "Redis Cache Standard", "C4 Cache", ""), cache(0.3, "Redis Cache Standard", "C4 Cache Instance", ""),
		cache(0.25, "Redis Cache Basic", "C4 Cache", ""), cache(0.5, "Managed Redis - Memory Optimized", "M20 Cache Instance", ""),
		cache(1752, "Managed Redis - Memory Optimized", "M20 Cache Instance", `,"type":"Reservation","reservationTerm":"1 Year"`),
	}, ",")+"]")
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"Standard_C4": 0.3, "Basic_C4": 0.25, "M20": 0.5} {
		if k, _ := catalog.Find(types, name); k.USDPerHour != want || k.HasDerivedPrice(2) || k.Engines != "redis" {
			t.Errorf("%s = %+v, want the published price $%g for Redis", name, k, want)
		}
	}
	if k, _ := catalog.Find(types, "M20"); k.USDPerHour1Yr != 0.2 {
		t.Errorf("reserved price $%g, want $0.2", k.USDPerHour1Yr)
	}
}
