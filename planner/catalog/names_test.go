package catalog

import (
	"math/rand/v2"
	"path"
	"strings"
	"testing"
	"time"
)

func TestEverySpellingIdentifiesItsType(t *testing.T) {
	types, err := Load(DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	for i, k := range types {
		names := []string{k.Name, strings.ToUpper(k.Name)}
		switch k.Provider + k.Service {
		case "azure":
			names = append(names, "Standard_"+k.Name, "standard "+strings.ReplaceAll(k.Name, "_", " "))
		case "gcp":
			names = append(names, "zones/us-east1-b/machineTypes/"+k.Name)
		}
		for _, name := range names {
			provider, service := IdentifyProvider(name)
			if IndexOfType(types, name) != i || !k.Match([]string{name}) || provider != k.Provider || service != k.Service {
				t.Errorf("%q is not recognized as %s: provider %q, service %q", name, k.Name, provider, service)
			}
		}
		if k.Match([]string{"Standard_*"}) != (k.Provider == "azure" && !k.Managed()) {
			t.Errorf("%s: Standard_* must match the machines of Azure and no others", k.Name)
		}
		if k.Managed() && k.Match([]string{k.Name[:1] + "*"}) {
			t.Errorf("%s matches the pattern of a family of machines", k.Name)
		}
	}
	for short, want := range map[string]string{
		"": "", "P3": "Premium_P3", "C3": "Standard_C3", "b10": "Balanced_B10",
		"M10": "MemoryOptimized_M10", "Memory Optimized M10": "MemoryOptimized_M10",
		"X10": "ComputeOptimized_X10", "Compute Optimized X10": "ComputeOptimized_X10",
		"REDIS_HIGHMEM_MEDIUM": "highmem-medium",
	} {
		if k, _ := Find(types, short); k.Name != want {
			t.Errorf("%s is %q, want %s", short, k.Name, want)
		}
	}
}

func TestANameWithAnotherTierIsNotFound(t *testing.T) {
	types, err := Load(DefaultNames())
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"Premium_C6", "Standard_P3", "Enterprise_P1", "Balanced_M10", "ComputeOptimized_B10", "Premium_E4s_v5"} {
		if k, found := Find(types, name); found {
			t.Errorf("%s is taken for %s", name, k.Name)
		}
		for _, k := range types {
			if k.Match([]string{name}) {
				t.Errorf("%s matches %s", name, k.Name)
			}
		}
	}
}

func TestUnlistedNamesIdentifyTheirCloud(t *testing.T) {
	for name, want := range map[string]string{
		"db.r7g.large": "aws/MemoryDB", "m7i-flex.large": "aws/", "r7i.metal-24xl": "aws/",
		"Standard_B2ms": "azure/", "E8-4ds_v5": "azure/", "Standard_C3": "azure/Azure Cache for Redis",
		"n2-custom-8-65536": "gcp/", "REDIS_HIGHMEM_MEDIUM": "gcp/Memorystore",
		"": "/", "dell.large": "/", "R740": "/", "standard server": "/",
	} {
		if provider, service := IdentifyProvider(name); provider+"/"+service != want {
			t.Errorf("Identify(%q) = %s/%s, want %s", name, provider, service, want)
		}
	}
}

func TestRegionsImplyTheirProvider(t *testing.T) {
	for name, want := range map[string]string{
		"EU-Central-1a": "aws/eu-central-1", "us-gov-west-1": "aws/us-gov-west-1", "East US 2": "azure/eastus2",
		"europe-west4-b": "gcp/europe-west4", "Frankfurt": "/frankfurt",
	} {
		region := RegionName(name)
		if provider, _ := RegionProvider(nil, region); provider+"/"+region != want {
			t.Errorf("%q is %s/%s, want %s", name, provider, region, want)
		}
	}
}

func TestPricesWithASpreadsheetsDateBecomeStale(t *testing.T) {
	for date, want := range map[string]bool{"1/2/2024": true, "20.11.2024 18:00": true, "1/2/2025": false} {
		k := MachineType{USDPerHour: 1, PricesDate: date}
		if got := k.StalePrice(OnDemand, time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)); got != want {
			t.Errorf("%s: stale %v, want %v", date, got, want)
		}
	}
}

func TestMatchPatternAgreesWithPathMatch(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	word := func() (s string) {
		const letters = `aaabb*?[]\`
		for range r.IntN(5) {
			s += string(letters[r.IntN(len(letters))])
		}
		return s
	}
	for range 20_000 {
		pattern, name := word(), word()
		if want, _ := path.Match(pattern, name); matchPattern(pattern, name) != want {
			t.Fatalf("matchPattern(%q, %q) = %v", pattern, name, !want)
		}
	}
}

// Requirements.ServerTypes relies on this when it takes DefaultTypes for every region.
func TestNoDefaultCatalogOverridesAnother(t *testing.T) {
	want := 0
	for _, name := range DefaultNames() {
		want += len(shippedTypes()[name])
	}
	if types, err := DefaultTypes(); len(types) != want {
		t.Errorf("%d types, want %d: %v", len(types), want, err)
	}
}
