package e2e

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
)

// azurePrices is a price list with one machine type. Its hourly prices are $0.30 on demand and $0.05
// as spot, and with a reservation $1,752 / 8,760 h = $0.20 and $2,628 / 26,280 h = $0.10.
var azurePrices = fmt.Sprintf(`{"Items": [
  {%[1]s, "type": "Consumption", "retailPrice": 0.3},
  {%[1]s, "type": "Consumption", "skuName": "E4ps v6 Spot", "retailPrice": 0.05},
  {%[1]s, "type": "Reservation", "reservationTerm": "1 Year", "retailPrice": 1752},
  {%[1]s, "type": "Reservation", "reservationTerm": "3 Years", "retailPrice": 2628}
]}`, `"serviceName": "Virtual Machines", "armSkuName": "Standard_E4ps_v6", "armRegionName": "brazilsouth", "currencyCode": "USD"`)

// TestStoredCatalogsPriceAPlan reads the archives of kind "catalog", which hold the result of
// catalog import for azurePrices.
func TestStoredCatalogsPriceAPlan(t *testing.T) {
	forEachArchive(t, "catalog", writeCatalog, func(t *testing.T, dir string) {
		for price, usdPerHour := range map[string]float64{"on-demand": 0.3, "spot": 0.05, "reserved-1y": 0.2, "reserved-3y": 0.1} {
			path := filepath.Join(dir, price+".json")
			wantSuccessWith(t, "", program("planner"), "plan", "local", "--catalog", filepath.Join(dir, "brazil.csv"), "--provider", "azure",
				"--set", "catalog.price="+price, "--set", "draws=100", "-o", path)
			best := readStoredPlan(t, path).Best()
			if best == nil || best.USDPerHour == nil {
				t.Fatalf("%s: the plan recommends no cluster with a price", price)
			}
			got := *best.USDPerHour / float64(best.Nodes)
			if best.Type != "E4ps_v6" || best.Region != "brazilsouth" || math.Abs(got-usdPerHour) > 1e-9 {
				t.Errorf("%s: %s in %s at $%g, want E4ps_v6 in brazilsouth at $%g", price, best.Type, best.Region, got, usdPerHour)
			}
		}
	})
}

// writeCatalog makes a released planner write an archive of kind "catalog" to dir.
func writeCatalog(t *testing.T, dir string) {
	prices := filepath.Join(t.TempDir(), "azure.json")
	if err := os.WriteFile(prices, []byte(azurePrices), 0o600); err != nil {
		t.Fatal(err)
	}
	wantSuccessWith(t, " in brazilsouth", previousProgram(t, "planner"), "catalog", "import", prices, "-o", filepath.Join(dir, "brazil.csv"))
}
