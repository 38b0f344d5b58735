// Package pricelist reads the price files of AWS, Azure and Google Cloud, and writes the prices of one
// region as a catalog. It downloads nothing, and takes no specifications from the files.
//
// The invariant to know: a file is read once and never held in memory, because it may have
// gigabytes. Only the prices of known machine types in one region are kept.
//
// Start reading at List, then aws.go, azure.go and gcp.go.
package pricelist

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/planner/catalog"
	"headroom/workloads/text"
)

// Payment is how an AWS reservation is paid.
type Payment string

// The payment options of AWS.
const (
	AllUpfront     Payment = "all-upfront"
	PartialUpfront Payment = "partial-upfront"
	NoUpfront      Payment = "no-upfront"
)

// Payments lists all payment options.
var Payments = []Payment{AllUpfront, PartialUpfront, NoUpfront}

// Config selects the prices to keep.
type Config struct {
	// Types are the machine types whose prices are kept.
	Types []catalog.MachineType
	// Region is a code such as eu-central-1 or westeurope. If it is empty, the files must have only one.
	Region string
	// Payment selects among the reservations of AWS. Empty means AllUpfront.
	Payment Payment
	// Convertible selects convertible reservations of EC2 instead of standard ones.
	Convertible bool
	// AllowPartial accepts a list with missing pages or rows, which otherwise causes ErrIncomplete.
	AllowPartial bool
	// Now is the date of a file that states none. Prices that start later are ignored.
	Now time.Time
}

// These limits bound the memory that reading a file takes.
const (
	maxNames    = 10_000  // regions, and unknown machine types
	maxProducts = 100_000 // products of known machine types in the region
)

const hoursPerYear = 8760

// List collects the prices of one or more files.
type List struct {
	cfg           Config
	knownTypes    map[string]*catalog.MachineType // by provider and name in lower case
	prices        map[priceKey]*price
	region        string          // the region of the kept prices
	seenRegions   map[string]bool // all regions that the files mention
	unknownTypes  map[string]bool // machine types of the region that the catalogs lack
	fileSource    string          // the source of the file that is being read
	fileDate      string          // the date of the file that is being read
	fileNumber    int             // counts the files
	pages         pageSet
	incompleteErr error // the missing part that AllowPartial accepted
}

// priceKey identifies a price. The engine is empty except for a managed service.
type priceKey struct {
	machineType *catalog.MachineType
	engine      string
	price       catalog.PriceType
}

type price struct {
	usdPerHour    float64
	source, date  string
	fileNumber    int
	offer         string   // identifies the offer, whose rates are summed, such as an upfront and an hourly fee
	units         []string // the units of the rates that were added, so that a repeated row counts once
	effectiveFrom string   // the ISO time at which the price takes effect
}

// New returns an empty list.
func New(cfg Config) *List {
	cfg.Payment = cmp.Or(cfg.Payment, AllUpfront)
	cfg.Region = catalog.RegionName(cfg.Region)
	l := &List{
		cfg:          cfg,
		pages:        pageSet{seen: map[page]bool{}},
		knownTypes:   map[string]*catalog.MachineType{},
		prices:       map[priceKey]*price{},
		seenRegions:  map[string]bool{},
		unknownTypes: map[string]bool{},
	}
	for i := range cfg.Types {
		t := &cfg.Types[i]
		l.knownTypes[t.Provider+" "+strings.ToLower(t.Name)] = t
	}
	return l
}

var errFormat = errors.New("not a price file: want an AWS price list for EC2 or ElastiCache as CSV or JSON, " +
	"the JSON of the Azure Retail Prices API, or pricing.yml for Google Cloud")

