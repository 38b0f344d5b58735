package experiment

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/host"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/node/transport/certs"
	"headroom/workloads/display"
	"headroom/workloads/keys"
	"headroom/workloads/units"
)

// fleet implements the machines interface with the hosts of an inventory. Each generator host runs one shard of the
// load in its own local session; see generator.
type fleet struct {
	*Session
	hosts             *host.Fleet      // nil before reserve
	rateProfile       *pace.Profile    // the rate profile that was last sent to the generators
	audits            []result.Audit   // the last audit of each generator
	preflightWarnings []result.Verdict // the warnings of the preflight check
	stopRenewal       func()           // ends forwardRenewedPasswords; may be nil

	targetServers      []result.Server  // the target's servers, as the first generator saw them
	targetDataVerdicts []result.Verdict // all generators' verdicts on the target's data
}

func (f *fleet) audit() result.Audit            { return result.SumAudits(f.audits) }
func (f *fleet) warnings() []result.Verdict     { return f.preflightWarnings }
func (f *fleet) dataVerdicts() []result.Verdict { return f.targetDataVerdicts }

func (f *fleet) failure() error {
	if f.hosts == nil {
		return nil
	}
	return f.hosts.Err()
}

func (f *fleet) watch(ctx context.Context) (context.Context, func() error) {
	ctx, cancel := f.hosts.CancelOnHostLoss(ctx)
	return ctx, func() error { cancel(); return nil }
}

// callAll calls a procedure without a result on all generators. It cannot be canceled, because
// the generators must be idle before the next call.
func (f *fleet) callAll(procedure string, arg any) error {
	return host.ForEachAgent(f.hosts.Generators,
		func(_ int, a *host.Agent) error { return a.Call(context.Background(), procedure, arg, nil) })
}

// stopGenerators ends the current trial or read-back. It returns no error, because the failure method
// reports a lost generator.
func (f *fleet) stopGenerators() { _ = f.callAll("Generator.Stop", struct{}{}) }

func (f *fleet) reserve(ctx context.Context, cfg *testbed.Config) error {
	o := f.Spec
	f.observer.Statusf("connecting to the hosts of %s", o.Hosts.Inventory.Path)
	f.hosts = host.Connect(ctx, o.Hosts.inventoryFor(&o.Storage).WithVolumes(o.hostRequirements()), o.Hosts.Programs)
	cfg.Fleet, cfg.LinkSpeed = f.hosts, o.LinkSpeed
	o.sharedMachine = f.hosts.SharesMachine()
	ctx, cancel := f.hosts.CancelOnHostLoss(ctx)
	defer cancel()
	warnings, err := f.hosts.Preflight(ctx, o.hostRequirements())
	for _, text := range warnings {
		f.observer.Logf("warning: %s", text)
		f.preflightWarnings = append(f.preflightWarnings, result.Verdict{Rule: result.RuleHost, Level: result.Warn, Text: text})
	}
	if err == nil && o.Nodes > 0 && o.Storage.Prefix != nil && o.Storage.Profile == "" {
		checked := &f.hosts.Nodes[0].CheckResult
		o.Storage.setDrive(&checked.Drive, checked.Class, checked.ClassReason)
	}
	return err
}

// connect creates the controller's driver, which only holds the load settings and the clock. That driver sends
// nothing, so a small workload suffices.
func (f *fleet) connect(context.Context) (err error) {
	cfg, small := f.Spec.driverConfig(target.Null{}), *f.Spec.Workload
	small.Records = min(small.Records, 1000)
	if small.Keys.DependsOnPlacement() {
		small.Keys.Distribution = keys.Hotspot
	}
	cfg.Workload, cfg.NoAudit = &small, true
	f.rateProfile = f.Spec.Profile
	f.Driver, err = drive.New(cfg)
	return err
}

func (f *fleet) load(ctx context.Context) error {
	ctx, cancel := f.hosts.CancelOnHostLoss(ctx)
	defer cancel()

	o := f.Spec
	w := *f.Spec.Workload
	n := len(f.hosts.Generators)
	w.Faults = nil // the controller injects the faults
	spec := GeneratorSpec{
		GeneratorOptions: o.GeneratorOptions,
		Of:               n,
		Workload:         w.YAML(),
		SharedMachine:    o.sharedMachine,
		Target:           o.Address.Reveal(),
		KeySpace:         string(o.Target.KeySpace),
		User:             o.Target.User,
		SentinelUser:     o.Target.SentinelLogin.User,
		Passwords:        f.currentPasswords(),
	}
	if w.ValueFile != nil {
		spec.Values = w.ValueFile.Content
	}
	spec.Clients = ceilDiv(o.Clients, n)
	if f.Cluster != nil {
		spec.Target, spec.Passwords.Target = f.Cluster.Target()
		spec.OwnCluster = true
		spec.Insecure = false
	} else if spec.Passwords != (Passwords{}) {
		f.stopRenewal = f.forwardRenewedPasswords(spec.Passwords)
	}

	f.recordPhase("load: %d records", w.Records)
	defer f.reportBulkProgress(ctx, "load")()
	opened := make([]OpenResult, n)
	err := host.ForEachAgent(f.hosts.Generators, func(i int, a *host.Agent) error {
		spec := spec
		spec.Index = i
		spec.Dir = a.Info.Dir
		if spec.OwnCluster || o.Credentials != "" {
			spec.Credentials = testbed.ClientCredentials(a)
		}
		if !spec.OwnCluster && o.Credentials != "" {
			if err := putClientCredentials(ctx, a, o.Credentials); err != nil {
				return err
			}
		}
		return a.Call(ctx, "Generator.Open", spec, &opened[i])
	})
	if err != nil {
		return err
	}

	for _, r := range opened {
		f.LoadSec = max(f.LoadSec, r.LoadSec)
		f.MaxSendRate += r.MaxSendRate
		f.audits = append(f.audits, r.Audit)
	}
	f.observer.Logf("generators ready: %d; loading the records took %.1f s", n, f.LoadSec)
	return nil
}

