// Package adminclient is the admin client of the headroom-node subcommands. It defines the connection
// flags, sends admin commands to a node, and dials SDK clients.
//
// When a node cannot be reached, the error says what to do. Start reading at Flags.
package adminclient

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/node/adminconn"
	"headroom/node/client"
	"headroom/node/health/poll"
	"headroom/node/internal/daemon"
	"headroom/node/status"
	"headroom/node/transport"
	"headroom/node/transport/certs"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

// ErrCredentialsRejected is wrapped by the error for a node that rejects the credentials.
var ErrCredentialsRejected = errors.New("does not accept the certificates")

// ErrNoResponse is wrapped by the error for a node that does not respond within Flags.Timeout.
var ErrNoResponse = errors.New("did not respond")

// Flags holds the connection flags of the commands that talk to a running node.
type Flags struct {
	Addr        string // host:port of the node
	Credentials string // directory of certificates, unless Insecure
	Insecure    bool
	Timeout     time.Duration // limit on each request
}

// AddFlags adds the flags to f.
func AddFlags(f *pflag.FlagSet) *Flags {
	a := &Flags{}
	f.StringVar(&a.Addr, "addr", daemon.DefaultListen, "`HOST:PORT` of the node")
	f.StringVar(&a.Credentials, "credentials", certs.DefaultDevDir, "`DIR` with a client's or a node's certificates")
	f.BoolVar(&a.Insecure, "insecure", false, "connect without certificates, to a node that was started with --insecure")
	command.Var(f, &a.Timeout, "timeout", "3s", "how long to wait for each response", units.ParseDuration)
	return a
}

// Client returns an SDK client of the node's cluster, which must have all the given namespaces. The first one is the
// client's default.
func (f *Flags) Client(ctx context.Context, namespaces ...string) (*client.Client, error) {
	// Send an admin command first. It reports why a node is unreachable, whereas an SDK client would keep retrying.
	if err := f.SendCommand(daemon.AdminStatus, &status.Status{}); err != nil {
		return nil, err
	}

	creds, err := f.loadCredentials()
	if err != nil {
		return nil, err
	}
	c, err := client.Dial(ctx, client.Config{
		Seeds:       []string{f.Addr},
		Identity:    creds,
		Insecure:    f.Insecure,
		Name:        "headroom-node",
		Namespace:   cmp.Or(namespaces...),
		Timeout:     f.Timeout,
		DialTimeout: f.Timeout,
	})
	if err != nil {
		return nil, err
	}

	present := Namespaces(c)
	for _, name := range namespaces {
		if !slices.Contains(present, name) {
			c.Close()
			return nil, command.Usagef("the cluster has no namespace %q; it has %s", name, strings.Join(present, ", "))
		}
	}
	return c, nil
}

// Namespaces returns the names of the cluster's namespaces, including those that c may not use.
func Namespaces(c *client.Client) (names []string) {
	for _, n := range c.Map().Namespaces {
		if n.Name != "" {
			names = append(names, n.Name)
		}
	}
	return names
}

// SendCommand sends one admin command and decodes the response into v. It rejects the status of a node that is too old.
func (f *Flags) SendCommand(request string, v any) error {
	if err := daemon.CheckAddr("--addr", f.Addr); err != nil {
		return command.Usage(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), f.Timeout)
	defer cancel()

	d, err := f.newDialer()
	if err != nil {
		return err
	}
	defer d.Close()

	l, err := adminconn.DialUntilDone(ctx, d, f.Addr)
	if err != nil {
		return f.explainDialError(ctx, err)
	}
	err = l.Call(ctx, request, v)
	if err != nil && ctx.Err() != nil {
		return f.NoResponseError()
	}
	if s, ok := v.(*status.Status); ok && err == nil {
		return s.CheckRelease()
	}
	return err
}

// Poller returns a Poller for the node's cluster.
func (f *Flags) Poller() (*poll.Poller, error) {
	if err := f.SendCommand(daemon.AdminStatus, &status.Status{}); err != nil {
		return nil, err
	}
	d, err := f.newDialer()
	if err != nil {
		return nil, err
	}
	return poll.New(d, f.Addr, f.Timeout), nil
}

// NoResponseError returns ErrNoResponse with the node's address and the timeout.
func (f *Flags) NoResponseError() error {
	return fmt.Errorf("%s %w within %v", f.Addr, ErrNoResponse, f.Timeout)
}

// explainDialError describes why the node could not be reached, and what to do.
func (f *Flags) explainDialError(ctx context.Context, err error) error {
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && time.Now().After(invalid.Cert.NotAfter):
		remedy := "create a new one with `headroom-node certs node`, and copy its files into the node's credentials directory"
		if invalid.Cert.IsCA {
			remedy = "replace its authority with `headroom-node certs rotate`"
		}
		return fmt.Errorf("the certificate of the node at %s expired on %s: %s",
			f.Addr, invalid.Cert.NotAfter.Format(time.DateOnly), remedy)
	case ctx.Err() != nil || adminconn.IsTimeout(err):
		return fmt.Errorf("%w: is a node running there?", f.NoResponseError())
	case errors.Is(err, transport.ErrPeerRejected) && f.Insecure:
		return fmt.Errorf("the node at %s requires certificates: replace --insecure with --credentials DIR", f.Addr)
	case errors.Is(err, transport.ErrPeerRejected):
		return fmt.Errorf("the node at %s %w in %s: pass those of its cluster with --credentials "+
			"(a loopback node keeps them in data-dir/certs), or --insecure if the node runs that way; "+
			"if they worked before, they are revoked or expired", f.Addr, ErrCredentialsRejected, f.Credentials)
	}
	return fmt.Errorf("ask %s: %w", f.Addr, err)
}

// RevokedBy reports whether r revokes the credentials in use.
func (f *Flags) RevokedBy(r certs.Revocation) bool {
	creds, err := f.loadCredentials()
	return err == nil && creds.RevokedBy(string(r))
}

func (f *Flags) newDialer() (*transport.Dialer, error) {
	creds, err := f.loadCredentials()
	if err != nil {
		return nil, err
	}
	return transport.NewDialer(transport.DialerConfig{Credentials: creds, Insecure: f.Insecure})
}

func (f *Flags) loadCredentials() (certs.Credentials, error) {
	if f.Insecure {
		return certs.Credentials{}, nil
	}
	return certs.LoadClient(f.Credentials)
}
