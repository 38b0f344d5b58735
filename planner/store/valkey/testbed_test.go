package valkey

import (
	"path/filepath"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/workloads/expect"
)

// flatKeys is a store whose keys take their name and value, 7 bytes more in a cluster, and 10 for each table.
type flatKeys struct{ *server }

func (flatKeys) RecordSize(r model.RecordShape, _ float64) store.RecordSize {
	return store.RecordSize{Memory: float64(r.KeyBytes + r.ValueBytes)}
}
func (flatKeys) ClusterKeyBytes() float64               { return 7 }
func (flatKeys) TableBytes(keys float64, _ int) float64 { return 10 * keys }

func TestMemoryPerKeyLeavesOutBuffers(t *testing.T) {
	r := &result.Run{Nodes: map[string][]result.NodeSample{"a": nil, "b": nil}, Dir: filepath.Join(t.TempDir(), "run")}
	r.Environment.Flags = map[string]string{"shards": "2"}
	w, err := result.Create(r.Dir)
	if err != nil {
		t.Fatal(err)
	}
	w.WriteNodeStatus("a", []byte(`{"servers":[{"db0":"keys=300,expires=150,avg_ttl=0","used_memory":"75000","used_memory_startup":"8000",
		"mem_clients_normal":"4000","mem_cluster_links":"2000","mem_total_replication_buffers":"1000"}]}`))
	w.WriteNodeStatus("b", []byte(`{"servers":[{"db0":"keys=100,expires=0,avg_ttl=0","used_memory":"20000"}]}`))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	measured, predicted := keyMemory(r, flatKeys{New("").(*server)}, model.RecordShape{KeyBytes: 16, ValueBytes: 100})
	// 150 of the 400 keys are also in the table of expiry times.
	expect.EqualSixDigits(t, "measured and calculated", []float64{measured, predicted}, []float64{80000.0 / 400, 116 + 7 + 10 + 10*150.0/400})
}
