//go:build unix

package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// multicastHops keeps announcements on the local network. Nodes further away are
// found by a seed address.
const multicastHops = 1

// multicastRetryDelay is the pause after a failed read of the multicast socket.
const multicastRetryDelay = 100 * time.Millisecond

// Multicast sends and receives announcements, which are signed heartbeats for all nodes on the local network. Package
// heartbeat interprets them.
type Multicast struct {
	endpoint    *Endpoint
	group       *net.UDPAddr
	receiveConn *net.UDPConn
	sendConn    *net.UDPConn
}

// ParseMulticastGroup parses the "GROUP:PORT" of a multicast group.
func ParseMulticastGroup(group string) (netip.AddrPort, error) {
	ap, err := netip.ParseAddrPort(group)
	switch {
	case err != nil:
		return ap, fmt.Errorf("%q is not GROUP:PORT, for example 239.1.99.222:9918", group)
	case !ap.Addr().IsMulticast():
		return ap, fmt.Errorf("%s is not a multicast address: use one in 239.0.0.0/8 or ff02::/16, for example 239.1.99.222:9918",
			ap.Addr())
	case ap.Port() == 0:
		return ap, fmt.Errorf("%s: all nodes need the same port, not 0", group)
	}
	return ap, nil
}

// JoinMulticast joins a group on the network interface that has the endpoint's
// address. The system chooses the interface if the endpoint listens on all addresses.
// Announcements that arrive go to Config.OnHeartbeat, from a goroutine of their own. The
// endpoint leaves the group when it is closed.
func (e *Endpoint) JoinMulticast(group string) (*Multicast, error) {
	ap, err := ParseMulticastGroup(group)
	if err != nil {
		return nil, fmt.Errorf("transport: multicast: %w", err)
	}
	local, ok := e.Addr().(*net.UDPAddr)
	if !ok || e.cfg.PacketConn != nil {
		return nil, errors.New("transport: multicast needs a UDP socket of the system")
	}
	ifi, err := InterfaceOf(local.IP)
	if err != nil {
		return nil, err
	}

	m := &Multicast{endpoint: e, group: udpAddr(ap)}
	network := "udp4"
	if ap.Addr().Is6() {
		network = "udp6"
	}
	if m.receiveConn, err = net.ListenMulticastUDP(network, ifi, m.group); err != nil {
		return nil, fmt.Errorf("transport: join multicast group %s: %w", group, err)
	}
	if m.sendConn, err = openMulticastSender(network, local.IP, ifi); err != nil {
		m.receiveConn.Close()
		return nil, fmt.Errorf("transport: send to multicast group %s: %w", group, err)
	}

	if !e.spawn(m.receive) {
		m.close()
		return nil, ErrClosed
	}
	return m, nil
}

// InterfaceOf returns the network interface that has the address ip, or nil if ip is unspecified.
func InterfaceOf(ip net.IP) (*net.Interface, error) {
	if ip == nil || ip.IsUnspecified() {
		return nil, nil
	}
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}

	for i := range all {
		addrs, err := all[i].Addrs()
		if err != nil {
			continue // the interface has just disappeared
		}
		for _, a := range addrs {
			// The loopback interface lists one address, but has all of 127.0.0.0/8.
			if n, ok := a.(*net.IPNet); ok && (n.IP.Equal(ip) || (ip.IsLoopback() && n.IP.IsLoopback())) {
				return &all[i], nil
			}
		}
	}
	return nil, fmt.Errorf("transport: multicast: no network interface has %s", ip)
}

// openMulticastSender opens the socket for outgoing announcements. Nodes on the same machine receive them too.
func openMulticastSender(network string, ip net.IP, ifi *net.Interface) (*net.UDPConn, error) {
	c, err := net.ListenUDP(network, &net.UDPAddr{IP: ip})
	if err != nil {
		return nil, err
	}
	raw, err := c.SyscallConn()
	if err != nil {
		c.Close()
		return nil, err
	}
	var optionsErr error
	if err = raw.Control(func(fd uintptr) { optionsErr = setMulticastOptions(int(fd), network, ifi) }); err == nil {
		err = optionsErr
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func setMulticastOptions(fd int, network string, ifi *net.Interface) error {
	index := 0
	if ifi != nil {
		index = ifi.Index
	}
	if network == "udp6" {
		return errors.Join(
			unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_IF, index),
			unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, multicastHops),
			unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_LOOP, 1))
	}
	return errors.Join(
		unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF, &unix.IPMreqn{Ifindex: int32(index)}),
		unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_TTL, multicastHops),
		unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_LOOP, 1))
}

// Send signs payload and sends it to the group, without blocking. The caller need not act on an error, which means
// that the network is down at the moment.
func (m *Multicast) Send(payload []byte) error {
	if len(payload) > MaxHeartbeatPayload {
		return fmt.Errorf("transport: announcement of %d bytes, limit %d", len(payload), MaxHeartbeatPayload)
	}
	_, err := m.sendConn.WriteToUDP(SignHeartbeat(m.endpoint.creds.Secret, payload), m.group)
	if err != nil {
		m.endpoint.stats.PulsesFailed.Add(1)
		return err
	}
	m.endpoint.stats.AnnouncementsOut.Add(1)
	return nil
}

// receive reads announcements from the group's socket until the endpoint ends.
func (m *Multicast) receive() {
	stop := context.AfterFunc(m.endpoint.ctx, m.close)
	defer stop()
	b := make([]byte, MaxDatagram+1) // the extra byte reveals a datagram that is too long
	for {
		n, from, err := m.receiveConn.ReadFromUDP(b)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil: // the interface is down or memory is short, temporarily
			select {
			case <-m.endpoint.ctx.Done():
			case <-time.After(multicastRetryDelay):
			}
			continue
		}
		m.endpoint.handleHeartbeat(b[:n], from, &m.endpoint.stats.AnnouncementsIn)
	}
}

func (m *Multicast) close() {
	m.receiveConn.Close()
	m.sendConn.Close()
}
