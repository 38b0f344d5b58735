package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// apiServer is etcd and kube-apiserver on loopback, with RBAC but without a kubelet or
// controllers. It has the namespace lab, and the users admin and bench. bench has no permissions.
type apiServer struct {
	t      *testing.T
	dir    string
	addr   string
	client http.Client
}

// startAPIServer also points KUBECONFIG at the user admin, and HOME at an empty directory.
func startAPIServer(t *testing.T) *apiServer {
	for _, tool := range []string{"etcd", "kube-apiserver", "kubectl"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s", tool)
		}
	}
	a := &apiServer{t: t, dir: scratchDir(t), addr: freeAddr(t)}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	a.write("sa.key", string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})))
	a.write("tokens", "admin-token,admin,1,system:masters\nbench-token,bench,2\n")
	etcd, peer, addr := "http://"+freeAddr(t), "http://"+freeAddr(t), a.addr
	ip, port, _ := net.SplitHostPort(addr)
	a.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd, "--listen-peer-urls="+peer,
		"--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer)
	a.start("kube-apiserver", "--etcd-servers="+etcd, "--cert-dir=tls", "--bind-address="+ip, "--advertise-address="+ip, "--secure-port="+port,
		"--endpoint-reconciler-type=none", "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-key-file=sa.key",
		"--service-account-signing-key-file=sa.key", "--service-account-issuer=https://lab.invalid", "--service-cluster-ip-range=10.96.0.0/24",
		"--disable-admission-plugins=ServiceAccount,StorageObjectInUseProtection")
	for _, user := range []string{"admin", "bench"} {
		a.write(user+".conf", fmt.Sprintf(`{"apiVersion": "v1", "kind": "Config", "current-context": "lab",
			"contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "u"}}], "users": [{"name": "u", "user": {"token": "%s-token"}}],
			"clusters": [{"name": "lab", "cluster": {"server": "https://%s", "certificate-authority": %q}}]}`, user, addr, a.path("tls/apiserver.crt")))
	}
	t.Setenv("HOME", a.dir)
	t.Setenv("KUBECONFIG", a.path("admin.conf"))
	poll(t, "the API server is ready", func() error {
		_, err := a.tryKubectl("", "get", "--raw=/readyz")
		return err
	})
	a.client.Transport = a.transport()
	a.kubectl("", "create", "namespace", "lab")
	return a
}

func (a *apiServer) path(name string) string { return filepath.Join(a.dir, name) }

func (a *apiServer) write(name, text string) {
	a.t.Helper()
	if err := os.WriteFile(a.path(name), []byte(text), 0o600); err != nil {
		a.t.Fatal(err)
	}
}

func (a *apiServer) start(name string, args ...string) {
	log, err := os.Create(a.path(filepath.Base(name) + ".log"))
	if err != nil {
		a.t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = a.dir, log, log
	if err := cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
}

// tryKubectl runs kubectl as admin in the namespace lab, and returns its standard output.
func (a *apiServer) tryKubectl(input string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(a.t.Context(), "kubectl", append([]string{"--kubeconfig=" + a.path("admin.conf"), "--namespace=lab"}, args...)...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("kubectl %v: %w: %s", args, err, &stderr)
	}
	return string(out), err
}

// kubectl is tryKubectl that fails the test on an error.
func (a *apiServer) kubectl(input string, args ...string) string {
	a.t.Helper()
	out, err := a.tryKubectl(input, args...)
	if err != nil {
		a.t.Fatal(err)
	}
	return out
}

// transport returns an HTTP transport that trusts the API server.
func (a *apiServer) transport() *http.Transport {
	ca, _ := os.ReadFile(a.path("tls/apiserver.crt")) // without it, the handshake reports an error
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
}

// call sends a request as admin, and decodes the response into v unless that is nil. It costs far less than kubectl.
func (a *apiServer) call(method, path, body string, v any) error {
	req, err := http.NewRequestWithContext(a.t.Context(), method, "https://"+a.addr+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer admin-token")
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}

	resp, err := a.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	case v == nil:
		return nil
	}
	return json.Unmarshal(text, v)
}
