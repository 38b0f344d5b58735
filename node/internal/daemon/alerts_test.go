package daemon

import (
	"context"
	"fmt"
	"headroom/node/status"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/node/client"
	"headroom/node/disk"
	"headroom/node/record"
	"headroom/node/transport/certs"
)

// alertCase is a failure, and all the alerts that it must raise, without the prefix Headroom.
type alertCase struct {
	name, alerts string
	run          func(t *testing.T, r *recording)
}

var alertCases = []alertCase{
	{"dead node", "NodeDown NodeMissing MemberAbsent Unhealthy", after(3, nil, func(b *bubble) { b.crash(3) })},
	{"all nodes dead", "NodeDown ClusterMissing", after(2, nil, func(b *bubble) { b.crash(1, 2) })},
	{"no quorum", "NodeDown NodeMissing MemberAbsent Unavailable Unhealthy", after(3, strongly, func(b *bubble) { b.crash(2, 3) })},
	{"removed node that still runs", "", after(3, withDataDirs, (*bubble).removeNode3)},
	{"dead node that is removed and not replaced", "UnderReplicated Unhealthy", recordMissingSuccessor},
	{"single node", "", after(1, nil, func(*bubble) {})},
	{"split in halves", "ViewsDiffer MemberAbsent UnderReplicated Unhealthy", after(2, nil, func(b *bubble) { b.cutLink(1, 2) })},
	{"broken link", "LinkFault ViewsDiffer MemberAbsent NotServing Unhealthy", after(3, nil, func(b *bubble) { b.cutLink(2, 3) })},
	{"healed split", "WritesDiscarded", during(2, nil, (*bubble).writeOnBothSides)},
	{"lost replicas", "Unavailable Unhealthy", after(3, nil, (*bubble).restartTwoEmpty)},
	{"full", "WritesRefused RequestsFailing Unhealthy", during(2, limitedMemory(0), (*bubble).overfill)},
	{"nearly full", "NearlyFull", after(2, limitedMemory(0), func(b *bubble) { b.fillToPct(94) })},
	{"too full for a failure", "CannotAbsorbFailure", after(3, smallDevices, func(b *bubble) { b.fillToPct(72) })},
	{"no room", "NodeDown NodeMissing MemberAbsent NoRoomForReplicas UnderReplicated Unhealthy", after(3, smallDevices, func(b *bubble) {
		b.fillToPct(72)
		b.crash(3)
	})},
	{"eviction", "Evicting", during(2, limitedMemory(50), func(b *bubble) {
		for k := 0; b.nodes[1].namespaces[0].evictionState(b.namespaceOf(1).UsedPct) != evictActive; k++ {
			noError(b.t, b.putCached(k))
		}
	})},
	{"stalled eviction", "EvictionStalled", after(2, limitedMemory(50), func(b *bubble) { b.fillToPct(75) })},
	{"wrong clock", "WrongClock NotServing ClockSkew MemberAbsent Unhealthy", after(3, nil, func(b *bubble) { b.restartAhead(48 * time.Hour) })},
	{"skewed clock", "ClockSkew", after(3, nil, func(b *bubble) { b.restartAhead(5 * time.Second) })},
	{"slow member", "MemberSlow NotServing Unhealthy", recordSlowness("delay/excluded")},
	{"slow member with a last replica", "MemberSlow Unhealthy", recordSlowness("fsync/kept")},
	{"all members slow", "ClusterSlow Unhealthy", recordSlowness("delay/all")},
	{"hung data-dir", "DataDirHung Unhealthy", onDevicesDuring(func(b *bubble, s *stallingCluster) {
		s.dataDirs.freeze()
		b.await("the hang", func() bool { return b.nodes[1].Status().DataDirError != "" })
	})},
	{"failed device", "DeviceFailed Unhealthy", recordFailedDevice},
	{"hanging device", "DeviceHangs MemberSlow NotServing UnderReplicated Unhealthy", onDevicesDuring(func(b *bubble, s *stallingCluster) {
		b.hangRepeatedly(6, s.devices[1][0])
	})},
	{"slow device", "SlowRequests", onDevicesDuring(func(b *bubble, s *stallingCluster) {
		s.eachDevice(func(d *stallingDevice) { d.syncTime.Store(int64(80 * time.Millisecond)) })
		b.putConcurrently(1000, 10)
	})},
	{"very slow device", "RequestsFailing NearlyFull SlowRequests ClusterSlow Unhealthy",
		onDevicesDuring(func(b *bubble, s *stallingCluster) {
			s.eachDevice(func(d *stallingDevice) { d.syncTime.Store(int64(400 * time.Millisecond)) })
			b.putConcurrently(2000, 10)
			b.putConcurrently(120, 50_000)
		})},
	{"overload", "Overloaded SlowRequests Unhealthy", onDevicesDuring(func(b *bubble, s *stallingCluster) {
		s.eachDevice(func(d *stallingDevice) { d.syncTime.Store(int64(80 * time.Millisecond)) })
		b.putAtRate(400, 20_000, 6*time.Second)
	})},
	{"corrupt records", "DamagedRecords RequestsFailing", onDevicesDuring(func(b *bubble, s *stallingCluster) {
		b.putConcurrently(40, 20_000)
		noError(b.t, s.devices[1][0].WriteAt(make([]byte, 3<<20), 128<<10))
		for k := range 40 {
			_, _ = b.get(k) // these records have no number
		}
	})},
	{"stuck migration", "MigrationStuck", recordStuckMigration},
	{"old replicas", "ReplicasSetAside Unhealthy", after(2, oneReplicaOnDevices, (*bubble).returnAfterRevive)},
	{"expiring certificate", "CertificateEnds", recordExpiringCertificate},
	{"half-applied change", "LoginsDiffer ClientErrors RestartPending", recordHalfAppliedChange},
	{"XDR link down", "LinkDown LinkBehind", recordLinkDown},
	{"clock of the linked cluster", "LinkClocks", func(t *testing.T, r *recording) {
		from, _ := linkToClusterAhead(t, 2*time.Second)
		r.measure(t, map[byte]*Node{1: from}, func() {
			waitUntil(t, "the remote time", func() bool { return from.Status().Links[0].ClockMS > 1000 })
		})
	}},
}

