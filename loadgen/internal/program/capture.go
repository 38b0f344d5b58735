package program

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/spf13/pflag"

	"headroom/loadgen/login"
	"headroom/loadgen/target"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/trace"
	"headroom/workloads/command"
	"headroom/workloads/text"
	"headroom/workloads/units"
)

const (
	captureHelp = `Runs MONITOR on a Redis or Valkey server, or on every primary of a cluster, and records all databases.
The file holds times, operations, sizes, TTLs and keyed hashes of the keys; never keys, field names, values or passwords.
MONITOR can halve a server's throughput while it runs.`
	connectTimeout = 10 * time.Second
)

// captureOptions holds the parsed flags of the capture command.
type captureOptions struct {
	outPath              string
	duration             time.Duration
	lookUpKeys, insecure bool
	login                login.Flags
}

func captureCommand(f *pflag.FlagSet) command.RunFunc {
	o := &captureOptions{}
	f.StringVarP(&o.outPath, "out", "o", "", "`FILE` to create, compressed if its name ends in .gz or .zst; - is standard output (default capture-TIME.csv.zst)")
	command.Var(f, &o.duration, "duration", "10s", "how long to record, at most 1h",
		command.RangeParser(units.ParseDuration, time.Second, trace.MaxCapture))
	f.BoolVar(&o.lookUpKeys, "look-up-sizes", true, "look up the size, TTL and fields of each key that is used before it is written, because MONITOR does not show responses")
	f.BoolVar(&o.insecure, "insecure", false, "do not verify the server's certificate")
	o.login.Add(f)
	return func(ctx context.Context, c *command.Invocation) error {
		spec, err := parseRedisServer(c.Args[0], &o.login, o.insecure)
		if err != nil {
			return err
		}
		spec.DB = 0 // MONITOR shows all databases
		if o.outPath == "" {
			o.outPath = time.Now().UTC().Format("capture-20060102-150405.csv.zst")
		}
		return o.run(ctx, spec, c)
	}
}

// parseRedisServer parses the argument of a command that speaks only the Redis protocol.
func parseRedisServer(server string, flags *login.Flags, insecure bool) (*target.Spec, error) {
	if drivers.IsAddress(server) && !strings.Contains(server, "://") {
		server = "redis://" + server
	}
	spec, err := drivers.Parse(server)
	if err != nil {
		return nil, command.Usage(err)
	}
	if !redis.HandlesSpec(&spec) {
		return nil, command.Usagef("this command needs a Redis or Valkey server: redis://HOST:PORT or rediss://HOST:PORT")
	}
	return &spec, command.Usage(flags.Apply(&spec, insecure))
}

func (o *captureOptions) run(ctx context.Context, spec *target.Spec, c *command.Invocation) error {
	out, finish, err := createTrace(o.outPath, c.Out)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.Err, "warning: MONITOR can halve the throughput of each primary for the next %v, and sends all values over the network; Ctrl-C stops it\n", o.duration)
	got, err := o.record(ctx, spec, out, c.Err)
	if err = errors.Join(err, finish(err == nil)); err != nil {
		return err
	}
	for _, warning := range got.Warnings {
		fmt.Fprintln(c.Err, "warning:", warning)
	}
	if got.Requests == 0 {
		fmt.Fprintln(c.Err, "warning: the server received no request that can be replayed")
	}
	if o.outPath != text.Stdin {
		fmt.Fprintf(c.Out, "%s: %d requests in %.1f s, and %d commands that a replay skips\n",
			o.outPath, got.Requests, got.Duration.Seconds(), got.Skipped)
	}
	if got.Incomplete != nil {
		return fmt.Errorf("the capture is incomplete: %w", got.Incomplete)
	}
	return nil
}

// record connects to all primaries and records their requests.
func (o *captureOptions) record(ctx context.Context, spec *target.Spec, out, stderr io.Writer) (trace.CaptureResult, error) {
	connect, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	watch, err := redis.WatchPrimaries(connect, spec)
	if err != nil {
		return trace.CaptureResult{}, err
	}

	monitors, err := redis.OpenConsoles(connect, spec)
	if err != nil {
		return trace.CaptureResult{}, err
	}
	defer closeConsoles(monitors)
	sources := make([]trace.Source, len(monitors))
	queries, err := redis.OpenConsoles(connect, spec) // connect before MONITOR starts, so that these logins are not recorded
	if err != nil {
		return trace.CaptureResult{}, err
	}
	defer closeConsoles(queries)

	check := func() error { return watch.Check(context.WithoutCancel(ctx), queries) } // also runs after Ctrl-C
	if err := check(); err != nil {
		return trace.CaptureResult{}, fmt.Errorf("%w; try again", err)
	}

	for i, m := range monitors {
		at := slices.IndexFunc(queries, func(q *redis.Console) bool { return q.Addr == m.Addr })
		if at < 0 {
			return trace.CaptureResult{}, fmt.Errorf("%s stopped being a primary; try again", m.Addr)
		}
		sources[i].Name = m.Addr
		sources[i].Query = consoleQueryFunc(queries[at])
		if sources[i].Monitor, err = m.Monitor(); err != nil {
			return trace.CaptureResult{}, fmt.Errorf("%s: %w", m.Addr, err)
		}
	}

	started := func(warnings []string) {
		for _, warning := range warnings {
			fmt.Fprintln(stderr, "warning:", warning)
		}
		fmt.Fprintf(stderr, "recording; primaries: %d\n", len(sources))
	}
	return trace.Capture(ctx, sources,
		trace.CaptureOptions{Duration: o.duration, LookUpKeys: o.lookUpKeys, OnStarted: started, CheckSources: check}, out)
}

func closeConsoles(list []*redis.Console) {
	for _, c := range list {
		c.Close()
	}
}

// consoleQueryFunc adapts a console to trace.Source.Query.
func consoleQueryFunc(c *redis.Console) func(...[]string) ([]trace.Reply, error) {
	return func(commands ...[]string) ([]trace.Reply, error) {
		replies, err := c.Do(commands...)
		list := make([]trace.Reply, len(replies))
		for i, r := range replies {
			_, refused := errors.AsType[*target.PermanentError](r.Err)
			list[i] = trace.Reply{Text: r.Text, Words: r.Words(), Failed: r.Err != nil, Rejected: refused, WrongType: r.WrongType()}
		}
		return list, err
	}
}

// createTrace creates a new private file, compressed according to its name. finish closes the file,
// and removes it unless keep is set.
func createTrace(path string, stdout io.Writer) (w io.Writer, finish func(keep bool) error, err error) {
	if path == text.Stdin {
		return stdout, func(bool) error { return nil }, nil
	}

	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return nil, nil, command.Usagef("%s already exists; remove it, or give another name with -o", path)
	} else if err != nil {
		return nil, nil, command.Usage(err)
	}

	var compressor io.WriteCloser
	switch filepath.Ext(path) {
	case ".gz":
		compressor = gzip.NewWriter(file)
	case ".zst":
		compressor, _ = zstd.NewWriter(file) // fails only for invalid options
	}
	w = file
	if compressor != nil {
		w = compressor
	}

	return w, func(keep bool) (err error) {
		if compressor != nil {
			err = compressor.Close()
		}
		err = errors.Join(err, file.Close())
		if !keep {
			return os.Remove(path)
		}
		return err
	}, nil
}
