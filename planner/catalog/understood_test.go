package catalog

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// understood returns what a user sees of a description: the error, or the facts and the warnings.
func understood(text string) string {
	s, err := ParseServer(text)
	if err != nil {
		return "error: " + err.Error()
	}
	return s.Understood() + " " + strings.Join(s.Warnings, "; ")
}

func TestADescriptionIsShownAsItWasRead(t *testing.T) {
	f := func(text, want string) {
		t.Helper()
		if got := understood(text); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q in it", text, got, want)
		}
	}
	f(ServerExample, "32c-256g+nvme is read as 32 cores, 256 GiB of memory, 2 x 3.84 TB nvme, 25 Gb/s, $450 a month. ")
	f("64GB", "64 GiB of memory; unknown: cores, link, price.")
	f("n2-highmem-8, 4x375GB nvme", "type n2-highmem-8, 4 x 375 GB nvme. ")
	f("64GB, 32 threads", "16 cores with 32 threads")
	f("64GB, 2 CPUs", "2 vCPUs")
	f("64GB, 8 cores, Xeon Z9999", "speed of Xeon Z9999")
	f("64GB, 32 cores shared", `ignored "shared"`)

	f("64GB, 2x3.84TB U.2 SSD", "2 x 3.84 TB nvme;")
	f("64GB, 2x3.84TB U.3 SAS SSD", "2 x 3.84 TB sata-ssd;")
	f("64GB, 2x960GB M.2 SSD", "sata-ssd (assumed")
	f("64GB plus 2x960GB SSD", "sata-ssd (assumed")
	f("64GB, 2x960GB M.2", "error: ")
	f("64GB, 2x960.197 GB nvme", "2 x 960 GB nvme") // stored plans hold such numbers
	f("64GB, 2x1.920 GB nvme", `"1.920" is read with a decimal point`)
	f("64GB, 2TB nvme 900.000 IOPS", `"900.000" is read with a decimal point`)
	f("64GB, 2TB nvme >=90k read IOPS 500 MB/s write", "(at least 90.0k read IOPS, 500 MB/s write)")

	f("64GB, 2x25GbE", " 25 Gb/s")
	f("64GB, 3.125 Gbps", " 3.125 Gb/s")
	f("64GB, 1.000 Mbit/s", `"1.000" is read with a decimal point`)
	f("64GB, 10 GB/s", "error: ")

	f("64GB, $5400/year", "$450 a month")
	f("64GB, $1.248/hour", "$911 a month")
	f("64GB, 0,620 €/hour", "$453 a month")
	f("64GB, C$450/month", "prices in C$ are read as US dollars")
	f("64GB, 1.200 €/month", `link, price. the price "1.200 €/month" is ambiguous`)
	f("64GB, 1,200 €/hour", "is ambiguous")
}

func TestAPriceIsReadCorrectlyOrNotAtAll(t *testing.T) {
	const seeds = 400
	read := 0
	for seed := range uint64(seeds) {
		rng := rand.New(rand.NewPCG(seed, 1))
		pick := func(list ...string) string { return list[rng.IntN(len(list))] }

		whole := 1 + rng.IntN([]int{99, 9999, 999_999}[rng.IntN(3)])
		thousands, point, _ := strings.Cut(pick("|.", "|,", ",|.", ".|,", " |,", "'|.", "\u202f|,"), "|")
		amount, want := strconv.Itoa(whole), float64(whole)
		if whole >= 1000 {
			amount = fmt.Sprintf("%d%s%03d", whole/1000, thousands, whole%1000)
		}
		if cents := pick("", "", "5", "50"); cents != "" {
			amount += point + cents
			want += 0.5
		}

		text := "64GB, 10Gb/s, " + fmt.Sprintf(pick("$%s", "%s €", "€%s", "EUR %s", "%s CHF"), amount) + "/month"
		s, err := ParseServer(text)
		if err != nil || s.USDPerHour == 0 {
			continue
		}

		read++
		if got := s.USDPerHour * hoursPerMonth; !(math.Abs(got-want) <= 0.01) {
			t.Errorf("%s is read as %g a month, want %g", text, got, want)
		}
	}
	if read < seeds/2 {
		t.Errorf("only %d of %d prices were read", read, seeds)
	}
}
