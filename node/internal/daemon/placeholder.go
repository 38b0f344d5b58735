package daemon

import (
	"fmt"
	"net"
	"os"
	"regexp"
)

var (
	// placeholderPath matches a path with a word from a plan or the manual, such as DEVICE, or with a template's
	// variable, such as <device> or ${DEVICE}.
	placeholderPath = regexp.MustCompile(`^(/dev/)?(DEVICES?|PATH|FILE|DIR|TODO|CHANGEME)_?\d*$|^\$|<.*>|\$\{|\{\{|…`)
	// placeholderHost matches the same kinds of host name.
	placeholderHost = regexp.MustCompile(`^(HOST|ADDRESS|IP|SEED|TODO|CHANGEME)_?\d*$|[<${…]`)
)

// checkPlaceholders rejects values that the user has forgotten to fill in. A node would create a file with such a
// name, or wait for such a host forever. A path that exists is accepted, because it may already hold records.
func (c *Config) checkPlaceholders() error {
	type value struct{ key, text string }

	paths := []value{{"data-dir", c.DataDir}, {"credentials", c.Credentials}, {"client-protocol-users", c.ClientProtocolUsers}}
	for _, ns := range c.Namespaces {
		for _, device := range ns.Devices {
			paths = append(paths, value{"device", device})
		}
	}
	for _, p := range paths {
		if !placeholderPath.MatchString(p.text) {
			continue
		}
		if _, err := os.Stat(p.text); err != nil {
			return fmt.Errorf("%s: %s is a placeholder: replace it with a path, or let `headroom-node init` complete the plan's configuration",
				p.key, p.text)
		}
	}

	addrs := []value{{"listen", c.Listen}, {"advertise", c.Advertise}, {"http", c.HTTP}}
	addrs = append(addrs, value{"redis-protocol", c.RedisProtocol}, value{"client-protocol", c.ClientProtocol})
	for _, seed := range c.Seeds {
		addrs = append(addrs, value{"seeds", seed})
	}
	for _, a := range addrs {
		if host, _, _ := net.SplitHostPort(a.text); placeholderHost.MatchString(host) {
			return fmt.Errorf("%s: %s is a placeholder: replace it with an address", a.key, host)
		}
	}
	return nil
}