// recorded runs f on a cluster in virtual time that has some records.
func recorded(size int, s setup, f func(*bubble, *recording)) func(*testing.T, *recording) {
	return func(t *testing.T, r *recording) {
		var with func(byte, *Config)
		if s != nil {
			with = s(t)
		}
		inBubbleWith(t, size, with, func(b *bubble) {
			if b.nodes[1].namespaces[0].cfg.Strong {
				b.vote(0)
			}
			b.fill(50)
			r.healthy = scrapeAll(t, b.nodes)
			f(b, r)
		})
	}
}

// after records the state in which a failure leaves a cluster.
func after(size int, s setup, inject func(*bubble)) func(*testing.T, *recording) {
	return recorded(size, s, func(b *bubble, r *recording) {
		inject(b)
		time.Sleep(15 * time.Second)
		r.measure(b.t, b.nodes, func() { time.Sleep(2 * time.Second) })
	})
}

// during records a cluster while f runs.
func during(size int, s setup, f func(*bubble)) func(*testing.T, *recording) {
	return recorded(size, s, func(b *bubble, r *recording) { r.measure(b.t, b.nodes, func() { f(b) }) })
}

func onDevicesDuring(f func(*bubble, *stallingCluster)) func(*testing.T, *recording) {
	return func(t *testing.T, r *recording) {
		onStallingDevices(t, 2, 1, committing, func(b *bubble, s *stallingCluster) {
			b.fillFor(2*time.Second, 10)
			r.measure(t, b.nodes, func() { f(b, s) })
		})
	}
}

func smallDevices(t *testing.T) func(byte, *Config) { return onMemoryDevices(t, 8<<20) }

func (b *bubble) cutLink(from, to byte) {
	b.cutOff(func(a, z byte) bool { return a == from && z == to })
}

func (b *bubble) removeNode3() {
	b.nodes[1].handleAdminChange(AdminRemove, "3")
	b.await("the removal", func() bool { return b.nodes[3].ready.state() == status.MemberRemoved })
}

func (b *bubble) overfill() {
	b.fillUp()
	b.putConcurrently(40, 20_000)
}

// putConcurrently overwrites 40 records, and ignores errors.
func (b *bubble) putConcurrently(writes, size int) {
	const keys = 40
	done := make(chan error)
	for range writes / keys {
		for k := range keys {
			go func() { done <- b.putSized(k, size) }()
		}
		for range keys {
			<-done
		}
	}
}

