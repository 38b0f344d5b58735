package target

import (
	"errors"
	"fmt"
	"net"
	"slices"
)

// redisSlots is how many parts a Redis Cluster divides its keys into.
const redisSlots = 16384

// slotMap says which master has which slot. It is never changed.
type slotMap struct {
	nodes []string // host:port of the masters
	owner [redisSlots]int16
	// The remaining fields are empty unless the map comes from CLUSTER SLOTS.
	replicas  []string          // host:port
	ids       []string          // of the masters
	hostnames map[string]string // announced host names, by host:port
}

// sameCluster reports whether two maps have a master in common.
func (m *slotMap) sameCluster(other *slotMap) bool {
	return slices.ContainsFunc(m.ids, func(id string) bool { return slices.Contains(other.ids, id) })
}

// addNode parses one node of a range: host, port, ID and metadata. It returns the address.
func (m *slotMap) addNode(node []respReply, from string) string {
	addr := besides(net.JoinHostPort(node[0].text, node[1].text), from)
	if len(node) > 3 && node[3].field("hostname") != "" {
		m.hostnames[addr] = node[3].field("hostname")
	}
	return addr
}

// node is the address of who has a slot, "" when nobody has.
func (m *slotMap) node(slot uint16) string {
	if at := m.owner[slot]; at >= 0 {
		return m.nodes[at]
	}
	return ""
}

// parseSlots reads the reply to CLUSTER SLOTS: for each range of slots its
// first, its last, the master and its replicas. A node without a host is at the
// one of from, which was asked.
func parseSlots(r respReply, from string) (*slotMap, error) {
	m := &slotMap{hostnames: map[string]string{}}
	for i := range m.owner {
		m.owner[i] = -1
	}
	for _, x := range r.list {
		if len(x.list) < 3 || len(x.list[2].list) < 2 {
			return nil, errors.New("redis: CLUSTER SLOTS has a range without a master")
		}
		first, ok1 := parseUint([]byte(x.list[0].text))
		last, ok2 := parseUint([]byte(x.list[1].text))
		if !ok1 || !ok2 || first > last || last >= redisSlots {
			return nil, fmt.Errorf("redis: CLUSTER SLOTS has the range %.20q to %.20q", x.list[0].text, x.list[1].text)
		}
		master := x.list[2].list
		addr := m.addNode(master, from)
		at := slices.Index(m.nodes, addr)
		if at < 0 {
			at, m.nodes = len(m.nodes), append(m.nodes, addr)
			m.ids = append(m.ids, master[min(2, len(master)-1)].text) // servers before 4.0 send no ID
			for _, replica := range x.list[3:] {
				if len(replica.list) >= 2 {
					m.replicas = append(m.replicas, m.addNode(replica.list, from))
				}
			}
		}
		for s := first; s <= last; s++ {
			m.owner[s] = int16(at)
		}
	}
	if len(m.nodes) == 0 {
		return nil, errors.New("redis: the cluster has no slots yet: create it with redis-cli --cluster create")
	}
	return m, nil
}

// besides completes an address without a host by the host of from.
func besides(addr, from string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host != "" && host != "?" {
		return addr
	}
	host, _, _ = net.SplitHostPort(from)
	return net.JoinHostPort(host, port)
}

// slotOf is the slot of a record's key, or of its counter's: a CRC16 (XMODEM)
// of the whole key, which has no braces (Redis Cluster specification).
func (k KeySpace) slotOf(op Kind, key uint64) uint16 {
	var room [96]byte
	b := k.appendName(room[:0], key, op)
	crc := uint16(0)
	for _, c := range b {
		crc = crc<<8 ^ crc16[byte(crc>>8)^c]
	}
	return crc % redisSlots
}

var crc16 = func() (table [256]uint16) {
	for i := range table {
		c := uint16(i) << 8
		for range 8 {
			if c&0x8000 != 0 {
				c = c<<1 ^ 0x1021
			} else {
				c <<= 1
			}
		}
		table[i] = c
	}
	return table
}()
