package planfile

// DeviceRow holds the best cluster on one device type for each level of redundancy.
type DeviceRow struct {
	Name   string `json:"name"`             // the display name of the device type, such as "local flash"
	Device string `json:"device,omitempty"` // the label of its curve in Plan.Sizing; empty if it was not measured
	// Limits describes the drives of the cluster with the required redundancy, if the user described them.
	Limits *DeviceLimits `json:"limits,omitempty"`
	// Obstacle is Insufficient if the device type missed the latency targets at every measured rate, and OtherStorage if
	// the requirements state another storage.
	Obstacle Obstacle `json:"obstacle,omitzero"`

	// The following four fields describe the healthy cluster with the required redundancy. They are absent without one.

	// LoadPerCore is the planned operations per second for each vCPU.
	LoadPerCore float64 `json:"load_ops_per_s_per_core,omitempty"`
	// MaxOpsPerSecPerCore is the load for each vCPU that is predicted to saturate the CPUs or the devices. If the device type
	// was measured, it is the measured maximum.
	MaxOpsPerSecPerCore float64 `json:"max_ops_per_s_per_core,omitempty"`
	// ReadP99MS is the p99 of reads at the planned load: that of the test nodes if they ran at that load, and otherwise a
	// prediction. It is absent if the model lacks this latency. No table shows it if it is a default estimate.
	ReadP99MS *float64 `json:"read_p99_ms,omitempty"`
	// ReadP99RangeMS is the range of ReadP99MS, if a latency curve was measured. That of a prediction includes the
	// failures in which targets.read-p99 must hold, and a target below its high end is undecided.
	ReadP99RangeMS *[2]float64 `json:"read_p99_ms_range,omitempty"`

	// Clusters has the same levels of redundancy in every row of a plan.
	Clusters []DeviceCluster `json:"clusters"`
}

// DeviceCluster is the best cluster on one device type for one level of redundancy, among all allowed providers. It has
// no nodes if none is feasible.
type DeviceCluster struct {
	FailureTolerance
	PlanOption
	IsRequiredLevel bool `json:"required,omitempty"` // the requirements ask for this level of redundancy
	// Fewest is the cheapest of the clusters with the fewest servers. It is absent if none is known.
	Fewest *PlanOption `json:"fewest,omitempty"`
}
