package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/internal/keycopy"
	"headroom/loadgen/login"
	"headroom/loadgen/target"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

const (
	copyHelp = `Both sides must speak the Redis protocol. Strings and hashes of up to 8 MiB are copied whole, with their expiry times.
Other keys are named and left behind. An address that ends in /N limits the copy to that database.
A ledger remembers a fingerprint of each key, so that a repetition and the way back keep what has changed on their target.
The exit code is 3 unless the copy is whole and up to date.`

	// maxNamed keeps the check of an unrelated target from listing all keys. It also limits the list of clients.
	maxNamed = 100
	// maxCaughtUpLag is the longest delay at which a switch takes only seconds.
	maxCaughtUpLag = 2 * time.Second
)

func copySubcommand() command.Subcommand {
	return command.Subcommand{Name: "copy", Args: "SOURCE DEST", LongHelp: copyHelp,
		About:     "copy the keys of Redis or Valkey to Headroom or back, and check the copy",
		MainFlags: "follow match check overwrite rate",
		Example:   "headroom-loadgen copy redis://10.0.0.9:6379 redis://10.0.0.1:6379 --follow", SavesOnInterrupt: true, Setup: copyCommand}
}

func copyCommand(f *pflag.FlagSet) command.RunFunc {
	var cfg keycopy.Config
	var rate units.Rate
	f.BoolVar(&cfg.Follow, "follow", false, "keep copying changes; Ctrl-C copies the last ones and exits")
	f.BoolVar(&cfg.CheckOnly, "check", false, "only compare all keys, and write nothing")
	f.BoolVar(&cfg.Overwrite, "overwrite", false, "accept a target with data, and replace or delete the keys that have changed only on the source")
	f.BoolVar(&cfg.TrustSource, "trust-source", false, "with --overwrite, also replace the keys for which the ledger cannot tell the newer version")
	f.StringArrayVar(&cfg.Patterns, "match", nil, "read, write and delete only the keys that match this `PATTERN`, as in SCAN; repeatable")
	f.StringVar(&cfg.Ledger, "ledger", "", "keep the ledger in this `FILE` (default ~/.local/state/headroom/copy.ledger)")
	command.Var(f, &cfg.Watch, "watch", "10s", "how long a client that may be connected to the source must have been idle at the end",
		command.RangeParser(units.ParseDuration, 0, time.Hour))
	f.BoolVar(&cfg.IgnoreCapacity, "ignore-capacity", false, "continue even if the target is full, or either side evicts keys")
	command.Var(f, &rate, "rate", "20k/s", "limit on the keys scanned; each 4 KiB counts as another key", units.ParseRate)
	insecure := f.Bool("insecure", false, "do not verify the certificates of either side")

	sourceLogin, targetLogin := &login.Flags{Source: true}, &login.Flags{}
	sourceLogin.Add(f)
	targetLogin.Add(f)

	return func(ctx context.Context, c *command.Invocation) (err error) {
		if cfg.CheckOnly && (cfg.Follow || cfg.Overwrite) {
			return command.Usagef("--check writes nothing, so it excludes --follow and --overwrite")
		}
		if slices.Contains(cfg.Patterns, "") {
			return command.Usagef("--match needs a pattern, such as 'session:*'")
		}
		if cfg.Source, err = parseCopySide(c.Args[0], sourceLogin, *insecure); err != nil {
			return err
		}
		if cfg.Target, err = parseCopySide(c.Args[1], targetLogin, *insecure); err != nil {
			return err
		}
		if cfg.Ledger, err = ledgerPath(cfg.Ledger); err != nil {
			return err
		}

		p := &copyPrinter{out: c.Out, ledger: cfg.Ledger, progress: newProgressPrinter(c.Err), checkOnly: cfg.CheckOnly, isFinishing: !cfg.Follow}
		cfg.Observer = p
		cfg.KeysPerSec = float64(rate)
		status, err := keycopy.Run(ctx, cfg)
		p.progress.erase()

		if side, ok := errors.AsType[*keycopy.SideError](err); ok && side.Role == keycopy.Source {
			return errors.New(sourceLogin.Rename(err.Error())) // the driver's advice names the target's flags
		}
		if errors.Is(err, keycopy.ErrInterrupted) && !cfg.CheckOnly {
			return fmt.Errorf("%w; to resume, repeat the command with --overwrite", err)
		}
		if err != nil {
			return err
		}
		p.printSummary(status)
		return copyVerdict(status)
	}
}

// ledgerPath returns the given path, or the default in the user's directory for state.
func ledgerPath(given string) (string, error) {
	if given != "" {
		return given, nil
	}
	dir := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(dir) {
		home, _ := os.UserHomeDir()
		if u, err := user.Current(); home == "" && err == nil {
			home = u.HomeDir
		}
		if home == "" {
			return "", command.Usagef("the ledger has no place without a home directory; name a file with --ledger")
		}
		dir = filepath.Join(home, ".local", "state")
	}
	return filepath.Join(dir, "headroom", "copy.ledger"), nil
}

