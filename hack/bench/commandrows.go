package main

// A commandData is a set of records of one shape. A Redis string is a record with one bin, and a hash has a bin for each field.
type commandData struct {
	name       string // for the table; it is also the set, and the prefix of the keys
	keys       int
	fields     int // zero for a string
	valueBytes int // zero for counters, which are not loaded
	hasTTL     bool
}

var (
	fewStrings    = &commandData{name: "1,000 keys", keys: 1000, valueBytes: 100}
	manyStrings   = &commandData{name: "100,000 keys", keys: 100_000, valueBytes: 100}
	smallStrings  = &commandData{name: "100 B", keys: 20_000, valueBytes: 100}
	largeStrings  = &commandData{name: "100 KiB", keys: 100, valueBytes: 100 << 10}
	hugeStrings   = &commandData{name: "1 MB", keys: 24, valueBytes: 1e6}
	smallSessions = &commandData{name: "100 B, TTL", keys: 5000, valueBytes: 100, hasTTL: true}
	largeSessions = &commandData{name: "100 KiB, TTL", keys: 100, valueBytes: 100 << 10, hasTTL: true}
	counters      = &commandData{name: "counters", keys: 5000}
	hotCounter    = &commandData{name: "one counter", keys: 1}
	smallHashes   = &commandData{name: "10 × 100 B", keys: 2000, fields: 10, valueBytes: 100}
	largeHashes   = &commandData{name: "1,000 × 100 B", keys: 50, fields: 1000, valueBytes: 100}
	hugeHashes    = &commandData{name: "5,000 × 50 B", keys: 24, fields: 5000, valueBytes: 50} // more fields than a record has bins
	newKeys       = &commandData{name: "new keys", keys: 1e9}
)

// A commandRow is an operation on some data.
type commandRow struct {
	name string
	data *commandData
	// redis has the commands of one operation, separated by semicolons; see redisConn.expand. It is empty for a scan.
	redis string
	want  replyCheck // for the reply to the last command
	// records is the same operation for the other two protocols, or nil if they lack it.
	records *recordOperation
	writes  bool
	// maxRatio has the targets for the CPU time, relative to Valkey's, on one node and on three. Zero means none.
	maxRatio [2]float64
}

const (
	batchKeys = 100
	// pipelineDepth is the number of operations in a row whose name ends in pipelinedSuffix.
	pipelineDepth   = 16
	pipelinedSuffix = ", pipelined"
)

// commandScripts are the Lua scripts, by their placeholder. The first releases a lock, and the second updates a document.
var commandScripts = map[string]string{
	"$unlock": `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0`,
	"$update": `local cart = cjson.decode(redis.call('get', KEYS[1]))
		cart.visits = cart.visits + 1
		redis.call('set', KEYS[1], cjson.encode(cart))
		return redis.call('del', KEYS[1])`,
}

const cartJSON = `{"user":"u1234567","visits":17,"currency":"EUR","items":[{"sku":"a-100","count":2},{"sku":"b-200","count":1}]}`

var (
	usualTarget       = [2]float64{3, 0}
	largeRecordTarget = [2]float64{3, 6}
	largeValueTarget  = [2]float64{3, 4}
	hugeValueTarget   = [2]float64{1.5, 0}
	constantTime      = [2]float64{}
)

// These values say whether a row writes.
const (
	reads  = false
	writes = true
)

