package catalog

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"headroom/node/disk/profile"
)

// phrases holds the parts that the patterns of a description share. Some parts capture groups, which count in the
// indexes of a match. <number>, <amount>, <times>, <currency> and <each> capture one each. <raid> captures the level
// and the word "mirror". <period> captures the number of periods, their unit, and "each" or "per drive".
var phrases = strings.NewReplacer(
	"<number>", `(\d{1,3}(?:,\d{3})+(?:\.\d+)?|\d+(?:\.\d+)?)`,
	"<amount>", `(\d{1,3}(?:,\d{3})+(?:\.\d+)?\b|\d+,\d\d\b|\d+(?:\.\d+)?k?)`,
	"<times>", `(?:(\d+) ?[x*] ?)?`,
	"<currency>", `(\b[A-Z]{1,2}\$|[$€£]|USD|EUROS?|EUR|GBP\b|CHF)`,
	"<period>", `(?: ?(?:/|per |an? |over )? ?(\d+)? ?(hourly|hours?|hr?|monthly|months?|mth|mo?|yearly|years?|yr?)\b)?( each| per drive)?`,
	"<fact>", `(?:[$€£] ?\d\S*|(?:\d+ ?[x*] ?)?[\d.]+[ -]?(?:[mgt]i?b?|gigs?|v?cores?|threads?|v?cpus?|c/\d+t|gb[\w/]+))`,
	"<cpu>", `intel|amd|xeon|pentium|opteron|epyc|ryzen|ampere|graviton\d?`,
	"<server>", `(?:(?:physical|dedicated|bare[ -]metal|virtual|identical|redis|aerospike) )*(?:instance|pod|server|node|machine|host|vm|box)(?:e?s)?\b`,
	"<size>", `[\d.]+ ?[gt]i?b?\b`,
	"<class>", `(?:(?:nvme|pcie|sata|sas|ssd|hdd|[um]\.2)s?\b[ -]?)+`,
	"<raid>", `(?:(?:(?:soft|hard)(?:ware)?[ -]?)?raid(?:[ -]?(\d+))?|(mirror)(?:ed)?)\b`,
	"<each>", `( each| per (?:socket|cpu|processor)|(?: in)? total)?`,
	"<memory>", `d?ram|mem|memory|ddr\d(?:-\d+)?|ecc|r?dimms?`,
	"<disk>", `disks?|drives?|storage`,
	"<filler>", `nvme|sata\d?|sas|ssds?|hdds?|local|hard|cpus?|processors?|network|ethernet|nic|(?:up)?link|port|bandwidth|connection|`+
		`public|private|guaranteed|unmetered|price|from|with|and|of|at|for|each|reg|registered|data ?cent(?:er|re)|enterprise|edition|`+
		`gen ?\d|pcie|[um]\.[23]|the|in|on|is|are|has|have|having|running|jbod|sfp\d*|(?:read|write)[ -]intensive|mixed[ -]use`,
)

// compilePhrase compiles a pattern that ignores case and may use the phrases.
func compilePhrase(pattern string) *regexp.Regexp {
	return regexp.MustCompile("(?i)" + phrases.Replace(pattern))
}

