package target

import (
	"errors"
	"strconv"
	"strings"
	"sync"

	as "github.com/aerospike/aerospike-client-go/v8"

	"headroom/node/record"
)

const (
	// MaxFields bounds the fields of a hash. It leaves room for the counter bin within the bins
	// of a Headroom record.
	MaxFields = 1000
	// FieldPrefix and the field's number name a field, as in YCSB.
	FieldPrefix = "field"
	// counterFieldPrefix names a field that holds a number. A number does not identify its
	// writer, so the name has to.
	counterFieldPrefix = "hrcount"
)

// Field is one field of a hash in Redis, or one bin of a record in Headroom and Aerospike.
type Field struct {
	Number  uint16 // below MaxFields
	Counter bool   // the field holds an integer, which a write sets to 1; Value is not used
	Value   []byte
}

// counterStart is the value that a write gives to a counter.
var counterStart = []byte("1")

var fieldNames = sync.OnceValue(func() *[2][MaxFields]string {
	var names [2][MaxFields]string
	for i := range MaxFields {
		names[0][i], names[1][i] = FieldPrefix+strconv.Itoa(i), counterFieldPrefix+strconv.Itoa(i)
	}
	return &names
})

func (f *Field) name() string {
	if f.Counter {
		return fieldNames()[1][f.Number]
	}
	return fieldNames()[0][f.Number]
}

// parseField returns the field with the given name, or false if the generator has no such field.
func parseField(name string) (f Field, ok bool) {
	digits, ok := strings.CutPrefix(name, FieldPrefix)
	if !ok {
		digits, f.Counter = strings.CutPrefix(name, counterFieldPrefix)
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	f.Number = uint16(n)
	return f, err == nil && n < MaxFields && f.name() == name
}

// OnHash reports whether the operation addresses a hash.
func (k Kind) OnHash() bool { return k >= ReadHash && k <= IncrementField }

// readOnly reports whether the operation changes nothing, so that it is never in doubt.
func (k Kind) readOnly() bool {
	return k == Read || k == ReadCounter || k == BatchRead || k == Scan || k == ReadHash || k == ReadFields
}

// errNoHashes ends the error of a target that stores only plain values.
var errNoHashes = errors.New("no hashes; use Redis, Valkey, Headroom or Aerospike")

// bin returns the field as a bin of a Headroom record.
func (f *Field) bin() record.Bin {
	if f.Counter {
		return record.Bin{Name: f.name(), Value: record.Int(1)}
	}
	return record.Bin{Name: f.name(), Value: record.Bytes(f.Value)}
}

// appendFieldOps appends the operations on bins that op stands for in Headroom.
func appendFieldOps(ops []record.Op, op *Op) []record.Op {
	for i := range op.Fields {
		bin := op.Fields[i].bin()
		switch op.Kind {
		case ReadFields:
			ops = append(ops, record.Op{Kind: record.OpRead, Bin: bin.Name})
		case WriteFields:
			ops = append(ops, record.Op{Kind: record.OpWrite, Bin: bin.Name, Value: bin.Value})
		case DeleteFields:
			ops = append(ops, record.Op{Kind: record.OpWrite, Bin: bin.Name})
		case IncrementField:
			ops = append(ops, record.Op{Kind: record.OpAdd, Bin: bin.Name, Value: record.Int(1)}, record.Op{Kind: record.OpRead, Bin: bin.Name})
		}
	}
	if op.Kind == DeleteFields {
		ops = append(ops, record.Op{Kind: record.OpIfThere}, record.Op{Kind: record.OpPrune})
	}
	return ops
}

// addBin adds a bin other than the value and the counter to the result of a read.
func (r *Result) addBin(name string, value []byte, isBytes, isInt bool) (ours bool) {
	f, ok := parseField(name)
	if !ok || f.Counter && !isInt || !f.Counter && !isBytes {
		return false
	}
	f.Value = value
	r.Outcome, r.Fields = OK, append(r.Fields, f)
	return true
}

// setReadBins fills in the result of ReadFields from the results of a Headroom operate, in which
// a missing bin has no value.
func (r *Result) setReadBins(results []byte) {
	r.Outcome = NotFound
	for len(results) > 0 {
		bin, rest, err := record.ReadBin(results)
		if err != nil || !bin.Value.IsNil() {
			r.Outcome = OK
			r.Value, _ = bin.Value.Bytes()
			return
		}
		results = rest
	}
}

// executeHash executes an operation on some or all bins of an Aerospike record.
func (l *aerospikeLane) executeHash(op *Op, key *as.Key, r *Result) as.Error {
	s := l.a.store
	names, bins := make([]string, len(op.Fields)), make([]*as.Bin, len(op.Fields))
	for i := range op.Fields {
		f := &op.Fields[i]
		switch names[i] = f.name(); {
		case op.Kind == DeleteFields || op.Kind == ReadFields:
			bins[i] = as.NewBin(names[i], nil)
		case f.Counter:
			bins[i] = as.NewBin(names[i], 1)
		default:
			bins[i] = as.NewBin(names[i], f.Value)
		}
	}
	p := writePolicy(op, op.TTL)
	switch op.Kind {
	case ReadFields:
		rec, err := s.Get(readPolicy(op), key, names...)
		r.Outcome = NotFound
		for i := 0; err == nil && i < len(names) && r.Outcome == NotFound; i++ {
			if v := rec.Bins[names[i]]; v != nil {
				r.Outcome = OK
				r.Value, _ = v.([]byte)
			}
		}
		return err
	case IncrementField:
		p.Expiration = as.TTLDontUpdate
		_, err := s.Operate(p, key, as.AddOp(bins[0]), as.GetBinOp(names[0]))
		return err
	case WriteHash:
		p.RecordExistsAction = as.REPLACE
	case DeleteFields:
		p.Expiration, p.RecordExistsAction = as.TTLDontUpdate, as.UPDATE_ONLY
	}
	return s.PutBins(p, key, bins...)
}
