package redis

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"headroom/node/gateway/logins"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
	"headroom/node/redis/script"
	"headroom/node/wire"
)

// A script's source code travels with each call, so that any master can run it. SCRIPT LOAD stores it in
// redis.ScriptDatabase, where the other nodes find it. SCRIPT FLUSH truncates that database.

const (
	maxCachedScriptBytes = 16 << 20
	cacheEntryBytes      = 128 // the memory of a cached script without its source code
	scriptNameBytes      = 40  // a SHA-1 hash in hexadecimal

	errNoScript resp.Error = "NOSCRIPT No matching script. Please use EVAL."
)

var scriptSet = record.RedisSet(redis.ScriptDatabase)

// scriptCache holds the scripts that this node has seen since the last SCRIPT FLUSH on any node.
type scriptCache struct {
	// usedKeys marks the keys of redis.ScriptDatabase, by their number, whose scripts have run since the last tick.
	usedKeys [256]atomic.Bool

	mu      sync.RWMutex // guards all below
	flush   uint32       // the result of Node.LastTruncation for which the entries are valid
	sources map[string][]byte
	bytes   int
}

func (c *scriptCache) get(flush uint32, name string) (source []byte, ok bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	source, ok = c.sources[name]
	return source, ok && flush == c.flush
}

// add stores a copy of a script. A full cache drops random entries.
func (c *scriptCache) add(flush uint32, source []byte) {
	name := script.Name(source)
	if _, ok := c.get(flush, name); ok || len(source) > script.MaxSourceBytes {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sources == nil || flush != c.flush {
		c.flush = flush
		c.sources = map[string][]byte{}
		c.bytes = 0
	}
	if _, ok := c.sources[name]; ok { // another connection was faster
		return
	}

	c.bytes += cacheEntryBytes + len(source)
	for victim, s := range c.sources {
		if c.bytes <= maxCachedScriptBytes {
			break
		}
		delete(c.sources, victim)
		c.bytes -= cacheEntryBytes + len(s)
	}
	c.sources[name] = bytes.Clone(source)
}

// markUsed marks the key under which the script with that name is stored.
func (c *scriptCache) markUsed(name string) {
	key, _ := strconv.ParseUint(name[:2], 16, 8) // the name of a cached script is valid
	if !c.usedKeys[key].Load() {
		c.usedKeys[key].Store(true)
	}
}

// renewUsedScripts reads the stored scripts that have run from the cache. The LRU policy would otherwise evict them, and
// the other nodes would not find them.
func (g *Gateway) renewUsedScripts() {
	if !g.topology.Load().EvictsLRU {
		return
	}
	for key := range g.scripts.usedKeys {
		if g.scripts.usedKeys[key].Swap(false) {
			d := record.RedisDigest(redis.ScriptDatabase, fmt.Appendf(nil, "%02x", key))
			g.node.Submit(&txn.Request{
				Request:     wire.Request{Digest: d, DeadlineMS: uint32(requestTimeout.Milliseconds())},
				Kind:        wire.KindGet,
				From:        txn.RequestSource{Conn: replyDiscarder{}},
				FromGateway: true,
				Deadline:    g.cfg.Requests.Now().Add(requestTimeout),
			})
		}
	}
}

// replyDiscarder is a gateway.Caller that needs no replies.
type replyDiscarder struct{}

func (replyDiscarder) Replied(uint64, *wire.Reply) {}

// keyArgs returns the arguments of a command from its first key on, or none if it has no key. args follow its name. For a
// script, the result is only its first key.
func keyArgs(c *redis.Command, args [][]byte) [][]byte {
	switch {
	case c.HasKeys():
		return args
	case c.IsScript():
		keys, _, _ := redis.SplitScriptArgs(args) // the master reports an error
		return keys[:min(len(keys), 1)]
	}
	return nil
}

// handleScript handles EVAL and its variants.
func (w *worker) handleScript(c *redis.Command) error {
	if strings.HasPrefix(c.Name, "evalsha") {
		source, failure, err := w.findScript(w.args[1])
		if err != nil {
			return err
		}
		if failure != "" {
			w.reject(failure)
			return nil
		}
		w.args[1] = source
	} else {
		w.gateway.scripts.add(w.gateway.node.LastTruncation(scriptSet), w.args[1])
	}

	if w.session.transaction == nil {
		w.addScript(c, w.args[1:])
		return nil
	}

	// The transaction keeps the source code, which thus counts towards its limit.
	var request resp.Writer
	request.Array(len(w.args))
	for _, a := range w.args {
		request.Bulk(a)
	}
	w.enqueue(c, request.Buf)
	return nil
}

// addScript adds a script to the pipeline. A script without keys runs on the master of the empty key, which it cannot use.
func (w *worker) addScript(c *redis.Command, args [][]byte) {
	var key []byte
	if keys := keyArgs(c, args); len(keys) > 0 {
		key = keys[0]
	} else { // a copy runs a script without keys to alert the other copies
		w.gateway.node.CountWrite(w.session.database)
	}

	queue := w.queueForClient(key)
	w.queues[queue].onMaster = true // only the master limits the work of a request
	w.countWrite(c)
	w.addStep(c, queue, args)
}

// findScript returns the source code of a script. Unless that is cached, it runs the pipeline first, and may return its error.
func (w *worker) findScript(nameArg []byte) (source []byte, failure resp.Error, err error) {
	if len(nameArg) != scriptNameBytes {
		return nil, errNoScript, nil
	}
	name := lower(nameArg)
	flush := w.gateway.node.LastTruncation(scriptSet)
	if source, ok := w.gateway.scripts.get(flush, name); ok {
		w.gateway.scripts.markUsed(name)
		return source, "", nil
	}

	if err := w.drain(); err != nil {
		return nil, "", err
	}

	source, failure = w.callScriptDatabase("hget", []byte(name))
	if failure != "" || script.Name(source) != name {
		return nil, cmp.Or(failure, errNoScript), nil
	}
	w.gateway.scripts.add(flush, source)
	return source, "", nil
}

// callScriptDatabase runs a command on the key for the script that args[0] names, and returns the string in its reply.
// The pipeline must be empty.
func (w *worker) callScriptDatabase(command string, args ...[]byte) (text []byte, failure resp.Error) {
	key := args[0][:2] // the first two digits of the script's name; see redis.ScriptDatabase
	queue := w.queueFor(record.RedisDigest(redis.ScriptDatabase, key), key)
	w.queues[queue].database = redis.ScriptDatabase
	w.addStep(redis.Named([]byte(command)), queue, args)

	err := w.drainTo(func(s *step) error {
		line, rest, _ := bytes.Cut(s.reply, []byte("\r\n"))
		if line[0] == '-' {
			failure = resp.Error(line[1:])
		}
		text = bytes.Clone(bytes.TrimSuffix(rest, []byte("\r\n")))
		return nil
	})
	if err != nil { // the node is stopping
		w.resetPipeline()
		return nil, errUnavailable
	}
	return text, failure
}

// script implements SCRIPT.
func (w *worker) script(out *resp.Writer, args [][]byte) resp.Error {
	switch sub := lower(args[0]); {
	case sub == "load" && len(args) == 2:
		return w.loadScript(out, args[1])
	case sub == "exists" && len(args) > 1:
		return w.scriptsExist(out, args[1:])
	case sub == "flush":
		if denial := w.checkAccess("script|flush", logins.Flush); denial != "" {
			return denial
		}
		return w.truncate(out, args[1:], []string{scriptSet})
	default:
		return redis.ArityError("script|" + sub)
	}
}

func (w *worker) loadScript(out *resp.Writer, source []byte) resp.Error {
	if _, err := script.Compile(source); err != "" {
		return err
	}
	name := []byte(script.Name(source))
	flush := w.gateway.node.LastTruncation(scriptSet)

	// errFull is ignored, because clients need scripts to release their locks even if the namespace is full. The
	// script is then only in this node's cache. Other nodes reply NOSCRIPT, and their clients load the script there.
	if _, err := w.callScriptDatabase("script", name, source); err != "" && err != errFull {
		return err
	}
	w.gateway.scripts.add(flush, source)
	out.Bulk(name)
	return ""
}

func (w *worker) scriptsExist(out *resp.Writer, names [][]byte) resp.Error {
	out.Array(len(names))
	for _, name := range names {
		_, failure, _ := w.findScript(name) // the pipeline is empty
		if failure != "" && failure != errNoScript {
			return failure
		}
		out.Flag(failure == "")
	}
	return ""
}