// putAtRate overwrites 40 records without waiting for the replies, and ignores errors.
func (b *bubble) putAtRate(perSecond, size int, d time.Duration) {
	var calls sync.WaitGroup
	for k := range perSecond * int(d.Seconds()) {
		calls.Go(func() { _ = b.putSized(k%40, size) })
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	calls.Wait()
}

func (b *bubble) restartAhead(d time.Duration) {
	var ahead atomic.Int64
	ahead.Store(int64(d))
	b.with = func(_ byte, c *Config) { c.injectedClockSkew = &ahead }
	b.crash(3)
	b.start(3, 13, 3)
}

func (b *bubble) writeOnBothSides() {
	b.cutLink(1, 2)
	time.Sleep(3 * time.Second)
	for id, n := range b.nodes {
		b.c.Close()
		var err error
		b.c, err = client.Dial(context.Background(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, PacketConn: b.conns[10+id]})
		noError(b.t, err)
		b.fill(10)
	}
	b.net.cut.Store(nil)
	b.await("the merge", func() bool { return b.agreed(2) && b.redundant() })
	time.Sleep(3 * time.Second)
}

func (b *bubble) returnAfterRevive() {
	b.crash(2)
	b.await("a view of one", func() bool { return b.agreed(1) })
	b.nodes[1].Revive("default")
	b.await("service", b.settled)
	b.fill(1)
	noError(b.t, b.c.Delete(context.Background(), client.Key{Value: record.Int(0)}))
	b.c.Close()
	b.crash(1)

	time.Sleep(26 * time.Hour)
	b.start(1, 11, 0)
	time.Sleep(21 * time.Minute) // until the time is proven and the grace period has ended
	b.with = withSeed(b.with, b.nodes[1].Addr())
	b.start(2, 12, 0)
}

func recordMissingSuccessor(t *testing.T, r *recording) {
	inBubbleWith(t, 3, withReplicas(3), func(b *bubble) {
		b.giveUpNode3()
		r.measure(t, b.nodes, func() { time.Sleep(2 * time.Second) })
	})
}

func recordFailedDevice(t *testing.T, r *recording) {
	f := newFailableDevices(t, NamespaceConfig{Name: "default"})
	inBubbleWith(t, 3, f.configure, func(b *bubble) {
		b.fill(20)
		f.fail(b, 1, 0)
		time.Sleep(15 * time.Second)
		r.measure(t, b.nodes, func() { time.Sleep(2 * time.Second) })
	})
}

func recordStuckMigration(t *testing.T, r *recording) {
	var reads freezer
	f := newFailableDevices(t, NamespaceConfig{Name: "default", DeviceTimeout: 10 * time.Minute})
	f.devices[2] = map[string]disk.Device{"default": stallingReads{reusable{disk.NewMemory("default", 4<<20, 4096)}, &reads}}
	inBubbleWith(t, 2, f.configure, func(b *bubble) {
		b.putConcurrently(40, 20_000)
		time.Sleep(2 * time.Second)
		reads.freeze()
		defer reads.thaw()

		b.crash(1)
		delete(f.devices, 1)
		b.start(1, 11, 2)
		time.Sleep(15 * time.Second)
		r.measure(t, b.nodes, func() { time.Sleep(2 * time.Second) })
	})
}

func recordExpiringCertificate(t *testing.T, r *recording) {
	virtualtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		creds, err := certs.EnsureDevCredentials(dir, 1)
		noError(t, err)
		time.Sleep(time.Until(creds.Present().Leaf.NotAfter) - 20*24*time.Hour)

		network := newNetwork()
		conn := network.conn(1)
		defer network.sim.Close()
		n := startAlone(t, dir, Config{PacketConn: conn})
		defer n.Close()
		r.measure(t, map[byte]*Node{1: n}, func() { time.Sleep(5 * time.Second) })
	})
}

func recordHalfAppliedChange(t *testing.T, r *recording) {
	dir := t.TempDir()
	noError(t, certs.InitDevCA(dir))
	nodes := map[byte]*Node{}
	var seeds []string
	for id := byte(1); id <= 2; id++ {
		n, err := Start(t.Context(), Config{
			Listen: "127.0.0.1:0", Seeds: seeds, Credentials: dir, HeartbeatInterval: time.Second,
			RedisProtocol: "127.0.0.1:0", ClientProtocolUsers: writeLogins(t, fmt.Sprint("app:password", id)),
			PendingRestart: func() string { return "a changed file" },
		})
		noError(t, err)
		defer n.Close()
		nodes[id] = n
		seeds = []string{n.Addr()}
	}
	for _, n := range nodes {
		waitUntil(t, "one cluster", func() bool { return isReady(n, "?check=redundant") && len(n.View().Members) == 2 })
	}
	r.measure(t, nodes, func() { sendRedis(t, nodes[2], "auth app password1") })
}

func linkToClusterAhead(t *testing.T, skew time.Duration) (from, to *Node) {
	var ahead atomic.Int64
	ahead.Store(int64(skew))
	dir := t.TempDir()
	to = startAlone(t, dir, Config{Number: 2, Accepts: []AcceptConfig{{Cluster: 1}}, injectedClockSkew: &ahead})
	link := LinkConfig{Name: "two", Seeds: []string{to.Addr()}, Credentials: filepath.Join(dir, "link")}
	noError(t, certs.IssueLimitedClient(filepath.Join(dir, "ca"), link.Credentials, "cluster1", certs.Limits{Link: 1}))
	from = startAlone(t, t.TempDir(), Config{Number: 1, Links: []LinkConfig{link}})

	waitUntil(t, "the link is up", func() bool { return from.Status().Links[0].State == linkUpToDate })
	return from, to
}

func recordLinkDown(t *testing.T, r *recording) {
	from, to := linkToClusterAhead(t, 0)
	to.Close()
	noError(t, own(t, from).Put(t.Context(), ada, one, client.WithNamespace("orders")))
	waitUntil(t, "the link is down", func() bool { return from.Status().Links[0].State == linkDisconnected })
	r.measure(t, map[byte]*Node{1: from}, func() {
		lag := from.Status().Links[0].LagMS
		waitUntil(t, "more lag", func() bool { return from.Status().Links[0].LagMS > lag+1000 })
	})
}
