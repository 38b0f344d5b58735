package wire

// Queue names the queue whose delay made a node reject a request as overloaded. It is sent in place of the generation of a
// reply with StatusBusy.
type Queue uint8

// These are the values of Queue.
const (
	QueueNone         Queue = iota // a buffer is full for a moment, or the node runs release 0.10
	QueueInput                     // requests wait until the node reads them, for lack of CPU time or bandwidth
	QueueReplica                   // writes wait for a replica
	QueueMaster                    // forwarded requests wait for their master
	QueueDeviceReads               // reads wait for a device
	QueueDeviceWrites              // writes wait for a device
	QueueRecord                    // writes wait for earlier writes of their record
	NumQueues
)

// String returns the name of the queue, as in metrics.
func (q Queue) String() string {
	return [...]string{"buffer", "input", "replica", "master", "device_reads", "device_writes", "record", "unknown"}[min(q, NumQueues)]
}

// A client notices an overload before the node does. It reports its state in two bits of the flags of its reads and writes.
const (
	FlagsOfClientState uint8 = 4 | 32

	FlagsQueueing  uint8 = 4      // its calls wait in a queue, so background work should yield
	FlagsRefusing  uint8 = 4 | 32 // it also fails other calls for this node, because they would be late
	FlagsInsisting uint8 = 32     // it repeats a rejected call, and waits for that instead of sending more, so the call is admitted
)

// Overloaded returns the reply to a request that was not admitted to q.
func Overloaded(q Queue) Reply { return Reply{Status: StatusBusy, Generation: uint16(q)} }

// Superseded is the reply to a write that was applied, but has lost against a newer version in a View change. Its client should
// repeat it, and must not report that it had no effect.
func Superseded() Reply { return Reply{Status: StatusNotMaster, Generation: 1} }

// IsSuperseded reports whether r is a result of Superseded.
func (r *Reply) IsSuperseded() bool { return r.Status == StatusNotMaster && r.Generation == 1 }

// Queue returns the argument of Overloaded. It is QueueNone for any other reply.
func (r *Reply) Queue() Queue {
	if r.Status != StatusBusy {
		return QueueNone
	}
	return Queue(min(r.Generation, uint16(NumQueues)))
}
