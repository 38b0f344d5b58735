package probe

import "headroom/loadgen/serverinfo"

// Count is a number that a server may not report. The zero value is unknown.
type Count struct {
	Value int64 // zero unless Known
	Known bool
}

func countOf(t serverinfo.Table, name string) Count {
	if n, ok := t.Int(name); ok {
		return Count{n, true}
	}
	return Count{}
}

// Plus returns the sum, which is unknown if either term is.
func (c Count) Plus(other Count) Count {
	if !c.Known || !other.Known {
		return Count{}
	}
	return Count{c.Value + other.Value, true}
}

// Since returns the growth of a counter of one process. It is unknown if either reading is, or if the counter was reset.
func (c Count) Since(before Count) Count {
	if !c.Known || !before.Known || c.Value < before.Value {
		return Count{}
	}
	return Count{c.Value - before.Value, true}
}
