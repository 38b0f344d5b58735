package redis

import (
	"encoding/binary"
	"slices"

	"headroom/node/internal/scratch"
	"headroom/node/record"
	"headroom/node/redis/resp"
	"headroom/node/redis/script"
)

// The bins of a key's record. The key is a bin, so that a get returns it. Stored data depends on these names.
const (
	deadlineBin = "e" // the last Unix millisecond in which the key exists; absent without a TTL
	hashBin     = "h" // names and values alternate, each a uvarint length and that many bytes
	keyBin      = "k"
	stringBin   = "s"
)

// kind is the type of a key, as TYPE names it.
type kind string

const (
	missing    kind = "none"
	stringKind kind = "string"
	hashKind   kind = "hash"
	opaque     kind = "unknown" // the bins were not read, or another client has replaced them
)

const (
	// MaxReplyBytes limits the reply to a read, which may name a large field many times.
	MaxReplyBytes = 64 << 20
	// maxResponseBytes limits the replies to a Request, which share one frame. The largest value fits.
	maxResponseBytes = record.MaxSize + 32<<10
	// maxWork limits the bytes that a Request may visit or fill, other than its arguments and replies. Its master
	// holds a lock meanwhile.
	maxWork = 16 << 20
)

var setNames = func() (sets [ScriptDatabase + 1]string) {
	for i := range sets {
		sets[i] = record.RedisSet(uint8(i))
	}
	return sets
}()

// Executor runs commands on one key at a time. The zero value is ready to use.
type Executor struct {
	Buffers scratch.Pool // lends the buffers for large records; may be nil

	nowMS int64

	key        []byte
	kind       kind
	text       []byte // the value of a string
	ownsText   bool   // text is a copy, which may be modified
	hash       hash
	deadlineMS int64 // zero without a TTL
	changed    bool

	command *Command
	args    [][]byte
	out     resp.Writer
	work    int // the bytes visited or filled since Load; see maxWork

	scripts script.Cache
	find    func(name []byte) *Command // Named, to which the functions in Commands cannot refer without a cycle

	reply, response, body []byte // scratch space for Apply
}

// Stored is a record as a node has read it.
type Stored struct {
	Exists bool
	Bins   record.Bins
}

// Load makes a record the current key, as of the Unix time nowMS. It reports whether the record's exact expiry has
// passed. The Executor aliases the bins, and does not modify them.
func (e *Executor) Load(s Stored, nowMS int64) (expired bool) {
	e.remove()
	e.nowMS = nowMS
	e.key = nil
	e.work = 0
	e.changed = false
	if !s.Exists {
		return false
	}

	e.kind = opaque
	for bin := range s.Bins.All() {
		switch b, _ := bin.Value.Bytes(); bin.Name {
		case deadlineBin:
			e.deadlineMS, _ = bin.Value.Int()
		case keyBin:
			e.key = b
		case stringBin:
			e.kind, e.text = stringKind, b
		case hashBin:
			e.kind, e.hash.packed = hashKind, b
		}
	}

	if e.deadlineMS != 0 && e.deadlineMS < nowMS {
		e.remove()
	}
	return e.changed
}

// ExpiryOf returns the expiry, in Unix seconds, that the header of a key's record needs. It is zero without a TTL.
func ExpiryOf(bins record.Bins) uint32 {
	deadline, _ := bins.Get(deadlineBin)
	deadlineMS, _ := deadline.Int()
	return expiryAfter(deadlineMS)
}

func expiryAfter(deadlineMS int64) uint32 {
	if deadlineMS <= 0 {
		return 0
	}
	return uint32(min(deadlineMS/1000+1, record.MaxExpiry))
}

// IsInHeader reports whether the header of a live record is enough for reading that part of its key at nowMS. expiry is the
// header's, in Unix seconds. During a key's last second, only the body says whether the key still exists. A restore by
// release 0.9 or earlier may have moved the header's expiry by another second.
func (p Part) IsInHeader(expiry uint32, nowMS int64) bool {
	if expiry == 0 {
		return p != WholeKey
	}
	return p == Existence && nowMS/1000+2 < int64(expiry)
}

// Run runs the first of the calls on the current key, and appends its reply to w. ok is false if the call is corrupt.
func (e *Executor) Run(w *resp.Writer, calls []byte) (rest []byte, ok bool) {
	if rest, ok = e.cutCall(calls); !ok {
		return nil, false
	}

	e.out, e.find = *w, Named
	if err := e.call(e.command, e.args); err != "" {
		w.Error(err)
	} else {
		*w = e.out
	}
	return rest, true
}

// call runs a command on the current key. If the command meets a corrupt part of a hash, the key loses its type.
func (e *Executor) call(c *Command, args [][]byte) resp.Error {
	hadChanged := e.changed
	err := c.run(e, args)
	if e.hash.isCorrupt {
		e.hash.reset()
		e.kind, e.changed = opaque, hadChanged
		return errWrongType
	}
	return err
}

