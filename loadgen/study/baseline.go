package study

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/workloads"
	"headroom/workloads/units"
)

// measureEcho measures the response times of an echo server, which show the latency that the machine and the generator
// add. w supplies the mix of operations, which all take the same round trip.
func measureEcho(ctx context.Context, w *workloads.Workload, rate float64, warmup, length time.Duration) (rounds.Sample, error) {
	d, err := drive.New(drive.Config{Workload: w, Target: echoTarget{}, Rate: units.Rate(rate), Lanes: 1, NoAudit: true,
		Warmup: warmup, Duration: length, Seed: uint64(time.Now().UnixNano())})
	if err != nil {
		return rounds.Sample{}, err
	}
	d.AssumeLoaded()
	times := &responseTimes{hist: result.NewHistogram()}
	cpus := testbed.SplitCPUs()
	nodes, generator := testbed.ReadCPUs(cpus.Nodes, 0), testbed.ReadCPUs(cpus.Generator, 0)
	r, err := d.Run(ctx, times, nil)
	if err != nil {
		return rounds.Sample{}, err
	}
	times.count = r.All.Count

	// The same slices must be omitted as for a store, or the machine would appear slower than the stores on it.
	limitedBy := latencyInterference(result.InterferenceOf(&result.Summary{Loop: "open", All: r.All}, nil),
		testbed.ReadCPUs(cpus.Nodes, 0).Since(nodes), testbed.ReadCPUs(cpus.Generator, 0).Since(generator))
	return rounds.Sample{Operations: r.All.Count, Failures: r.All.Count - r.All.OK,
		All: times.percentiles(), LimitedBy: limitedBy}, ctx.Err()
}

// WriteInterval implements drive.Sink.
func (t *responseTimes) WriteInterval(_ string, kind result.Kind, h *hdr.Histogram, _, _ time.Time) {
	if kind == result.Response {
		t.hist.Merge(h)
	}
}

// echoTarget is a target whose lanes send the token of each operation to an echo server of their own.
type echoTarget struct{}

func (echoTarget) Close() error { return nil }

func (echoTarget) NewLane(_ int, complete func(*target.Result)) (target.Lane, error) {
	conn, err := testbed.StartEcho()
	if err != nil {
		return nil, err
	}
	l := &echoLane{conn: conn}
	l.reader.Go(func() {
		var token [8]byte
		for r := new(target.Result); ; complete(r) {
			if _, err := io.ReadFull(conn, token[:]); err != nil {
				return
			}
			*r = target.Result{Token: binary.BigEndian.Uint64(token[:]), Outcome: target.OK}
		}
	})
	return l, nil
}

type echoLane struct {
	conn   net.Conn
	reader sync.WaitGroup
}

func (l *echoLane) Submit(op *target.Op) error {
	return binary.Write(l.conn, binary.BigEndian, op.Token)
}

func (l *echoLane) Flush() {}

func (l *echoLane) Close() error {
	defer l.reader.Wait()
	return l.conn.Close()
}