var (
	// A name may contain something like a fact, as "Linode 16GB" does. So a description needs a fact that stands alone, or two.
	descriptionPattern = compilePhrase(`(?:^|[,+:]| plus| with|^ram) ?<fact>(?:$|[ ,/])| <fact> (?:[^,]* )?(?:<fact>|<class>|<memory>)\b`)
	namePattern        = compilePhrase(`^([\w.+-]{1,80}): ?`)
	basePattern        = compilePhrase(`^([a-z][\w.-]{0,39}(?: [a-z][\w.-]{0,19}){0,3}?)(?:$| ?[,+(:]| with | <fact>(?:$|[ ,]))`)
	// vocabularyPattern matches the words of facts, which therefore name neither a server nor a file.
	vocabularyPattern = compilePhrase(`^(?:<cpu>|<memory>|<disk>|<filler>|sata-ssd|cores|threads|vcpus?|up|os|boot)(?:$| )`)

	drivePathPattern = compilePhrase(`(\d ?[gt]i?b? )(?:(nvme|sata-ssd|ssd|hdd) )?([./~]*\w[^ ,]*)`)
	pathPattern      = compilePhrase(`^[./~]|^[a-z_][\w.-]*/|\.(?:ya?ml|json)$|^cloud-network$`)

	// clusterPattern captures the count, the first letter of a type that follows a bare count, and the rest of the type.
	clusterPattern = compilePhrase(`(?s)^(?:an? )?(?:cluster (?:of|with) )?(\d[\d.,_]*k?)` +
		`(?:\s*[x×*]\s*|[ -]?<server>(?:(?: [a-z]+)? cluster)?[,:]?(?: each(?: <server>)?)?(?: (?:with|has|of|on|x)\b)?\s*| ([a-z]))(.*?)(?: <server>)?$`)
	leadingFactPattern = compilePhrase(`^(?:<fact>|\d+ (?:<cpu>|<filler>|sockets?|physical|logical|virtual|masters?|primar\w+|shards?|replicas?))\b`)
	numberWords        = strings.Fields("one two three four five six seven eight nine ten eleven twelve")
	numberWordPattern  = compilePhrase(`(?:^|[ (])(?:` + strings.Join(numberWords, "|") + `)(?: |-node)`)

	addedDrivesPattern   = compilePhrase(` plus `)
	decimalCommaPattern  = compilePhrase(`(\d),(\d\d? ?tb|\d\d$)`)
	separatorPattern     = compilePhrase(`[,+]| [/-] `)
	sizePattern          = compilePhrase(`\b<times>(\d+(?:\.\d+)?) ?([mgt])(i)?b?\b`)
	networkDiskPattern   = compilePhrase(`\b(?:persistent|managed|premium|ebs|gp[23]|io[12]|pd|hyperdisk|volumes?|san|iscsi|non)\b`)
	slowInterfacePattern = compilePhrase(`\b(?:sata\d?|sas)\b`)
	memoryPattern        = compilePhrase(`\b(?:<memory>)\b`)
	plainSizePattern     = compilePhrase(`^(?:[ \x00()]|with|and|each|has)*[\d.]+ ?[mgt]i?b?(?:[ \x00().]|with|and|each)*$`)
	shortLinkPattern     = regexp.MustCompile(`\b(1|10|25|40|50|100) ?Gb?$`)
	// quantifierPattern matches the words that change the meaning of a fact, and therefore cannot be ignored.
	quantifierPattern = compilePhrase(`(?:^| )(?:x?\d{1,3}[x'’]?|total|combined|across|pair|quad|several|used|free|no|not|or|to)(?:$| )`)
	fillerPattern     = compilePhrase(`\b(?:<memory>|<disk>|<filler>|<server>|an?|data)\b|[\x00():/@-]|\.(?: |$)`)
)

