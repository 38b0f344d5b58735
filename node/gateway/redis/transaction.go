package redis

import (
	"bytes"

	"headroom/node/gateway/logins"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

const (
	notAtomic = " atomically across keys; the node setting redis-multi: per-key accepts atomicity for each key"

	errSeveralKeys     resp.Error = "UNSUPPORTED Headroom cannot run MULTI" + notAtomic
	errMSETAcrossKeys  resp.Error = "UNSUPPORTED Headroom cannot run MSET" + notAtomic
	errLongTransaction resp.Error = "UNSUPPORTED Headroom limits a transaction to 32 MiB and 262144 commands or keys"
)

// transaction holds the commands between MULTI and EXEC.
type transaction struct {
	requests    []byte // as the client has sent them
	commands    int
	steps       int           // one for each key of a command, or one for a command without keys
	needs       logins.Access // checked again by EXEC, because the rights of the user may have changed
	database    uint8         // the database of the next command
	key         []byte        // the first key; nil if there is none yet
	keyDatabase uint8         // the database of key
	failure     resp.Error    // the first error, which makes EXEC fail
}

// controlTransaction implements MULTI, EXEC and DISCARD.
func (w *worker) controlTransaction(c *redis.Command) {
	t := w.session.transaction
	switch {
	case c.Name == "multi" && t != nil:
		w.reject("ERR Command 'multi' not allowed inside a transaction")
		return
	case c.Name == "multi":
		w.session.transaction = &transaction{database: w.session.database}
		w.addStatus("OK")
		return

	case t == nil:
		w.addError(errorf("ERR %s without MULTI", bytes.ToUpper(w.args[0])))
	case c.Name == "discard":
		w.addStatus("OK")
	case t.failure == errSeveralKeys: // some clients show only the reply to EXEC
		w.addError("EXECABORT Transaction discarded because of: " + t.failure)
	case t.failure != "":
		w.addError("EXECABORT Transaction discarded because of previous errors.")
	case !w.Conn.May(t.needs):
		w.addError("NOPERM the user has lost the permission for a command of the transaction")
	case w.Conn.Stale:
		w.addError(errStale)
	default:
		w.addTransaction(t)
	}
	w.endTransaction()
}

func (w *worker) endTransaction() {
	if t := w.session.transaction; t != nil {
		w.Conn.Hold(-len(t.requests))
		w.session.transaction = nil
	}
}

// enqueue adds w.args, whose encoding is request, to the open transaction.
func (w *worker) enqueue(c *redis.Command, request []byte) {
	t := w.session.transaction
	hasOtherKey := t.addKeys(c, w.args[1:])

	// An invalid SELECT fails the transaction, whose later commands would otherwise change the wrong database.
	var selectErr resp.Error
	if c.Name == "select" {
		selectErr = setDatabase(&t.database, w.args[1])
	}

	switch {
	case selectErr != "":
		w.reject(selectErr)
	case !c.HasKeys() && !c.IsScript() && c.Group != redis.Server && c.Name != "select":
		w.reject(errorf("UNSUPPORTED Headroom does not allow '%s' inside a transaction", c.Name))
	case hasOtherKey && !w.gateway.cfg.MultiPerKey:
		w.reject(errSeveralKeys)
	case t.steps > resp.MaxArguments || len(t.requests)+len(request) > resp.MaxRequestBytes:
		w.reject(errLongTransaction)
	default:
		t.requests = append(t.requests, request...)
		t.commands++
		t.needs |= accessOf(c)
		w.addStatus("QUEUED")
		w.Conn.Hold(len(request))
	}
}

// addKeys counts the steps of a command, and reports whether it names another key than the transaction's first.
func (t *transaction) addKeys(c *redis.Command, args [][]byte) (hasOtherKey bool) {
	args = keyArgs(c, args)
	if len(args) == 0 {
		t.steps++
		return false
	}

	if t.key == nil {
		t.key = append([]byte{}, args[0]...)
		t.keyDatabase = t.database
	}
	for n := argsPerKey(c, args); len(args) > 0; args = args[n:] {
		t.steps++
		hasOtherKey = hasOtherKey || t.database != t.keyDatabase || !bytes.Equal(args[0], t.key)
	}
	return hasOtherKey
}

// needsAtomicityAcrossKeys reports whether w.args, an MSET, breaks the rule for transactions. That rule applies to it with
// strong consistency, where no order of two MSETs would explain a mixture of their values. Inside a transaction, enqueue checks it.
func (w *worker) needsAtomicityAcrossKeys(c *redis.Command) bool {
	if w.gateway.cfg.MultiPerKey || w.session.transaction != nil || !w.gateway.node.IsStrong() {
		return false
	}
	return new(transaction).addKeys(c, w.args[1:])
}

// addTransaction adds the commands of t to the pipeline.
func (w *worker) addTransaction(t *transaction) {
	out := w.replyWriter()
	out.Array(t.commands)
	w.addReply(out)

	// The number of steps is unique within the pipeline. It is not zero, because the array's header is a step.
	w.transactionID = len(w.steps)
	for rest := t.requests; len(rest) > 0; {
		w.args, rest, _ = resp.Parse(w.args[:0], rest) // it has been parsed and checked before
		i, _ := redis.Find(w.args[0])

		switch c := redis.Commands[i]; {
		case c.HasKeys():
			w.addCommand(c, w.args[1:])
		case c.IsScript():
			w.addScript(c, w.args[1:])
		case w.heldReplyBytes > redis.MaxReplyBytes && c.Name != "select":
			w.addError(redis.ErrLongReply)
		default:
			w.addReplyOf(c, w.args[1:])
		}
	}
	w.transactionID = 0
}
