package pricelist

import (
	"cmp"
	"encoding/csv"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/planner/catalog"
)

// product holds the attributes of an AWS product. Files of earlier years lack some of them.
type product struct {
	InstanceType, RegionCode, Location, LocationType, UsageType string
	// These describe an EC2 instance.
	OperatingSystem, Tenancy, PreInstalledSw, CapacityStatus, MarketOption string
	// CacheEngine describes an ElastiCache node.
	CacheEngine string
}

// charge is one charge of an offer.
type charge struct {
	offer, term, unit, amount, currency string
	reservationTerms
}

// reservationTerms are the conditions of a reservation.
type reservationTerms struct{ LeaseContractLength, PurchaseOption, OfferingClass string }

// matchProduct returns the type and engine of a product that is a plain Linux instance or cache node of
// the selected region. The files also list other systems, dedicated hosts, unused capacity
// reservations, Outposts and surcharges such as extended support.
func (l *List) matchProduct(p *product) (k priceKey, ok bool) {
	isEmptyOr := func(value, want string) bool { return value == "" || value == want }
	if p.InstanceType == "" || !isEmptyOr(p.LocationType, "AWS Region") {
		return k, false
	}
	if p.CacheEngine != "" {
		// The usage type of a node is NodeUsage:TYPE, after an optional code of the region. That code has no
		// lower-case letters, unlike the prefix of a surcharge.
		prefix, _, _ := strings.Cut(p.UsageType, "NodeUsage")
		ok = prefix == strings.ToUpper(prefix)
	} else {
		ok = p.OperatingSystem == "Linux" && isEmptyOr(p.Tenancy, "Shared") && isEmptyOr(p.PreInstalledSw, "NA") &&
			isEmptyOr(p.CapacityStatus, "Used") && isEmptyOr(p.MarketOption, "OnDemand")
	}
	if ok {
		k.machineType = l.findType("aws", p.InstanceType, p.RegionCode, p.Location)
		engine, _, _ := strings.Cut(p.CacheEngine, " ") // "Redis OSS"
		k.engine = strings.ToLower(engine)
	}
	return k, k.machineType != nil && isLowerCaseWord(k.engine) && (k.engine == "" || l.hasEngine(k.machineType.Service, k.engine))
}

// hasEngine reports whether the catalog has a node type of a managed service that lists the engine.
// The catalog's memory sizes and reserves do not hold for other engines.
func (l *List) hasEngine(service, engine string) bool {
	for i := range l.cfg.Types {
		if t := &l.cfg.Types[i]; t.Service == service && t.Engines != "" {
			if _, runs := t.EnginePriceFactor(engine); runs {
				return true
			}
		}
	}
	return false
}

// isLowerCaseWord reports whether s is short and has only lower-case letters.
func isLowerCaseWord(s string) bool {
	return len(s) < 16 && !strings.ContainsFunc(s, func(r rune) bool { return r < 'a' || r > 'z' })
}

// addRate records a charge if it belongs to the selected kind of offer. An upfront fee is spread
// over the hours of its term.
func (l *List) addRate(key priceKey, rate *charge) error {
	years := 0.0
	payment := Payment(strings.ToLower(strings.ReplaceAll(rate.PurchaseOption, " ", "-")))
	lease := strings.ReplaceAll(rate.LeaseContractLength, " ", "")
	switch {
	case rate.term == "OnDemand":
		key.price = catalog.OnDemand
	case rate.term != "Reserved" || payment != l.cfg.Payment:
		return nil
	case key.engine == "" && (rate.OfferingClass == "convertible") != l.cfg.Convertible: // the class does not apply to managed caches
		return nil
	case lease == "1yr":
		key.price, years = catalog.Reserved1Yr, 1
	case lease == "3yr":
		key.price, years = catalog.Reserved3Yr, 3
	default:
		return nil
	}

	usd, err := strconv.ParseFloat(rate.amount, 64)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %.32q is not a price", key.machineType.Name, rate.amount)
	case rate.unit == "Quantity" && years > 0: // an upfront fee
		usd /= years * hoursPerYear
	case rate.unit != "Hrs" && rate.unit != "Hours":
		return nil
	}
	return l.addPrice(key, price{usdPerHour: usd, offer: rate.offer, units: []string{rate.unit}}, rate.currency)
}

// readPreambleEntry takes the service or the date of a file from an entry of its preamble.
func (l *List) readPreambleEntry(key, value string) error {
	l.fileSource = "AWS Price List"
	switch key {
	case "offercode":
		if value != "AmazonEC2" && value != "AmazonElastiCache" {
			return fmt.Errorf("this is the price list of %.64q, want AmazonEC2 or AmazonElastiCache", value)
		}
	case "publicationdate":
		// A date that a spreadsheet has reformatted is kept as text, because day and month are ambiguous.
		l.fileDate = cmp.Or(fmt.Sprintf("%.32s", value), l.fileDate)
		if date, err := time.Parse(time.DateOnly, fmt.Sprintf("%.10s", value)); err == nil {
			l.fileDate = date.Format(time.DateOnly)
		}
	}
	return nil
}

// normalizeColumnName returns the name of a CSV column without case, spaces, underscores and slashes.
func normalizeColumnName(name string) string {
	return strings.ToLower(strings.NewReplacer(" ", "", "_", "", "/", "").Replace(name))
}

