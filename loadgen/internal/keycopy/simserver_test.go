package keycopy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"headroom/loadgen/target"
	"headroom/node/record"
	"headroom/node/redis/resp"
)

// simValue is the value of a simulated key. A hash has one field. The serial number orders all writes and deletions.
type simValue struct {
	kind      kind
	serial    int
	expiresMS int64
}

// heldValue is a value that a side has had under a key.
type heldValue struct {
	Key
	serial int
}

// simData is the keys of one shard. Key.Database is the number on its own side.
type simData map[Key]simValue

// simWorld holds what the servers of a simulation share. It runs in a synctest bubble.
type simWorld struct {
	mu     sync.Mutex // guards the world and all its servers
	serial int
	conns  sync.WaitGroup
	ledger string

	// The copy is killed when it has sent commandsUntilKill more commands, if that is positive.
	commandsUntilKill int
	isKilled          bool
	kill              func()
}

func (w *simWorld) next() int {
	w.serial++
	return w.serial
}

// simCluster is one side: a single Valkey, a Valkey cluster, or a Headroom cluster behind one address.
type simCluster struct {
	*simWorld
	name       string
	isNode     bool
	roundTrip  time.Duration
	shards     []*simShard
	firstSlots []int // the first slot of each shard

	generations  [record.RedisDatabases]int // those of a node
	writes       [record.RedisDatabases]int // a node's count of writes by clients
	evictions    int
	clientWrites int
	deletedAt    map[Key]int // the serial number of each key's last deletion by a client or by expiry
	hasHeld      map[heldValue]bool
	clients      string // the reply to CLIENT LIST

	version      string // the release of a node; empty means 0.10
	lacksCounts  bool   // as a node does while a member does not respond
	hidesKeys    int    // SCAN omits this many keys of each page
	isReplica    bool
	hasFieldTTLs bool // the field of every hash has a TTL

	// onCommand sees each command of the copy that names a key, and onChange each change that it makes. onScan sees each SCAN.
	onCommand func(command string, k Key)
	onChange  func(k Key, old, now simValue)
	onScan    func(shard *simShard, database int)

	// onTime sees each TIME, and returns how long a slow command of another client delays it.
	onTime func() time.Duration
}

// simShard is a primary, with its snapshot and its replica.
type simShard struct {
	*simCluster
	addr, replicaAddr    string
	runID                int
	replID, parentReplID int
	offset, parentOffset int
	flushes, swaps       int
	data                 simData
	commands             int

	saved       simData // an earlier state, which a snapshot or a lagging replica has
	savedOffset int
	sessions    map[*simSession]bool
}

func (w *simWorld) newCluster(name string, shards int, isNode bool, roundTrip time.Duration) *simCluster {
	c := &simCluster{simWorld: w, name: name, isNode: isNode, roundTrip: roundTrip,
		deletedAt: map[Key]int{}, hasHeld: map[heldValue]bool{}}
	for i := range shards {
		c.firstSlots = append(c.firstSlots, i*16384/shards)
		c.shards = append(c.shards, &simShard{simCluster: c, addr: c.newAddr(), replicaAddr: c.newAddr(), runID: w.next(),
			replID: w.next(), data: simData{}, saved: simData{}, sessions: map[*simSession]bool{}})
	}
	return c
}

func (c *simCluster) newAddr() string { return fmt.Sprintf("%s:%d", c.name, c.next()) }

// spec returns the address of the first primary. A negative database means all of them.
func (c *simCluster) spec(database int) *target.Spec {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &target.Spec{Addrs: []string{c.shards[0].addr}, Dial: c.dial, DB: max(database, 0), NamesDB: database >= 0}
}

func (c *simCluster) owner(name string) *simShard {
	i, found := slices.BinarySearch(c.firstSlots, int(record.RedisSlot([]byte(name))))
	if !found {
		i--
	}
	return c.shards[i]
}

