// Package rediscmd is the table of the commands of Redis and Valkey: the data on which each command works, the positions
// of its keys, and whether it only reads. The node, command templates, traces and the observer all read this table.
//
// Invariant: the table agrees with COMMAND INFO of Valkey. TestCommandTableAgreesWithTheServer lists the exceptions.
//
// Start reading at Lookup.
package rediscmd

import "strings"

// Command describes a command, with all its subcommands and options.
type Command struct {
	Group    Group
	Keys     KeyLayout
	ReadOnly bool // the command changes neither data nor the state of the server or the connection
}

// Group is the kind of data on which a command works. The value of a Redis type is its name in a reply to TYPE.
type Group string

// The groups.
const (
	Strings    Group = "string"
	Hashes     Group = "hash"
	Lists      Group = "list"
	Sets       Group = "set"
	SortedSets Group = "zset" // includes geospatial indexes
	Streams    Group = "stream"
	Bitmaps    Group = "bitmap"  // includes HyperLogLogs
	AnyType    Group = "generic" // keys of any type
	Scripts    Group = "scripting"
	PubSub     Group = "pubsub"
	Database   Group = "keyspace" // all keys of a database
	Admin      Group = "admin"    // the server or the connection
	Other      Group = "other"    // features that a store may lack although it has the type, such as the expiry of fields
)

// KeyLayout says which arguments of a command are keys.
type KeyLayout uint8

// The key layouts. Those from TwoKeys on can have several keys. The channel of PUBLISH counts as a key.
const (
	UnknownKeys KeyLayout = iota // the command is unknown, or no other layout describes all keys that it changes
	NoKeys
	WholeServer     // no keys, but an effect on other clients or their data
	ConnectionState // no keys, but an effect on how the connection handles later commands
	FirstKey
	SecondKey // after a subcommand
	TwoKeys
	AllKeys
	AllButFirst
	AllButLast
	KeyValuePairs
	KeyCountFirst    // the first argument is the number of keys that follow it
	KeyCountSecond   // the second argument is that number
	DestThenKeyCount // a destination key, then as KeyCountSecond
	StreamKeys       // the first half of the arguments after STREAMS
)

// Lookup returns the command with a name in any case, or the zero Command if the name is unknown.
func Lookup(name string) Command { return byName[strings.ToUpper(name)] }

var byName = func() map[string]Command {
	index := map[string]Command{}
	for _, row := range table {
		for name := range strings.FieldsSeq(row.readOnly) {
			index[name] = Command{row.group, row.keys, true}
		}
		for name := range strings.FieldsSeq(row.others) {
			index[name] = Command{row.group, row.keys, false}
		}
	}
	return index
}()

