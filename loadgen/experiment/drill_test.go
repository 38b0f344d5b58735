package experiment

import (
	"errors"
	"fmt"
	"testing"

	"headroom/loadgen/probe"
	"headroom/workloads/expect"
)

func TestOnlyACurrentCopyOfAServingPrimaryIsInSync(t *testing.T) {
	const (
		link    = "slave0:ip=b,port=1,state=online,offset=9,lag="
		replica = "role:slave\nmaster_host:a\nmaster_port:1\nmaster_link_status:"
	)
	f := func(want, primaryInfo, otherInfo string) {
		t.Helper()
		primary := probe.ParseRedisServer("a:1", "role:master\nmaster_replid:1\ndb0:keys=100\n"+primaryInfo)
		primary.IsServing = true
		other := probe.ParseRedisServer("b:1", otherInfo)
		if otherInfo == "" {
			other = &probe.RedisServer{Addr: "b:1", Err: errors.New("unreachable")}
		}

		var got []string
		for _, s := range redisState(&probe.Redis{Topology: probe.TopologySentinel, Servers: []*probe.RedisServer{primary, other}}).Servers {
			if !s.IsPrimary {
				got = append(got, s.Addr+" "+s.Problem)
			}
		}
		expect.Equal(t, primaryInfo+otherInfo, fmt.Sprint(got), want)
	}
	f("[b:1 ]", link+"0", replica+"up\ndb0:keys=100")
	f("[b:1 has 0 of its primary's 100 keys]", link+"0", replica+"up\n# Keyspace")
	f("[b:1 has not synchronized]", "", replica+"down\ndb0:keys=100")
	f("[b:1 does not replicate from a current primary]", "", "role:master\nmaster_replid:1\ndb0:keys=100")
	f("[b:1 does not replicate from a current primary]", "", "role:slave\nmaster_host:c\nmaster_port:1\nmaster_link_status:up\ndb0:keys=100")
	f("[b:1 ]", link+"1", "")
	f("[]", link+"3", "")
}

func TestHeadroomsGatewayIsNoProxy(t *testing.T) {
	f := func(want string, infos ...string) {
		t.Helper()
		r := &probe.Redis{Topology: probe.TopologyHidden}
		for _, info := range infos {
			r.Servers = append(r.Servers, probe.ParseRedisServer("a:1", info))
		}
		state := redisState(r)
		got := fmt.Sprint("proxy: ", state.IsProxy)
		for _, s := range state.Servers {
			got += fmt.Sprintf(", view %s for %d s", s.ProcessID, s.UptimeSec)
		}
		expect.Equal(t, fmt.Sprint(infos), got, want)
	}
	const gateway = "headroom_version:1\nheadroom_view:"
	f("proxy: true", "")
	f("proxy: false, view 7 for 90 s", gateway+"8\nuptime_in_seconds:2", gateway+"7\nuptime_in_seconds:90")
}
