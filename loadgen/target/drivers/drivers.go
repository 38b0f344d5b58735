// Package drivers is the registry of load drivers. It selects a driver by the scheme of an address
// and knows nothing else about the protocols. To add a driver, add it to allDrivers.
package drivers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/address"
	"headroom/loadgen/target"
	"headroom/loadgen/target/aerospike"
	"headroom/loadgen/target/headroom"
	"headroom/loadgen/target/memcached"
	"headroom/loadgen/target/rawdevice"
	"headroom/loadgen/target/redis"
)

// allDrivers lists the drivers in the order of the help text. The first one takes addresses without a scheme.
func allDrivers(h headroom.Config) []target.Driver {
	return []target.Driver{headroom.Driver(h), redis.Driver(), memcached.Driver(), aerospike.Driver(), rawdevice.Driver()}
}

// nullScheme is the scheme of target.Null.
const nullScheme = "null"

// addressSyntax describes the addresses that Parse accepts.
func addressSyntax() string {
	var list []string
	for _, d := range allDrivers(headroom.Config{}) {
		list = append(list, d.AddressForms...)
	}
	return strings.Join(append(list, nullScheme), ", ")
}

// Parse parses an address such as "quic://a:1,b:2", "a:1", "redis://h:p?connections=32" or "null".
// Its errors say what is accepted, and include no password.
func Parse(text string) (target.Spec, error) {
	spec, err := parseAddress(text)
	if err != nil {
		return target.Spec{}, fmt.Errorf("%q: %w", address.New(text), err)
	}
	return spec, nil
}

// IsAddress reports whether an argument names a server, as a URL or as HOST:PORT, rather than a file or a workload.
func IsAddress(arg string) bool {
	return strings.Contains(arg, "://") || target.CheckAddrs(strings.Split(arg, ",")) == nil
}

// IsTarget reports whether an argument is meant for Parse, even if it is malformed. Beside the addresses of servers,
// that includes the targets without one, such as null.
func IsTarget(arg string) bool { return IsAddress(arg) || Scheme(arg) != "" }

// Scheme returns the Spec.Scheme of a target without checking the rest, or "" if no driver accepts it.
func Scheme(text string) string {
	if text == nullScheme || text == nullScheme+":" {
		return nullScheme
	}
	if d, _, _ := splitAddress(text); d != nil {
		return d.Schemes[0]
	}
	return ""
}

// splitAddress returns the driver of an address or nil, the scheme as it is spelled, and the part for the driver's parser.
func splitAddress(text string) (_ *target.Driver, scheme, rest string) {
	list := allDrivers(headroom.Config{})
	scheme, rest, hasScheme := strings.Cut(text, ":")
	scheme = strings.ToLower(scheme)
	hosts, isURL := strings.CutPrefix(rest, "//")
	for _, d := range list {
		switch {
		case !hasScheme || !slices.Contains(d.Schemes, scheme):
		case d.OpaqueAddress:
			return &d, scheme, rest
		case isURL:
			return &d, scheme, hosts
		}
	}

	// No driver has the scheme. A plain list of HOST:PORT goes to the first driver.
	if strings.Contains(text, "://") || strings.Contains(text, "@") || !IsAddress(text) {
		return nil, "", ""
	}
	return &list[0], list[0].Schemes[0], text
}

// parseAddress implements Parse. Its errors never quote the host, port or path, because any part of a malformed address
// may contain a password.
func parseAddress(text string) (spec target.Spec, err error) {
	if Scheme(text) == nullScheme {
		return target.Spec{Scheme: nullScheme}, nil
	}
	if address.HasSecretSetting(text) {
		return spec, errors.New("a password cannot be a setting of the address: " +
			"give --target-password-file, or for a Sentinel --target-sentinel-password-file")
	}

	d, scheme, rest := splitAddress(text)
	if d == nil && strings.Contains(text, "://") {
		return spec, fmt.Errorf("unknown kind of target, want %s", addressSyntax())
	} else if d == nil {
		return spec, fmt.Errorf("want %s", addressSyntax())
	}
	spec.Scheme = d.Schemes[0]
	err = d.Parse(&spec, scheme, rest)
	return spec, err
}

// Find returns the driver of a scheme, or the zero Driver if there is none. The empty scheme means Headroom.
func Find(scheme string) target.Driver { return findDriver(scheme, headroom.Config{}) }

func findDriver(scheme string, h headroom.Config) target.Driver {
	for _, d := range allDrivers(h) {
		if scheme == "" || slices.Contains(d.Schemes, scheme) {
			return d
		}
	}
	return target.Driver{}
}

// Open connects to the target that s names. The context applies only to connecting, and h only to
// a Headroom cluster. A Spec without a scheme names the cluster at h.Seeds.
func Open(ctx context.Context, s *target.Spec, h headroom.Config) (target.Target, error) {
	if s.Scheme == nullScheme {
		return target.Null{}, nil
	}
	d := findDriver(s.Scheme, h)
	if d.Open == nil {
		return nil, fmt.Errorf("unknown kind of target %q", s.Scheme)
	}
	t, err := d.Open(ctx, s)
	if err != nil { // do not return t, which may be a non-nil interface that holds a nil pointer
		return nil, err
	}
	return t, nil
}
