// Package render turns the command templates of a workload into requests in RESP. It draws the
// placeholders, puts the key prefix before every key, and computes the hash slot. Package drive
// decides when to send which template.
//
// Every argument is a length-prefixed string, so no value can end an argument or add a command.
// Rendering allocates nothing once the buffers have grown. Start reading at Renderer.
package render

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
	"headroom/node/record"
	"headroom/workloads"
	"headroom/workloads/template"
)

// These constants determine target.Op.MemoryGrowth.
const (
	// growthPerByte covers the server's copy in the connection's buffer, and the size classes of its allocator.
	growthPerByte = 3
	// growthPerWord covers the structures of a key or an element. A member of a large sorted set, which takes two words,
	// needs about 100 bytes.
	growthPerWord = 128
	// growthPerStreamNode is the memory that XADD allocates in advance for a new stream (stream-node-max-bytes).
	growthPerStreamNode = 5 << 10
)

// Config holds everything that a Renderer needs besides its template.
type Config struct {
	Workload *workloads.Workload // must be valid
	Support  target.CommandSupport
	Place    workloads.ChooserContext // its Position counts the template's operations
	Rand     *rand.Rand
	// Fill writes a value that is derived from seed into buf.
	Fill func(buf []byte, seed uint64)
}

// Renderer renders one template. It is not safe for concurrent use.
type Renderer struct {
	cfg         Config
	kind        target.Kind
	numCommands uint16
	overhead    int64 // the part of target.Op.MemoryGrowth that does not depend on the request's size
	draws       []keyDraw
	args        []argument
	tail        []byte // the encoded text after the last of args
	request     []byte
	scratch     []byte

	hasSequence  bool       // one of draws is sequential
	positionSeed rand.PCG   // RenderAt seeds it for each draw
	positionRand *rand.Rand // reads positionSeed
}

// argument is an argument that has placeholders or determines the slot.
type argument struct {
	precedingText []byte // the encoded constant text between the previous such argument and this one
	parts         []part
	setsSlot      bool
	// hasFixedLen means that the argument's length never changes. Its RESP header and terminator are then already part
	// of the constant text around it.
	hasFixedLen bool
}

type part struct {
	kind    template.Kind
	text    []byte // the text of a Literal, or the longest Filler
	draw    int    // the index in Renderer.draws of a KeySpaceNumber
	numbers workloads.NumberRange
	size    workloads.Size
	file    *workloads.ValueFile // nil unless the part is a value from a file
}

// New returns a Renderer for one of the workload's templates.
func New(cfg Config, t *template.Template) (*Renderer, error) {
	r := &Renderer{cfg: cfg, kind: target.Command, numCommands: uint16(len(t.Commands))}
	r.cfg.Place.Position = cmp.Or(cfg.Place.Position, new(atomic.Uint64))
	r.positionRand = rand.New(&r.positionSeed)
	if t.ReadOnly {
		r.kind = target.ReadCommand
	}

	drawOf := map[template.Part]int{}
	needsSlot := cfg.Support.Sharded // the first key selects the server
	for i, words := range t.Commands {
		r.overhead += growthPerWord * int64(len(words))
		if t.Name(i) == "XADD" {
			r.overhead += growthPerStreamNode
		}

		r.tail = stream.AppendRESPHeader(r.tail, '*', len(words))
		for _, w := range words {
			arg := argument{setsSlot: w.IsKey && needsSlot}
			if w.IsKey {
				arg.parts = []part{{text: []byte(cfg.Support.KeyPrefix)}}
				needsSlot = false
			}
			for _, p := range w.Parts {
				compiled, err := r.compilePart(p, drawOf)
				if err != nil {
					return nil, err
				}
				arg.parts = append(arg.parts, compiled)
			}

			// A constant argument is encoded once, here, instead of for each request.
			if arg.setsSlot || slices.ContainsFunc(arg.parts, func(p part) bool { return p.kind != template.Literal }) {
				r.addArgument(arg)
			} else {
				r.tail = stream.AppendBulk(r.tail, r.appendParts(nil, arg.parts))
			}
		}
	}
	return r, nil
}

// addArgument adds an argument after the text in r.tail.
func (r *Renderer) addArgument(arg argument) {
	arg.precedingText = r.tail
	r.tail = nil
	if n, ok := fixedLen(arg.parts); ok {
		arg.precedingText = stream.AppendRESPHeader(arg.precedingText, '$', n)
		arg.hasFixedLen = true
		r.tail = []byte("\r\n")
	}
	r.args = append(r.args, arg)
}