// rewrites turn the typography of web pages, and the rarer forms of facts, into those that the other patterns expect.
var rewrites = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{compilePhrase(`[®™]|\(r\)`), ""},
	{compilePhrase(`×`), "x"},
	{compilePhrase(`–`), "-"},
	{compilePhrase(`[\n|;•·]`), ", "},
	{compilePhrase(`[\s\pZ]+`), " "},
	{compilePhrase(`\b(cores|vcpus?|<memory>|<disk>|link|network|price) ?= ?`), "$1: "},
	{compilePhrase(`(x ?\d{3,5}) (nvme ssd)`), "${1}GB $2"}, // as in the tables of AWS
	{compilePhrase(`(x ?\d\d?),(\d{3} ?gi?b)`), "$1$2"},
	{compilePhrase(`(\d) ?gig(?:abyte)?s?( of)? (<memory>)`), "${1}GB $3"},
	{compilePhrase(`\bdual[ -](core|socket|cpu|processor)`), "2 $1"},
	{compilePhrase(`\b(\d) (?:cpu|processor)s(,? (?:with )?\d+ cores)`), "$1 sockets$2"},
	{compilePhrase(`\b(\d) (\d+[ -]core)\b`), "${1}x$2"},
	{compilePhrase(`\bhyper-?threads`), "threads"},
	{compilePhrase(`(\d)-gigabit`), "$1 gigabit"},
	{compilePhrase(`^(\d+)c ?(\d+)gb?(,|$)`), "$1 vCPUs, ${2}GB$3"},
	{compilePhrase(`\bcpu(?:s|\(s\))?: (\d+)(,|$)`), "$1 vCPUs$2"},
	{compilePhrase(`\b(?:boot|os) ?(?:and|[+&/]) ?data\b`), "data"},
	{compilePhrase(`\bdual(?:[ -]port)? `), "2x "},
	{compilePhrase(`(^|, |x ?)(e[357]-\d{4})`), "${1}Xeon $2"},
	{compilePhrase(`(, |and )gigabit`), "${1}1 gigabit"},
	{compilePhrase(`\b(?:samsung|micron|kioxia|toshiba|seagate|intel)(?: dc)? (?:[a-z]{0,2}\d{3,4}[ab]? )?(?:pro |evo |max )?(<size> )?(<class>)`), "$1$2"},
	{compilePhrase(`(^|[ ,])(\d\d?) ?x? ((?:local )?<class>)(?:(?:<disk>) )?(?:of |\()?(<size>)`), "$1${2}x$4 $3"},
	{compilePhrase(`(, |with |and )(\d\d?) (?:(?:<disk>) of )?(<size> <class>)`), "$1${2}x$3"},
	{compilePhrase(`((?:sata|sas)\b[a-z -]*)(?:6|12) ?gb(?:ps|/s)|\b(?:6|12) ?gb(?:ps|/s) (sata|sas)`), "$1$2"}, // not a link
	{compilePhrase(`([\d.]+ ?[gt]i?b [a-z -]*?) ?x ?(\d+)(,|$)`), "${2}x$1$3"},
	{compilePhrase(`([ ,+]\d+) ?x? local[ -]ssds?(,|$)`), "${1}x375GB nvme$2"}, // those of Google Cloud have one size
	{compilePhrase(` (?:on each|in each|per) <server>`), ""},
	{compilePhrase(`(?:^| )(?:each )?<server>(?:,? each)?(?: with | have | has |[,:] | \()`), " with "},
	{compilePhrase(`\bquad[ -]core`), "4 cores"},
	{compilePhrase(`\bhexa[ -]core`), "6 cores"},
	{compilePhrase(`\bocta[ -]core`), "8 cores"},
}

// withDigits replaces the words for small numbers.
func withDigits(text string) string {
	return numberWordPattern.ReplaceAllStringFunc(strings.TrimSpace(text), func(match string) string {
		word, _, _ := strings.Cut(strings.Trim(match, " ("), "-")
		return strings.Replace(match, word, strconv.Itoa(1+slices.Index(numberWords, strings.ToLower(word))), 1)
	})
}

// classSpellings holds the words for each class of drive. The first match applies, so a plain SSD is the slower kind.
var classSpellings = []struct {
	class   string
	pattern *regexp.Regexp
}{
	{nvme, compilePhrase(`\b(?:nvme|pcie|local[ -]ssds?)\b`)},
	{sataSSD, compilePhrase(`\b(?:sata|sas).*\bssds?\b`)},
	{nvme, compilePhrase(`\bu\.[23]\b`)},
	{sataSSD, compilePhrase(`\bssds?\b`)},
	{hdd, compilePhrase(`\b(?:hdds?|hard (?:disk|drive)s?)\b`)},
}

// classOfWords returns the class of drive that a text names, or "".
func classOfWords(text string) string {
	for _, s := range classSpellings {
		if s.pattern.MatchString(text) {
			return s.class
		}
	}
	return ""
}

