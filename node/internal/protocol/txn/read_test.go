package txn

import (
	"slices"
	"testing"

	"headroom/node/record"
	"headroom/node/wire"
)

func TestAReadOfSelectedBinsReturnsOnlyThose(t *testing.T) {
	bins := []record.Bin{{Name: "a", Value: record.Int(1)}, {Name: "b", Value: record.Int(2)}, {Name: "c", Value: record.Int(3)}}
	body, err := record.AppendBody(nil, "", record.Value{}, bins)
	if err != nil {
		t.Fatal(err)
	}

	q := Request{Kind: wire.KindGet}
	q.Selection = wire.SelectBins
	for _, name := range []string{"c", "missing", "a"} {
		q.Body = wire.AppendString(q.Body, name)
	}

	reply := Reader{}.Reply(&q, &record.Meta{}, body)
	got := slices.Collect(record.Bins(reply.Bins).All())
	if want := []record.Bin{bins[0], bins[2]}; !slices.Equal(got, want) {
		t.Errorf("bins = %v, want %v", got, want)
	}
}