// all returns the keys that have not expired.
func (c *simCluster) all() simData {
	all := simData{}
	for _, s := range c.shards {
		s.expire()
		maps.Copy(all, s.data)
	}
	return all
}

// put writes a key, or deletes it if the value is zero.
func (s *simShard) put(k Key, v simValue) {
	old, exists := s.data[k]
	if !exists && v.kind == "" {
		return
	}
	if exists && old.kind != v.kind {
		s.deletedAt[k] = s.next()
	}
	s.data[k] = v
	s.hasHeld[heldValue{k, v.serial}] = true
	if v.kind == "" {
		delete(s.data, k)
	}
	s.offset++
	s.notify(func(out *resp.Writer) { out.Value(resp.List{k.Name}) })
}

// write is a client's write of a new value.
func (c *simCluster) write(k Key, kind kind, ttl time.Duration) {
	v := simValue{kind: kind, serial: c.next() + 2} // later than the deletion of a key of another type
	if ttl > 0 {
		v.expiresMS = time.Now().Add(ttl).UnixMilli()
	}
	c.owner(k.Name).put(k, v)
	c.serial += 2
	c.writes[k.Database]++
	c.clientWrites++
}

// remove is a client's deletion.
func (c *simCluster) remove(k Key) {
	c.owner(k.Name).put(k, simValue{})
	c.writes[k.Database]++
	c.clientWrites++
}

// evict drops a key, which is no deletion by a client.
func (c *simCluster) evict(k Key) {
	deletedAt := c.deletedAt[k]
	c.owner(k.Name).put(k, simValue{})
	c.deletedAt[k] = deletedAt
	c.evictions++
}

func (s *simShard) expire() {
	for k, v := range s.data {
		if v.expiresMS != 0 && v.expiresMS <= time.Now().UnixMilli() {
			s.put(k, simValue{})
		}
	}
}

func (s *simShard) notify(writeKeys func(*resp.Writer)) {
	for session := range s.sessions {
		if session.isSubscribed {
			var out resp.Writer
			out.Array(3)
			out.Value("message")
			out.Value("__redis__:invalidate")
			writeKeys(&out)
			session.send(out.Buf)
		}
	}
}

func (s *simShard) flush(database int) {
	maps.DeleteFunc(s.data, func(k Key, _ simValue) bool { return k.Database == database })
	s.flushes++
	s.offset++
	s.generations[database]++
	s.notify((*resp.Writer).Null)
}

func (s *simShard) swap(a, b int) {
	swapped := simData{}
	for k, v := range s.data {
		if k.Database == a || k.Database == b {
			k.Database = a + b - k.Database
		}
		swapped[k] = v
		s.hasHeld[heldValue{k, v.serial}] = true
	}
	s.data = swapped
	s.swaps++
	s.offset++
}

func (s *simShard) save() {
	s.saved = maps.Clone(s.data)
	s.savedOffset = s.offset
}

func (s *simShard) disconnect() {
	for session := range s.sessions {
		session.conn.Close()
		delete(s.sessions, session)
	}
}

// restart starts a new process with the saved keys.
func (s *simShard) restart() {
	s.disconnect()
	s.runID, s.replID, s.parentReplID = s.next(), s.next(), 0
	s.offset, s.parentOffset, s.savedOffset = 0, 0, 0
	s.flushes, s.swaps = 0, 0
	s.data = maps.Clone(s.saved)
	s.commands = 0
	s.changeGenerations()
}

// failOver promotes a replica with the saved keys. In a cluster, it has another address.
func (s *simShard) failOver() {
	replID, offset, flushes, swaps := s.replID, s.savedOffset, s.flushes, s.swaps
	s.restart()
	s.parentReplID, s.parentOffset = replID, offset+1
	s.offset, s.savedOffset = offset, offset
	s.flushes, s.swaps = flushes, swaps
	if len(s.shards) > 1 {
		s.addr, s.replicaAddr = s.replicaAddr, s.addr
	}
}

