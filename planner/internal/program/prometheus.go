package program

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/target"
	"headroom/planner/internal/promql"
	"headroom/workloads/text"
)

// maxHeaderFileBytes bounds a file of headers. Servers accept far less.
const maxHeaderFileBytes = 64 << 10

func addPrometheusFlags(o *options, f *pflag.FlagSet) {
	f.StringVar(&o.selector, "selector", "", "label `MATCHERS` that pick one system in Prometheus, such as job=sessions")
	f.StringVar(&o.groupBy, "group-by", "",
		"`LABEL` in Prometheus whose value names the system of a server (default: group by usual labels, replication and clusters)")
	f.StringArrayVar(&o.headers, "header", nil,
		"`HEADER` for Prometheus, such as 'X-Scope-OrgID: team-a', or @FILE with one on each line, which keeps secrets out of the process list; repeatable")
}

func isPrometheusAddress(addr string) bool {
	return strings.HasPrefix(addr, "http://") || strings.HasPrefix(addr, "https://")
}

func prometheusConfig(o *options, addr string) (server promql.Server, err error) {
	u, err := url.Parse(addr)
	if err != nil {
		return server, fmt.Errorf("%s is not a valid URL", address.New(addr))
	}
	password, _ := u.User.Password()
	login := target.Spec{User: u.User.Username(), Password: address.NewSecret(password)}
	u.User = nil
	if u.Scheme == "https" {
		login.TLS = &tls.Config{}
	}
	if err := o.login.FillSpec(&login, o.insecure); err != nil {
		return server, err
	}
	if login.TLS != nil && u.Scheme != "https" {
		return server, errors.New("the TLS flags need an https:// address")
	}
	server = promql.Server{URL: u.String(), User: login.User, Password: login.Password, TLS: login.TLS, GroupBy: o.groupBy}
	if server.Selector, err = promql.ParseSelector(o.selector); err != nil {
		return server, fmt.Errorf("--selector: %w", err)
	}
	if server.Headers, err = readHeaders(o.headers); err != nil {
		return server, fmt.Errorf("--header: %w", err)
	}
	return server, nil
}

// readHeaders parses the values of --header. Its errors do not quote them.
func readHeaders(args []string) (headers []promql.Header, _ error) {
	for _, arg := range args {
		lines := []string{arg}
		if path, ok := strings.CutPrefix(arg, "@"); ok {
			contents, err := text.Read(path, maxHeaderFileBytes)
			if err != nil {
				return nil, err
			}
			lines = strings.FieldsFunc(string(contents), func(r rune) bool { return r == '\n' || r == '\r' })
		}
		for _, line := range lines {
			h, err := promql.ParseHeader(line)
			if err != nil {
				return nil, fmt.Errorf("header %d: %w", len(headers)+1, err)
			}
			headers = append(headers, h)
		}
	}
	return headers, nil
}
