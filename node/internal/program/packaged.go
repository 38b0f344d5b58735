package program

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/token"
	"github.com/spf13/pflag"

	"headroom/node/internal/admin/deployment"
	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
	"headroom/workloads/strict"
)

// withPackagedDefaults makes the subcommands default to the packaged node, whose configuration is at path.
func withPackagedDefaults(path string, commands []command.Subcommand) []command.Subcommand {
	for i, c := range commands {
		commands[i].Setup = func(f *pflag.FlagSet) command.RunFunc {
			run := c.Setup(f)
			return func(ctx context.Context, in *command.Invocation) error {
				if err := applyPackagedDefaults(path, c.Name, f); err != nil {
					return err
				}
				return run(ctx, in)
			}
		}
	}
	return commands
}

// applyPackagedDefaults fills in the flags that select a node, if the package is installed and the user has selected none.
func applyPackagedDefaults(path, commandName string, f *pflag.FlagSet) error {
	if _, err := os.Stat(path); err != nil {
		return nil
	}
	if commandName == "check" && f.NFlag() == 0 {
		return f.Set("config", path)
	}

	editsOnlyFiles := commandName == "certs revoke" && f.NArg() > 0
	contactsNode := f.Lookup("addr") != nil && f.Lookup("credentials") != nil && !editsOnlyFiles
	if !contactsNode || f.Changed("credentials") || f.Changed("insecure") {
		return nil
	}
	if _, err := os.Stat(f.Lookup("credentials").DefValue); err == nil {
		return nil // a development node or a pod keeps its credentials in the working directory
	}

	cfg, err := readPackagedConfig(path)
	if err != nil {
		return command.Usagef("%v; correct it, or pass --addr and --credentials", err)
	}
	credentials := cmp.Or(cfg.Credentials, filepath.Join(cmp.Or(cfg.DataDir, certs.DefaultDataDir), "certs"))
	credentials = filepath.Join("/", credentials) // the service runs in the root directory
	if _, err := os.Stat(credentials); errors.Is(err, fs.ErrNotExist) && cfg.Credentials == "" && !cfg.Insecure {
		return fmt.Errorf("the node of %s has never run: start it with `systemctl start headroom-node`, "+
			"or select another node with --addr and --credentials", path)
	}

	err = errors.Join(f.Set("credentials", credentials), f.Set("insecure", strconv.FormatBool(cfg.Insecure)))
	if err != nil || f.Changed("addr") {
		return err
	}
	return f.Set("addr", localAddr(cmp.Or(cfg.Listen, daemon.DefaultListen)))
}

// readPackagedConfig skips invalid keys, so that a mistake in the file does not cut the operator off from the running node.
func readPackagedConfig(path string) (cfg daemon.Config, err error) {
	file, err := parseConfigFile(path)
	if errors.Is(err, fs.ErrPermission) {
		return daemon.Config{Credentials: deployment.PackagedCredentials}, nil // loading them fails with the remedy
	}
	if err != nil || file.Body == nil {
		return cfg, err
	}

	f := &configFile{File: file, c: &cfg}
	err = f.ReadBlock(file.Body, strict.ErrorPrefixes{}, func(key *token.Token, v ast.Node) error {
		_ = f.setTopLevelKey(key, v)
		return nil
	})
	return cfg, err
}

// localAddr returns the address at which a listener is reached from its own machine.
func localAddr(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if err == nil && (host == "" || net.ParseIP(host).IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}
