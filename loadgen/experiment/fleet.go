package experiment

import (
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
)

// startMargin plus one round trip is the time allowed for the start request to reach all generators.
const startMargin = 500 * time.Millisecond

// fleet is the hosts of a session. Each generator host runs one shard of the load; see agent.
type fleet struct {
	*Session
	hosts             *host.Fleet      // nil before reserve
	rateProfile       *pace.Profile    // the rate profile that was last sent to the generators
	preflightWarnings []result.Verdict // the warnings of the preflight check
	stopRenewal       func()           // ends forwardRenewedPasswords; may be nil

	// replies holds each generator's last reply, and the other fields their combined results.
	replies      []Reply
	audit        result.Audit
	servers      []result.Server // the target's servers, as the first generator saw them
	dataVerdicts []result.Verdict
}

// failure returns an error if a host was lost, which makes the session's results invalid. f may be nil.
func (f *fleet) failure() error {
	if f == nil || f.hosts == nil {
		return nil
	}
	return f.hosts.Err()
}

// startDelay returns the time until all generators can begin a trial. f may be nil.
func (f *fleet) startDelay() (delay time.Duration) {
	if f == nil {
		return 0
	}
	for _, a := range f.hosts.Generators {
		delay = max(delay, startMargin+2*a.Clock().Error) // the error of a clock estimate is half the round trip
	}
	return delay
}

// reserve connects to the hosts, checks them, and assigns the nodes of cfg to them.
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

// connect sends the generators their part of the Spec, and creates the controller's driver.
func (f *fleet) connect(ctx context.Context) (err error) {
	// That driver only holds the load settings and the clock. It sends nothing, so a small workload suffices.
	cfg, small := f.Spec.driverConfig(target.Null{}), *f.Spec.Workload
	small.Records = min(small.Records, 1000)
	if small.Keys.DependsOnPlacement() {
		small.Keys.Distribution = keys.Hotspot
	}
	cfg.Workload, cfg.NoAudit = &small, true
	f.rateProfile = f.Spec.Profile
	if f.Driver, err = drive.New(cfg); err != nil {
		return err
	}

	o := f.Spec
	w := *f.Spec.Workload
	n := len(f.hosts.Generators)
	w.Faults = nil // the controller injects the faults
	spec := GeneratorSpec{
		GeneratorOptions: o.GeneratorOptions,
		Of:               n,
		Workload:         w.YAML(),
		SharedMachine:    o.sharedMachine,
		HasCredentials:   f.Cluster != nil || o.Credentials != "",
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

	if !spec.OwnCluster && o.Credentials != "" {
		err = host.ForEachAgent(f.hosts.Generators, func(_ int, a *host.Agent) error { return putClientCredentials(ctx, a, o.Credentials) })
	}
	if err != nil {
		return err
	}
	return f.exchange(ctx, AgentRequest{Spec: spec, Phase: phaseConnect}, nil)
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

// close stops the agents, which then remove their processes and files. With Hosts.Keep, it leaves the cluster running.
func (f *fleet) close() {
	if f.stopRenewal != nil {
		f.stopRenewal()
	}
	if f.replies != nil && f.failure() == nil {
		f.callAll("Generator.Close")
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
