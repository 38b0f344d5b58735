package wire

import (
	"reflect"
	"testing"

	"headroom/node/cluster"
)

func FuzzReplicas(f *testing.F) {
	m := Replicas{View: cluster.ViewKey{Counter: 3, Proposer: 1, Inc: 2}, Namespaces: []ReplicaSet{{Name: "a"}, {Name: "b", IsStrong: true}}}
	m.Namespaces[1].Add(cluster.Partitions - 1)
	b := m.Append(nil)
	var got Replicas
	if err := got.Parse(m.Header(), b); err != nil || !reflect.DeepEqual(got, m) || !got.Namespaces[1].Has(cluster.Partitions-1) ||
		got.Namespaces[1].Has(0) {
		f.Fatalf("round trip gave %+v, %v", got, err)
	}
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Fuzz(func(t *testing.T, p []byte) {
		var first, second Replicas
		if first.Parse(m.Header(), p) != nil {
			return
		}
		if err := second.Parse(first.Header(), first.Append(nil)); err != nil || !reflect.DeepEqual(first, second) {
			t.Errorf("round trip gave %+v, %v; want %+v", second, err, first)
		}
	})
}
