package deployment

import (
	"fmt"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"

	"headroom/workloads/hostlist"
	"headroom/workloads/strict"
)

// parseByNamespace parses a block with a value for each namespace on flash. If the plan has only one, the value may
// stand alone. If it has none, the result has the key "".
func parseByNamespace[V any](f *hostsFile, s hostlist.Setting, parse func(hostlist.Setting) (V, error)) (map[string]V, error) {
	key, v := s.Key, s.Value
	flash := f.plan.flashNamespaces()
	if !isBlock(v) {
		if len(flash) > 1 {
			return nil, f.ErrorAt(key, "%s: the plan has several namespaces on flash, so write {%s: …}", key.Value, strings.Join(flash, ": …, "))
		}
		value, err := parse(s)
		return map[string]V{strings.Join(flash, ""): value}, err
	}

	values := map[string]V{}
	err := f.ReadBlock(v, strict.ErrorPrefixes{}, func(ns *token.Token, v ast.Node) (err error) {
		if !slices.Contains(flash, ns.Value) {
			return f.ErrorAt(ns, "%s: the plan has no namespace %q on flash", key.Value, ns.Value)
		}
		values[ns.Value], err = parse(hostlist.Setting{Key: ns, Value: v})
		return err
	})
	return values, err
}

var (
	// labelPattern matches the value of a Kubernetes label.
	labelPattern = regexp.MustCompile(`^[A-Za-z0-9][\w.-]{0,62}$`)
	// hostNamePattern matches a DNS name. Its last label starts with a letter, so that a mistyped address is no name.
	hostNamePattern = regexp.MustCompile(`^([a-z0-9][a-z0-9-]*\.)*[a-z][a-z0-9-]*$`)
	// devicePattern matches an absolute path without the characters that separate devices, or that systemd interprets.
	devicePattern = regexp.MustCompile(`^/[\w./:@+=-]+$`)
)

func parseLabel(s string) (string, error) {
	if !labelPattern.MatchString(s) {
		return "", fmt.Errorf("%q: want at most 63 letters, digits, '-', '_' or '.'", s)
	}
	return s, nil
}

func parsePort(s string) (string, error) {
	n, err := strconv.ParseUint(s, 10, 16)
	if err != nil || n < 1024 {
		return "", fmt.Errorf("%q: want a port from 1024 to 65535", s)
	}
	return strconv.FormatUint(n, 10), nil
}

// parseHost returns the canonical form of an IP address or a host name.
func parseHost(s string) (string, error) {
	if ip, err := netip.ParseAddr(s); err == nil {
		if ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" {
			return "", fmt.Errorf("other machines cannot connect to %s", s)
		}
		return ip.Unmap().String(), nil
	}
	if name := strings.ToLower(s); hostNamePattern.MatchString(name) {
		return name, nil
	}
	return "", fmt.Errorf("%q: want an IP address or a host name, without a port or a user", s)
}

func parseAddress(s string) (string, error) {
	address, err := parseHost(s)
	if slices.Contains(sharedFiles, address) {
		return "", fmt.Errorf("%q is the name of another file in the deployment: use the server's IP address or full name", s)
	}
	return address, err
}

func parseListen(s string) (string, error) {
	ip, err := netip.ParseAddr(s)
	if err != nil {
		return "", fmt.Errorf("%q: want an IP address of the server without a port, or 0.0.0.0", s)
	}
	return ip.String(), nil
}

// parseCertificateName is like parseHost, but accepts a wildcard.
func parseCertificateName(s string) (string, error) {
	if domain, ok := strings.CutPrefix(strings.ToLower(s), "*."); ok && hostNamePattern.MatchString(domain) {
		return "*." + domain, nil
	}
	return parseHost(s)
}

func parseDevice(s string) (string, error) {
	if !devicePattern.MatchString(s) || strings.HasSuffix(s, "/") {
		return "", fmt.Errorf("%q: want the absolute path of a device or file, without spaces or commas", s)
	}
	return path.Clean(s), nil
}
