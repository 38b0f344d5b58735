package plan

import (
	"cmp"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
)

// withDeviceProfile returns the types with the rates of the model's device profile, multiplied by each machine's number of
// devices. If the profile was not measured on a type, it can only lower the catalog's rates, because providers throttle
// their devices. In that case, a profile that is only a lower bound has no effect.
func withDeviceProfile(types []catalog.MachineType, m *model.Model) []catalog.MachineType {
	name, d := m.PlanDevice()
	if name == "" {
		return types
	}
	types = slices.Clone(types)
	for i := range types {
		t := &types[i]
		own := m.Host.Type == t.Name && cmp.Or(d.Origin, model.Measured) == model.Measured // older models state no origin
		if t.Devices == 0 || !own && d.LowerBound && !math.IsNaN(t.ReadIOPS+t.WriteIOPS) {
			continue
		}
		rate := func(profile, listed float64) float64 {
			if !own && listed < profile*t.Devices { // false if the catalog's rate is unknown (NaN)
				return listed
			}
			return profile * t.Devices
		}
		readBytes, writeBytes := t.DeviceBandwidth()
		t.ReadIOPS, t.WriteIOPS = rate(d.ReadIOPS, t.ReadIOPS), rate(d.WriteIOPS, t.WriteIOPS)
		t.ReadBytesPerSec, t.WriteBytesPerSec = rate(d.ReadBytesPerSec, readBytes), rate(d.WriteBytesPerSec, writeBytes)
		if own && !t.HasDeviceRating() {
			t.ReadWriteContention = 0
		}
	}
	return types
}

// DeviceLimits returns the device rates of a type and their origin. It returns nil if no
// namespace is on flash or the rates are unknown.
func (pl *Planner) DeviceLimits(t *catalog.MachineType) *planfile.DeviceLimits {
	if pl.MedianDemand.FlashStoredBytes == 0 || t.Devices == 0 || math.IsNaN(t.ReadIOPS+t.WriteIOPS) {
		return nil
	}
	k := pl.MedianMachine(t)
	l := &planfile.DeviceLimits{Origin: DeviceOrigin(t), Source: t.Source, ReadWriteContention: k.ReadWriteContention, Devices: t.Devices,
		ReadIOPS: k.ReadIOPS, WriteIOPS: k.WriteIOPS, ReadBytesPerSec: k.ReadBytesPerSec, WriteBytesPerSec: k.WriteBytesPerSec}
	name, d := pl.Model.PlanDevice()
	n := t.Devices
	fromProfile := t.ReadIOPS == d.ReadIOPS*n || t.WriteIOPS == d.WriteIOPS*n ||
		t.ReadBytesPerSec == d.ReadBytesPerSec*n || t.WriteBytesPerSec == d.WriteBytesPerSec*n
	if name != "" && fromProfile && t.Volume == nil {
		l.Profile = name
		l.Origin = cmp.Or(d.Origin, model.Default)
		l.Source = d.Source
		l.Extrapolated, l.LowerBound = t.Name != pl.Model.Host.Type, d.LowerBound
	}
	return l
}

// DeviceOrigin returns the origin of a catalog row's device rates. Rates that were scaled from
// another type are estimates.
func DeviceOrigin(t *catalog.MachineType) model.Origin {
	if t.Confidence == catalog.Derived {
		return model.Default
	}
	return CatalogOrigin(t)
}

// CatalogOrigin returns the origin of a catalog row's values.
func CatalogOrigin(t *catalog.MachineType) model.Origin {
	switch t.Confidence {
	case catalog.Measured:
		return model.Measured
	case catalog.Published, catalog.Derived:
		return model.Published
	}
	return model.Default
}
