package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/target"
	"headroom/node/client"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/record"
	"headroom/node/transport"
	"headroom/node/transport/certs"
)

// settleTime is how long a node without requests takes to free its buffers and return its garbage to the system.
const settleTime = 25 * time.Second

// A connectionLoad is the work that each connection does before it becomes idle.
type connectionLoad struct {
	valueSize int
	inFlight  int // pipelined requests; the Aerospike protocol has one at a time
}

// A connectionKind is a row of the case "connections".
type connectionKind struct {
	name      string
	protocol  transport.Protocol // the SDK's protocol; empty for the Aerospike protocol
	encrypted bool               // the Aerospike protocol uses TLS
	load      connectionLoad
}

var (
	lightLoad      = connectionLoad{valueSize: 100, inFlight: 1}
	largeValueLoad = connectionLoad{valueSize: 100 << 10, inFlight: 1}
	pipelinedLoad  = connectionLoad{valueSize: 1 << 10, inFlight: 64}
)

var connectionKinds = []connectionKind{
	{name: "TCP", protocol: transport.TCP, load: lightLoad},
	{name: "TCP, after values of 100 KiB", protocol: transport.TCP, load: largeValueLoad},
	{name: "TCP, after 64 requests in flight", protocol: transport.TCP, load: pipelinedLoad},
	{name: "QUIC", protocol: transport.QUIC, load: lightLoad},
	{name: "QUIC, after values of 100 KiB", protocol: transport.QUIC, load: largeValueLoad},
	{name: "Aerospike protocol, after values of 100 KiB", load: largeValueLoad},
	{name: "Aerospike protocol with TLS", encrypted: true, load: lightLoad},
	{name: "Aerospike protocol with TLS, after values of 100 KiB", encrypted: true, load: largeValueLoad},
}

// measureConnections compares two nodes for each kind of connection, one with 250 connections and one with 1,250. The
// kernel's memory for the sockets is not included.
func measureConnections(b *bench) {
	const few, many = 250, 1250
	for _, k := range connectionKinds {
		b.runInScope(func() {
			small, large := b.startConnectedNode(k, few), b.startConnectedNode(k, many)
			b.sleep(settleTime)
			perConnection := (clusterResidentBytes(large) - clusterResidentBytes(small)) / (many - few)
			b.record(k.name+": resident KiB per connection", perConnection/1024).setTarget(atMost, 32)
		})
	}
}

// startConnectedNode starts a node, and opens and uses the connections one at a time.
func (b *bench) startConnectedNode(k connectionKind, connections int) *rig.Rig {
	gateway := b.freeAddr()
	flags := map[string]string{"client-protocol": gateway, "client-protocol-tls": strconv.FormatBool(k.encrypted)}
	r := b.startCluster(rig.Config{Nodes: 1, NodesOnly: true, Flags: flags})
	for range connections {
		if k.protocol != "" {
			b.useSDKConnection(b.dialSDK(r, k.protocol), k.load)
		} else {
			useGatewayConnection(b.dialGateway(r, gateway, k.encrypted), k.load)
		}
	}
	return r
}

// dialSDK returns a client that is closed when the current scope ends.
func (b *bench) dialSDK(r *rig.Rig, p transport.Protocol) *client.Client {
	c := must(client.Dial(b.ctx, client.Config{Seeds: r.Cluster.Addrs(), Transport: p, Timeout: waitTimeout,
		Credentials: certs.ClientDir(r.Cluster.CredentialsDir())}))
	b.cleanup(func() { c.Close() })
	return c
}

// useSDKConnection writes and reads one record for each request in flight.
func (b *bench) useSDKConnection(c *client.Client, load connectionLoad) {
	bins := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, load.valueSize))}}
	runInParallel(load.inFlight, func(i int) error {
		key := client.Key{Value: record.Int(int64(i))}
		putErr := c.Put(b.ctx, key, bins)
		_, getErr := c.Get(b.ctx, key)
		return errors.Join(putErr, getErr)
	})
}

// dialGateway returns a connection for the Aerospike protocol, which is closed when the current scope ends. The official
// client is not used, because it chooses the connection for each request itself.
func (b *bench) dialGateway(r *rig.Rig, addr string, encrypted bool) net.Conn {
	c := must(net.Dial("tcp", addr))
	b.cleanup(func() { c.Close() })
	check(c.SetDeadline(time.Now().Add(waitTimeout)))
	if !encrypted {
		return c
	}
	ca := filepath.Join(certs.ClientDir(r.Cluster.CredentialsDir()), "ca.crt")
	return tls.Client(c, must(target.TLSFiles{CA: ca, ServerName: "localhost"}.Load()))
}

// useGatewayConnection writes and reads one record.
func useGatewayConnection(c net.Conn, load connectionLoad) {
	put := beginGatewayRequest(message.Head{Info2: message.Write, Ops: 1})
	put = message.AppendOp(put, message.Blob, "v", load.valueSize)
	put[len(put)-len("v")-4] = message.OpWrite // the operation, the type, a version and the length precede the name
	check(exchangeGatewayMessages(c, append(put, make([]byte, load.valueSize)...)))
	check(exchangeGatewayMessages(c, beginGatewayRequest(message.Head{Info1: message.Read | message.AllBins})))
}

// beginGatewayRequest begins a request for one fixed record.
func beginGatewayRequest(h message.Head) []byte {
	h.Fields = 2 // the namespace and the digest
	request := message.AppendField(h.Append(message.BeginFrame(nil)), message.FieldNamespace, "default")
	return message.AppendField(request, message.FieldDigest, make([]byte, len(record.Digest{})))
}

// exchangeGatewayMessages completes and sends a request, and checks the result of its response.
func exchangeGatewayMessages(c net.Conn, request []byte) error {
	const resultOffset = 5 // the position of the result code in the message's head
	message.EndFrame(request, 0, message.TypeRecord)
	if _, err := c.Write(request); err != nil {
		return err
	}
	head := make([]byte, message.FrameHeaderSize+message.HeadSize)
	if _, err := io.ReadFull(c, head); err != nil {
		return err
	}
	frame, err := message.ParseFrameHeader(head)
	if err != nil {
		return err
	}
	if result := head[message.FrameHeaderSize+resultOffset]; result != 0 {
		return fmt.Errorf("result code %d", result)
	}
	_, err = io.CopyN(io.Discard, c, int64(frame.Size-message.HeadSize))
	return err
}
