package redis

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"headroom/node/gateway"
	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/member/stats"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

// worker implements gateway.Handler.
type worker struct {
	*gateway.Worker
	gateway *Gateway
	session *session // that of Conn
	args    [][]byte // the current request
	// lacksArgument means that AdmitPartial has discarded an argument of the incomplete request.
	lacksArgument bool

	pipeline
	wave       wave
	lookups    member.Lookups  // scratch space of readFromMemory
	prefetched []record.Digest // scratch space of prefetchBatches
	executor   redis.Executor

	keySampler, waveSampler stats.Sampler
}

// newWorker starts the samplers at random, so that the requests of short-lived workers are sampled too.
func newWorker(g *Gateway, w *gateway.Worker) *worker {
	own := &worker{Worker: w, gateway: g, keySampler: stats.Sampler(rand.Uint32()), waveSampler: stats.Sampler(rand.Uint32())}
	w.AddBuffers(&own.calls, &own.replies, &own.wave.body)
	return own
}

const (
	errNoLogin resp.Error = "NOAUTH Authentication required."
	errStale   resp.Error = "UNAVAILABLE the node was paused, and the command is too old; it was not applied"
)

var (
	errLongLogin = errors.New("too large a request before AUTH")
	errHTTP      = errors.New("this port does not serve HTTP")
	errSnapshot  = errors.New("this is an RDB snapshot; set aof-use-rdb-preamble no on the source, and rewrite its append-only file")
)

// HandleInput implements gateway.Handler. It adds commands to the pipeline, and runs them when the pipeline is full
// or the input ends.
func (w *worker) HandleInput(in []byte) (rest []byte, err error) {
	if w.Conn.Session == nil {
		slotMap := w.gateway.topology.Load().scans.evidenceAtConnect()
		w.Conn.Session = &session{id: w.gateway.lastClientID.Add(1), slotMap: slotMap, waveSize: maxWaveSteps}
	}
	w.session = w.Conn.Session.(*session)

	for len(in) > 0 {
		if len(w.steps) >= maxWaveSteps {
			w.session.isBulkLoad = true
			if err := w.drain(); err != nil {
				return in, err
			}
		}

		rest, err := w.parse(in)
		if err == resp.ErrIncomplete {
			break
		}
		if err != nil {
			return in, w.closeMalformed(err)
		}

		if len(w.args) > 0 {
			if err := w.handle(in[:len(in)-len(rest)]); err != nil {
				return in, err
			}
			w.gateway.Stats().Requests.Add(w.Conn.Stripe, 1)
		}
		in = rest
	}
	return in, w.endInput(in)
}

// parse sets w.args to the first request of in.
func (w *worker) parse(in []byte) (rest []byte, err error) {
	// An append-only file begins with a snapshot by default. Lines of its values would run as inline commands.
	if in[0] != '*' && (bytes.HasPrefix(in, []byte("REDIS00")) || bytes.HasPrefix(in, []byte("VALKEY0"))) {
		return nil, errSnapshot
	}

	w.args, rest, err = resp.Parse(w.args[:0], in)
	if err == resp.ErrIncomplete && len(in) > gateway.MaxBytesBeforeLogin && !w.isAuthorized() {
		return nil, errLongLogin
	}

	// A RESP array begins with '*'. The remaining checks apply only to inline commands, which are plain lines of
	// text.
	if in[0] == '*' || len(w.args) == 0 {
		return rest, err
	}

	switch name := w.args[0]; {
	case isWord(name, "post") || isWord(name, "host:"):
		return nil, errHTTP // a web page can post to a loopback port, and the body would run as inline commands
	case bytes.HasPrefix(name, []byte("#TS:")):
		w.args = w.args[:0] // an append-only file's timestamp
	}
	return rest, err
}

func isWord(arg []byte, word string) bool { return bytes.EqualFold(arg, []byte(word)) }

// closeMalformed replies to the earlier commands and to input that cannot be parsed.
func (w *worker) closeMalformed(cause error) error {
	if err := w.drain(); err != nil {
		return err
	}

	out := resp.Writer{Buf: w.Out}
	out.Error("ERR Protocol error: " + resp.Error(cause.Error()))
	w.gateway.countReply(out.Buf[len(w.Out):])
	w.Out = out.Buf
	return errors.Join(gateway.ErrMalformed, cause)
}

// requestCopies is the number of copies of a large request that a worker holds: the input, the call and the batch.
const requestCopies = 3

// AdmitPartial implements gateway.Handler. A request declares only the size of the argument that is arriving, so it is
// charged up to the end of that. If it is not admitted, that argument is discarded, and the request fails once it has ended.
func (w *worker) AdmitPartial(in []byte) ([]byte, error) {
	if len(in) < inflight.LargeRequestBytes || w.ChargedBytes > 0 {
		return in, nil
	}

	start, end := resp.Arriving(in)
	size := min(end, record.MaxSize+inflight.LargeRequestBytes)
	if w.admit(size, requestCopies*size) {
		return w.GrowInput(in, size), nil
	}
	if end == len(in) {
		return in, nil
	}

	// The last byte is left for the next read, because only new input leads to HandleInput.
	w.lacksArgument = true
	_, err := io.CopyN(io.Discard, w.Conn, int64(end-len(in)-1))
	return append(in[:start], "$0\r\n\r"...), err
}

// Reset implements gateway.Handler.
func (w *worker) Reset() {
	w.resetPipeline()
	w.session = nil
	w.lacksArgument = false
	w.executor = redis.Executor{} // it aliases other buffers
	clear(w.args[:cap(w.args)])
	if cap(w.args) > maxWaveSteps {
		w.args = nil
	}
}