// loseThird is a failure of other nodes of a Headroom cluster, which breaks no connection.
func (s *simShard) loseThird() {
	maps.DeleteFunc(s.data, func(k Key, _ simValue) bool { return record.RedisSlot([]byte(k.Name))%3 == 0 })
	s.changeGenerations()
}

func (c *simCluster) changeGenerations() {
	for i := range c.generations {
		c.generations[i]++
	}
}

// reshard moves the border between the first two shards.
func (c *simCluster) reshard(border int) {
	c.firstSlots[1] = border
	for _, s := range c.shards[:2] {
		for k, v := range s.data {
			if to := c.owner(k.Name); to != s {
				deletedAt := c.deletedAt[k]
				s.put(k, simValue{})
				to.put(k, v)
				c.deletedAt[k] = deletedAt
			}
		}
	}
	c.shards[0].save()
	c.shards[1].save()
}

// simSession is one connection.
type simSession struct {
	*simShard
	conn         net.Conn
	outbox       chan simPacket
	database     int
	isSubscribed bool
	queued       [][]string // the open transaction; nil outside one
	stalledUntil time.Time
}

type simPacket struct {
	due  time.Time
	data []byte
}

func (s *simSession) send(data []byte) {
	s.outbox <- simPacket{time.Now().Add(max(s.roundTrip, time.Until(s.stalledUntil))), data}
}

func (c *simCluster) dial(addr string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.IndexFunc(c.shards, func(s *simShard) bool { return s.addr == addr })
	if i < 0 || c.isKilled {
		return nil, errors.New("connection refused")
	}

	near, far := net.Pipe()
	s := &simSession{simShard: c.shards[i], conn: far, outbox: make(chan simPacket, 1024)}
	s.sessions[s] = true
	c.conns.Go(s.serve)
	c.conns.Go(func() {
		for p := range s.outbox {
			time.Sleep(time.Until(p.due))
			_, _ = far.Write(p.data) // serve notices a closed connection
		}
	})
	return near, nil
}

func (s *simSession) serve() {
	var input []byte
	buf := make([]byte, 4096)
	for n, err := s.conn.Read(buf); err == nil; n, err = s.conn.Read(buf) {
		input = append(input, buf[:n]...)

		s.mu.Lock()
		s.expire()
		var out resp.Writer
		for s.sessions[s] && !s.isKilled {
			args, rest, err := resp.Parse(nil, input)
			if err != nil || len(args) == 0 {
				break
			}
			input = rest

			var words []string
			for _, a := range args {
				words = append(words, string(a))
			}
			s.handle(&out, words)
			s.commands++
			if s.commandsUntilKill--; s.commandsUntilKill == 0 {
				s.isKilled = true
				s.kill()
			}
		}
		if s.isKilled {
			s.conn.Close()
		}
		s.send(out.Buf)
		s.mu.Unlock()
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, s)
	close(s.outbox)
}

func (s *simSession) handle(out *resp.Writer, words []string) {
	switch {
	case words[0] == "MULTI":
		s.queued = [][]string{}
		out.OK()
	case words[0] == "EXEC":
		out.Array(len(s.queued))
		for _, queued := range s.queued {
			s.execute(out, queued)
		}
		s.queued = nil
	case s.queued != nil:
		s.queued = append(s.queued, words)
		out.Status("QUEUED")
	default:
		s.execute(out, words)
	}
}

