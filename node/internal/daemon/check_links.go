package daemon

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"headroom/node/internal/member"
	"headroom/node/transport/certs"
	"headroom/workloads/loopback"
)

const (
	maxLinks    = 16
	maxLinkName = 31 // bytes
)

// validateLinks checks the XDR configuration.
func (c *Config) validateLinks() error {
	if c.Number == 0 && len(c.Links)+len(c.Accepts) > 0 {
		return fmt.Errorf("xdr and xdr-accept require a cluster-number, which must differ between clusters")
	}
	if c.Number != 0 && c.Node>>63 != 0 { // in a record's version, bit 63 marks a write of another cluster
		return fmt.Errorf("node-id %v: with a cluster-number, node IDs must be below 8000000000000000", c.Node)
	}

	if len(c.Links) > maxLinks {
		return fmt.Errorf("xdr: %d links exceed the limit of %d", len(c.Links), maxLinks)
	}
	for i := range c.Links {
		l := &c.Links[i]
		duplicate := slices.ContainsFunc(c.Links[:i], func(o LinkConfig) bool { return o.Name == l.Name })
		if l.Name == "" || len(l.Name) > maxLinkName || duplicate {
			return fmt.Errorf("xdr: link %q: each link needs a unique name of 1 to %d bytes", l.Name, maxLinkName)
		}
		if err := l.validateAddresses(); err != nil {
			return err
		}
		if err := c.validateLink(l); err != nil {
			return err
		}
	}

	for i, a := range c.Accepts {
		duplicate := slices.ContainsFunc(c.Accepts[:i], func(o AcceptConfig) bool { return o.Cluster == a.Cluster })
		if a.Cluster == 0 || a.Cluster == c.Number || duplicate {
			return fmt.Errorf("xdr-accept: cluster-number %d: each entry must be a different remote cluster", a.Cluster)
		}
		if err := c.checkNamespacesExist("xdr-accept", a.Namespaces); err != nil {
			return err
		}
		if err := c.checkNoLRU("xdr-accept", a.Namespaces); err != nil {
			return err
		}
	}
	return nil
}

func (l *LinkConfig) validateAddresses() error {
	if len(l.Seeds) == 0 {
		return fmt.Errorf("xdr: link %s has no seeds: add addresses of nodes in the remote cluster", l.Name)
	}
	for _, s := range l.Seeds {
		if err := CheckAddr("seeds of link "+l.Name, s); err != nil {
			return err
		}
	}

	for advertised, dialed := range l.Addresses {
		key := "addresses of link " + l.Name
		if err := errors.Join(CheckAddr(key, advertised), CheckAddr(key, dialed)); err != nil {
			return err
		}
	}
	return nil
}

// checkNoLRU rejects the LRU policy in the linked namespaces, which are all namespaces if names is empty.
func (c *Config) checkNoLRU(key string, names []string) error {
	for i := range c.Namespaces {
		if n := &c.Namespaces[i]; n.EvictLRU && (len(names) == 0 || slices.Contains(names, n.Name)) {
			return fmt.Errorf("%s includes namespace %q, which has evict-policy lru, so a read could override a write of the remote cluster: "+
				"list only other namespaces there, or remove evict-policy", key, n.Name)
		}
	}
	return nil
}

// validateLink checks the namespaces and credentials of a link.
func (c *Config) validateLink(l *LinkConfig) error {
	if err := c.checkNamespacesExist("link "+l.Name, l.Namespaces); err != nil {
		return err
	}
	if err := c.checkNoLRU("link "+l.Name, l.Namespaces); err != nil {
		return err
	}

	for i := range c.Namespaces {
		n := &c.Namespaces[i]
		isListed := slices.Contains(l.Namespaces, n.Name)
		isShipped := isListed || len(l.Namespaces) == 0
		if n.Strong && isListed {
			return fmt.Errorf("link %s: namespace %q uses strong consistency and cannot be shipped: remove it from the link",
				l.Name, n.Name)
		}
		if n.EvictUsed > 0 && isShipped {
			return fmt.Errorf("link %s ships namespace %q, which has evict-used, so evictions would delete records in the remote cluster: remove the namespace from the link, or remove evict-used",
				l.Name, n.Name)
		}
	}

	if l.Credentials == "" {
		for _, s := range l.Seeds {
			if host, _, _ := net.SplitHostPort(s); !loopback.Is(host) && !c.Insecure {
				return fmt.Errorf("link %s has no credentials, so it cannot authenticate the cluster at %s: create them in the remote cluster with `headroom-node certs link`", l.Name, s)
			}
		}
		return nil
	}

	creds, err := certs.Load(l.Credentials)
	if err != nil {
		return fmt.Errorf("link %s: %w", l.Name, err)
	}
	if creds.Identity.Link != c.Number {
		return fmt.Errorf("link %s: the credentials in %s belong to %v, not to cluster-number %d: create them in the remote cluster with `headroom-node certs link`",
			l.Name, l.Credentials, creds.Identity, c.Number)
	}
	return nil
}

// checkNamespacesExist returns an error if a name is not a configured namespace.
func (c *Config) checkNamespacesExist(where string, names []string) error {
	for _, name := range names {
		if !slices.ContainsFunc(c.Namespaces, func(n NamespaceConfig) bool { return n.Name == name }) {
			return fmt.Errorf("%s: there is no namespace %q", where, name)
		}
	}
	return nil
}

// acceptRules converts Accepts to the type of package member.
func (c *Config) acceptRules() (list []member.XDRAcceptRule) {
	for _, a := range c.Accepts {
		list = append(list, member.XDRAcceptRule(a))
	}
	return list
}