// Read adds the prices of a file, which may be compressed with gzip. It stops early if ctx ends.
func (l *List) Read(ctx context.Context, r io.Reader) error {
	l.fileNumber++
	l.fileDate = l.cfg.Now.Format(time.DateOnly)

	in := bufio.NewReaderSize(r, 1<<16)
	if magic, _ := in.Peek(2); string(magic) == "\x1f\x8b" { // the signature of gzip
		unzipped, err := gzip.NewReader(in)
		if err != nil {
			return err
		}
		in = bufio.NewReaderSize(unzipped, 1<<16)
	}

	// The start of the decoded text shows the format.
	in = bufio.NewReaderSize(text.NewReader(in), 1<<16)
	start, err := in.Peek(in.Size())
	if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
		return err
	}

	items := &itemReader{ctx: ctx, r: in}
	start = bytes.TrimSpace(start)
	switch {
	case bytes.HasPrefix(start, []byte("{")), bytes.HasPrefix(start, []byte("[")):
		err = l.readJSON(newJSONWalker(items))
	case bytes.HasPrefix(start, []byte("PK\x03\x04")):
		err = errors.New("this is a spreadsheet or ZIP archive; save the sheet as CSV, or unpack the archive")
	case gcpStartPattern.Match(start):
		err = l.readGCP(items)
	default:
		err = l.readCSV(items, newCSVReader(items, start))
	}

	err = cmp.Or(ctx.Err(), err) // an interruption must not look like a file that is cut off
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, csv.ErrQuote) || errors.Is(err, csv.ErrFieldCount) {
		return fmt.Errorf("the file is cut off or corrupt; download it again: %w", err)
	}
	return err
}

// findType returns the catalog's type for a machine. It returns nil if the machine is unknown or outside the selected
// region. code and title both name the machine's region; some of the provider's files have only the title.
func (l *List) findType(provider, name, code, title string) *catalog.MachineType {
	region := cmp.Or(code, title)
	addToBoundedSet(l.seenRegions, region)

	// Without a configured region, the first region in the files is kept.
	isWanted := func(spelling string) bool { return strings.EqualFold(spelling, cmp.Or(l.cfg.Region, l.region, region)) }
	if !isWanted(code) && !isWanted(title) && !isWanted(strings.ReplaceAll(title, " ", "")) {
		return nil
	}
	l.region = region
	t := l.knownTypes[provider+" "+strings.ToLower(name)]
	if t == nil {
		addToBoundedSet(l.unknownTypes, name)
	}
	return t
}

func addToBoundedSet(set map[string]bool, name string) {
	if !set[name] && len(set) < maxNames {
		set[strings.Clone(name[:min(len(name), 64)])] = true
	}
}

// addPrice records a rate. If two offers have the same key, the offer that takes effect later wins, and a tie goes to
// the later file. A price of zero means that the machine is not offered.
func (l *List) addPrice(k priceKey, p price, currency string) error {
	switch old := l.prices[k]; {
	case currency != "USD":
		return fmt.Errorf("the prices are in %.16q: download the list in USD", currency)
	case !(p.usdPerHour >= 0 && p.usdPerHour < 1e6):
		return fmt.Errorf("%s: %g is not a price", k.machineType.Name, p.usdPerHour)
	case p.usdPerHour == 0:
	case old != nil && old.fileNumber == l.fileNumber && old.offer == p.offer && p.offer != "":
		// The hourly rate and the upfront fee of an offer add up, each once.
		if !slices.Contains(old.units, p.units[0]) {
			old.usdPerHour += p.usdPerHour
			old.units = append(old.units, p.units[0])
		}
	case old == nil,
		p.effectiveFrom > old.effectiveFrom,
		p.effectiveFrom == old.effectiveFrom && old.fileNumber < l.fileNumber:
		p.source, p.date = l.fileSource, l.fileDate
		p.fileNumber = l.fileNumber
		l.prices[k] = &p
	}
	return nil
}

// Summary describes a written catalog.
type Summary struct {
	Region          string
	Prices          map[catalog.PriceType]int // the number of types with each price
	Types           int
	NumUnknownTypes int // machine types of the region that the catalogs lack

	UnpricedTypes  []string // the known types of the imported providers and services that got no on-demand price
	DuplicatePages int
	IncompleteErr  error // the missing part that Config.AllowPartial accepted, or nil
}