func (s *simSession) execute(out *resp.Writer, words []string) {
	switch command := strings.Join(words[:min(2, len(words))], " "); {
	case command == "PING" && s.isSubscribed:
		out.Value(resp.List{"pong", ""})
	case command == "PING":
		out.Status("PONG")
	case command == "TIME":
		now := time.Now()
		if s.onTime != nil {
			now = now.Add(s.onTime())
			s.stalledUntil = now
		}
		out.Value(resp.List{fmt.Sprint(now.Unix()), fmt.Sprint(now.Nanosecond() / 1000)})
	case command == "INFO":
		out.Value(s.info())
	case command == "SCRIPT LOAD":
		out.Value("name")
	case words[0] == "EVAL":
		s.writes[s.database]++
		out.Null()
	case command == "CLIENT LIST":
		out.Value(s.clients)
	case command == "CLIENT TRACKING" && s.isNode, words[0] == "CLUSTER" && len(s.shards) == 1:
		out.Error("ERR not supported")
	case command == "CLUSTER SLOTS":
		out.Value(s.slots())
	case words[0] == "INFO" || words[0] == "CLIENT" || words[0] == "CLUSTER":
		out.Value("")
	case words[0] == "SUBSCRIBE":
		s.isSubscribed = !s.isNode
		out.Value(resp.List{"subscribe", words[1], 1})
	case words[0] == "SELECT" && parseInt(words[1]) >= int64(record.RedisDatabases):
		out.Error("ERR DB index is out of range")
	case words[0] == "DBSIZE":
		out.Value(s.sizes()[s.database])
	case words[0] == "SELECT":
		s.database = int(parseInt(words[1]))
		out.OK()
	case words[0] == "SCAN":
		out.Value(s.scan(words[1], int(parseInt(words[3]))))
	case words[0] == "MEMORY":
		out.Value(100)
	default:
		k := Key{s.database, words[1]}
		if words[0] == "EVALSHA" {
			k.Name = words[3]
		}
		if s.owner(k.Name) != s.simShard {
			out.Error(resp.Error("MOVED 0 " + s.owner(k.Name).addr))
			return
		}
		if s.onCommand != nil {
			s.onCommand(words[0], k)
		}

		old := s.data[k]
		s.executeOnKey(out, k, words)
		if now := s.data[k]; now != old && s.onChange != nil {
			s.onChange(k, old, now)
		}
	}
}

// runScript imitates writeScript.
func (s *simSession) runScript(out *resp.Writer, k Key, args []string) {
	v, rest := s.data[k], args[3+parseInt(args[2]):]
	isSame := v.kind == "" && args[0] == "none" ||
		args[0] == string(v.kind) && parseInt(args[1]) == cmp.Or(v.expiresMS, -1) && parseInt(args[2+parseInt(args[2])]) == int64(v.serial)
	if !isSame {
		out.Null()
		return
	}
	for len(rest) > 0 {
		end := 1 + parseInt(rest[0])
		s.executeOnKey(&resp.Writer{}, k, rest[1:end])
		rest = rest[end:]
	}
	out.OK()
}

func (s *simSession) executeOnKey(out *resp.Writer, k Key, words []string) {
	v, exists := s.data[k]
	needs := map[string]kind{"STRLEN": stringKind, "GET": stringKind, "HLEN": hashKind, "HGETALL": hashKind}[words[0]]
	if exists && needs != "" && v.kind != needs {
		out.Error("WRONGTYPE")
		return
	}

	switch {
	case words[0] == "EVALSHA":
		s.runScript(out, k, words[4:])
		return
	case words[0] == "SET" && exists && slices.Contains(words, "NX"):
		out.Null()
		return
	case words[0] == "SET" && slices.Contains(words, "PXAT"):
		s.put(k, simValue{stringKind, int(parseInt(words[2])), parseInt(words[5])})
	case words[0] == "SET":
		s.put(k, simValue{kind: stringKind, serial: int(parseInt(words[2]))})
	case words[0] == "HSET":
		s.put(k, simValue{kind: hashKind, serial: int(parseInt(words[3]))})
	case words[0] == "DEL":
		s.put(k, simValue{})
	case words[0] == "PEXPIREAT":
		v.expiresMS = parseInt(words[2])
		s.put(k, v)
	}

	replies := map[string]any{"TYPE": string(v.kind), "GET": strconv.Itoa(v.serial), "HGETALL": resp.List{"f", strconv.Itoa(v.serial)},
		"PEXPIRETIME": int(v.expiresMS), "HPTTL": resp.List{-1}}
	if s.hasFieldTTLs {
		replies["HPTTL"] = resp.List{1000}
	}
	if !exists {
		replies = map[string]any{"TYPE": "none", "GET": resp.List{}, "HGETALL": resp.List{}, "PEXPIRETIME": -2}
	} else if v.expiresMS == 0 {
		replies["PEXPIRETIME"] = -1
	}
	if reply, ok := replies[words[0]]; ok {
		out.Value(reply)
	} else {
		out.Value(1)
	}
}

