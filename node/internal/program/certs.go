package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/cluster"
	"headroom/node/internal/admin/adminclient"
	"headroom/node/internal/daemon"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
)

func caFlag(f *pflag.FlagSet) *string {
	return f.String("ca", certs.DefaultCADir, "`DIR` of the certificate authority")
}

func certsInitCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	return func(_ context.Context, c *command.Invocation) error {
		if err := certs.InitCA(*ca); err != nil {
			return err
		}
		_, err := fmt.Fprintf(c.Out, "created the certificate authority and cluster secret in %s\n", *ca)
		return err
	}
}

func certsNodeCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	id := f.String("node-id", "", "`ID` of the node")
	out := f.StringP("out", "o", "", "`DIR` to create for the credentials")
	hosts := f.String("hosts", "", "`HOST,…`: host names and addresses for Redis and Aerospike clients to verify (default: those of the node's last certificate)")
	return func(_ context.Context, c *command.Invocation) error {
		n, err := cluster.ParseNodeID(*id)
		if err != nil || *out == "" {
			return command.Usagef("certs node needs --node-id and --out")
		}

		previous := certs.RecordedHosts(*ca, n)
		names := previous
		if f.Changed("hosts") {
			names = splitList(*hosts)
		}
		if err := certs.IssueNode(*ca, *out, n, names); err != nil {
			return err
		}

		reportHosts(c.Err, names, previous)
		if err := certs.RecordHosts(*ca, n, names); err != nil {
			fmt.Fprintf(c.Err, "warning: repeat --hosts when you renew this certificate, because the names cannot be stored: %v\n", err)
		}
		return reportIssuedCredentials(*out, c, nil)
	}
}

// reportHosts says which clients a node's new certificate would lock out. previous is empty if the authority
// has no record of the names, as for a certificate that the Helm chart has issued.
func reportHosts(w io.Writer, names, previous []string) {
	if dropped := certs.MissingHosts(previous, names); len(dropped) > 0 {
		fmt.Fprintf(w, "warning: the node's last certificate also named %s, so clients that verify that name will fail\n", strings.Join(dropped, ", "))
	} else if len(names) == 0 {
		fmt.Fprintln(w, "note: the certificate names no host; Redis and Aerospike clients that verify names need --hosts")
	}
}

func certsClientCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	name := f.String("name", "", "`NAME` of the client")
	out := f.StringP("out", "o", "", "`DIR` to create for the credentials")
	readOnly := f.Bool("read-only", false, "allow the client only to read")
	namespaces := f.StringSlice("namespace", nil, "`NAME,…`: the namespaces that the client may use (default: all)")
	return func(_ context.Context, c *command.Invocation) error {
		if *name == "" || *out == "" {
			return command.Usagef("certs client needs --name and --out")
		}
		if f.Changed("namespace") && len(*namespaces) == 0 {
			return command.Usagef("--namespace is empty: omit it to allow all namespaces")
		}
		limits, err := certs.NewLimits(*readOnly, *namespaces)
		if err != nil {
			return command.Usage(err)
		}
		return reportIssuedCredentials(*out, c, certs.IssueLimitedClient(*ca, *out, *name, limits))
	}
}

// certsLinkCommand issues the credentials with which another cluster ships its changes to this one.
func certsLinkCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	number := f.Uint8("cluster-number", 0, "cluster `NUMBER` of the source cluster, which will ship to this one")
	out := f.StringP("out", "o", "", "`DIR` to create for the credentials")
	return func(_ context.Context, c *command.Invocation) error {
		if *number == 0 || *out == "" {
			return command.Usagef("certs link needs --cluster-number and --out")
		}
		return reportIssuedCredentials(*out, c, certs.IssueLimitedClient(*ca, *out, fmt.Sprintf("cluster%d", *number), certs.Limits{Link: *number}))
	}
}

