package message

// Result is the outcome of a request (types/result_code.go).
type Result byte

// The results that a node returns.
const (
	OK                 Result = 0
	ServerError        Result = 1
	NotFound           Result = 2
	GenerationMismatch Result = 3
	BadParameter       Result = 4
	Exists             Result = 5
	OutOfSpace         Result = 8
	Timeout            Result = 9
	Unavailable        Result = 11 // this node cannot serve the partition at the moment
	BinTypeMismatch    Result = 12
	TooBig             Result = 13
	Busy               Result = 14
	Unsupported        Result = 16
	Overload           Result = 18
	KeyMismatch        Result = 19
	NoNamespace        Result = 20
	BadBinName         Result = 21
	SecurityDisabled   Result = 52
	BadCredential      Result = 65
	NotLoggedIn        Result = 80
	RoleViolation      Result = 81 // the user may not send this request
	BatchTooLarge      Result = 151
)

// Particle types: how a value is encoded (types/particle_type/particle_type.go).
const (
	Null    = 0
	Integer = 1 // i64
	Float   = 2 // f64
	String  = 3
	Blob    = 4
	Bool    = 17 // u8
	HLL     = 18
	Map     = 19 // MessagePack
	List    = 20 // MessagePack
	GeoJSON = 23
)
