package cluster

// SiteID groups racks that fail together, such as those of a data centre; zero means
// that no site is named.
type SiteID uint8

// A RackID above siteEncodingBit consists of these bits:
//
//	31 | 30      | 29 … 22 | 21 … 0
//	1  | witness | site    | number of the rack
//
// Until every member names a site, the whole value counts as a rack number.
const (
	siteEncodingBit RackID = 1 << 31
	witnessBit      RackID = 1 << 30
	siteShift              = 22
	// MaxRackWithSite is the highest rack number that can be combined with a site.
	MaxRackWithSite = 1<<siteShift - 1
)

// RackAtSite returns the RackID for a site and a rack number. Unless site is zero, the number must not
// exceed MaxRackWithSite.
func RackAtSite(site SiteID, rack RackID) RackID {
	if site == 0 {
		return rack
	}
	return siteEncodingBit | RackID(site)<<siteShift | rack&MaxRackWithSite
}

// OfWitness returns r marked as belonging to a witness, a node that votes but holds no replicas.
func (r RackID) OfWitness() RackID {
	return siteEncodingBit | witnessBit | RackID(r.Site())<<siteShift | RackID(r.Number())&MaxRackWithSite
}

// Site returns the rack's site, or zero if none is named.
func (r RackID) Site() SiteID {
	if r <= siteEncodingBit {
		return 0
	}
	return SiteID(r >> siteShift)
}

// Number returns the configured number of the rack, or zero if there is none.
func (r RackID) Number() uint32 {
	if r <= siteEncodingBit {
		return uint32(r)
	}
	return uint32(r) & MaxRackWithSite
}

// Witness reports whether the node votes but holds no replicas.
func (r RackID) Witness() bool { return r > siteEncodingBit && r&witnessBit != 0 }

// Distance says how far apart two nodes are. A greater one is further.
type Distance uint8

// These are the values of Distance.
const (
	SameZone Distance = iota
	OtherZone
	OtherSite
)

// Distance returns the distance to a node in the rack o.
func (r RackID) Distance(o RackID) Distance {
	switch {
	case r.Site() != o.Site():
		return OtherSite
	case r.Number() != o.Number():
		return OtherZone
	}
	return SameZone
}
