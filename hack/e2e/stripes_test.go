package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/status"
)

// asLargeMachines makes the nodes that the test starts use four sockets, and up to four replication
// connections for each peer.
func asLargeMachines(t *testing.T) { t.Setenv("HEADROOM_CORES", "16") }

// connectionFilter forwards UDP to a node, and can drop the packets of one QUIC connection.
type connectionFilter struct {
	*net.UDPConn
	from string // the source whose connections are watched

	mu         sync.Mutex      // guards the fields below
	bytes      map[[4]byte]int // by connection ID
	victim     *[4]byte
	handshakes int // packets with a long header since the victim was chosen
}

func newConnectionFilter(t *testing.T, from, to string) *connectionFilter {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	f := &connectionFilter{UDPConn: c, from: from, bytes: map[[4]byte]int{}}
	var wg sync.WaitGroup
	wg.Go(func() { f.forward(to, &wg) })
	t.Cleanup(func() { c.Close(); wg.Wait() })
	return f
}

func (f *connectionFilter) forward(to string, wg *sync.WaitGroup) {
	upstreams, b := map[string]net.Conn{}, make([]byte, 2048)
	for {
		n, from, err := f.ReadFromUDP(b)
		if err != nil {
			return
		}
		up := upstreams[from.String()]
		if up == nil {
			if up, err = net.Dial("udp", to); err != nil {
				continue
			}
			defer up.Close()
			upstreams[from.String()] = up
			wg.Go(func() {
				for b := make([]byte, 2048); ; {
					if n, err := up.Read(b); err == nil {
						f.WriteToUDP(b[:n], from)
					} else if errors.Is(err, net.ErrClosed) {
						return
					}
				}
			})
		}
		if from.String() != f.from || f.passes(b[:n]) {
			up.Write(b[:n])
		}
	}
}

func (f *connectionFilter) passes(packet []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if packet[0]&0x80 != 0 {
		f.handshakes++
	} else if packet[0]&0x40 != 0 { // a short header, followed by the connection ID
		id := [4]byte(packet[1:])
		f.bytes[id] += len(packet)
		return f.victim == nil || id != *f.victim
	}
	return true
}

// dropBusiest drops the connection that carries the most bytes while load runs.
func (f *connectionFilter) dropBusiest(load func()) {
	f.mu.Lock()
	clear(f.bytes)
	f.mu.Unlock()
	load()
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, n := range f.bytes {
		if f.victim == nil || n > f.bytes[*f.victim] {
			f.victim = &id
		}
	}
	f.handshakes = 0
}

func awaitReplicationConns(t *testing.T, addrs []string, want int) {
	t.Helper()
	for i, addr := range addrs {
		poll(t, fmt.Sprintf("%d replication connections", want), func() error {
			out, _ := runCommand(t, time.Minute, program("node"), "status", "--addr", addr, "--insecure", "--json")
			var s status.Status
			if json.Unmarshal([]byte(out), &s) != nil || len(s.Members) != 2 ||
				s.Members[0].ReplicationConns+s.Members[1].ReplicationConns != want || s.Namespaces[0].Migrations.PartitionsLeft > 0 {
				return fmt.Errorf("node%d has the members %+v", i+1, s.Members)
			}
			return nil
		})
	}
}

func TestLargeNodesSurviveTheLossOfOneConnection(t *testing.T) {
	testmark.Exhaustive(t)
	asLargeMachines(t)
	addrs := []string{freeAddr(t), freeAddr(t)}
	filter := newConnectionFilter(t, addrs[0], addrs[1])
	run := func(id int, listen, advertise string) []string {
		return []string{"run", "--node-id", strconv.Itoa(id), "--listen", listen, "--advertise", advertise, "--seed", addrs[0], "--insecure", "--http", "off", "--data-dir", t.TempDir()}
	}
	var nodes []*exec.Cmd
	for i, advertise := range []string{addrs[0], filter.LocalAddr().String()} {
		node := exec.Command(program("node"), run(i+1, addrs[i], advertise)...)
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = node.Process.Kill(); _ = node.Wait() })
		nodes = append(nodes, node)
	}
	awaitReplicationConns(t, addrs, 4)
	if out, code := runCommand(t, time.Minute, program("node"), run(3, addrs[0], addrs[0])...); code == 0 || !strings.Contains(out, "address already in use") {
		t.Errorf("a second node on the port exits with code %d:\n%s", code, out)
	}
	c, err := client.Dial(t.Context(), client.Config{Seeds: addrs[:1], Insecure: true, Timeout: settleLimit})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	put := func(value string) {
		eachKey(t, func(k client.Key) error {
			return c.Put(t.Context(), k, []record.Bin{{Name: "v", Value: record.String(strings.Repeat(value, 200))}})
		})
	}
	filter.dropBusiest(func() { put("first") })
	put("second")
	awaitReplicationConns(t, addrs, 4)
	filter.mu.Lock()
	if filter.handshakes == 0 {
		t.Error("no connection was dialed after one was dropped")
	}
	filter.mu.Unlock()
	_ = nodes[1].Process.Kill() // node 1 must have every write, as the master or as the replica
	eachKey(t, func(k client.Key) error {
		r, err := c.Get(t.Context(), k)
		if err != nil {
			return err
		}
		if v, _ := r.Get("v"); !v.Equal(record.String(strings.Repeat("second", 200))) {
			dataError(t, "%v has an old value", k)
		}
		return nil
	})
}

// eachKey calls f for a few hundred keys, several at a time.
func eachKey(t *testing.T, f func(client.Key) error) {
	var wg sync.WaitGroup
	for worker := range 16 {
		wg.Go(func() {
			for i := range 25 {
				if err := f(client.Key{Value: record.Int(int64(worker*100 + i))}); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}
