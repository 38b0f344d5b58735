// Package login defines the authentication and TLS flags for Redis, memcached and Aerospike
// targets. It does not connect.
//
// A password comes from a file, the environment or the address. There is no password flag,
// because its value would be visible in the process list.
//
// Start reading at Flags.
package login

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/target"
	"headroom/workloads/text"
)

// Environment variables that supply the credentials for a target if neither a flag nor the address does.
const (
	UserEnvVar             = "HEADROOM_TARGET_USER"
	PasswordEnvVar         = "HEADROOM_TARGET_PASSWORD"
	SentinelPasswordEnvVar = "HEADROOM_TARGET_SENTINEL_PASSWORD"
)

// maxPasswordLen limits the length of a password in bytes. The longest cloud access tokens have about 2,000.
const maxPasswordLen = 8 << 10

// Flags holds the authentication and TLS flags for a third-party target.
type Flags struct {
	// Source makes these the flags of a server that is copied from. "source" then replaces "target" in the names of flags
	// and environment variables. Set it before Add.
	Source bool

	user, passwordFile                 string
	sentinelUser, sentinelPasswordFile string
	tls                                bool
	tlsFiles                           target.TLSFiles
	flags                              *pflag.FlagSet
}

// flagNames lists the flags that Add registers.
var flagNames = []string{"target-user", "target-password-file", "target-sentinel-user", "target-sentinel-password-file",
	"target-tls", "target-ca", "target-server-name", "target-cert", "target-key"}

// Rename adapts a text that names the target's flags or environment variables to fl.
func (fl *Flags) Rename(text string) string {
	if !fl.Source {
		return text
	}
	return strings.NewReplacer("target-", "source-", "the target", "the source", "_TARGET_", "_SOURCE_").Replace(text)
}

// Add registers the flags.
func (fl *Flags) Add(to *pflag.FlagSet) {
	fl.flags = to
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SortFlags = false
	f.StringVar(&fl.user, "target-user", "", "`USER` name for Redis, memcached or Aerospike (or "+UserEnvVar+")")
	f.StringVar(&fl.passwordFile, "target-password-file", "", "`FILE` with the user's password, - for standard input (or "+PasswordEnvVar+"): a password in an address is visible in the process list")
	f.StringVar(&fl.sentinelUser, "target-sentinel-user", "", "`USER` name for the Sentinels, if they have users of their own")
	f.StringVar(&fl.sentinelPasswordFile, "target-sentinel-password-file", "", "`FILE` with the Sentinels' password, if it differs from the primary's (or "+SentinelPasswordEnvVar+")")
	f.BoolVar(&fl.tls, "target-tls", false, "connect to Redis, memcached or Aerospike over TLS")
	f.StringVar(&fl.tlsFiles.CA, "target-ca", "",
		"`FILE` (PEM) of the authority that signed the server's certificate (default the system's)")
	f.StringVar(&fl.tlsFiles.ServerName, "target-server-name", "", "`NAME` in the server's certificate, if it differs from the host name")
	f.StringVar(&fl.tlsFiles.Cert, "target-cert", "", "`FILE` (PEM) with the client certificate")
	f.StringVar(&fl.tlsFiles.Key, "target-key", "", "`FILE` (PEM) with the private key of the client certificate")

	f.VisitAll(func(flag *pflag.Flag) {
		flag.Name = fl.Rename(flag.Name)
		flag.Usage = fl.Rename(flag.Usage)
		to.AddFlag(flag)
	})
}

// RejectIfSet returns an error if any of the flags was set. Call it when there is no third-party target.
func (fl *Flags) RejectIfSet() error {
	for _, name := range flagNames {
		if fl.flags.Changed(fl.Rename(name)) {
			return fmt.Errorf("--%s applies only to redis://, memcached:// and aerospike:// targets", name)
		}
	}
	return nil
}