func parseCopySide(server string, flags *login.Flags, insecure bool) (*target.Spec, error) {
	spec, err := parseRedisServer(server, flags, insecure)
	if err != nil {
		return nil, command.Usagef("%s", flags.Rename(err.Error()))
	}
	return spec, nil
}

// copyVerdict returns an error unless the target has all of the source's data.
func copyVerdict(s keycopy.Status) error {
	switch {
	case s.StillWritten:
		active := ""
		if len(s.Writers) > 0 {
			active = ". Active clients:\n  " + strings.Join(s.Writers[:min(len(s.Writers), maxNamed)], "\n  ")
		}
		return command.TargetMissedf("a client still writes to the source; repeat the copy with --overwrite, and stop all clients first%s", active)
	case s.Evicted > 0:
		return command.TargetMissedf("the target has evicted at least %s; it needs more space for a complete copy",
			display.Plural(s.Evicted, "key"))
	case s.Found[keycopy.Differs] > 0:
		return command.TargetMissedf("the sides differ in %s; stop the application or use --follow, and copy with --overwrite",
			display.Plural(s.Found[keycopy.Differs], "key"))
	case s.Unproven != "":
		return command.TargetMissedf("the copy may be incomplete: %s", s.Unproven)
	case s.Found[keycopy.Kept] > 0:
		return command.TargetMissedf("the target keeps its own version of %s. Use the --ledger of the first copy, limit the scope, or make them "+
			"equal. If the source's values are the newer ones, add --trust-source", display.Plural(s.Found[keycopy.Kept], "key"))
	case s.Found[keycopy.LeftBehind] > 0:
		return command.TargetMissedf("the copy is complete except for %s left behind", display.Plural(s.Found[keycopy.LeftBehind], "key"))
	}
	return nil
}

var findingLabels = map[keycopy.Finding]string{keycopy.LeftBehind: "left behind", keycopy.Differs: "differs",
	keycopy.Kept: "kept on the target", keycopy.NeverMoved: "kept on the target"}

// copyPrinter implements keycopy.Observer.
type copyPrinter struct {
	out       io.Writer
	progress  *progressPrinter
	ledger    string
	checkOnly bool

	progressAt  time.Time // when the last line of progress was printed
	differences int
	isCaughtUp  bool
	isFinishing bool // the advice on the switch is too late, or does not apply
}

func (p *copyPrinter) printf(format string, args ...any) {
	p.progress.erase()
	fmt.Fprintf(p.out, format+"\n", args...)
}

func (p *copyPrinter) Found(f keycopy.Finding, k keycopy.Key, reason string) {
	if f == keycopy.Differs {
		p.differences++
		if p.differences > maxNamed {
			return
		}
	}
	p.printf("%s: %v: %s", findingLabels[f], k, display.Printable(reason))
}

func (p *copyPrinter) Replacing(database int) {
	p.printf("Database %d: %s has no earlier copy, so keys that differ are replaced, and none is deleted.", database, p.ledger)
}

func (p *copyPrinter) Repeating(reason string) {
	p.isCaughtUp = false
	p.differences = 0
	p.printf("Comparing the affected keys again: %s", reason)
}

func (p *copyPrinter) Waiting(quiet time.Duration) {
	p.isFinishing = true
	if quiet > time.Second {
		p.printf("Watching for %s whether a client still writes.", display.MeasuredSeconds(quiet.Seconds()))
	}
}

func (p *copyPrinter) Progress(s keycopy.Status) {
	if p.isFinishing && s.Phase == keycopy.Following {
		return
	}

	wasCaughtUp := p.isCaughtUp
	p.isCaughtUp = s.Phase == keycopy.Following && s.Lag <= maxCaughtUpLag
	if p.isCaughtUp && !wasCaughtUp {
		p.printSummary(s)
		if err := copyVerdict(s); err != nil {
			p.printf("Warning: %v.", err)
		}
		p.printf("Caught up. To switch, stop the application, press Ctrl-C here, and then start the application on the target.")
	} else if wasCaughtUp && !p.isCaughtUp && !p.isFinishing {
		p.printf("Fell behind: wait before you switch.")
	}

	hasBegun := s.Scanned > 0 || s.Phase == keycopy.Following
	if !hasBegun || time.Since(p.progressAt) < time.Second {
		return
	}
	p.progressAt = time.Now()

	position := fmt.Sprintf("%s keys of the %s", display.Count(s.Scanned), s.Side)
	if s.Phase == keycopy.Following {
		position = display.MeasuredSeconds(s.Lag.Seconds()) + " behind"
	} else if s.Total > 0 {
		position += fmt.Sprintf(" (%d%%)", min(100*s.Scanned/s.Total, 100))
	}
	p.progress.Statusf("%s: %s, %s written", s.Phase, position, display.Count(s.Written))
}

func (p *copyPrinter) printSummary(s keycopy.Status) {
	if !p.checkOnly {
		p.printf("Copy: %s written, %s deleted.", display.Count(s.Written), display.Count(s.Deleted))
	}
	p.printf("Check: %s equal, %s expired or changed meanwhile, %s left behind, %s differing.",
		display.Count(s.Equal), display.Count(s.Transient), display.Count(s.Found[keycopy.LeftBehind]), display.Count(s.Found[keycopy.Differs]))
}
