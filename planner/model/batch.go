package model

import "math"

// Clients describes how requests reach one server process.
type Clients struct {
	// Connections is the number of connections to the process. Zero means that no two requests share one.
	Connections float64
	// PipelineDepth is the number of requests that a client sends together on a connection. It is at least 1.
	PipelineDepth float64
	// ExclusiveConnections reports that a client waits for the responses to a pipeline before it uses the connection again.
	// Otherwise the client multiplexes, and pipelines that are sent at nearly the same time share a batch.
	ExclusiveConnections bool
	// KeepsThreadsBusy reports a closed loop with so many requests in flight that no thread goes to sleep.
	KeepsThreadsBusy bool
}

// ClosedLoop returns the Clients of a closed loop. The clients keep inFlight requests in flight
// together, and each has one connection to each of the servers. A client's requests are spread over the servers at
// random. The pipeline depth is therefore its requests in flight, divided by the expected number of servers that get
// any of them.
func ClosedLoop(clients, inFlight, servers int) Clients {
	perClient := max(float64(inFlight)/float64(clients), 1)
	const longQueue = 8 // requests in flight for each server
	n := float64(servers)
	return Clients{
		Connections:          float64(clients),
		PipelineDepth:        perClient / (n * probabilityOfAny(1/n, perClient)),
		ExclusiveConnections: inFlight <= clients,
		KeepsThreadsBusy:     inFlight >= longQueue*servers,
	}
}

// probabilityOfAny returns the probability that at least one of n trials succeeds.
func probabilityOfAny(p, n float64) float64 {
	if n == 1 {
		return p
	}
	return 1 - math.Pow(1-p, n)
}

// Traffic is the load on one server process. Rates are per second.
type Traffic struct {
	Clients
	Reads, Writes float64 // the operations that the process serves as the master
	DeviceReads   float64 // the reads that wait for a device
	Replicas      float64 // other processes that each write is sent to
	Peers         float64 // processes that the replica writes are spread over
	ForwardPeers  float64 // other masters, to which the process forwards their share of its clients' requests
	Threads       float64 // the threads that serve requests
	WritesWait    bool    // a write is answered only after its replicas, if any, have applied it
}

// BatchRates counts the events per second that cost CPU time regardless of the number of operations
// in them. The requests of a batch are read, decrypted and served together.
type BatchRates struct {
	Client, Replica float64 // batches from clients, and to replicas
	Forward         float64 // batches of requests to other masters
	// Wakes and ReplicaWakes count the batches that wake a thread if the process is otherwise idle.
	Wakes, ReplicaWakes float64
	// DeviceWakes counts the device reads that an otherwise idle process submits one at a time, each with its own
	// wake-up.
	DeviceWakes float64
	// Turns counts how often the process needs a core, whether or not its threads are kept busy; see SharedBusyCores.
	Turns float64
}

// An event that follows another within one of these windows, in seconds, joins the same batch. The windows are
// estimates; make bench-planner measures the error of the resulting predictions.
const (
	connectionWindow = 100e-6 // for requests on one client connection
	peerWindow       = 200e-6 // for messages on the connection to one peer
	wakeWindow       = 200e-6 // for batches that reach a thread before it goes to sleep
)

// BatchRates returns the batches of the traffic. Every count is a non-decreasing function of Reads and Writes.
func (t *Traffic) BatchRates() BatchRates {
	ops := t.Reads + t.Writes
	if ops <= 0 {
		return BatchRates{}
	}

	// Device reads end at different times, so each leaves its pipeline and is served alone.
	alone := min(t.DeviceReads, ops)
	pipelines := (ops - alone) / max(t.PipelineDepth, 1)
	client := alone + pipelines
	served := client
	if !t.ExclusiveConnections {
		client = batchRate(client, connectionWindow, t.Connections)
		served = batchRate(alone+pipelines*t.partsPerPipeline(ops-alone), connectionWindow, t.Connections)
	}

	b := BatchRates{Client: served, Turns: batchRate(served+t.DeviceReads, wakeWindow, t.Threads)}
	if t.Writes > 0 && t.Replicas > 0 {
		// A client's batch causes one message to each peer that has a replica of one of its writes.
		opsPerBatch := ops / client
		shareForPeer := t.Writes / ops * min(t.Replicas/t.Peers, 1)
		messages := client * t.Peers * probabilityOfAny(shareForPeer, opsPerBatch)
		b.Replica = batchRate(messages, peerWindow, t.Peers)
	}

	if t.ForwardPeers > 0 { // likewise for each peer that is the master of one of its requests
		messages := client * t.ForwardPeers * probabilityOfAny(1/(t.ForwardPeers+1), ops/client)
		b.Forward = batchRate(messages, peerWindow, t.ForwardPeers)
	}

	if !t.KeepsThreadsBusy {
		b.Wakes = b.Turns
		b.ReplicaWakes = batchRate(b.Replica, wakeWindow, t.Threads)
		b.DeviceWakes = batchRate(t.DeviceReads, wakeWindow, t.Threads)
	}
	return b
}

// partsPerPipeline returns the mean number of batches in which a pipeline is answered. Writes that wait for replicas are
// answered after the reads, so a pipeline with both has two parts. ops is the rate of pipelined reads and writes.
func (t *Traffic) partsPerPipeline(ops float64) float64 {
	if !t.WritesWait || t.Replicas == 0 || t.PipelineDepth <= 1 || ops <= t.Writes {
		return 1
	}
	writeShare := t.Writes / ops
	return probabilityOfAny(writeShare, t.PipelineDepth) + probabilityOfAny(1-writeShare, t.PipelineDepth)
}

// batchRate returns the rate of batches. Events arrive at random and are spread over the channels. A
// batch includes all events on its channel within the window after its first event.
func batchRate(rate, window, channels float64) float64 {
	if channels <= 0 {
		return rate
	}

	// A batch holds its first event, plus the events that are expected on its channel during the window.
	return rate / (1 + rate*window/channels)
}

// BusyCores returns the cores that a process uses. work is the cores that its operations and batches need, and wake the
// cores that its wake-ups would need on an idle process. Only a batch that finds its core idle pays for a wake-up, so
// the cost of wake-ups disappears at saturation.
func BusyCores(work, wake, cores float64) float64 {
	if work >= cores {
		return work
	}

	// This solves busy = work + wake*(1 - busy/cores), where the last factor is the share of idle time.
	return (work + wake) / (1 + wake/cores)
}

// SharedBusyCores is BusyCores for a test node that has only the given share of a core. Each time that the node needs
// the core is a turn. A turn that finds the core busy with another node pays for a context switch instead of a
// wake-up. switches is the cores that would be needed if every turn paid for a switch.
func SharedBusyCores(work, wake, switches, share float64) float64 {
	atSaturation := switches * (1 - share)
	return BusyCores(work+atSaturation, wake-atSaturation, share)
}
