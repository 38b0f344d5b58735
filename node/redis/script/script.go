// Package script runs the Lua 5.1 scripts of Redis clients. It does no I/O and reads no clock: a script reaches its key
// only through Call.Command.
//
// The parser, compiler and virtual machine are gopher-lua's. One of their instructions or library functions can take any
// time and memory, and their numbers differ from Lua's. Compile therefore replaces such instructions with calls of
// metered functions, and the standard library is this package's own. Scripts have no metatables, which could multiply
// the cost of any instruction.
//
// Invariant: the time and memory of a run are proportional to its cost, and runs share only immutable values.
//
// Start reading at Cache.Run, then rewriter.
package script

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"headroom/node/redis/resp"
)

// The unit of cost is one byte that a script allocates or reads.
const (
	// MaxCost limits a run. The master holds a lock meanwhile.
	MaxCost  = maxSteps * stepCost
	maxSteps = 1_000_000

	stepCost    = 32      // an instruction
	valueCost   = 16      // an argument, a result, or an element of an array
	entryCost   = 256     // a table, or an entry that is not an element of its array
	commandCost = 1 << 10 // a call of a command, without its arguments and reply
	threadCost  = 1000 * stepCost
)

const (
	maxCallDepth  = 1000
	maxPcallDepth = 16
	maxStackSlots = 16 << 10 // twice the number of values that Lua 5.1 can unpack
	maxNesting    = 200      // of source code, patterns, JSON and replies

	// maxCachedBytes limits a Cache, of which each shard of a namespace has one.
	maxCachedBytes = 1 << 20
	// maxSpareCost limits the run whose thread a Cache keeps, because a thread may refer to the run's values.
	maxSpareCost = 256 << 10
)

// Call is the input of a run.
type Call struct {
	Source     []byte
	Keys, Args [][]byte
	Seed       uint64 // for math.random
	// Command runs a command, and returns its reply in RESP2 and the cost of further work. It may keep args. A rejection
	// ends the run.
	Command func(args [][]byte) (reply []byte, cost int, rejection resp.Error)
}

// Cache keeps compiled scripts. The zero value is ready to use. It is not safe for concurrent use.
type Cache struct {
	bySource map[string]*Program
	bytes    int
	runs     uint64 // makes math.random differ between runs with the same seed
	// spareThread is the idle thread of an earlier run, or nil. A new one takes longer than a short script.
	spareThread *lua.LState
}

// Run runs a script and appends its reply to out. That reply may be the script's own error, after which its commands
// keep their effects, as on Valkey. If Run returns an error instead, the caller must discard the effects and the reply.
func (c *Cache) Run(out *resp.Writer, call Call) (cost int, err resp.Error) {
	p, err := c.compile(call.Source)
	if err != "" {
		return MaxCost, err // the compiler's work is unknown
	}

	r := &run{Context: context.Background(), call: call, cost: p.cost, spareThread: c.spareThread}
	c.spareThread = nil
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case resp.Error:
			cost, err = MaxCost, cause
		default:
			cost, err = MaxCost, Unsupported("the interpreter has failed: %.200v", cause)
			if isOverflow(fmt.Sprint(cause)) {
				err = errOverflow
			}
		}
	}()

	c.runs++
	r.random.Seed(call.Seed, c.runs)
	r.keys, r.args = r.newList(call.Keys), r.newList(call.Args)
	results, failure := r.protect(&lua.LFunction{Env: environment, Proto: p.proto}, nil)
	if failure != nil {
		out.Error(failure.reply())
	} else {
		r.writeReply(out, append(results, lua.LNil)[0], 0) // the first result, or nil if there is none
	}

	// A thread that has raised an error is never idle.
	if len(r.idleThreads) > 0 && r.cost-p.cost <= maxSpareCost {
		c.spareThread = r.idleThreads[len(r.idleThreads)-1]
		c.spareThread.RemoveContext()
		c.spareThread.Panic = nil
	}
	return r.cost, ""
}

func (c *Cache) compile(source []byte) (*Program, resp.Error) {
	if p := c.bySource[string(source)]; p != nil {
		return p, ""
	}
	p, err := Compile(source)
	if err != "" {
		return nil, err
	}

	if c.bySource == nil || c.bytes+p.bytes > maxCachedBytes {
		c.bySource, c.bytes = map[string]*Program{}, 0
	}
	c.bySource[string(source)] = p
	c.bytes += p.bytes
	return p, ""
}

