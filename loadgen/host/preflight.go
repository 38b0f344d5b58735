package host

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"headroom/node/disk/class"
	"headroom/workloads/units"
)

const (
	// maxClockOffset is the largest accepted difference between the clocks of two node hosts. Timestamps
	// decide which write wins a conflict, and when records expire.
	maxClockOffset = 500 * time.Millisecond
	// minFreeBytes is the free space that logs and run folders need.
	minFreeBytes = 64 << 20
	// udpBufferBytes is the socket buffer that quic-go requests.
	udpBufferBytes = 7 << 20
)

// Needs holds the requirements that a run places on the node hosts.
type Needs struct {
	Devices     bool  // the nodes keep their records in files
	DeviceBytes int64 // the size of each file
	Firewall    bool  // a fault is a network partition
	TCPOnly     bool  // the generators send no UDP, because the target is another database
	// Server, if not nil, is the program that the nodes run instead of headroom-node.
	Server *Server
}

// CheckRequest is the argument of the Check procedure.
type CheckRequest struct {
	Needs
	Node  bool // the host runs a node, not a generator
	Entry Entry
	Nft   []string
}

// CheckResult is the result of one host's own checks.
type CheckResult struct {
	Problems, Warnings []string // each message includes advice on how to fix it
	Address            string   // the node's IP address, if it listens for probes there
	DeviceDirs         []string // directories that the agent removes, relative to its working directory
	ServerPath         string   // the path of Needs.Server on the host
	Class, ClassReason string   // the class of the first device, and the evidence for it
	Capacity           int64    // bytes of the first device's file system

	Drive class.Facts // the drive of the first device
}

func (c *CheckResult) addProblem(format string, args ...any) {
	c.Problems = append(c.Problems, fmt.Sprintf(format, args...))
}

// Check examines the host. On a node host it responds to probes until EndCheck.
func (s *agentService) Check(r CheckRequest, out *CheckResult) error {
	checkSpace(out, s.dir, minFreeBytes)
	usesUDP := r.Server == nil && !r.TCPOnly
	maxBuffer := min(readNumberField("/proc/sys/net/core/rmem_max", 0), readNumberField("/proc/sys/net/core/wmem_max", 0))
	if usesUDP && maxBuffer < udpBufferBytes {
		out.Warnings = append(out.Warnings, fmt.Sprintf(
			"UDP buffers are below 7 MiB, so bursts may be dropped; run sysctl -w net.core.rmem_max=%d net.core.wmem_max=%[1]d", udpBufferBytes))
	}
	if !r.Node {
		return nil
	}

	if r.Server != nil {
		s.checkServer(r.Server, &r.Entry, out)
	} else {
		s.listen(&r.Entry, out)
	}
	if r.Firewall {
		if _, err := runNft(r.Nft, s.firewall.rules(&Isolation{Port: r.Entry.Port}), "--check", "-f", "-"); err != nil {
			out.addProblem("a network partition needs nftables and CAP_NET_ADMIN (%v); set `nft: sudo -n nft` in the hosts file, or remove the cut fault", err)
		}
	}
	if r.Devices {
		return s.makeDeviceDirs(&r, out)
	}
	return nil
}

// checkSpace adds a problem to out if dir has fewer than need bytes free. It returns the size of the file
// system, or 0 if it is unknown.
func checkSpace(out *CheckResult, dir string, need int64) (capacity int64) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(dir, &fs)
	free := int64(fs.Bavail) * int64(fs.Bsize)
	if err == nil && free < need {
		out.addProblem("%s has %s free and needs %s; free some space or choose another directory", filepath.Dir(dir),
			units.Bytes(free).Human(), units.Bytes(need).Human())
	}
	return int64(fs.Blocks) * int64(fs.Bsize)
}

// makeDeviceDirs creates a new directory for each device file, so no existing data is written to.
func (s *agentService) makeDeviceDirs(r *CheckRequest, out *CheckResult) error {
	if len(r.Entry.Devices) == 0 {
		out.DeviceDirs = []string{s.dir}
	}
	for _, parent := range r.Entry.Devices {
		dir := filepath.Join(parent, filepath.Base(s.dir))
		if info, err := os.Stat(parent); !filepath.IsAbs(parent) {
			out.addProblem("device %s is a relative path; give an absolute one", parent)
		} else if errors.Is(err, os.ErrNotExist) {
			out.addProblem("device %s does not exist; mount the device and list its mount point", parent)
		} else if err == nil && !info.IsDir() {
			out.addProblem("device %s is not a directory; mount the device, and list its mount point or give --device file:DIR", parent)
		} else if err := os.Mkdir(dir, 0o700); errors.Is(err, os.ErrExist) {
			out.addProblem("device %s is listed twice, or is the host's dir; give each device a directory of its own", parent)
		} else if err != nil {
			out.addProblem("%v; make %s writable for the SSH user", err, parent)
		} else {
			out.DeviceDirs = append(out.DeviceDirs, dir)
		}
	}

	err := os.WriteFile(filepath.Join(s.dir, devicesFile), []byte(strings.Join(out.DeviceDirs, "\n")), 0o600)
	for i, dir := range out.DeviceDirs {
		if capacity := checkSpace(out, dir, r.DeviceBytes); i == 0 {
			facts, c, reason, _ := class.Detect(context.Background(), dir) // after an error, the class stays unknown
			out.Drive = facts
			out.Class = string(c)
			out.ClassReason = reason
			out.Capacity = capacity
		}
		// A node splits its list of devices at commas and spaces, so it gets the name of a symbolic
		// link instead of the path.
		out.DeviceDirs[i] = filepath.Join(filepath.Base(s.dir), "device"+strconv.Itoa(i+1))
		err = errors.Join(err, os.Symlink(dir, out.DeviceDirs[i]))
	}
	return err
}