// commandRows are measured in order. A data set is loaded before its first row, so the rows that depend on the number of all
// keys come first.
var commandRows = []commandRow{
	{"DBSIZE", fewStrings, "DBSIZE", isKeyCount, nil, reads, constantTime},
	{"INFO", fewStrings, "INFO", isNonEmpty, nil, reads, constantTime},
	{"CONFIG GET", fewStrings, "CONFIG GET maxmemory", hasElements(2), nil, reads, constantTime},
	{"DBSIZE", manyStrings, "DBSIZE", isKeyCount, nil, reads, constantTime},
	{"INFO", manyStrings, "INFO", isNonEmpty, nil, reads, constantTime},
	{"CONFIG GET", manyStrings, "CONFIG GET maxmemory", hasElements(2), nil, reads, constantTime},
	{"SCAN, per key", manyStrings, "", nil, scanRecords, reads, usualTarget},

	{"GET", smallStrings, "GET $key", isValue, getRecord, reads, usualTarget},
	{"SET", smallStrings, "SET $key $value", is("OK"), putRecord, writes, usualTarget},
	{"GET" + pipelinedSuffix, smallStrings, "GET $key", isValue, nil, reads, usualTarget},
	{"SET" + pipelinedSuffix, smallStrings, "SET $key $value", is("OK"), nil, writes, usualTarget},
	{"GET", largeStrings, "GET $key", isValue, getRecord, reads, largeValueTarget},
	{"SET", largeStrings, "SET $key $value", is("OK"), putRecord, writes, largeValueTarget},
	{"GET", hugeStrings, "GET $key", isValue, getRecord, reads, hugeValueTarget},
	{"SET", hugeStrings, "SET $key $value", is("OK"), putRecord, writes, hugeValueTarget},

	{"INCR", counters, "INCR $key", isPositive, addToBin, writes, usualTarget},
	{"INCR", hotCounter, "INCR $key", isPositive, addToBin, writes, usualTarget},

	{"EXISTS", smallSessions, "EXISTS $key", is("1"), nil, reads, usualTarget},
	{"TTL", smallSessions, "TTL $key", isPositive, readTTL, reads, usualTarget},
	{"EXPIRE", smallSessions, "EXPIRE $key 3600", is("1"), touchRecord, writes, usualTarget},
	{"TTL", largeSessions, "TTL $key", isPositive, readTTL, reads, largeRecordTarget},
	{"EXPIRE", largeSessions, "EXPIRE $key 3600", is("1"), touchRecord, writes, largeRecordTarget},
	{"SET and DEL", newKeys, "SET $key 1;DEL $key", is("1"), nil, writes, usualTarget},

	{"HGET", smallHashes, "HGET $key $field", isValue, readBin, reads, usualTarget},
	{"HSET", smallHashes, "HSET $key $field $value", is("0"), writeBin, writes, usualTarget},
	{"HGETALL", smallHashes, "HGETALL $key", isWholeHash, getRecord, reads, usualTarget},
	{"HGET", largeHashes, "HGET $key $field", isValue, readBin, reads, largeRecordTarget},
	{"HSET", largeHashes, "HSET $key $field $value", is("0"), writeBin, writes, largeRecordTarget},
	{"HGETALL", largeHashes, "HGETALL $key", isWholeHash, getRecord, reads, usualTarget},
	{"HGET", hugeHashes, "HGET $key $field", isValue, nil, reads, largeRecordTarget},
	{"HSET", hugeHashes, "HSET $key $field $value", is("0"), nil, writes, largeRecordTarget},

	{"MGET of 100", smallStrings, "MGET $keys", hasElements(batchKeys), getBatch, reads, usualTarget},
	{"MSET of 100", smallStrings, "MSET $pairs", is("OK"), putBatch, writes, usualTarget},

	{"MULTI: INCR, EXPIRE", counters, "MULTI;INCR $key;EXPIRE $key 3600;EXEC", endsWith("1"), nil, writes, usualTarget},
	{"MULTI: HSET, EXPIRE", largeHashes, "MULTI;HSET $key $field $value;EXPIRE $key 3600;EXEC", endsWith("1"), nil, writes, usualTarget},

	{"SET NX, and Lua to unlock", newKeys, "SET $key token NX PX 60000;EVALSHA $unlock 1 $key token", is("1"), nil, writes, usualTarget},
	{"SET, and Lua with cjson", newKeys, "SET $key " + cartJSON + ";EVALSHA $update 1 $key", is("1"), nil, writes, usualTarget},
}