// scan uses the last name of a page as its cursor.
func (s *simSession) scan(cursor string, count int) resp.List {
	if s.onScan != nil && count > 1 { // the search for databases asks for one key
		s.onScan(s.simShard, s.database)
	}

	var names []string
	for k := range s.data {
		if k.Database == s.database && k.Name > cursor {
			names = append(names, k.Name)
		}
	}
	slices.Sort(names)

	next := "0"
	if len(names) > count {
		names = names[:count]
		next = names[count-1]
	}
	page := resp.List{}
	for _, name := range names[min(s.hidesKeys, len(names)):] {
		page = append(page, name)
	}
	return resp.List{next, page}
}

func (c *simCluster) slots() (ranges resp.List) {
	node := func(addr string) resp.List {
		host, port, _ := net.SplitHostPort(addr)
		return resp.List{host, int(parseInt(port)), addr}
	}
	for i, s := range c.shards {
		last := 16383
		if i+1 < len(c.shards) {
			last = c.firstSlots[i+1] - 1
		}
		ranges = append(ranges, resp.List{c.firstSlots[i], last, node(s.addr), node(s.replicaAddr)})
	}
	return ranges
}

func (s *simShard) sizes() map[int]int {
	sizes := map[int]int{}
	for k := range s.data {
		sizes[k.Database]++
	}
	return sizes
}

func (s *simShard) info() string {
	var b strings.Builder
	b.WriteString("role:master\r\n# Keyspace\r\n")
	for database, n := range s.sizes() {
		fmt.Fprintf(&b, "db%d:keys=%d\r\n", database, n)
	}

	if s.isReplica {
		b.WriteString("role:slave\r\nmaster_link_status:up\r\n")
	}

	if s.isNode {
		fmt.Fprintf(&b, "headroom_addr:%s\r\nprocess_id:%d\r\n", s.addr, s.runID)
		fmt.Fprintf(&b, "headroom_version:%s\r\n", cmp.Or(s.version, "0.10.0"))
		for database, generation := range s.generations {
			fmt.Fprintf(&b, "headroom_generation_db%d:%s.%d\r\n", database, s.name, generation)
		}
		if s.lacksCounts {
			return b.String()
		}

		fmt.Fprintf(&b, "headroom_evictions:%d\r\n", s.evictions)
		for database, writes := range s.writes {
			fmt.Fprintf(&b, "headroom_writes_db%d:%d\r\n", database, writes)
		}
		return b.String()
	}

	fmt.Fprintf(&b, "run_id:%d\r\nmaster_replid:%d\r\nmaster_replid2:%d\r\n", s.runID, s.replID, s.parentReplID)
	fmt.Fprintf(&b, "master_repl_offset:%d\r\nsecond_repl_offset:%d\r\n", s.offset, s.parentOffset)
	fmt.Fprintf(&b, "evicted_keys:%d\r\ntotal_commands_processed:%d\r\ncmdstat_info:calls=1\r\n", s.evictions, s.commands)
	fmt.Fprintf(&b, "rdb_changes_since_last_save:%d\r\n", s.clientWrites)
	fmt.Fprintf(&b, "cmdstat_flushdb:calls=%d\r\ncmdstat_swapdb:calls=%d\r\n", s.flushes, s.swaps)
	return b.String()
}
