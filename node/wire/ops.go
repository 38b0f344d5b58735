package wire

import (
	"slices"

	"headroom/node/record"
)

// AppendOps appends the body of an operate request. The body begins with a template that is used if the record does not
// exist yet: a byte string that holds a flat body with set and key but no bins. Each op follows as its kind u8, the
// bin's name as a string, and its value, encoded by record.AppendBin as a bin named "v".
func AppendOps(b []byte, set string, key record.Value, ops []record.Op) ([]byte, error) {
	head, err := record.AppendBody(nil, set, key, nil)
	if err != nil {
		return b, err
	}
	out := AppendBytes(b, head)
	for _, op := range ops {
		out = AppendString(append(out, byte(op.Kind)), op.Bin)
		if out, err = record.AppendBin(out, record.Bin{Name: "v", Value: op.Value}); err != nil {
			return b, err
		}
	}
	return out, nil
}

// ParseOps decodes the output of AppendOps. The results alias p.
func ParseOps(p []byte) (ops []record.Op, set string, key record.Value, err error) {
	r := NewReader(p)
	head := record.Body(r.Bytes(record.MaxSize))
	if r.Err() == nil && len(head) > 0 && head.Validate() == nil && head.Count() == 0 {
		set, key = head.Set(), head.Key()
	} else {
		r.Fail("the operation list does not begin with a record header")
	}
	for r.Len() > 0 && len(ops) < record.MaxRequestOps {
		op := record.Op{Kind: record.OpKind(r.U8()), Bin: r.String(record.MaxBinName)}
		bin, rest, err := record.ReadBin(r.unread)
		if r.err != nil || err != nil || bin.Name != "v" {
			r.Fail("corrupt operation")
			break
		}
		r.unread, op.Value = rest, bin.Value
		ops = append(ops, op)
	}
	return ops, set, key, r.Done()
}

// HasOnlyReads reports whether the output of AppendOps is valid, and consists only of reads.
func HasOnlyReads(p []byte) bool {
	r := NewReader(p)
	r.Bytes(record.MaxSize)
	if r.Len() > 0 && record.OpKind(r.U8()) != record.OpRead { // most writes need no parsing
		return false
	}
	ops, _, _, err := ParseOps(p)
	return err == nil && !slices.ContainsFunc(ops, func(op record.Op) bool { return op.Kind != record.OpRead })
}

// AppendResults appends the results of an operate in the form of Reply.Bins: one bin per read, in
// order, each encoded by record.AppendBin. A missing bin has an absent value.
func AppendResults(b []byte, bins []record.Bin) ([]byte, error) {
	var err error
	for _, bin := range bins {
		if b, err = record.AppendBin(b, bin); err != nil {
			return b, err
		}
	}
	return b, nil
}

// ParseResults decodes the output of AppendResults; the bins alias p.
func ParseResults(p []byte) (bins []record.Bin, err error) {
	for len(p) > 0 {
		var bin record.Bin
		if bin, p, err = record.ReadBin(p); err != nil {
			return nil, err
		}
		bins = append(bins, bin)
	}
	return bins, nil
}
