package probe

import (
	"cmp"
	"net"
	"strconv"
	"strings"

	"headroom/loadgen/serverinfo"
)

// Product is the software behind the Redis protocol.
type Product string

// The products.
const (
	ProductUnknown  Product = "" // the server rejects INFO or names no version, as a proxy does
	ProductRedis    Product = "redis"
	ProductValkey   Product = "valkey"
	ProductKvrocks  Product = "kvrocks"
	ProductHeadroom Product = "headroom" // the gateway of a node
)

// Role is the role that a server reports for itself.
type Role string

// The roles.
const (
	RoleUnknown  Role = ""
	RolePrimary  Role = "primary"
	RoleReplica  Role = "replica"
	RoleSentinel Role = "sentinel"
)

// rolesByName has the words of INFO, HELLO and ROLE.
var rolesByName = map[string]Role{"master": RolePrimary, "slave": RoleReplica, "replica": RoleReplica, "sentinel": RoleSentinel}

// RedisServer is a snapshot of one server that speaks the Redis protocol.
type RedisServer struct {
	Addr string // the address at which the probe contacts the server
	// Err is set if the probe could not connect or log in, or got no reply in time. Only Addr and IsServing are known then.
	Err error
	// IsServing reports that clients send their requests here: the address names the server, the Sentinels call it the
	// primary, or it owns slots of its cluster. Such a server may be down, or be a replica. Only RedisProbe.Read sets it.
	IsServing bool

	Host      string // the IP address of the connection
	Product   Product
	Version   string
	RunID     string // changes with each start; Kvrocks and Headroom have none
	Uptime    Count  // in seconds
	IsLoading bool

	Role          Role          // known even if the server rejects INFO, unless it also rejects HELLO and ROLE
	ReplicationID string        // names the history of the data, which a replica shares with its primary
	Offset        Count         // the position in that history
	Replicas      []ReplicaLink // the replicas that are connected to this server
	// Primary is the address of a replica's primary. It is that server's Addr, if the snapshot shows which one it is.
	Primary   string
	IsLinkUp  bool // the replica is connected to its primary, and has completed its synchronization
	IsSyncing bool // the replica is in a full synchronization, or is trying to begin one

	// Databases has the databases with keys, by number. It is nil unless INFO has a section with exact counts, which rules
	// out Kvrocks, whose counts are those of its last scan, and Headroom, which samples the keys of one node.
	Databases map[int]Database

	Evicted    Count // keys, since the start
	Commands   Count // all commands since the start, including those of the probe
	Changes    Count // changes to keys since the last snapshot on disk, which resets the counter
	UsedMemory Count // the bytes that count towards MaxMemory
	MaxMemory  Count // in bytes; a known zero means no limit

	Cluster *ClusterView     // nil unless the server is in cluster mode
	Config  serverinfo.Table // those of RedisOptions.Config that the server reveals, without passwords
	// PeerLogin is the login that the server uses as a replica. It needs the settings masteruser and masterauth.
	PeerLogin Login

	Info      serverinfo.Table // all fields of INFO; empty if InfoErr is set
	InfoErr   error            // the error with which the server has rejected INFO
	InfoBytes int              // the size of the reply to INFO
}

// Database is the size of one numbered database.
type Database struct{ Keys Count }

// ReplicaLink is a primary's description of a connected replica.
type ReplicaLink struct {
	Addr, Host string // as the replica announces them
	IsOnline   bool   // the replica has completed its synchronization
	Offset     Count  // the position that the replica has acknowledged
	Lag        Count  // the whole seconds since that acknowledgement
}

// ParseRedisServer interprets a reply to INFO. It is for callers that must send INFO in a pipeline of their own.
func ParseRedisServer(addr, reply string) *RedisServer {
	info := serverinfo.ParseRedis(reply)
	s := &RedisServer{
		Addr:       addr,
		RunID:      info["run_id"],
		Uptime:     countOf(info, "uptime_in_seconds"),
		IsLoading:  info["loading"] == "1",
		Evicted:    countOf(info, "evicted_keys"),
		Commands:   countOf(info, "total_commands_processed"),
		Changes:    countOf(info, "rdb_changes_since_last_save"),
		UsedMemory: countOf(info, "used_memory"),
		MaxMemory:  countOf(info, "maxmemory"),
		Info:       info,
		InfoBytes:  len(reply),
	}
	s.Product, s.Version = ProductOf(info)
	s.UsedMemory.Value = max(s.UsedMemory.Value-info.IntOrZero("mem_not_counted_for_evict"), 0)
	s.parseReplication()

	databases := info.Databases()
	hasSection := len(databases) > 0 || strings.Contains(reply, "# Keyspace")
	if hasSection && s.Product != ProductKvrocks && s.Product != ProductHeadroom {
		s.Databases = map[int]Database{}
		for number, db := range databases {
			s.Databases[number] = Database{countOf(db, "keys")}
		}
	}
	return s
}

// ProductOf returns the product and the version that INFO, or the labels of its exporter, describe.
func ProductOf(info serverinfo.Table) (Product, string) {
	// Redis comes last, because the others also state a version of Redis for their clients.
	for _, p := range []Product{ProductHeadroom, ProductKvrocks, ProductValkey, ProductRedis} {
		if version := info[string(p)+"_version"]; version != "" {
			return p, version
		}
	}
	return ProductUnknown, ""
}

func (s *RedisServer) parseReplication() {
	info := s.Info
	s.Role = rolesByName[info["role"]]
	if cmp.Or(info["server_mode"], info["redis_mode"]) == "sentinel" {
		s.Role = RoleSentinel
	}
	s.ReplicationID = info["master_replid"]
	s.Offset = cmp.Or(countOf(info, "slave_repl_offset"), countOf(info, "master_repl_offset"))

	if info["master_host"] != "" {
		s.Primary = net.JoinHostPort(info["master_host"], info["master_port"])
	}
	s.IsLinkUp = info["master_link_status"] == "up"
	s.IsSyncing = info["master_sync_in_progress"] == "1"

	// The lines have the form slave0:ip=10.0.0.9,port=6379,state=online,offset=14,lag=0. Kvrocks states no state.
	for i := 0; info["slave"+strconv.Itoa(i)] != ""; i++ {
		r := info.Subtable("slave" + strconv.Itoa(i))
		s.Replicas = append(s.Replicas, ReplicaLink{
			Addr:     net.JoinHostPort(r["ip"], r["port"]),
			Host:     r["ip"],
			IsOnline: r["state"] == "online" || s.Product == ProductKvrocks,
			Offset:   countOf(r, "offset"),
			Lag:      countOf(r, "lag"),
		})
	}
}

// Keys returns the number of keys in all databases.
func (s *RedisServer) Keys() Count {
	sum := Count{Known: s.Databases != nil}
	for _, db := range s.Databases {
		sum = sum.Plus(db.Keys)
	}
	return sum
}
