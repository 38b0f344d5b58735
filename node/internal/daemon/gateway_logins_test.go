package daemon

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/hack/testmark"
	"headroom/node/gateway/aerospike/message"
)

func writeLogins(t *testing.T, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "users")
	if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
		t.Fatal(err)
	}
	return path
}

func startWithLogins(t *testing.T, text string) *Node {
	t.Helper()
	n, err := Start(t.Context(), Config{
		Listen: "127.0.0.1:0", HTTP: "off", DataDir: t.TempDir(), ClientProtocol: "127.0.0.1:0", ClientProtocolUsers: writeLogins(t, text),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { n.Close() })
	awaitServing(t, n)
	return n
}

func logInAerospike(t *testing.T, n *Node, user, password string) *as.Client {
	t.Helper()
	p := as.NewClientPolicy()
	p.User, p.Password, p.Timeout, p.LoginTimeout = user, password, patience, patience
	c, err := as.NewClientWithPolicy(p, "127.0.0.1", n.gateways.aerospike.Addr().Port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	patient(c)
	return c
}

func TestRestrictedAerospikeUsersGetARoleViolation(t *testing.T) {
	testmark.Slow(t)
	n := startWithLogins(t, "app:old\napp:new\nreport:x\nno-flush app\nread-only report\n")
	app, report := logInAerospike(t, n, "app", "new"), logInAerospike(t, n, "report", "x")
	key, _ := as.NewKey("default", "s", 1)
	if err := app.PutBins(nil, key, as.NewBin("a", 1)); err != nil {
		t.Fatal(err)
	}

	_, deleteErr := report.Delete(nil, key)
	for what, err := range map[string]as.Error{
		"put":                     report.PutBins(nil, key, as.NewBin("a", 2)),
		"touch":                   report.Touch(nil, key),
		"delete":                  deleteErr,
		"read-only truncate":      report.Truncate(nil, "default", "s", nil),
		"truncate of a set":       app.Truncate(nil, "default", "s", nil),
		"truncate of a namespace": app.Truncate(nil, "default", "", nil),
	} {
		if err == nil || !err.Matches(types.ROLE_VIOLATION) {
			t.Errorf("%s: got %v, want a role violation", what, err)
		}
	}

	write, read := as.NewBatchWrite(nil, key, as.PutOp(as.NewBin("a", 2))), as.NewBatchRead(nil, key, nil)
	report.BatchOperate(nil, []as.BatchRecordIfc{write, read})
	if write.ResultCode != types.ROLE_VIOLATION || read.Record == nil || read.Record.Bins["a"] != 1 {
		t.Errorf("a batch writes with %v and reads %v, want a role violation and the first value", write.ResultCode, read.Record)
	}
}

func TestARemovedPasswordEndsItsAerospikeSession(t *testing.T) {
	testmark.Slow(t)
	n := startWithLogins(t, "app:old\napp:new\n")
	authenticate := func(token []byte) (net.Conn, message.Result) {
		t.Helper()
		c, err := net.Dial("tcp", n.GatewayAddr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(patience))

		// A request with the command 0, which is to authenticate, has the layout of a response.
		c.Write(message.AppendLogin(nil, 0, [][]byte{0: []byte("app"), message.LoginToken: token}))
		response := make([]byte, message.FrameHeaderSize+16)
		if _, err := io.ReadFull(c, response); err != nil {
			t.Fatal(err)
		}
		return c, message.Result(response[message.FrameHeaderSize+1])
	}

	oldToken, newToken := n.gateways.logins.ByPassword("app", "old").Token(), n.gateways.logins.ByPassword("app", "new").Token()
	old, res := authenticate(oldToken)
	if res != message.OK || bytes.Equal(oldToken, newToken) {
		t.Fatalf("the token gives result %d, or both passwords share it", res)
	}
	fresh := logInAerospike(t, n, "app", "new")

	if closed, err := n.ReloadLogins(writeLogins(t, "app:new\n")); closed != 1 || err != nil {
		t.Errorf("closed %d connections, want 1; error %v", closed, err)
	}
	if _, err := old.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the connection of the removed password reads %v, want its end", err)
	}
	if _, res := authenticate(oldToken); res != message.BadCredential {
		t.Errorf("the token of the removed password gives result %d", res)
	}
	if _, res := authenticate(newToken); res != message.OK {
		t.Errorf("the token of the remaining password gives result %d", res)
	}
	key, _ := as.NewKey("default", "", 1)
	if err := fresh.PutBins(nil, key, as.NewBin("a", 1)); err != nil {
		t.Error(err)
	}
}
