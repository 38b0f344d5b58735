package aerospike

import (
	"strings"
	"testing"

	as "github.com/aerospike/aerospike-client-go/v8"
	"github.com/aerospike/aerospike-client-go/v8/types"

	"headroom/loadgen/target"
)

func TestAnOverloadFailsWithoutEffect(t *testing.T) {
	for code, text := range map[types.ResultCode]string{types.DEVICE_OVERLOAD: "overload", types.KEY_BUSY: "hot key"} {
		outcome, err := outcomeOf(&as.AerospikeError{ResultCode: code})
		if outcome != target.Failed || target.IsPermanent(err) || !strings.Contains(strings.ToLower(err.Error()), text) {
			t.Errorf("%v: outcome %v with %q, want a temporary failure that says %q", code, outcome, err, text)
		}
	}
}
