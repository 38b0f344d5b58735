package sizing

// A write that builds on a record, such as an increment or a new TTL, is replicated as a change against the previous version.
const (
	// MinChangedRecordBytes is the size below which a record is replicated whole. It then fits into one packet, and a change
	// would cost a replica on devices a read.
	MinChangedRecordBytes = 1 << 10
	// A change is used only if it takes at most 1/MaxChangeDivisor of the record.
	MaxChangeDivisor = 2
	// ChangeOverheadBytes is the typical size of a change in one place, without the new bytes: the base version and up to three steps.
	ChangeOverheadBytes = 48
)
