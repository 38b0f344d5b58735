// Package catalog holds the machine types that a plan may choose from, each with its
// specifications, source, date and confidence level.
// Rows are CSV; users add files of their own, or describe a Server in one line. It also holds the speeds of processors and the
// providers' prices for network disks and traffic. It evaluates no type.
//
// The invariant to know: an empty cell is unknown (NaN here), never zero. A plan then assumes the range of
// its class; see Fact.
//
// Start reading at MachineType, then load.go, parse.go and server.go.
package catalog

// Confidence rates a row by its least reliable value.
type Confidence string

// The confidence levels, best first. Measured is for rows that come from the user's own runs, and Stated is the
// default for the user's servers.
const (
	Measured  Confidence = "measured"
	Published Confidence = "published"
	Stated    Confidence = "stated"
	Derived   Confidence = "derived"
	Uncertain Confidence = "uncertain"
)

var confidenceLevels = []Confidence{Measured, Published, Stated, Derived, Uncertain}

// MachineType is one machine type. Unknown values are NaN.
type MachineType struct {
	Name                string
	Provider            string  // the cloud provider; empty for a machine whose traffic is free
	Region              string  // the region that the prices apply to; empty if not stated
	Service             string  // the managed service, such as "ElastiCache"; empty for a plain machine
	Engines             string  // the stores that the service runs; see EnginePriceFactor
	Processor           string  // a name in Processors, or any other text; see SetProcessor
	StatedVCPUSpeed     float64 // the speed of a vCPU, if the row states it; see VCPUSpeed
	KernelTimeFactor    float64 // the kernel factor, if a plan file states it; see KernelFactor
	VCPU                float64
	Cores               float64 // physical cores; NaN or 0 means as many as VCPU
	RAMBytes            float64
	ReservedMemoryShare float64 // the share of RAMBytes that a service keeps free of data
	Shards              float64 // the shards that a service runs inside a node; NaN or 0 means one
	MaxOps              float64 // the operations per second that a service publishes for a node; NaN or 0 if unknown

	Devices             float64 // the number of local devices
	DeviceBytes         float64 // the capacity of each device
	ReadIOPS            float64 // 4 KiB reads per second, of all devices together
	WriteIOPS           float64
	ReadBytesPerSec     float64 // bytes per second, of all devices together
	WriteBytesPerSec    float64
	RatedOps            float64 // operations per second that all devices together sustain in the ACT test
	ReadWriteContention float64 // how much reads and writes slow each other; see profile.MixedIOUtilization
	DiskIOPS            float64 // the machine's limit for all its network disks; NaN or 0 if unknown
	DiskBytesPerSec     float64 // the machine's limit for all its network disks, in bytes per second
	Volume              *Volume // the network disk that serves as the machine's device, or nil
	Drives              Drives  // the local devices as a description states them; zero for a row of a catalog
	DWPD                float64 // rated drive writes per day
	OwnsDevices         bool    // the operator owns the devices and pays for their wear

	BaselineBandwidth float64 // the sustained bandwidth in each direction, in bytes per second
	BurstBandwidth    float64 // the burst or best-effort bandwidth, in the same unit
	PacketsPerSec     float64 // packets per second in each direction; NaN or 0 if unknown

	USDPerHour     float64 // on demand
	USDPerHour1Yr  float64 // reserved for one year
	USDPerHour3Yr  float64 // reserved for three years
	USDPerHourSpot float64 // for spot machines, which the provider may reclaim at any time
	Witness        Witness // the server for the witness of a cluster of this type; see AssignWitnesses

	Confidence      Confidence
	Source          string
	Date            string // ISO date, or "undated"
	PriceOrigin     string // see HasDerivedPrice
	PricesDate      string // ISO date of the prices; see PriceDate
	Reserved1YrDate string // ISO date of USDPerHour1Yr, if it differs from PricesDate
	Reserved3YrDate string // ISO date of USDPerHour3Yr, if it differs from PricesDate
	OtherRegion     bool   // the plan, or a later catalog of its provider, is for another region
	SearchPolicy    string // when a plan considers the type; see SearchedOnlyOnRequest
	Note            string
	File            string // the catalog that lists the type
	Warning         string // a warning about that catalog, such as ignored columns; may be empty

	// FillsDevices reports that the devices are already in use, with no part left unused; see UsableDeviceShare.
	FillsDevices bool

	processor *Processor // the entry that Processor names; nil if unknown
	assumed   []Fact     // see AssumeMissingFacts
}

// TotalDeviceBytes is the capacity of all devices together.
func (t *MachineType) TotalDeviceBytes() float64 { return t.Devices * t.DeviceBytes }

// DeviceClass is the kind of device on which a machine can keep records.
type DeviceClass string

// The classes of device.
const (
	NoDevice    DeviceClass = "memory"
	LocalFlash  DeviceClass = "local flash device"
	NetworkDisk DeviceClass = "network disk"
)

// DeviceClass returns the class of the type's devices.
func (t *MachineType) DeviceClass() DeviceClass {
	switch {
	case t.Volume != nil:
		return NetworkDisk
	case t.Devices > 0:
		return LocalFlash
	}
	return NoDevice
}

// The values of the "search" column.
const (
	searchAlways    = "always"
	searchOnRequest = "on-request"
)

// SearchedOnlyOnRequest reports whether a plan considers the type only if it is selected by name or in use today.
func (t *MachineType) SearchedOnlyOnRequest() bool { return t.SearchPolicy == searchOnRequest }
