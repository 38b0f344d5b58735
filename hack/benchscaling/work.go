package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"headroom/loadgen/testbed"
	"headroom/node/serial"
)

// work is one row of the table.
type work struct {
	name   string
	target int // usable cores; zero: none
	// nodes start, and all but the last of them serve if lose is set.
	nodes int
	lose  bool
	// devices is the number of device files of each node; zero keeps the records in memory.
	devices int
	records int
	value   string
	// mix is the workload's operation, or empty for a migration to the node that was lost.
	mix string
}

var works = []work{
	{name: "memory-reads", target: 64, nodes: 1, records: 100_000, value: "100B", mix: "get"},
	{name: "replicated-writes", target: 32, nodes: 3, lose: true, records: 20_000, value: "1KiB", mix: "put"},
	{name: "device-reads", target: 32, nodes: 1, devices: 4, records: 200_000, value: "1KiB", mix: "get"},
	{name: "device-writes", nodes: 1, devices: 4, records: 100_000, value: "1KiB", mix: "put"},
	{name: "migration", nodes: 2, lose: true, records: 300_000, value: "1KiB"},
}

// inFlight is the number of requests that each client keeps in flight, by operation. With more puts,
// their latency on a small machine would exceed the time after which a master retransmits them.
var inFlight = map[string]int{"get": 16, "put": 2}

const (
	// lead is how long the load runs before and after the measurement.
	lead = time.Second
	// patience limits each wait for the cluster or the generator.
	patience = time.Minute
)

// trial is a running cluster for one work.
type trial struct {
	*options
	work    work
	cluster *testbed.Cluster
	serving []string // names of the nodes that run
}

