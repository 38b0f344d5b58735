package planfile

import (
	"cmp"
	"slices"
	"strings"

	"headroom/loadgen/result"
)

// deviceKinds names each result.Device.Class.
var deviceKinds = map[string]string{
	"nvme": "local flash", "ssd": "local flash", "network": "network disk", "hdd": "hard disk", "tmpfs": "RAM disk", "dram": "RAM disk",
}

// DeviceName returns the display name of a measured device type, such as "local flash". label is the value of --device,
// as in Curve.Name and SizingOption.Device. Device types of the same kind are distinguished by their directory or profile, so
// different labels have different names.
func (s *Sizing) DeviceName(label string) string {
	i := slices.IndexFunc(s.Curves, func(c result.Curve) bool { return c.Name == label })
	if i < 0 {
		return label
	}
	kind := deviceKind(&s.Curves[i])
	if !slices.ContainsFunc(s.Curves, func(c result.Curve) bool { return c.Name != label && deviceKind(&c) == kind }) {
		return kind
	}
	if dir, ok := strings.CutPrefix(label, "file:"); ok {
		return kind + " in " + dir
	}
	if label == "file" {
		return kind
	}
	return kind + " (" + strings.Replace(label, ":", " ", 1) + ")"
}

func deviceKind(c *result.Curve) string {
	switch {
	case c.Name == "dram":
		return "memory"
	case c.Device == nil:
		return c.Name
	}
	return cmp.Or(deviceKinds[c.Device.Class], "disk")
}