// fixedLen returns the length of the parts, if that is the same in every operation.
func fixedLen(parts []part) (n int, ok bool) {
	for _, p := range parts {
		switch {
		case p.kind == template.Literal:
			n += len(p.text)
		case p.kind == template.KeySpaceNumber || p.kind == template.Int:
			if p.numbers.Width() == 0 {
				return 0, false
			}
			n += p.numbers.Width()
		case p.size.Min == p.size.Max:
			n += int(p.size.Max)
		default:
			return 0, false
		}
	}
	return n, true
}

// compilePart resolves the key space or size of p. drawOf maps the placeholders seen so far to their draws.
func (r *Renderer) compilePart(p template.Part, drawOf map[template.Part]int) (c part, err error) {
	w := r.cfg.Workload
	c.kind = p.Kind
	switch p.Kind {
	case template.Literal:
		c.text = []byte(p.Text)
	case template.Int:
		c.numbers = w.RangeOf(p)
	case template.Value:
		c.size, err = w.SizeOf(p)
		if p.Text == "" { // the placeholder has no size of its own
			c.file = w.ValueFile
		}
	case template.Filler:
		c.size, err = w.SizeOf(p)
		c.text = bytes.Repeat([]byte{'x'}, int(c.size.Max))
	case template.KeySpaceNumber:
		if _, seen := drawOf[p]; !seen {
			drawOf[p] = len(r.draws)
			err = r.addDraw(p.Text)
		}
		c.draw, c.numbers = drawOf[p], w.RangeOf(p)
	}
	return c, err
}

// RenderCombination is like RenderNext, but uses combination i of the numbers of the key spaces; see Workload.LoadCount.
func (r *Renderer) RenderCombination(op *target.Op, i uint64) {
	for k := range r.draws {
		d := &r.draws[k]
		d.current, i = int64(i%d.count), i/d.count
	}
	r.RenderSameKeys(op)
}

// RenderForKey is like RenderNext, but the first key space of the template yields key, and the others yield numbers below members.
func (r *Renderer) RenderForKey(op *target.Op, key, members int64) {
	r.draws[0].current = key
	for i := 1; i < len(r.draws); i++ {
		r.draws[i].current = r.cfg.Rand.Int64N(members)
	}
	r.RenderSameKeys(op)
}

// RenderSameKeys is like RenderNext, but keeps the numbers that were last drawn from the key spaces.
func (r *Renderer) RenderSameKeys(op *target.Op) {
	op.Kind = r.kind
	op.NumCommands = r.numCommands
	op.Key = 0

	hasSlot := !r.cfg.Support.Sharded
	b := r.request[:0]
	for i := range r.args {
		arg := &r.args[i]
		b = append(b, arg.precedingText...)
		var text []byte
		if at := len(b); arg.hasFixedLen {
			b = r.appendParts(b, arg.parts)
			text = b[at:]
		} else {
			r.scratch = r.appendParts(r.scratch[:0], arg.parts)
			b = stream.AppendBulk(b, r.scratch)
			text = r.scratch
		}
		if arg.setsSlot {
			op.Key = uint64(record.RedisSlot(text))
			hasSlot = true
		}
	}
	if !hasSlot {
		op.Key = r.cfg.Rand.Uint64N(stream.NumSlots) // commands without a key are spread over the servers
	}

	r.request = append(b, r.tail...)
	op.Value = r.request
	op.MemoryGrowth = 0
	if r.kind == target.Command {
		op.MemoryGrowth = r.overhead + growthPerByte*int64(len(r.request))
	}
}

func (r *Renderer) appendParts(b []byte, parts []part) []byte {
	for i := range parts {
		switch p := &parts[i]; p.kind {
		case template.Literal:
			b = append(b, p.text...)
		case template.KeySpaceNumber:
			b = p.numbers.Append(b, r.draws[p.draw].current)
		case template.Int:
			b = p.numbers.Append(b, r.cfg.Rand.Int64N(p.numbers.Count))
		case template.Filler:
			b = append(b, p.text[:r.drawSize(&p.size)]...)
		case template.Value:
			if p.file != nil {
				b = append(b, p.file.At(r.cfg.Rand.Uint64())...)
				continue
			}
			at, n := len(b), r.drawSize(&p.size)
			b = slices.Grow(b, n)[:at+n]
			r.cfg.Fill(b[at:], r.cfg.Rand.Uint64())
		}
	}
	return b
}

// SetKeyCommand sets op to a command whose only argument is key, which includes the key prefix.
func SetKeyCommand(op *target.Op, command string, key []byte) {
	op.Kind = target.Command
	op.NumCommands = 1
	op.Key = uint64(record.RedisSlot(key))
	op.Value = stream.AppendBulk(stream.AppendBulk(stream.AppendRESPHeader(nil, '*', 2), []byte(command)), key)
}