// Apply calls FillSpec if spec is a third-party target, and RejectIfSet otherwise.
func (fl *Flags) Apply(spec *target.Spec, insecure bool) error {
	if !spec.ThirdParty {
		return fl.RejectIfSet()
	}
	return fl.FillSpec(spec, insecure)
}

// FillSpec sets the user, the password and the TLS configuration of spec, whatever its scheme.
func (fl *Flags) FillSpec(spec *target.Spec, insecure bool) error {
	if err := fl.setCredentials(spec); err != nil {
		return err
	}
	if err := fl.setSentinelCredentials(spec); err != nil {
		return err
	}
	if fl.tls || spec.TLS != nil || fl.tlsFiles != (target.TLSFiles{}) {
		fl.tlsFiles.Insecure = insecure
		var err error
		if spec.TLS, err = fl.tlsFiles.Load(); err != nil {
			return fmt.Errorf("TLS of the target: %w", err)
		}
	}
	return nil
}

// setCredentials sets the user and the password of spec from the flags or the address, or else from the environment. A
// flag that conflicts with the address is an error.
func (fl *Flags) setCredentials(spec *target.Spec) error {
	switch {
	case fl.user != "" && spec.User != "" && fl.user != spec.User:
		return errors.New("--target-user, but the target's address has another user: give one")
	case fl.user != "":
		spec.User = fl.user
	case spec.User == "" && spec.Password.Empty():
		spec.User = os.Getenv(fl.Rename(UserEnvVar))
	}

	if fl.passwordFile == "" {
		if spec.Password.Empty() {
			spec.Password = address.NewSecret(os.Getenv(fl.Rename(PasswordEnvVar)))
		}
		return nil
	}

	if !spec.Password.Empty() {
		return errors.New("--target-password-file, but the target's address has a password, too: give one")
	}
	password, err := openPasswordFile(fl.passwordFile)
	if err != nil {
		return fmt.Errorf("--target-password-file: %w", err)
	}
	spec.Password = password
	return nil
}

// setSentinelCredentials sets the Sentinels' own credentials.
func (fl *Flags) setSentinelCredentials(spec *target.Spec) (err error) {
	if spec.Sentinel == "" {
		if fl.sentinelUser+fl.sentinelPasswordFile != "" {
			return errors.New("--target-sentinel-user and --target-sentinel-password-file need a target with ?sentinel=NAME")
		}
		return nil
	}
	password := address.NewSecret(os.Getenv(fl.Rename(SentinelPasswordEnvVar)))
	if fl.sentinelPasswordFile != "" {
		if password, err = openPasswordFile(fl.sentinelPasswordFile); err != nil {
			return fmt.Errorf("--target-sentinel-password-file: %w", err)
		}
	}
	spec.SentinelLogin = target.Login{User: fl.sentinelUser, Password: password}
	return nil
}

// openPasswordFile returns the password in a file. A regular file is read again for each login, because another program
// may renew a token in it. Standard input and pipes can be read only once.
func openPasswordFile(path string) (address.Secret, error) {
	first, err := readPassword(path)
	if info, statErr := os.Stat(path); path == text.Stdin || statErr != nil || !info.Mode().IsRegular() {
		return address.NewSecret(first), err
	}
	return address.NewRenewableSecret(first, func() string {
		password, _ := readPassword(path) // while the file is being replaced, the previous password applies
		return password
	}), err
}

// readPassword reads a file that contains a password and an optional trailing newline.
func readPassword(path string) (string, error) {
	b, err := text.Read(path, maxPasswordLen)
	if err != nil {
		return "", err
	}
	password := strings.TrimSuffix(string(b), "\n")
	switch {
	case password == "":
		return "", fmt.Errorf("%s is empty", text.DisplayName(path))
	case strings.Contains(password, "\n"):
		return "", fmt.Errorf("%s has more than one line; it must contain only the password", text.DisplayName(path))
	}
	return password, nil
}
