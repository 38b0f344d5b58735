package record

// isCondition reports whether an op is a precondition of the other ops.
func (k OpKind) isCondition() bool { return k >= OpIfAbsent && k <= OpIfBefore }

// Check evaluates the conditions in ops, and returns the error of the first one that fails:
// ErrExists, ErrAbsent or ErrGeneration. m is the record's metadata, or nil if the record does
// not exist.
func Check(m *Meta, ops []Op) error {
	for i := range ops {
		op := &ops[i]
		if !op.Kind.isCondition() {
			continue
		}
		limit, _ := op.Value.Int()
		switch {
		case op.Kind == OpIfAbsent && m != nil:
			return ErrExists
		case op.Kind == OpIfThere && m == nil:
			return ErrAbsent
		case op.Kind == OpIfGeneration && m != nil && int64(m.Generation) >= limit,
			op.Kind == OpIfBefore && m != nil && m.Version.Stamp.Millis() >= limit:
			return ErrGeneration
		}
	}
	return nil
}

// Prunes reports whether the record should be deleted if ops leave it without bins.
func Prunes(ops []Op) bool { return len(ops) > 0 && ops[len(ops)-1].Kind == OpPrune }
