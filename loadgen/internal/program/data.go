package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/node/transport/certs"
	"headroom/reports/loadtest"
	"headroom/workloads/command"
)

const (
	loadHelp = `Loads the records that 'run --no-load' reuses. An interrupted load resumes when the command is repeated.
The load is refused if it would overwrite or evict other data, or make the target stop writes.`
	cleanHelp = `Reads each of the generator's keys and deletes it only if the generator wrote it.
The keys of command templates are deleted if the manifest lists them. Records of a run with --values need that file.
WORKLOAD is needed only if the data set's manifest is gone; it then gives the number of keys to check.`
)

// addConnectionFlags adds the flags that say how to reach a running database and which keys to use.
func addConnectionFlags(f *pflag.FlagSet, o *options, r *rawFlags) {
	f.StringVar(&o.Credentials, "credentials", "", "`DIR` of the client's credentials for --target (default "+certs.DefaultDevDir+")")
	f.BoolVar(&o.Insecure, "insecure", false, "do not verify the target's certificates")
	r.login.Add(f)
	f.StringVar(&o.Namespace, "namespace", "default", "`NAME` of the Headroom namespace")
	f.StringVar(&r.keySpace, "key-space", "", "`NAME` of the set (Headroom, Aerospike) or key prefix (Redis, memcached) that the generator uses on --target (default headroom)")
}

// addOverrideFlags adds the flags that allow the generator to overwrite or evict data that it did not write.
func addOverrideFlags(f *pflag.FlagSet, o *options) {
	f.BoolVar(&o.Overwrite, "overwrite", false, "destroy other data under the generator's keys, or in the PATH of --target device:PATH")
	f.BoolVar(&o.IgnoreCapacity, "ignore-capacity", false, "write even if the target would evict other data or stop accepting writes")
}

// addDataFlags adds the flags of the load and clean commands. It returns their options, and a function that
// checks and completes the options after the flags are parsed. If the arguments name no workload, that function uses
// fallback, or else the workload of a run without one.
func addDataFlags(f *pflag.FlagSet) (*options, func(c *command.Invocation, fallback string) error) {
	o := &options{Spec: experiment.NewSpec(nil)}
	r := &rawFlags{flags: f}
	f.StringVar(&r.target, "target", "", "`TARGET`: quic://HOST:PORT,… (Headroom), redis://…, memcached://… or aerospike://HOST:PORT/NAMESPACE")
	f.StringArrayVar(&r.overrides, "set", nil, "override `KEY=VALUE` of the workload (records, value-size, …); repeatable")
	r.addValuesFlag(f)
	f.StringVar(&r.shard, "shard", "", "`I/N`: only the records of shard I (0 to N-1)")
	addConnectionFlags(f, o, r)

	return o, func(c *command.Invocation, fallback string) error {
		o.Command = address.MaskArgs(c.Line)
		workload, err := o.takeTarget(c.Args, r)
		if err != nil {
			return err
		}
		if r.target == "" {
			return errors.New("give the address of a running database, as an argument or with --target")
		}

		workload = cmp.Or(workload, fallback)
		if workload == "" {
			workload = r.useDefaultWorkload(0)
		}
		if err = o.loadWorkload(workload, r.overrides); err != nil {
			return err
		}

		o.printNotes(c.Err)
		if err := o.parseTarget(r); err != nil {
			return err
		}
		if o.Target.Scheme != "quic" && !o.Target.ThirdParty {
			return fmt.Errorf("--target %s keeps no data set; give a running database", o.Address)
		}
		if err := errors.Join(o.UseKeySpace(r.keySpace), o.applySettings(r)); err != nil {
			return err
		}
		if err := cmp.Or(o.checkConflicts(r), command.CheckFlags(f, o.flagRules()...), o.Workload.Validate()); err != nil || r.shard == "" {
			return err
		}

		i, n, err := parseShardIndex(r.shard)
		if err != nil {
			return err
		}
		o.Closed = n // a placeholder: UseShard needs clients or a rate to divide among the shards
		defer func() { o.Closed = 0 }()
		return o.UseShard(i, n, time.Time{})
	}
}

func loadDataCommand(f *pflag.FlagSet) command.RunFunc {
	o, read := addDataFlags(f)
	addOverrideFlags(f, o)
	command.Var(f, &o.Deadline, "deadline", "2s", "timeout of each operation", durationParser(time.Millisecond))
	return func(ctx context.Context, c *command.Invocation) error {
		if err := read(c, ""); err != nil {
			return command.Usage(err)
		}
		out := newProgressPrinter(c.Err)
		written, verdicts, err := experiment.Load(ctx, o.Spec, out)
		out.stop()
		if err != nil {
			return err
		}
		fmt.Fprintf(c.Out, "%d records are loaded; %d were written now\n", o.Workload.LoadTotal(), written)
		loadtest.PrintChecks(c.Out, verdicts)
		return nil
	}
}

func cleanCommand(f *pflag.FlagSet) command.RunFunc {
	o, read := addDataFlags(f)
	return func(ctx context.Context, c *command.Invocation) error {
		const workload = "ycsb-c" // any workload with the default number of records
		if err := read(c, workload); err != nil {
			return command.Usage(err)
		}
		out := newProgressPrinter(c.Err)
		list, err := experiment.Clean(ctx, o.Spec, out)
		out.stop()
		for _, r := range list {
			fmt.Fprintf(c.Out, "%s: removed %d records and %d counters", r.KeySpace, r.Records, r.Counters)
			if r.CommandKeys > 0 {
				fmt.Fprintf(c.Out, ", and %d keys of command templates", r.CommandKeys)
			}
			if r.ForeignKeysKept > 0 {
				fmt.Fprintf(c.Out, "; kept %d keys that hold other data", r.ForeignKeysKept)
			}
			if !r.ManifestDeleted && err == nil {
				fmt.Fprintf(c.Out, "; there was no manifest, so the first %d keys were checked", r.KeysChecked)
			}
			fmt.Fprintln(c.Out)
		}
		return err
	}
}