// spellings holds the forms of all facts except sizes. Each removes its matches from the text, so the order matters.
var spellings = []struct {
	pattern *regexp.Regexp
	read    func(p *serverParser, m []string)
}{
	{compilePhrase(`\b(measured|profile)=([\w.-]+)`), func(p *serverParser, m []string) {
		p.Drives.IsMeasured = m[1] == "measured"
		p.Drives.Profile = m[2]
	}},
	{compilePhrase(`\bas measured\b`), func(p *serverParser, _ []string) { p.IsMeasured = true }},

	{compilePhrase(`(?:^| )(-[\d.]+)`), func(p *serverParser, m []string) { p.number(m[1]) }}, // rejects a negative number

	// These details of an offer look like facts, but no plan depends on them.
	{compilePhrase(`[\d.]+k? ?(?:[gm]hz|mt/s|rpm)\b|(?:\d+ ?tb|unlimited) (?:traffic|transfer)|\d+ ?mb (?:l3 )?cache|` +
		`(?:os: )?(?:ubuntu|debian|centos|rhel)(?: [\d.]+(?: lts)?(?:$|[ ,]))?|<currency> ?<amount> setup(?: fee)?`), func(*serverParser, []string) {}},
	{compilePhrase(`\b(?:boot|os)(?: (?:<disk>))?: <times><size> ?(?:<class>)?(?:(?:, |in |\()?<raid>)?|` +
		`\b<times><size>(?:[ ()]|<class>|<disk>|<raid>|in|for|the)*(?:boot|os)\b(?:[ ()]|<class>|<disk>|,? ?<raid>|in\b)*`),
		func(p *serverParser, m []string) { p.warn("the plan keeps no records on %q", strings.TrimSpace(m[0])) }},
	{compilePhrase(`\b(no |without )?<raid>`), func(p *serverParser, m []string) {
		negation, level, mirror := m[1], m[2], m[3]
		switch {
		case negation != "" || level == "0":
		case level == "1" || level == "10" || mirror != "":
			p.isMirrored = true
		default:
			p.warn("the plan uses each drive on its own, without %s; for a mirror, write RAID 1", m[0])
		}
	}},

	{compilePhrase(`<currency> ?<amount><period>`), func(p *serverParser, m []string) { p.readPrice(m[1], m[2], m) }},
	{compilePhrase(`\b<amount> ?<currency><period>`), func(p *serverParser, m []string) { p.readPrice(m[2], m[1], m) }},

	{compilePhrase(`[\d.]*/(?:month|mo|hour|h)\b`), func(p *serverParser, m []string) {
		p.fail("%q has no currency: write $450/month, in single quotes so that the shell keeps the dollar sign", m[0])
	}},

	{compilePhrase(`(?:(>=|<=|~) ?)?\b<number>([km]?) ?(?:(read|write) )?iops(?: (read|write)s?)?`), func(p *serverParser, m []string) {
		p.setRate(cmp.Or(m[4], m[5], "read")+"-iops", p.rate(m[2]+m[3]), m[1])
	}},
	{compilePhrase(`(?:(>=|<=|~) ?)?\b<number> ?([mg])b/s (read|write)s?`), func(p *serverParser, m []string) {
		p.setRate(m[4]+"-bandwidth", p.prefixedRate(m[2], m[3]), m[1])
	}},
	{compilePhrase(`\b(\d+)/(\d+)/(\d+)us\b`), func(p *serverParser, m []string) {
		for i, micros := range m[1:] {
			p.Drives.ReadSeconds[i] = p.number(micros) / 1e6
		}
	}},
	{compilePhrase(`\b<number> ?dwpd\b`), func(p *serverParser, m []string) { p.set(&p.Drives.DWPD, p.number(m[1]), "DWPD") }},

	{regexp.MustCompile(`[\d.]+ ?[MG]B/s`), func(p *serverParser, m []string) {
		p.fail("%q: write a link in bits (10Gb/s), and the rate of a drive with read or write (500 MB/s write)", m[0])
	}},

	// Further ports are usually for redundancy, so only one counts.
	{compilePhrase(`\b(up to )?<times><number> ?([mg])(?:b/s|bps|bits?(?:/s)?|be|base-t|ig?e|igabit|b? (?:ethernet|network|nic|(?:up)?link))\b`),
		func(p *serverParser, m []string) {
			p.set(&p.LinkBytesPerSec, p.prefixedRate(m[3], m[4])/8, "link")
			p.IsLinkPeak = m[1] != ""
		}},
	{compilePhrase(`\b(?:bond(?:ed|ing)?|lacp)\b`), func(p *serverParser, _ []string) {
		p.warn("only one port of a bond counts; if all carry traffic, give their sum as the link")
	}},

	{compilePhrase(`\b(\d)[ -]sockets?\b`), func(p *serverParser, m []string) { p.sockets = p.number(m[1]) }},
	{compilePhrase(`\b<times>(\d+) ?c(?:ores?)? ?[/,]? ?(\d+) ?t(?:hreads?)?\b<each>`), func(p *serverParser, m []string) {
		p.readCores(m[1], m[2], m[4])
		p.set(&p.VCPU, p.number(m[3]), "threads")
		if p.VCPU <= 2*p.number(m[2]) { // more threads are those of the whole server
			p.VCPU *= p.number(m[1])
		}
	}},
	{compilePhrase(`\b(?:<times><number>[ -]?(?:physical |cpu )?cores?\b|(\d{1,3})c\b|cores: ?(\d+))<each>`),
		func(p *serverParser, m []string) { p.readCores(m[1], m[2]+m[3]+m[4], m[5]) }},
	{compilePhrase(`\b<times>(\d{1,3}|\d\.\d+)[ -]?(?:(threads?|logical cores)|v?cpus?|v(?:irtual )?cores?)\b|\bvcpus?: ?(\d+)`),
		func(p *serverParser, m []string) {
			p.set(&p.VCPU, p.number(m[1])*p.number(m[2]+m[4]), "threads")
			p.hasThreads = m[3] != ""
		}},

	// The name of a processor ends with its model number.
	{compilePhrase(`\b(?:(\d) ?x? ?)?((?:<cpu>)(?: [a-z]+\b| \d\b)*(?: [\w-]*\d{4}\w*(?: v\d| 0\b)?)?)`), func(p *serverParser, m []string) {
		p.Processor = cmp.Or(p.Processor, m[2])
		p.sockets = max(p.sockets, p.number(m[1]))
	}},
}