// Unsupported returns the error for a script that Valkey might have run. A panic with it ends a run, despite any pcall.
func Unsupported(format string, args ...any) resp.Error {
	return resp.Error("UNSUPPORTED " + fmt.Sprintf(format, args...) + "; nothing was changed")
}

// run is the state of one execution. It is the Context of its threads, because that is the library's only hook.
type run struct {
	context.Context
	call       Call
	keys, args *lua.LTable
	random     rand.PCG

	cost         int
	longestKey   int                   // the length of the longest string that is or was the key of a table
	openUpvalues map[*lua.Upvalue]bool // the library searches these in each return and each new closure

	idleThreads []*lua.LState
	spareThread *lua.LState // see Cache.spareThread
	pcallDepth  int
}

// Done is called before each instruction.
func (r *run) Done() <-chan struct{} {
	r.charge(stepCost + len(r.openUpvalues)/2)
	return nil
}

// charge adds to the cost. Callers charge before they allocate.
func (r *run) charge(cost int) {
	r.cost += cost
	if r.cost > MaxCost {
		panic(Unsupported("the script exceeds Headroom's limit of %d steps, in which %d bytes of memory count as a step", maxSteps, stepCost))
	}
}

// luaError is an error that pcall can catch.
type luaError struct {
	value lua.LValue
	line  string // such as "user_script:1"
}

// protect calls a function in a thread of its own. The library's PCall would detach all closures from the local
// variables of its callers.
func (r *run) protect(f lua.LValue, args []lua.LValue) (results []lua.LValue, failure *luaError) {
	r.pcallDepth++
	if r.pcallDepth > maxPcallDepth {
		panic(Unsupported("the script exceeds Headroom's limit of %d nested pcalls", maxPcallDepth))
	}
	defer func() {
		r.pcallDepth--
		switch cause := recover().(type) {
		case nil:
		case *luaError:
			failure = cause
		default:
			panic(cause)
		}
	}()

	thread := r.takeThread()
	thread.Push(f)
	for _, a := range args {
		thread.Push(a)
	}
	thread.Call(len(args), lua.MultRet)

	results = frame{thread, r}.argsFrom(1)
	thread.SetTop(0)
	r.idleThreads = append(r.idleThreads, thread)
	return results, nil
}

func (r *run) takeThread() *lua.LState {
	if last := len(r.idleThreads) - 1; last >= 0 {
		thread := r.idleThreads[last]
		r.idleThreads = r.idleThreads[:last]
		return thread
	}

	r.charge(threadCost) // also for a spare one, so that the outcome does not depend on the Cache
	thread := r.spareThread
	r.spareThread = nil
	if thread == nil {
		thread = lua.NewState(lua.Options{
			SkipOpenLibs: true, CallStackSize: maxCallDepth, MinimizeStackMemory: true,
			RegistrySize: 128, RegistryGrowStep: maxStackSlots, RegistryMaxSize: maxStackSlots,
		})
		thread.SetMetatable(lua.LString(""), stringMetatable)
	}
	thread.SetContext(r)
	thread.Panic = r.raise
	return thread
}

var errOverflow = Unsupported("the script exceeds Headroom's limit of %d nested calls or %d values on the stack",
	maxCallDepth, maxStackSlots)

// isOverflow reports whether an error or a panic of the library means that one of its stacks is full.
func isOverflow(message string) bool {
	return strings.HasSuffix(message, "stack overflow") || strings.HasSuffix(message, "registry overflow")
}

// raise throws the value at the top of a thread's stack.
func (r *run) raise(thread *lua.LState) {
	e := &luaError{value: thread.Get(-1), line: chunkName}
	text, _ := e.value.(lua.LString)
	r.charge(len(text))
	if isOverflow(string(text)) {
		panic(errOverflow)
	}

	for level := 1; level >= 0; level-- {
		if where := thread.Where(level); strings.HasPrefix(where, chunkName) {
			e.line = strings.TrimSuffix(where, ":")
		}
	}
	panic(e)
}

// reply returns the reply of a script that has not caught e.
func (e *luaError) reply() resp.Error {
	text, ok := stringField(e.value, "err")
	switch {
	case ok:
	case e.value.Type() == lua.LTTable:
		text = "ERR unknown error"
	default:
		text = "ERR " + describe(e.value)
	}
	return resp.Error(text + " script: on @" + e.line + ".")
}
