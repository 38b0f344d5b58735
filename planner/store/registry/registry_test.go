package registry

import (
	"slices"
	"strings"
	"testing"

	"headroom/planner/model"
	"headroom/planner/requirements"
)

func TestParse(t *testing.T) {
	for text, want := range map[string]string{"valkey": "Valkey 9.1", "Redis@7.2.4": "Redis 7.2.4", "headroom": "Headroom", "": "", "mongo": "", "redis@": "", "redis@../x": ""} {
		id, err := Parse(text)
		if (err != nil) != (want == "") {
			t.Errorf("Parse(%q) = %v, %v; want %q", text, id, err, want)
		}
		if s, _ := Open(id); err == nil && s.ID().Title() != want {
			t.Errorf("Parse(%q) opens %s, want %s", text, s.ID().Title(), want)
		}
	}
}

func TestDefaultsDescribeTheirStore(t *testing.T) {
	for _, open := range All() {
		s := open("")
		if m := s.Defaults(); m.Validate() != nil || m.StoreID() != s.ID() {
			t.Errorf("the defaults of %s describe %s; Validate() = %v", s.ID(), m.StoreID(), m.Validate())
		}
	}
}

func TestEachStoreHasItsOwnLimits(t *testing.T) {
	f := func(n requirements.Namespace, accepted ...string) {
		t.Helper()
		var got []string
		for _, open := range All() {
			if s := open(""); s.Check(&n) == nil {
				got = append(got, s.ID().Name)
			}
		}
		if !slices.Equal(got, accepted) {
			t.Errorf("%q with %+v is accepted by %v, want %v", n.Name, n.LargestRecord(), got, accepted)
		}
	}
	sized := func(bytes float64) requirements.Namespace {
		return requirements.Namespace{
			Name:       "a",
			ValueSizes: []requirements.SizeShare{{Bytes: bytes, Share: 0.01}, {Bytes: 100, Share: 0.99}},
		}
	}
	f(sized(1e6), "headroom", "valkey", "redis", "aerospike", "memcached")
	f(sized(2<<20), "headroom", "valkey", "redis", "aerospike", "memcached")
	f(sized(8<<20), "headroom", "valkey", "redis", "memcached")
	f(sized(9<<20), "valkey", "redis", "memcached")
	f(sized(513<<20), "memcached")
	f(sized(1 << 30))
	f(requirements.Namespace{Name: "a", ValueBytes: model.Exact(1e4), Bins: model.Exact(2000)}, "valkey", "redis", "aerospike", "memcached")
	f(requirements.Namespace{Name: "a", SetNameBytes: model.Exact(64)}, "valkey", "redis", "memcached")
	f(requirements.Namespace{Name: strings.Repeat("n", 32)}, "valkey", "redis", "memcached")
}