// readHeader reads the preamble of a CSV file, and returns the position of each column and their number.
func (l *List) readHeader(in *csvReader) (columns map[string]int, width int, err error) {
	const maxPreamble = 30 // AWS writes five lines, and users add titles
	for range maxPreamble {
		cells, err := in.Read()
		if err != nil {
			break
		}
		if i := slices.IndexFunc(cells, isFilled); i >= 0 && i+1 < len(cells) {
			if err := l.readPreambleEntry(normalizeColumnName(cells[i]), strings.TrimSpace(cells[i+1])); err != nil {
				return nil, 0, err
			}
		}
		columns = map[string]int{}
		for i, name := range cells {
			if isFilled(name) {
				columns[normalizeColumnName(strings.TrimSpace(name))] = i
				width = i + 1
			}
		}
		if _, ok := columns["priceperunit"]; ok {
			return columns, width, nil
		}
	}
	return nil, 0, errFormat
}

// isFilled reports whether a cell holds more than white space and the end-of-file character of DOS.
func isFilled(cell string) bool { return strings.Trim(cell, " \t\r\x1a") != "" }

// readCSV reads an AWS price list that has a line for each rate.
func (l *List) readCSV(items *itemReader, in *csvReader) error {
	columns, width, err := l.readHeader(in)
	if err != nil {
		return err
	}

	for line := 0; ; {
		items.beginItem()
		cells, err := in.Read()
		switch {
		case err == io.EOF && line == maxSheetRows:
			return l.tolerateIfPartial(fmt.Errorf("%w: it ends at a spreadsheet's limit of %d rows; import the original file", ErrIncomplete, line))
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}

		line, _ = in.FieldPos(0)
		switch {
		case !slices.ContainsFunc(cells, isFilled): // an empty row
		case len(cells) < width || slices.ContainsFunc(cells[width:], isFilled):
			err = csv.ErrFieldCount
		default:
			err = l.addRow(in, columns, cells)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
	}
}

// addRow records the rate in a row of a CSV file.
func (l *List) addRow(in *csvReader, columns map[string]int, cells []string) error {
	cell := func(name string) string {
		if i, ok := columns[name]; ok {
			return strings.TrimSpace(strings.ReplaceAll(cells[i], "\u00a0", " "))
		}
		return ""
	}
	k, ok := l.matchProduct(&product{
		InstanceType:    cell("instancetype"),
		RegionCode:      cell("regioncode"),
		Location:        cell("location"),
		LocationType:    cell("locationtype"),
		UsageType:       cell("usagetype"),
		OperatingSystem: cell("operatingsystem"),
		Tenancy:         cell("tenancy"),
		PreInstalledSw:  cell("preinstalledsw"),
		CapacityStatus:  cell("capacitystatus"),
		MarketOption:    cell("marketoption"),
		CacheEngine:     cell("cacheengine"),
	})
	if !ok {
		return nil
	}
	amount, err := in.plainAmount(cell("priceperunit"), cell("unit") == "Quantity")
	if err != nil {
		return err
	}
	return l.addRate(k, &charge{
		offer:            cell("sku") + "." + cell("offertermcode"),
		term:             cell("termtype"),
		unit:             cell("unit"),
		amount:           amount,
		currency:         cell("currency"),
		reservationTerms: reservationTerms{cell("leasecontractlength"), cell("purchaseoption"), cell("offeringclass")},
	})
}

// offerFile reads an AWS price list in JSON, which has all products before their terms.
type offerFile struct {
	list     *List
	products map[string]priceKey // the products that matchProduct accepted, by SKU
}

// read reads the value of a top-level key.
func (f *offerFile) read(w *jsonWalker, key string) error {
	switch key {
	case "products":
		return w.forEachMember(func(sku string) error { return f.readProduct(w, sku) })
	case "terms":
		return w.forEachMember(func(term string) error {
			return w.forEachMember(func(sku string) error { return f.readOffers(w, term, sku) })
		})
	}
	var value string
	if err := w.decode(&value); err != nil {
		return err
	}
	return f.list.readPreambleEntry(normalizeColumnName(key), value)
}

func (f *offerFile) readProduct(w *jsonWalker, sku string) error {
	var p struct{ Attributes product }
	if err := w.decode(&p); err != nil {
		return err
	}
	if k, ok := f.list.matchProduct(&p.Attributes); ok {
		if len(f.products) == maxProducts || len(sku) > 64 {
			return fmt.Errorf("want at most %d products in a region, with SKUs of up to 64 characters", maxProducts)
		}
		f.products[sku] = k
	}
	return nil
}

func (f *offerFile) readOffers(w *jsonWalker, term, sku string) error {
	k, ok := f.products[sku]
	if !ok {
		return w.SkipValue()
	}
	var offers map[string]struct {
		TermAttributes  reservationTerms
		PriceDimensions map[string]struct {
			Unit         string
			PricePerUnit map[string]string
		}
	}
	if err := w.decode(&offers); err != nil {
		return err
	}
	for code, offer := range offers {
		for _, d := range offer.PriceDimensions {
			for currency, amount := range d.PricePerUnit {
				if err := f.list.addRate(k, &charge{
					offer:            code,
					term:             term,
					unit:             d.Unit,
					amount:           amount,
					currency:         currency,
					reservationTerms: offer.TermAttributes,
				}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