// Write writes the prices as a catalog that amends the known types. It writes nothing and returns an error if the files
// had no prices for the region, if the region is ambiguous, or if pages are missing and AllowPartial is not set.
func (l *List) Write(w io.Writer) (Summary, error) {
	s := Summary{Region: l.region, Prices: map[catalog.PriceType]int{}, NumUnknownTypes: len(l.unknownTypes)}
	if err := l.tolerateIfPartial(l.pages.check()); err != nil {
		return s, err
	}
	s.UnpricedTypes = l.unpricedTypes()
	s.DuplicatePages = l.pages.duplicates
	s.IncompleteErr = l.incompleteErr

	switch {
	case len(l.seenRegions) == 0:
		return s, errors.New("the files have no prices of Linux servers or managed caches")
	case l.cfg.Region == "" && len(l.seenRegions) > 1:
		return s, fmt.Errorf("the files have prices for %d regions; choose one with --region: %s", len(l.seenRegions), l.regionNames())
	case l.region == "":
		return s, fmt.Errorf("the files have no prices for region %.64q, but for %s", l.cfg.Region, l.regionNames())
	case len(l.prices) == 0:
		return s, fmt.Errorf("none of the %d server types in %s is in the catalogs and has a price", len(l.unknownTypes), l.region)
	}

	// A type has one row for all its engines, and the rows follow the order of the catalogs.
	rows := [][]string{{"type", "region", "od_usd_h", "ri1y_usd_h", "ri3y_usd_h", "spot_usd_h", "engines", "price_date", "note"}}
	engines := map[*catalog.MachineType][]string{}
	for k := range l.prices {
		if !slices.Contains(engines[k.machineType], k.engine) {
			engines[k.machineType] = append(engines[k.machineType], k.engine)
		}
	}
	for i := range l.cfg.Types {
		if t := &l.cfg.Types[i]; engines[t] != nil {
			rows = append(rows, l.catalogRow(t, engines[t], s.Prices))
		}
	}
	s.Types = len(rows) - 1

	out := text.NewCSVWriter(w)
	for _, row := range rows {
		if err := out.Write(row); err != nil {
			return s, err
		}
	}
	return s, out.Flush()
}

// unpricedTypes lists the types without an on-demand price whose provider and service the files cover.
func (l *List) unpricedTypes() []string {
	covered, priced := map[[2]string]bool{}, map[*catalog.MachineType]bool{}
	for k := range l.prices {
		t := k.machineType
		covered[[2]string{t.Provider, t.Service}] = true
		priced[t] = priced[t] || k.price == catalog.OnDemand
	}
	var names []string
	for i := range l.cfg.Types {
		if t := &l.cfg.Types[i]; covered[[2]string{t.Provider, t.Service}] && !priced[t] {
			names = append(names, t.Name)
		}
	}
	return names
}

// catalogRow returns the CSV cells for a type, and counts its prices in counts. The price cells are for the
// first engine. Each other engine gets a factor: its on-demand price divided by the first engine's.
func (l *List) catalogRow(t *catalog.MachineType, engines []string, counts map[catalog.PriceType]int) []string {
	slices.Sort(engines)
	if i := slices.Index(engines, t.FirstEngine()); i > 0 {
		engines[0], engines[i] = engines[i], engines[0]
	}

	cells := []string{t.Name, l.region}
	var firstPrice *price
	for _, priceType := range catalog.PriceTypes {
		p := l.prices[priceKey{t, engines[0], priceType}]
		if p == nil {
			cells = append(cells, "")
			continue
		}
		counts[priceType]++
		cells = append(cells, strconv.FormatFloat(p.usdPerHour, 'f', 6, 64))
		firstPrice = cmp.Or(firstPrice, p)
	}

	factors := engines[0]
	for _, engine := range engines[1:] {
		base := l.prices[priceKey{t, engines[0], catalog.OnDemand}]
		other := l.prices[priceKey{t, engine, catalog.OnDemand}]
		if base != nil && other != nil {
			factors += fmt.Sprintf(" %s=%.4g", engine, other.usdPerHour/base.usdPerHour)
		}
	}
	return append(cells, factors, firstPrice.date, strings.TrimPrefix(t.Note+"; prices: "+firstPrice.source, "; "))
}

// regionNames lists the regions that were seen.
func (l *List) regionNames() string {
	const maxListed = 80
	list := slices.Sorted(maps.Keys(l.seenRegions))
	if len(list) > maxListed {
		list = append(list[:maxListed], "and more")
	}
	return strings.Join(list, ", ")
}
