package program

import (
	"bytes"
	"headroom/node/status"
	"strings"
	"testing"

	"headroom/node/disk/emulate"
	"headroom/node/internal/daemon"
)

func TestStatusSaysWhatIsWrong(t *testing.T) {
	s := &status.Status{Node: "node1", State: "waiting", ClusterKey: "3.node4.1",
		Members: []status.Member{{Node: "node4", Up: false}, {Node: "node1", Up: true, Quiesced: true}},
		Devices: []status.Device{{Path: "orders.dev", Class: "nvme", ClassWhy: "reads take 52µs", State: "stop-writes", UsedBytes: 3e6, SizeBytes: 4e6, Corrupt: 2},
			{Path: "emulated:hdd:x", Class: "hdd", State: "failed", Error: "input/output error", Emulation: &emulate.Report{Dilation: 20}}},
		BrokenLinks: []string{"node1 does not hear node4"},
		Namespaces: []status.Namespace{{Name: "orders",
			Unavailable: 7, ConflictsDiscarded: 5, Conflicts: status.Conflicts{Merge: 3, Access: 2},
			Balance: status.Balance{Note: "2 racks for 3 copies: copies share a rack"}}}}
	s.Process.Version = "0.4.0+g1a2b3c4"
	var out bytes.Buffer
	printStatus(&out, s)
	for _, want := range []string{"\nversion 0.4.0+g1a2b3c4\n", "until the other members confirm it", "broken link: node1 does not hear node4", "no heartbeat", "up, quiesced",
		"balance: 2 racks for 3 copies", "revive --namespace orders", "device orders.dev: class nvme (reads take 52µs), stop-writes, 3.0 MB of 4.0 MB used", "CORRUPT: 2 ",
		"device emulated:hdd:x: class hdd, emulated 20 times slower than real time, failed", "input/output error",
		"5 on this node (3 resolved by merging, 2 on access)"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("status lacks %q:\n%s", want, out.String())
		}
	}
}

func TestStatusDoesNotTakeASlowMemberForADeadOne(t *testing.T) {
	s := &status.Status{Node: "node1", State: "serving", ClusterKey: "3.node1.1",
		MemberRecords: []status.MemberRecord{{Node: "node2", State: status.MemberAbsent}},
		SlowMembers:   []status.SlowMember{{Node: "node2", Cause: "cpu", State: "excluded", DelayMS: 1500, ReturnsInS: 23.2}}}
	var out strings.Builder
	printStatus(&out, s)
	for _, want := range []string{"node2 is running, but is excluded because its CPU is slow", "pauses for 1.5s", "fast for 24s"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("status lacks %q:\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "remove") {
		t.Errorf("status advises a removal:\n%s", out.String())
	}
}

func TestStatusAdvisesARemovalOnlyInAMajority(t *testing.T) {
	for present := 1; present < 5; present++ {
		var out strings.Builder
		printMemberRecords(&out, &status.Status{Members: make([]status.Member, present), IntendedMembers: present + 2,
			MemberRecords: []status.MemberRecord{{Node: "node9", State: status.MemberAbsent}}})
		if got := strings.Contains(out.String(), "remove"); got != (present > 2) {
			t.Errorf("%d members are present and 2 absent:\n%s", present, &out)
		}
	}
}

func TestStatusColumnsFitLongAddresses(t *testing.T) {
	var out strings.Builder
	printStatus(&out, &status.Status{ClusterKey: "1", Members: []status.Member{
		{Node: "node1", Addr: "db-0.db.storage.svc.cluster.local:4300", Up: true}, {Node: "node2", Addr: "10.0.0.2:4300", Up: true}}})
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if rows := lines[len(lines)-2:]; len(rows[0]) != len(rows[1]) {
		t.Errorf("the columns are not aligned:\n%s", out.String())
	}
}

func TestADerivedLimitDoesNotEndTheDeviceLine(t *testing.T) {
	var out strings.Builder
	printDevice(&out, &status.Device{Path: "memory:default", Class: "dram", State: "ok", UsedBytes: 9e6, SizeBytes: 2e9, SizeDerived: true})
	if want := "device memory:default: class dram, ok, derived limit 2000.0 MB, 9.0 MB used\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

func TestStatusNamesTheNodesWithoutAWorkingDevice(t *testing.T) {
	f := func(s status.Status, want string) {
		t.Helper()
		s.ClusterKey, s.Members = "1", []status.Member{{Node: "node1"}, {Node: "node2"}}
		s.Namespaces = []status.Namespace{{Name: "orders", RF: 2, WithoutDevice: []string{"node2"}}}
		var out strings.Builder
		printStatus(&out, &s)
		if !strings.Contains(out.String(), want) || !strings.Contains(out.String(), "NO WORKING DEVICE on node2") {
			t.Errorf("the status lacks %q or the node without a device:\n%s", want, &out)
		}
	}
	f(status.Status{Shortfall: "failed-devices"}, "UNDER-REPLICATED until the failed devices work again or are replaced")
	f(status.Status{PartsLeft: 9, Waiting: daemon.WaitingNoRoom, Shortfall: "failed-devices"}, "UNDER-REPLICATED until the failed devices work again or are replaced")
	f(status.Status{PartsLeft: 9}, "left to copy")
}

func TestStatusShowsAnOverloadAndDoesNotHideAnUnknownOne(t *testing.T) {
	f := func(load *status.Load, want string) {
		t.Helper()
		var out strings.Builder
		printStatus(&out, &status.Status{Node: "node1", Load: load})
		if got := strings.Split(out.String(), "\n")[1]; got != want {
			t.Errorf("the second line is %q, want %q", got, want)
		}
	}
	f(&status.Load{Overload: &status.Bottleneck{Resource: "cpu", Evidence: "why", AgoS: 30}},
		"OVERLOAD: node1 was overloaded 30 s ago: the bottleneck was the CPU; why")
	f(&status.Load{}, "no view yet: looking for other nodes")
	f(nil, "overload: unknown, because this release does not report it")
}

func TestStatusShowsTheVerdictAlsoOfANodeThatReportsNone(t *testing.T) {
	f := func(s status.Status, want string) {
		t.Helper()
		var out strings.Builder
		printStatus(&out, &s)
		if !strings.Contains(out.String(), "\nhealth: "+want) {
			t.Errorf("the status lacks the health %q:\n%s", want, &out)
		}
	}
	f(status.Status{State: "serving", ClusterKey: "1", Health: status.Health{Verdict: status.Degraded, Reason: "why"}}, "degraded: why\n")

	// These are the fields of release 0.10.
	f(status.Status{State: "serving", ClusterKey: "1", Redundant: true}, "healthy: ")
	f(status.Status{State: "serving", ClusterKey: "1", Shortfall: "unconfirmed"}, "unknown: ")
	f(status.Status{State: "serving", ClusterKey: "1", Namespaces: []status.Namespace{{Unavailable: 7}}}, "unavailable: 7 of")
	f(status.Status{State: "joining"}, "out-of-service: ")
	f(status.Status{State: "removed", ClusterKey: "1", Redundant: true}, "out-of-service: ")
}
