package target

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"slices"
)

// TLSFiles says how a connection to a server of another make is proven.
type TLSFiles struct {
	CA         string // PEM file of the authorities to believe; empty: the system's
	ServerName string // that the server's certificate must have; empty: the address's
	Cert, Key  string // PEM files, for a server that asks for a certificate
	Insecure   bool   // believe the server without proof
}

// Load reads the files. Each error names the file that is wrong.
func (f TLSFiles) Load() (*tls.Config, error) {
	cfg := &tls.Config{ServerName: f.ServerName, InsecureSkipVerify: f.Insecure, MinVersion: tls.VersionTLS12}
	if f.CA != "" {
		text, err := os.ReadFile(f.CA)
		if err != nil {
			return nil, err
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("%s holds no certificate in PEM form (-----BEGIN CERTIFICATE-----)", f.CA)
		}
	}
	if f.Cert == "" && f.Key == "" {
		return cfg, nil
	}
	if f.Cert == "" || f.Key == "" {
		return nil, fmt.Errorf("a client certificate needs two files, the certificate and its key")
	}
	cert, err := os.ReadFile(f.Cert)
	if err != nil {
		return nil, err
	}
	key, err := os.ReadFile(f.Key)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(cert)
	if block == nil || block.Type != "CERTIFICATE" {
		return nil, fmt.Errorf("%s holds no certificate in PEM form (-----BEGIN CERTIFICATE-----)", f.Cert)
	}
	if _, err := x509.ParseCertificate(block.Bytes); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Cert, err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Key, err) // the certificate alone is right
	}
	cfg.Certificates = []tls.Certificate{pair}
	return cfg, nil
}

// discoveredTLS returns the configuration for a server that a cluster or a Sentinel has named.
// Its certificate may be for its own host, for the host name that it announces, if any, or for the
// whole deployment: for base.ServerName or else the seed.
func discoveredTLS(base *tls.Config, host, announced, seed string) *tls.Config {
	cfg, shared := base.Clone(), cmp.Or(base.ServerName, seed)
	names := []string{host, cmp.Or(announced, host), shared}
	if cfg.ServerName == "" { // it is sent as SNI, which cannot be an IP address
		cfg.ServerName = names[max(0, slices.IndexFunc(names, func(name string) bool { return net.ParseIP(name) == nil }))]
	}
	if base.InsecureSkipVerify {
		return cfg
	}
	cfg.InsecureSkipVerify = true // crypto/tls checks a single name; VerifyConnection replaces it
	cfg.VerifyConnection = func(state tls.ConnectionState) error {
		chain := state.PeerCertificates // never empty at a client
		options := x509.VerifyOptions{Roots: base.RootCAs, Intermediates: x509.NewCertPool(),
			DNSName: names[max(0, slices.IndexFunc(names, func(name string) bool { return chain[0].VerifyHostname(name) == nil }))]}
		for _, c := range chain[1:] {
			options.Intermediates.AddCert(c)
		}
		if _, err := chain[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
		}
		return nil
	}
	return cfg
}