// listen binds the node's ports and responds to probes on them.
func (s *agentService) listen(e *Entry, out *CheckResult) {
	const remedy = "%v; stop the program that uses the port (`headroom-loadgen hosts clean` removes a kept cluster), or set port or address"
	if status, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(e.Port+1)); err != nil {
		out.addProblem(remedy, err)
	} else {
		status.Close()
	}

	tcp, err := net.Listen("tcp", net.JoinHostPort(e.Address, strconv.Itoa(e.Port)))
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		out.addProblem("the host does not have the address %s; set address to one of its own", e.Address)
		return
	} else if err != nil {
		out.addProblem(remedy, err)
		return
	}
	udp, err := net.ListenPacket("udp", tcp.Addr().String())
	if err != nil {
		tcp.Close()
		out.addProblem(remedy, err)
		return
	}

	out.Address = tcp.Addr().(*net.TCPAddr).IP.String()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.listeners = append(s.listeners, tcp, udp)
	go respondToProbes(tcp)
	go func() {
		buf := make([]byte, 2048)
		for n, from, err := udp.ReadFrom(buf); err == nil; n, from, err = udp.ReadFrom(buf) {
			if bytes.HasPrefix(buf[:n], []byte(probeToken)) {
				_, _ = udp.WriteTo([]byte(probeToken), from) // the prober retries
			}
		}
	}()
}

func respondToProbes(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		_, _ = io.WriteString(conn, probeToken) // the prober reports a failure
		conn.Close()
	}
}

// EndCheck frees the node's ports.
func (s *agentService) EndCheck(_ struct{}, _ *struct{}) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		err = errors.Join(err, l.Close())
	}
	s.listeners = nil
	return err
}

// Addr returns the host:port of a node.
func (e *Entry) Addr() string { return net.JoinHostPort(e.Address, strconv.Itoa(e.Port)) }

// Preflight checks all hosts and the network between them. The error lists every problem with
// its remedy. It may be called once.
func (f *Fleet) Preflight(ctx context.Context, needs Needs) (warnings []string, err error) {
	if f.pods != nil && f.connectErr != nil {
		return nil, cmp.Or(ctx.Err(), f.connectErr)
	}

	// Each host checks itself. The node hosts then listen on their ports until EndCheck.
	all := f.AllAgents()
	err = ForEachAgent(all, func(i int, a *Agent) (err error) {
		a.Address = cmp.Or(a.Address, a.Info.Address, "127.0.0.1")
		a.CheckResult, err = callForResult[CheckResult](ctx, a, "Agent.Check", CheckRequest{needs, i < len(f.Nodes), a.Entry, f.Inventory.Nft})
		a.Address = cmp.Or(a.CheckResult.Address, a.Address)
		return err
	})

	// Some problems show only when the hosts are compared.
	var addrs []Endpoint
	for _, a := range f.Nodes {
		otherHosts := slices.ContainsFunc(all, func(b *Agent) bool { return b.Name != a.Name })
		if f.pods == nil && net.ParseIP(a.Address).IsLoopback() && otherHosts {
			a.CheckResult.addProblem("other hosts cannot reach %s; set the node's address", a.Address)
		} else if a.CheckResult.Address != "" {
			addrs = append(addrs, needs.endpoints(&a.Entry)...)
		}

		// Only the part of the difference that the measurement error cannot explain counts.
		own, first := a.Clock(), f.Nodes[0].Clock()
		if apart := (own.Offset - first.Offset).Abs(); apart-own.Error-first.Error > maxClockOffset {
			a.CheckResult.addProblem("the clock differs from that of %s by %v; synchronize the clocks with NTP",
				f.Nodes[0].Name, apart.Round(time.Millisecond))
		}
	}

	// Every host must be able to reach every node.
	err = errors.Join(err, ForEachAgent(all, func(_ int, a *Agent) error {
		problems, err := callForResult[[]string](ctx, a, "Agent.Probe", addrs)
		a.CheckResult.Problems = append(a.CheckResult.Problems, problems...)
		return err
	}))
	err = errors.Join(f.connectErr, err, ForEachAgent(f.Nodes, func(_ int, a *Agent) error {
		return a.Call(ctx, "Agent.EndCheck", struct{}{}, nil)
	}))

	// Hosts with the same warning share one line.
	warned := map[string][]string{}
	for _, a := range all {
		for _, p := range a.CheckResult.Problems {
			err = errors.Join(err, fmt.Errorf("%s: %s", a.Name, p))
		}
		for _, w := range a.CheckResult.Warnings {
			warned[w] = append(warned[w], a.Name)
		}
	}
	for w, names := range warned {
		warnings = append(warnings, strings.Join(slices.Compact(names), ", ")+": "+w)
	}
	warnings = append(warnings, f.sharedMachineWarnings()...)
	slices.Sort(warnings)

	if err != nil {
		err = cmp.Or(ctx.Err(), fmt.Errorf("the preflight check of %s failed:\n%w", f.Inventory.Path, err))
	}
	return warnings, err
}