var periodHours = map[string]float64{"h": 1, "m": hoursPerMonth, "y": 12 * hoursPerMonth}

// prefixedRate parses a rate with the prefix M or G.
func (p *serverParser) prefixedRate(number, prefix string) float64 {
	if strings.EqualFold(prefix, "m") {
		return p.rate(number) * 1e6
	}
	return p.number(number) * 1e9 // such as 3.125 Gb/s
}

// setRate stores a rate of the drives, which is a Bound if it has a sign. name is that of a profile.Rate.
func (p *serverParser) setRate(name string, value float64, sign string) {
	i := slices.Index(profile.Rates[:], profile.Rate(strings.ToLower(name)))
	p.set(p.Drives.rates()[i], value, name+" of a drive")
	if sign != "" {
		p.Drives.Bounds[i] = Bound{value, sign}
	}
}

// readCores reads a number of cores, with the <times> before it and the <each> after it.
func (p *serverParser) readCores(times, cores, each string) {
	p.set(&p.Cores, p.number(times)*p.number(cores), "cores")
	p.hasAllCores = times != "" || strings.HasSuffix(strings.ToLower(each), "total")
	p.hasCoresPerSocket = each != ""
}

// readPrice reads a price from a match whose last groups are those of <period>.
func (p *serverParser) readPrice(currency, amount string, m []string) {
	periods, unit, each := m[3], strings.ToLower(m[4]), m[5]
	if unit == "" {
		p.fail("%q: add the period, as in $450/month, $0.62/hour or, for a purchase, $9000 over 5 years", m[0])
		return
	}

	// An hourly price may have three decimals, and any other may have thousands. Stored plans hold such prices, so they
	// are not an error.
	isHourly := unit[0] == 'h'
	if isHourly && hasAmbiguousSeparator(amount, ",") || !isHourly && hasAmbiguousSeparator(amount, ".") {
		p.warn("the price %q is ambiguous, and counts as unknown; write thousands without a separator, and decimals with a point", m[0])
		return
	}

	if strings.HasPrefix(amount, "0,") {
		amount = strings.Replace(amount, ",", ".", 1)
	}
	amount = decimalCommaPattern.ReplaceAllString(amount, "$1.$2")
	p.set(&p.USDPerHour, p.number(amount)/p.number(periods)/periodHours[unit[:1]], "price")
	p.isPriceForEach = each != ""
	if warning := currencyWarning(strings.ToUpper(currency)); warning != "" {
		p.Warnings = append(p.Warnings, warning)
	}
}