// Result is the outcome of a Request. Its slices must not be modified, and are valid until the next call of the Executor.
type Result struct {
	Response []byte
	Changed  bool
	Body     []byte // the new record if Changed is set; nil means that the record is deleted
	Expiry   uint32 // the first Unix second after the exact expiry, or zero
}

// Apply runs an encoded Request on a record. After record.ErrTooBig or record.ErrCorrupt, no call has an effect.
func (e *Executor) Apply(request []byte, s Stored, nowMS int64) (Result, error) {
	var q Request
	calls, ok := q.parse(request)
	if !ok {
		return Result{}, record.ErrCorrupt
	}

	// The most common write needs neither the stored record nor a command's options.
	if value, ok := cutPlainSet(calls); ok {
		e.setText(value)
		e.clearDeadline()
		err := e.encode(&q)
		return Result{Response: okResponse, Changed: true, Body: e.body}, err
	}

	e.Load(s, nowMS)
	return e.applyCalls(&q, calls)
}

// applyCalls runs the calls of q on the current key.
func (e *Executor) applyCalls(q *Request, calls []byte) (Result, error) {
	e.response = e.response[:0]
	for len(calls) > 0 {
		w := resp.Writer{Buf: e.reply[:0], RESP3: q.RESP3}
		var ok bool
		if calls, ok = e.Run(&w, calls); !ok {
			return Result{}, record.ErrCorrupt
		}
		e.reply = w.Buf
		e.response = appendSized(e.response, w.Buf)
		if len(e.response) > maxResponseBytes || e.work > maxWork {
			return Result{}, record.ErrTooBig
		}
	}

	r := Result{Response: e.response, Changed: e.changed}
	if !e.changed || e.kind == missing {
		return r, nil
	}
	r.Expiry = expiryAfter(e.deadlineMS)

	err := e.encode(q)
	r.Body = e.body
	return r, err
}

// encode sets e.body to the record of the current key.
func (e *Executor) encode(q *Request) (err error) {
	bins := make([]record.Bin, 0, 3)
	if e.deadlineMS != 0 {
		bins = append(bins, record.Bin{Name: deadlineBin, Value: record.Int(e.deadlineMS)})
	}

	key := record.Bin{Name: keyBin, Value: record.Bytes(q.Key)}
	switch e.kind {
	case hashKind:
		e.body, err = e.encodeHash(setNames[q.Database], append(bins, record.Bin{Name: hashBin, Value: record.Bytes(nil)}), key)
	case stringKind:
		bins = append(bins, key, record.Bin{Name: stringBin, Value: record.Bytes(e.text)})
		e.body, err = record.AppendBody(scratch.Take(e.Buffers, e.body, len(e.text)), setNames[q.Database], record.Value{}, bins)
	default:
		err = record.ErrCorrupt
	}
	return err
}

// encodeHash returns the record of a hash. The last of the bins is an empty hashBin, and the key follows it. To copy the
// fields only once, encodeHash encodes that record, and then writes it again from the empty bin's length on.
func (e *Executor) encodeHash(set string, bins []record.Bin, key record.Bin) ([]byte, error) {
	size := e.hash.packedSize()
	b, err := record.AppendBody(scratch.Take(e.Buffers, e.body, size), set, record.Value{}, append(bins, key))
	if err != nil {
		return b, err
	}

	var short [128]byte                         // avoids an allocation for a typical key
	tail, _ := record.AppendBin(short[:0], key) // AppendBody has accepted it
	b = binary.AppendUvarint(b[:len(b)-len(tail)-1], uint64(size))
	if len(b)+size+len(tail) > record.MaxSize {
		return b[:0], record.ErrTooBig
	}
	return append(e.hash.appendPacked(slices.Grow(b, size+len(tail))), tail...), nil
}

// Trim frees the buffers that have grown large. Other Executors may then overwrite the last Result.
func (e *Executor) Trim() {
	e.body = scratch.Free(e.Buffers, e.body)

	// Estimate the remaining memory that the Executor keeps alive. An argument has one slice header, and a field has
	// two.
	const sliceBytes = 24
	if cap(e.response)+len(e.text)+len(e.hash.packed)+sliceBytes*(cap(e.args)+2*cap(e.hash.fields)) > scratch.MaxKeptBytes {
		*e = Executor{Buffers: e.Buffers, scripts: e.scripts}
	}
}

// remove deletes the current key.
func (e *Executor) remove() {
	e.kind = missing
	e.text, e.ownsText = nil, false
	e.hash.reset()
	e.deadlineMS = 0
	e.changed = true
}

// isOtherThan reports whether the key exists with another type than k.
func (e *Executor) isOtherThan(k kind) bool { return e.kind != missing && e.kind != k }