// start starts and loads a cluster. cpus, if not empty, are divided among the nodes.
func (o *options) start(ctx context.Context, w work, cpus []int) (*trial, error) {
	cfg := testbed.Config{Nodes: w.nodes, Binary: o.node, CPUs: cpus, Flags: map[string]string{"replication-factor": strconv.Itoa(min(w.nodes, 2))}}
	if w.devices > 0 {
		cfg.Device, cfg.Devices, cfg.Flags["device-size"] = new(string), w.devices, "256MiB"
	}
	if w.mix == "" {
		cfg.Flags["migrate-rate"] = "100GB"
	}
	c, err := testbed.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	t := &trial{options: o, work: w, cluster: c, serving: c.Names()}
	if w.lose {
		t.serving = t.serving[:w.nodes-1]
		if err = t.injectIntoLast(ctx, testbed.Kill); err == nil {
			err = poll(ctx, "the view without the lost node", func() bool { return t.isSettled(ctx) })
		}
	}
	if err == nil {
		err = t.generate(ctx, "load")
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	_ = poll(ctx, "the device probes", func() bool { return t.hasClassified(ctx) }) // a failed probe leaves the class unknown
	return t, nil
}

func (t *trial) injectIntoLast(ctx context.Context, a testbed.Action) error {
	_, err := t.cluster.Inject(ctx, testbed.Fault{Action: a, Node: t.cluster.Names()[t.work.nodes-1]}, nil)
	return err
}

// isSettled reports whether the serving nodes have a view of themselves and nothing to migrate.
func (t *trial) isSettled(ctx context.Context) bool {
	for _, name := range t.serving {
		s, err := testbed.FetchStatus(ctx, t.cluster.HTTP(name))
		if err != nil || len(s.Members) != len(t.serving) || s.Namespaces[0].Migrations.PartitionsLeft > 0 {
			return false
		}
	}
	return true
}

// hasClassified reports whether the first node has probed its devices, which it does once after its start.
func (t *trial) hasClassified(ctx context.Context) bool {
	s, err := testbed.FetchStatus(ctx, t.cluster.HTTP(t.serving[0]))
	if err != nil {
		return false
	}
	for _, d := range s.Devices {
		if d.Class == "unknown" {
			return false
		}
	}
	return true
}

func poll(ctx context.Context, what string, done func() bool) error {
	for deadline := time.Now().Add(patience); !done(); time.Sleep(50 * time.Millisecond) {
		if ctx.Err() != nil || time.Now().After(deadline) {
			return errors.Join(fmt.Errorf("gave up waiting for %s", what), ctx.Err())
		}
	}
	return nil
}

// generate runs a subcommand of headroom-loadgen against the cluster.
func (t *trial) generate(ctx context.Context, subcommand string, flags ...string) error {
	w, dir := t.work, t.cluster.Dir()
	workload := fmt.Sprintf("version: 1\nname: %s\nrecords: %d\nvalue-size: %s\nkeys: {distribution: uniform}\nmix: {%s: 1}\n", w.name, w.records, w.value, cmp.Or(w.mix, "get"))
	file := filepath.Join(dir, "workload.yaml")
	if err := os.WriteFile(file, []byte(workload), 0o644); err != nil {
		return err
	}
	args := []string{subcommand, file, "--target", "quic://" + t.cluster.Addrs()[0], "--credentials", filepath.Join(t.cluster.Credentials(), "client")}
	if out, err := exec.CommandContext(ctx, t.loadgen, append(args, flags...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("headroom-loadgen %s: %w\n%s", subcommand, err, bytes.TrimSpace(out))
	}
	return nil
}

// measure samples the serving nodes while they do the work.
func (t *trial) measure(ctx context.Context) (result, error) {
	if t.work.mix == "" {
		return t.measureMigration(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	generated := make(chan error, 1)
	go func() {
		err := t.generate(ctx, "run", "--no-load", "--closed", strconv.Itoa(t.clients*inFlight[t.work.mix]), "--clients", strconv.Itoa(t.clients),
			"--warmup", lead.String(), "--duration", (t.window + lead).String(), "--out", filepath.Join(t.cluster.Dir(), "run"))
		if generated <- err; err != nil {
			cancel()
		}
	}()
	err := poll(ctx, "the load", func() bool {
		s, err := t.sample(ctx, lead/4)
		return err == nil && s[0].Requests > uint64(t.clients)
	})
	var samples []serial.Sample
	if err == nil {
		time.Sleep(lead / 2)
		samples, err = t.sample(ctx, t.window)
	}
	if err = errors.Join(<-generated, err); err != nil {
		return result{}, err
	}
	return t.evaluate(samples, func(w serial.Work) uint64 { return w.Requests })
}

// measureMigration restarts the lost node, which is empty, and samples both nodes while it is filled.
func (t *trial) measureMigration(ctx context.Context) (result, error) {
	t.serving = t.cluster.Names()
	if err := t.injectIntoLast(ctx, testbed.Restart); err != nil {
		return result{}, err
	}
	err := poll(ctx, "the restarted node", func() bool {
		_, err := testbed.FetchStatus(ctx, t.cluster.HTTP(t.serving[len(t.serving)-1]))
		return err == nil
	})
	if err != nil {
		return result{}, err
	}
	samples, err := t.sample(ctx, t.window)
	if err != nil {
		return result{}, err
	}
	return t.evaluate(samples, func(w serial.Work) uint64 { return w.Migrated })
}

// evaluate computes the result, and stores the profiles if they are wanted.
func (t *trial) evaluate(samples []serial.Sample, count func(serial.Work) uint64) (result, error) {
	for i := 0; i < len(samples) && t.profiles != ""; i++ {
		if err := os.WriteFile(filepath.Join(t.profiles, t.work.name+"-"+t.serving[i]+".pprof"), samples[i].Profile, 0o644); err != nil {
			return result{}, err
		}
	}
	return resultOf(samples, count)
}

// sample measures all serving nodes at the same time.
func (t *trial) sample(ctx context.Context, d time.Duration) ([]serial.Sample, error) {
	samples, errs := make([]serial.Sample, len(t.serving)), make([]error, len(t.serving))
	var wg sync.WaitGroup
	for i, name := range t.serving {
		wg.Go(func() { errs[i] = fetchSample(ctx, t.cluster.HTTP(name), d, &samples[i]) })
	}
	wg.Wait()
	return samples, errors.Join(errs...)
}

func fetchSample(ctx context.Context, addr string, d time.Duration, s *serial.Sample) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+serial.Path+"?for="+d.String(), nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s; the node must be built with -tags scaling", req.URL, resp.Status)
	}
	return json.NewDecoder(resp.Body).Decode(s)
}