// handle handles w.args, whose encoding is request.
func (w *worker) handle(request []byte) (err error) {
	i, rejection := w.check()
	if w.lacksArgument {
		w.lacksArgument, rejection = false, errNoMemory
	}
	if rejection != "" {
		w.reject(rejection)
		return nil
	}

	switch c := redis.Commands[i]; {
	case c.Name == "multi" || c.Name == "exec" || c.Name == "discard":
		w.controlTransaction(c)
	case c.IsScript():
		err = w.handleScript(c)
	case w.session.transaction != nil && c.Name != "quit" && c.Name != "reset":
		w.enqueue(c, request)
	case c.HasKeys():
		if len(request) >= inflight.LargeRequestBytes {
			w.calls = buffers.Grow(w.calls, len(request))
		}
		w.addCommand(c, w.args[1:])
	case c.Name == "select": // it need not wait for earlier commands, which know their database
		w.addReplyOf(c, w.args[1:])
	default:
		err = w.runAlone(c)
	}

	if err == nil {
		w.gateway.calls[i].Add(w.Conn.Stripe, 1)
	}
	return err
}

// check returns the index in redis.Commands of w.args, or the reason why the command cannot run here.
func (w *worker) check() (int, resp.Error) {
	i, ok := redis.Find(w.args[0])
	if !ok {
		return 0, errorf("%s unknown command '%.64s': Headroom serves only the commands that COMMAND lists, "+
			"without lists, sets, streams, WATCH or pub/sub", unsupportedCode(w.args[0]), w.args[0])
	}

	c := redis.Commands[i]
	denial := w.checkAccess(c.Name, accessOf(c))
	switch {
	case !c.Accepts(len(w.args)), c.KeyStep == 2 && len(w.args)%2 == 0:
		return 0, redis.ArityError(c.Name)
	case denial != "":
		return 0, denial
	case c.Subcommands != nil && len(w.args) > 1 && !slices.Contains(c.Subcommands, lower(w.args[1])):
		return 0, errorf("%s unknown subcommand '%.64s': Headroom supports only %s %s",
			unsupportedCode(w.args[0]), w.args[1], c.Name, strings.Join(c.Subcommands, ", "))
	case c.Name == "msetnx" && len(w.args) > 3:
		return 0, "UNSUPPORTED Headroom runs MSETNX only with one key, because it has no atomicity across keys"
	case c.Name == "mset" && w.needsAtomicityAcrossKeys(c):
		return 0, errMSETAcrossKeys
	case c.Group == redis.Connection || c.Group == redis.Server:
		return i, ""
	}

	t := w.gateway.topology.Load()
	switch {
	case c.Writes && w.Conn.Stale:
		return 0, errStale
	case w.gateway.cfg.ClusterMode && len(keyArgs(c, w.args[1:])) > 0:
		return i, t.redirect(c, keyArgs(c, w.args[1:]), &w.session.slotMap)
	}
	return i, ""
}

// reject replies with an error, and makes an open transaction fail.
func (w *worker) reject(err resp.Error) {
	if t := w.session.transaction; t != nil {
		t.failure = cmp.Or(t.failure, err)
	}
	w.addError(err)
}

// A handler runs a command that names no key. args follow the command's name. If it fails, its output is discarded.
type handler func(w *worker, out *resp.Writer, args [][]byte) resp.Error

// handlers has the commands of redis.Commands that name no key, except for those of transactions.
var handlers = map[string]handler{
	"scan": (*worker).scan, "keys": (*worker).keys, "dbsize": (*worker).databaseSize,
	"flushdb": (*worker).flushDatabase, "flushall": (*worker).flushAll, "script": (*worker).script,

	"hello": (*worker).hello, "auth": (*worker).auth, "select": (*worker).selectDatabase, "client": (*worker).client,
	"reset": (*worker).resetSession, "quit": acknowledge,

	"ping": ping, "echo": ping, "time": (*worker).time, "info": (*worker).info, "role": role, "config": (*worker).config,
	"command": describeCommands, "cluster": (*worker).cluster, "readonly": acknowledge, "readwrite": acknowledge, "unwatch": acknowledge,
}

// runAlone runs a command that names no key, after all earlier commands.
func (w *worker) runAlone(c *redis.Command) error {
	if err := w.drain(); err != nil {
		return err
	}
	if err := w.FlushIfFull(); err != nil {
		return err
	}

	start := len(w.Out)
	w.Out = w.appendReplyOf(w.Out, c, w.args[1:])
	w.gateway.countReply(w.Out[start:])
	if c.Name == "quit" {
		return io.EOF
	}
	return nil
}

// addReplyOf runs the handler of c at once, and adds its reply to the pipeline.
func (w *worker) addReplyOf(c *redis.Command, args [][]byte) {
	out := w.replyWriter()
	out.Buf = w.appendReplyOf(out.Buf, c, args)
	w.addReply(out)
}

// appendReplyOf runs the handler of c, and appends its reply to b.
func (w *worker) appendReplyOf(b []byte, c *redis.Command, args [][]byte) []byte {
	out := resp.Writer{Buf: b, RESP3: w.session.resp3}
	if err := handlers[c.Name](w, &out, args); err != "" {
		out.Buf = b
		out.Error(err)
	}
	return out.Buf
}

func errorf(format string, args ...any) resp.Error { return resp.Error(fmt.Sprintf(format, args...)) }

func lower(arg []byte) string { return string(bytes.ToLower(arg)) }