func certsRevokeCommand(f *pflag.FlagSet) command.RunFunc {
	name := f.String("name", "", "revoke all certificates of the client `NAME`, including those issued later")
	serial := f.String("serial", "", "revoke the certificate with the serial number `HEX`")
	undo := f.Bool("undo", false, "undo a revocation in the running cluster")
	a := newAdminFlags(f)

	return func(_ context.Context, c *command.Invocation) error {
		if (*name == "") == (*serial == "") {
			return command.Usagef("certs revoke needs --name or --serial")
		}

		newRevocation, subject := certs.ClientRevocation, *name
		if *name == "" {
			newRevocation, subject = certs.SerialRevocation, *serial
		}
		r, err := newRevocation(subject)
		if err != nil {
			return command.Usage(err)
		}

		// Without directories as arguments, the change goes to the running cluster.
		switch {
		case *undo && len(c.Args) > 0:
			return command.Usagef("to undo, delete the line %q from the file \"revoked\" in %s", r, c.Args[0])
		case *undo:
			return a.changeRevocations(daemon.AdminAllow+" "+string(r), c)
		case len(c.Args) == 0 && a.RevokedBy(r):
			return a.revokeOwnCredentials(r, c)
		case len(c.Args) == 0:
			return a.changeRevocations(daemon.AdminRevoke+" "+string(r), c)
		}

		for _, dir := range c.Args {
			if err := certs.Revoke(dir, r); err != nil {
				return err
			}
			_, err := fmt.Fprintf(c.Out, "%s revoked in %s: the node that uses this directory and its cluster reject it within seconds\n", r, dir)
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// changeRevocations sends AdminRevoke or AdminAllow to all members.
func (a *adminFlags) changeRevocations(request string, c *command.Invocation) error {
	return a.revokeOnMembers(c, func(a *adminFlags, _ string, out io.Writer) error { return a.execute(request, out) })
}

// revokeOnMembers calls f for each member. Other nodes cause only a warning, because the members pass revocations on.
func (a *adminFlags) revokeOnMembers(c *command.Invocation, f nodeFunc) error {
	missed, err := a.forEachMember(c.Out, f)
	if missed != nil {
		fmt.Fprintf(c.Err, "warning: %v; the change applies there only after it rejoins\n", missed)
	}
	return err
}

// revokeOwnCredentials revokes the credentials that the command itself uses. A node then closes the connection
// instead of responding, so success means that the node rejects a new connection.
func (a *adminFlags) revokeOwnCredentials(r certs.Revocation, c *command.Invocation) error {
	err := a.revokeOnMembers(c, func(a *adminFlags, node string, out io.Writer) error {
		err := a.execute(daemon.AdminRevoke+" "+string(r), out)
		if err == nil || !errors.Is(a.SendCommand(daemon.AdminClock, new(daemon.Clock)), adminclient.ErrCredentialsRejected) {
			return err
		}
		return a.printOutcome(&daemon.Outcome{Node: node, Done: "refuses " + string(r)}, out)
	})
	if err == nil {
		fmt.Fprintf(c.Err, "warning: the credentials in %s are now revoked; --undo needs other unrestricted credentials\n", a.Credentials)
	}
	return err
}

// reportIssuedCredentials reports the result of issuing credentials to dir. It warns if their lifetime is cut short by
// the expiry of the certificate authority.
func reportIssuedCredentials(dir string, c *command.Invocation, err error) error {
	if err != nil {
		return err
	}
	creds, err := certs.Load(dir)
	if err != nil {
		return err
	}
	if e := creds.Expiry(); e.ByCA {
		fmt.Fprintf(c.Err,
			"warning: the certificate expires with its certificate authority on %s; replace the authority with `headroom-node certs rotate` before then\n",
			e.At.Format(time.DateOnly))
	}
	_, err = fmt.Fprintf(c.Out, "credentials written to %s: copy the directory to the machine that needs it, and keep it private\n", dir)
	return err
}

func certsRotateCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	out := f.StringP("out", "o", "", "`DIR` to create for the new certificate authority")
	return func(_ context.Context, c *command.Invocation) error {
		if *out == "" {
			return command.Usagef("certs rotate needs --out")
		}
		if err := certs.RotateCA(*ca, *out); err != nil {
			return err
		}
		_, err := fmt.Fprintf(c.Out, `created a new certificate authority in %[1]s. Finish each step everywhere before the next:
  1. Copy its ca.crt, which lists both authorities, to every node, client and XDR link. Nodes load it within a minute; restart clients.
  2. Issue all credentials again with --ca %[1]s, and install them in the same way.
  3. Run headroom-node certs retire --ca %[1]s, and distribute its ca.crt again.
`, *out)
		return err
	}
}

func certsRetireCommand(f *pflag.FlagSet) command.RunFunc {
	ca := caFlag(f)
	return func(_ context.Context, c *command.Invocation) error {
		removed, err := certs.RetireCAs(*ca)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(c.Out,
			"earlier authorities removed from %s: %d; copy that file to every node, client and XDR link\n",
			filepath.Join(*ca, "ca.crt"), removed)
		return err
	}
}
