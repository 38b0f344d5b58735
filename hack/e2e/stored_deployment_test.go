package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// The archives of kind "deployment" hold plan.json and the directory "shop", which init wrote for firstHosts and then
// updated for remainingHosts. Only the stored state thus tells that node2 is in rack 2, and that three IDs are taken.
// The keys and the password in the archives protect nothing else.
const (
	firstHosts     = "[{address: 127.0.0.1, zone: a}, {address: 127.0.0.2, zone: b}, {address: 127.0.0.3, zone: c}]"
	remainingHosts = "[{address: 127.0.0.2, zone: b}]"
	extendedHosts  = "[{address: 127.0.0.4, zone: d}, {address: 127.0.0.2, zone: b}]"

	keptHost  = "127.0.0.2"
	addedHost = "127.0.0.4"

	deployedValue = "written before the cluster grew"
)

func TestStoredDeploymentsKeepTheirIdentitiesAndGrow(t *testing.T) {
	forEachArchive(t, "deployment", writeDeployment, checkStoredDeployment)
}

func checkStoredDeployment(t *testing.T, dir string) {
	// The directory's name is the default name of a cluster, and must not replace the stored one.
	out := filepath.Join(dir, "moved")
	if err := os.Rename(filepath.Join(dir, "shop"), out); err != nil {
		t.Fatal(err)
	}
	redateCertificates(t, out)
	secrets := readSecrets(t, out)

	// The first node starts from the files of the release.
	kept, redisAddr := freeAddr(t), freeAddr(t)
	admin := []string{"--addr", kept, "--credentials", filepath.Join(out, "clients", "admin")}
	startDeployedNode(t, filepath.Join(out, keptHost), "--listen", kept, "--seed", kept, "--redis-protocol", redisAddr)
	awaitStatusWith(t, `"serving"`, program("node"), admin...)
	checkStoredLogin(t, redisAddr, secrets)

	runInit(t, program("node"), out, remainingHosts)
	runInit(t, program("node"), out, extendedHosts)

	for name, want := range secrets {
		if string(readFile(t, filepath.Join(out, name))) != want {
			t.Errorf("init has changed %s", name)
		}
	}
	for host, number := range map[string]string{keptHost: "2", addedHost: "4"} {
		config := string(readFile(t, filepath.Join(out, host, "node.yaml")))
		wantTexts(t, config, "node-id: node"+number+"\n", "rack: "+number+"\n", "cluster-name: shop\n", addedHost+":4300")
	}

	// The added node joins it, and accepts the application's credentials from the release.
	added := freeAddr(t)
	startDeployedNode(t, filepath.Join(out, addedHost), "--listen", added, "--seed", kept, "--redis-protocol", freeAddr(t))
	awaitStatusWith(t, `"redundant": true`, program("node"), admin...)
	wantSuccessWith(t, base64.StdEncoding.EncodeToString([]byte(deployedValue)), program("node"), "scan",
		"--namespace", "orders", "--timeout", "1m", "--addr", added, "--credentials", filepath.Join(out, "clients", "app"))
}

// runInit creates or updates the deployment in out, from the plan beside that directory.
func runInit(t *testing.T, program, out, nodes string) {
	t.Helper()
	hosts := filepath.Join(t.TempDir(), "hosts.yaml")
	if err := os.WriteFile(hosts, []byte("nodes: "+nodes+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	wantSuccessWith(t, "Cluster shop ", program, "init", filepath.Join(out, "..", "plan.json"), "--hosts", hosts, "-o", out)
}

// startDeployedNode starts a node from a server's directory, in place of the paths to which install.sh copies it.
func startDeployedNode(t *testing.T, dir string, flags ...string) {
	startNodeIn(t, program("node"), dir, append(flags, "--config", "node.yaml", "--http", "off",
		"--data-dir", t.TempDir(), "--credentials", "credentials", "--client-protocol-users", "users")...)
}

// checkStoredLogin writes a key as a Redis client that has the stored password and trusts the stored authority.
func checkStoredLogin(t *testing.T, addr string, secrets map[string]string) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(secrets["ca/ca.crt"]))
	login := regexp.MustCompile(`(?m)^app:.+`).FindString(secrets["users"])
	user, password, _ := strings.Cut(login, ":")

	c := goredis.NewClient(&goredis.Options{Addr: addr, Username: user, Password: password,
		TLSConfig: &tls.Config{RootCAs: roots, ServerName: keptHost}})
	defer c.Close()
	poll(t, "a Redis client writes", func() error { return c.Set(t.Context(), "key", deployedValue, 0).Err() })
}

// readSecrets returns the authority, the credentials and the logins of a deployment, by their paths in dir.
func readSecrets(t *testing.T, dir string) map[string]string {
	secrets := map[string]string{}
	for _, pattern := range []string{"ca/ca.*", "ca/secret", "ca/hosts/*", "clients/*/*", "*/credentials/*", "users", "*/users"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern)
		if len(names) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		for _, name := range names {
			secrets[name] = string(readFile(t, filepath.Join(dir, name)))
		}
	}
	return secrets
}

// redateCertificates moves the validity of a deployment's certificates to the present, so that the archive never
// expires. Keys, names, serial numbers and extensions stay as the release wrote them. Ed25519 signatures are
// deterministic, so the copies of the authority's certificate stay identical.
func redateCertificates(t *testing.T, dir string) {
	ca, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca", "ca.crt"), filepath.Join(dir, "ca", "ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	shift := time.Since(ca.Leaf.NotBefore) - time.Hour

	for name, text := range readSecrets(t, dir) {
		if path.Ext(name) != ".crt" {
			continue
		}
		block, _ := pem.Decode([]byte(text))
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}

		cert.NotBefore = cert.NotBefore.Add(shift)
		cert.NotAfter = cert.NotAfter.Add(shift)
		cert.ExtraExtensions = cert.Extensions

		block.Bytes, err = x509.CreateCertificate(rand.Reader, cert, ca.Leaf, cert.PublicKey, ca.PrivateKey)
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(block), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// writeDeployment makes a release write an archive of kind "deployment" to dir.
func writeDeployment(t *testing.T, dir string) {
	const needs = "version: 1\nnamespaces: [{name: orders, storage: dram, records: 100k, value-size: 100B, reads: 100/s, writes: 100/s}]\n"
	planner := exec.Command(previousProgram(t, "planner"), "plan", "needs.yaml", "--store", "headroom",
		"--set", "draws=100", "--set", "catalog.types=m6g.large", "-o", "plan.json")
	planner.Dir = dir
	if err := os.WriteFile(filepath.Join(dir, "needs.yaml"), []byte(needs), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := planner.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for _, nodes := range []string{firstHosts, remainingHosts} {
		runInit(t, previousProgram(t, "node"), filepath.Join(dir, "shop"), nodes)
	}
}