func (f *fleet) currentPasswords() Passwords {
	return Passwords{Target: f.Spec.Target.Password.Reveal(), Sentinel: f.Spec.Target.SentinelLogin.Password.Reveal()}
}

// forwardRenewedPasswords sends each change of the passwords to the generators, until the returned function is called.
func (f *fleet) forwardRenewedPasswords(sent Passwords) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, a := range f.hosts.Generators {
		wg.Go(func() {
			for known := sent; timer.Sleep(ctx, target.PasswordPollInterval); {
				if p := f.currentPasswords(); p != known && a.Call(ctx, "Generator.RenewPasswords", p, nil) == nil {
					known = p
				}
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// ceilDiv returns total divided by n, rounded up.
func ceilDiv(total, n int) int { return (total + n - 1) / n }

// putClientCredentials uploads the CA certificate and the client's certificate and key from dir to the agent's host.
// Other private keys in dir are never uploaded.
func putClientCredentials(ctx context.Context, a *host.Agent, dir string) error {
	files := map[string][]byte{}
	for _, name := range []string{"ca.crt", "client.crt", "client.key"} {
		data, err := os.ReadFile(filepath.Join(certs.ClientDir(dir), name))
		if err != nil {
			return fmt.Errorf("--credentials: generators on other machines need those of a client: %w", err)
		}
		files[path.Join(path.Base(testbed.ClientCredentials(a)), name)] = data
	}
	return a.Call(ctx, "Agent.Put", files, nil)
}

// reportBulkProgress reports the generators' progress until the returned function is called.
func (f *fleet) reportBulkProgress(ctx context.Context, step string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done, show := make(chan struct{}), f.observer.BulkProgressFunc(step)
	go func() {
		defer close(done)
		for timer.Sleep(ctx, time.Second) {
			var sum drive.BulkProgress
			for _, a := range f.hosts.Generators {
				p := new(drive.BulkProgress)
				if a.Call(ctx, "Generator.BulkProgress", struct{}{}, p) != nil {
					return
				}
				sum = drive.BulkProgress{Done: sum.Done + p.Done, Total: sum.Total + p.Total, Left: max(sum.Left, p.Left)}
			}
			if sum.Total > 0 {
				show(sum)
			}
		}
	}()
	return func() { cancel(); <-done }
}

func (f *fleet) calibrate(ctx context.Context) (sum units.Rate, err error) {
	rates := make([]units.Rate, len(f.hosts.Generators))
	// The calls cannot be canceled: calibration is short, and must have ended before the generators are closed.
	err = host.ForEachAgent(f.hosts.Generators, func(i int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.Calibrate", ceilDiv(CalibrationClients, len(rates)), &rates[i])
	})
	for _, rate := range rates {
		sum += rate
	}
	return sum, cmp.Or(err, context.Cause(ctx))
}

func (f *fleet) readBack(ctx context.Context) error {
	defer f.reportBulkProgress(ctx, "read back")()
	defer context.AfterFunc(ctx, f.stopGenerators)()
	limit := f.Spec.ReadBack
	if ctx.Err() != nil { // the generators only delete their witnesses
		limit = 0
	}
	audits := make([]result.Audit, len(f.hosts.Generators))
	err := host.ForEachAgent(f.hosts.Generators, func(i int, a *host.Agent) error {
		return a.Call(context.Background(), "Generator.ReadBack", limit, &audits[i])
	})
	if err == nil {
		f.audits = audits
	}
	return err
}

func (f *fleet) servers() []result.Server {
	if f.Watcher == nil {
		return f.targetServers
	}
	if list := f.Watcher.Servers(); list != nil {
		return list
	}
	return f.serversFromStatus()
}

// close stops the agents, which then remove their processes and files. With Hosts.Keep, it leaves the cluster running.
func (f *fleet) close() {
	f.Watcher.Close()
	if f.stopRenewal != nil {
		f.stopRenewal()
	}
	if len(f.audits) > 0 && f.failure() == nil { // all generators are open and idle
		_ = f.callAll("Generator.Close", struct{}{}) // an error is harmless, because the agents are stopped next
	}
	if f.Spec.Hosts.Keep && f.Cluster != nil {
		f.leaveRunning()
	} else if f.hosts != nil {
		if err := f.hosts.Close(); err != nil {
			f.observer.Logf("warning: %v", err)
		}
	}
}

// leaveRunning leaves the nodes running, and reports how to reach and to remove them.
func (f *fleet) leaveRunning() {
	defer f.observer.Logf("to remove the cluster, run: %s", display.ShellQuote(f.hosts.RemoveCommand()...))
	if err := f.hosts.CloseKeepingSessions(); err != nil {
		f.observer.Logf("--keep failed, so only a part of the cluster may remain: %v", err)
		return
	}
	for i, a := range f.hosts.Nodes {
		f.observer.Logf("kept node%d at %s; its log is in %s:%s", i+1, a.CurrentAddr(), a.Name, a.Info.Dir)
	}
	if _, password := f.Cluster.Target(); password != "" {
		f.observer.Logf("the password is the value of requirepass in the .conf files there")
	} else {
		first := f.hosts.Generators[0]
		f.observer.Logf("client credentials are in %s:%s", first.Name, testbed.ClientCredentials(first))
	}
}
