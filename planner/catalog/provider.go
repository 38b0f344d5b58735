package catalog

import (
	"cmp"
	"strings"
)

// TrafficPrices holds a provider's prices for network traffic, in US dollars per GiB.
// Providers write GB and bill 2^30 bytes.
type TrafficPrices struct {
	CrossZone   float64 // between availability zones of a region, both directions together
	CrossRegion float64 // between regions in North America
	Source      string
	Date        string
}

// managedTraffic holds the prices for the nodes of a managed service. ElastiCache bills no traffic, but a client on EC2
// pays for its side of the transfer.
var managedTraffic = map[string]*TrafficPrices{
	"aws": {0.01, 0.02, "aws.amazon.com/elasticache/pricing, as others quote it", "2026-12-26"},
}

var trafficPrices = map[string]*TrafficPrices{
	// Sender and receiver each pay $0.01 between zones.
	"aws": {0.02, 0.02, "aws.amazon.com/ec2/pricing/on-demand", "2026-10-31"},
	// Traffic between zones has been free since May 2024.
	"azure": {0, 0.02, "azure.microsoft.com/pricing/details/bandwidth", "2026-10-31"},
	// Only the sender pays.
	"gcp": {0.01, 0.02, "cloud.google.com/vpc/network-pricing", "2026-10-31"},
}

// TrafficPrices returns the traffic prices of the type's provider, or nil if it has none.
// The caller must not modify them.
func (t *MachineType) TrafficPrices() *TrafficPrices {
	if p := managedTraffic[t.Provider]; p != nil && t.Managed() {
		return p
	}
	return trafficPrices[t.Provider]
}

// UsableDeviceShare returns the share of the type's devices that a store may write to. AWS advises leaving a
// tenth of an instance's SSD unpartitioned, so that the drive has free blocks for its garbage collection. Neither
// Headroom nor Aerospike discards the blocks that it frees.
func (t *MachineType) UsableDeviceShare() float64 {
	if t.Provider == "aws" && t.DeviceClass() == LocalFlash && !t.Managed() && !t.FillsDevices {
		return 0.9
	}
	return 1
}

// Providers lists the providers of the default catalogs.
func Providers() []string { return []string{"aws", "azure", "gcp"} }

// ProviderTitle returns the display name of a provider, such as "AWS".
func ProviderTitle(name string) string {
	return cmp.Or(map[string]string{"aws": "AWS", "azure": "Azure", "gcp": "Google Cloud"}[name], name)
}

// ProviderName returns the catalog's name for a provider, such as "aws" for "Amazon EC2".
func ProviderName(s string) string {
	s = strings.ToLower(s)
	switch first, _, _ := strings.Cut(s, " "); first {
	case "aws", "amazon", "ec2":
		return "aws"
	case "azure", "microsoft":
		return "azure"
	case "gcp", "google", "gce":
		return "gcp"
	}
	return s
}

// PriceList names the provider's price list for its machines or a managed service in a region.
func PriceList(provider, service, region string) string {
	if provider == "aws" {
		return "Amazon" + cmp.Or(service, "EC2") + "/current/" + region + "/index.json"
	}
	return region
}
