package probe

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"

	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
)

// Sentinel is a snapshot of one Sentinel's knowledge about a primary.
type Sentinel struct {
	Addr string
	Err  error  // why the Sentinel could not be read
	ID   string // empty if the Sentinel does not reveal it

	// Primary is the zero value if the Sentinel does not monitor the primary. Its fields include the Sentinel's settings
	// for that primary, such as "quorum". A Sentinel that denies SENTINEL MASTER reveals only the address, and sets Err.
	Primary         Instance
	Replicas, Peers []Instance
	InTilt          bool // the Sentinel distrusts its clock, and takes no action

	Config    serverinfo.Table // the settings for all primaries, without passwords; it needs any RedisOptions.Config
	PeerLogin Login            // its login at other Sentinels, if it has sentinel-pass
}

// Instance is a Sentinel's description of a primary, a replica or another Sentinel.
type Instance struct {
	Addr, Host     string
	RunID          string // empty until the Sentinel has had a reply from it
	IsDown         bool   // it has not replied for down-after-milliseconds
	IsDisconnected bool
	Fields         serverinfo.Table
}

func parseInstance(fields serverinfo.Table) Instance {
	flags := strings.Split(fields["flags"], ",")
	return Instance{
		Addr:           net.JoinHostPort(fields["ip"], fields["port"]),
		Host:           fields["ip"],
		RunID:          fields["runid"],
		IsDown:         slices.Contains(flags, "s_down"),
		IsDisconnected: slices.Contains(flags, "disconnected"),
		Fields:         fields,
	}
}

func parseInstances(reply redis.Reply) (list []Instance) {
	for _, element := range reply.Elements() {
		list = append(list, parseInstance(element.Fields()))
	}
	return list
}

// ReadSentinel takes a snapshot of a Sentinel's knowledge about the named primary. ctx must limit the time.
func (c *RedisConn) ReadSentinel(ctx context.Context, name string, opts RedisOptions) (s Sentinel) {
	err := c.use(ctx, func() (err error) {
		if s, err = c.readSentinel(name); err != nil || len(opts.Config) == 0 {
			return err
		}
		replies, err := c.Request([]string{"SENTINEL", "CONFIG", "GET", "*"}) // since Redis 6.2
		s.Config, s.PeerLogin = parseConfig(replies, "sentinel-user", "sentinel-pass")
		return err
	})

	// Without sentinel-pass, a Sentinel sends its own requirepass, which it does not reveal.
	if s.PeerLogin.Password == NoPassword {
		s.PeerLogin = Login{}
	}
	s.Addr = c.addr
	s.Err = cmp.Or(err, s.Err)
	return s
}

func (c *RedisConn) readSentinel(name string) (s Sentinel, _ error) {
	// The user that Sentinel's documentation recommends for clients may not run INFO. TILT ends after 30 seconds,
	// so it is not essential. MYID needs Redis 6.2.
	replies, err := c.Request(
		[]string{"SENTINEL", "GET-MASTER-ADDR-BY-NAME", name},
		[]string{"SENTINEL", "MASTER", name},
		[]string{"SENTINEL", "REPLICAS", name},
		[]string{"SENTINEL", "SENTINELS", name},
		[]string{"SENTINEL", "MYID"},
		[]string{"INFO", "sentinel"},
	)
	if err != nil {
		return s, err
	}
	named, primary, replicas, peers, id, info := replies[0], replies[1], replies[2], replies[3], replies[4], replies[5]

	s.ID = id.Text
	s.InTilt = serverinfo.ParseRedis(info.Text)["sentinel_tilt"] == "1"
	addr := named.Words()
	if len(addr) != 2 {
		s.Err = named.Err
		return s, nil
	}

	// During a failover, the address that clients get changes before the one in the reply to SENTINEL MASTER.
	fields := primary.Fields()
	fields["ip"], fields["port"] = addr[0], addr[1]
	s.Primary = parseInstance(fields)
	s.Replicas = parseInstances(replicas)
	s.Peers = parseInstances(peers)
	s.Err = cmp.Or(primary.Err, replicas.Err, peers.Err)
	return s, nil
}