var table = []struct {
	group            Group
	keys             KeyLayout
	readOnly, others string // the names of the commands
}{
	{Strings, FirstKey, `GET GETRANGE SUBSTR STRLEN`,
		`SET SETNX SETEX PSETEX SETRANGE GETSET GETDEL GETEX APPEND INCR INCRBY INCRBYFLOAT DECR DECRBY DELIFEQ`},
	{Strings, AllKeys, `MGET`, ``},
	{Strings, KeyValuePairs, ``, `MSET MSETNX`},
	{Strings, UnknownKeys, ``, `MSETEX`},
	{Hashes, FirstKey, `HGET HMGET HGETALL HKEYS HVALS HLEN HEXISTS HSTRLEN HRANDFIELD HSCAN`, `HSET HSETNX HMSET HDEL HINCRBY HINCRBYFLOAT`},
	{Lists, FirstKey, `LINDEX LLEN LPOS LRANGE`, `LPUSH RPUSH LPUSHX RPUSHX LPOP RPOP LINSERT LREM LSET LTRIM`},
	{Lists, TwoKeys, ``, `LMOVE BLMOVE RPOPLPUSH BRPOPLPUSH`},
	{Lists, AllButLast, ``, `BLPOP BRPOP`},
	{Lists, KeyCountFirst, ``, `LMPOP`},
	{Lists, KeyCountSecond, ``, `BLMPOP`},
	{Sets, FirstKey, `SCARD SISMEMBER SMISMEMBER SMEMBERS SRANDMEMBER SSCAN`, `SADD SREM SPOP`},
	{Sets, TwoKeys, ``, `SMOVE`},
	{Sets, AllKeys, `SINTER SUNION SDIFF`, `SINTERSTORE SUNIONSTORE SDIFFSTORE`},
	{Sets, KeyCountFirst, `SINTERCARD`, ``},
	{SortedSets, FirstKey, `ZCARD ZCOUNT ZLEXCOUNT ZSCORE ZMSCORE ZRANK ZREVRANK ZRANDMEMBER ZSCAN ZRANGE ZREVRANGE ZRANGEBYSCORE
		ZREVRANGEBYSCORE ZRANGEBYLEX ZREVRANGEBYLEX GEOPOS GEODIST GEOHASH GEOSEARCH GEORADIUS_RO GEORADIUSBYMEMBER_RO`,
		`ZADD ZINCRBY ZREM ZPOPMIN ZPOPMAX ZREMRANGEBYRANK ZREMRANGEBYSCORE ZREMRANGEBYLEX GEOADD GEORADIUS GEORADIUSBYMEMBER`},
	{SortedSets, TwoKeys, ``, `ZRANGESTORE GEOSEARCHSTORE`},
	{SortedSets, AllButLast, ``, `BZPOPMIN BZPOPMAX`},
	{SortedSets, KeyCountFirst, `ZUNION ZINTER ZDIFF ZINTERCARD`, `ZMPOP`},
	{SortedSets, KeyCountSecond, ``, `BZMPOP`},
	{SortedSets, DestThenKeyCount, ``, `ZUNIONSTORE ZINTERSTORE ZDIFFSTORE`},
	{Streams, FirstKey, `XLEN XRANGE XREVRANGE XPENDING`, `XADD XDEL XTRIM XACK XCLAIM XAUTOCLAIM XSETID XDELEX XACKDEL`},
	{Streams, SecondKey, `XINFO`, `XGROUP`},
	{Streams, StreamKeys, `XREAD`, `XREADGROUP`},
	{Bitmaps, FirstKey, `GETBIT BITCOUNT BITPOS BITFIELD_RO`, `SETBIT BITFIELD PFADD`},
	{Bitmaps, AllKeys, `PFCOUNT`, `PFMERGE`},
	{Bitmaps, AllButFirst, ``, `BITOP`},
	{AnyType, FirstKey, `TYPE TTL PTTL EXPIRETIME PEXPIRETIME DUMP`, `RESTORE EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST`},
	{AnyType, TwoKeys, ``, `RENAME RENAMENX COPY`},
	{AnyType, AllKeys, `EXISTS TOUCH`, `DEL UNLINK`},
	{AnyType, UnknownKeys, ``, `MOVE`},
	{Scripts, KeyCountSecond, `EVAL_RO EVALSHA_RO FCALL_RO`, `EVAL EVALSHA FCALL`},
	{PubSub, FirstKey, ``, `PUBLISH SPUBLISH`},
	{PubSub, ConnectionState, ``, `SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE`},
	{Database, NoKeys, `SCAN RANDOMKEY`, ``},
	{Database, WholeServer, `KEYS`, `FLUSHALL FLUSHDB SWAPDB`},
	{Admin, NoKeys, `PING ECHO TIME INFO DBSIZE LASTSAVE ROLE COMMAND`, `MULTI EXEC WAIT WAITAOF`},
	{Admin, WholeServer, ``, `CONFIG CLIENT CLUSTER ACL SCRIPT FUNCTION MODULE DEBUG MEMORY SLOWLOG COMMANDLOG LATENCY LOLWUT PUBSUB
		SAVE BGSAVE BGREWRITEAOF SHUTDOWN FAILOVER REPLICAOF SLAVEOF MIGRATE PFSELFTEST`},
	{Admin, ConnectionState, ``, `SELECT AUTH HELLO RESET QUIT MONITOR SYNC PSYNC REPLCONF ASKING READONLY READWRITE DISCARD UNWATCH`},
	{Admin, SecondKey, `OBJECT`, ``},
	{Admin, AllKeys, ``, `WATCH`},
	{Admin, UnknownKeys, ``, `RESTORE-ASKING PFDEBUG POST HOST: HOST_ HOST`}, // Redis counts HTTP requests as POST and HOST
	{Other, FirstKey, `SORT_RO HTTL HPTTL HEXPIRETIME HPEXPIRETIME JSON.GET JSON.TYPE`,
		`SORT HSETEX HGETEX HGETDEL HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HPERSIST JSON.SET JSON.DEL JSON.NUMINCRBY JSON.ARRAPPEND`},
	{Other, TwoKeys, `LCS`, ``},
}
