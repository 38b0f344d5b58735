package command

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"headroom/workloads/junit"
)

// FolderOrJUnit is the Subcommand.OutputFormats of a verb that writes a folder, and JUnit XML if --out ends in .xml.
const FolderOrJUnit = ".xml"

// withJUnit handles --out NAME.xml: the verb writes its folder to NAME, and its verdict goes to NAME.xml. The file is
// written even if the verb could not run.
func (p *Program) withJUnit(run RunFunc) RunFunc {
	return func(ctx context.Context, c *Invocation) error {
		file, _ := c.Flags.GetString("out")
		if !strings.EqualFold(filepath.Ext(file), ".xml") {
			return run(ctx, c)
		}
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}

		dir := strings.TrimSuffix(file, filepath.Ext(file))
		_ = c.Flags.Set("out", dir) // every string is valid
		outcome := run(ctx, c)

		var checks []junit.TestCase
		hasResult := outcome == nil || ExitCode(outcome) == ExitTargetMissed
		if hasResult && p.ReadChecks != nil {
			checks = p.ReadChecks(dir)
		}
		redacted := outcome
		if outcome != nil && p.RedactSecrets != nil {
			redacted = errors.New(p.RedactSecrets(outcome.Error(), c.Line))
		}
		return errors.Join(outcome, os.WriteFile(file, junit.Format(filepath.Base(dir), redacted, checks), 0o644))
	}
}

// revokeJUnit replaces an earlier JUnit report at the --out of a command line with a failure. The file then shows no
// pass if the process is killed, or ends before its verdict. The arguments are not parsed, because they may be invalid.
func revokeJUnit(args []string) error {
	for i, arg := range args {
		flag, file, _ := strings.Cut(arg, "=")
		switch isOut := flag == "-o" || flag == "--out"; {
		case isOut && flag == arg && i+1 < len(args):
			file = args[i+1]
		case !isOut && strings.HasPrefix(arg, "-o"):
			file = arg[len("-o"):]
		case !isOut:
			continue
		}

		name := strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() || !strings.EqualFold(filepath.Ext(file), ".xml") {
			continue
		}
		if earlier, _ := os.ReadFile(file); junit.IsReport(earlier) {
			return os.WriteFile(file, junit.Format(name, errors.New("the command has not reached a verdict"), nil), 0o644)
		}
	}
	return nil
}
